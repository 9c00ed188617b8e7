//! Clients that hold leases with a key each: the key exists until the lease has ended, and then disappears.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_etcd::Error;
use raft_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest,
    PutResponse,
};
use tokio::time::{sleep, timeout};

use super::calls::{Answer, Caller};
use crate::torture::PATIENCE;

/// The duration of a lease in seconds.
const TTL: i64 = 2;
/// The interval at which a lease is renewed, or its key is read.
const RENEWAL: Duration = Duration::from_millis(100);
/// The largest number of renewals of a lease.
const RENEWALS: u32 = 30;

/// Uses one lease after the other until renewals must stop, and checks when each one ends. Returns the number
/// of leases.
pub(super) async fn hold(
    mut caller: Caller,
    prefix: String,
    may_renew: Arc<AtomicBool>,
) -> Result<usize, String> {
    let mut count = 0;
    while may_renew.load(Ordering::Relaxed) || count == 0 {
        let id = caller.load.next_value().cast_signed();
        let key = format!("{prefix}{id}");
        let until = renew(&mut caller, id, &key, &may_renew).await?;
        let gone = async {
            while !caller.list(&key, 0).await?.kvs.is_empty() {
                sleep(RENEWAL).await;
            }
            ended(&caller, until)
        };
        let late = |_| format!("key {key} still exists, long after the end of its lease");
        timeout(PATIENCE, gone).await.map_err(late)??;
        count += 1;
    }
    Ok(count)
}

/// Creates a lease with a key, and renews it for some time. Returns the time before which it mustn't end, in
/// microseconds.
async fn renew(caller: &mut Caller, id: i64, key: &str, may_renew: &AtomicBool) -> Result<u64, String> {
    let full = TTL.unsigned_abs() * 1_000_000;
    let mut until = caller.load.now() + full;
    let (grant, mut repeats) = (LeaseGrantRequest { id, ttl: TTL }, false);
    loop {
        match caller.call::<LeaseGrantResponse>("lease/grant", &grant).await? {
            Answer::Done(_) => break,
            // An earlier attempt was successful.
            Answer::Refused(error) if error == Error::LEASE_EXISTS.text && repeats => break,
            Answer::Refused(error) => return Err(format!("{grant:?} -> {error}")),
            Answer::Unknown => repeats = true,
        }
    }
    let put = PutRequest { key: key.to_owned().into(), lease: id, ..PutRequest::default() };
    loop {
        match caller.call::<PutResponse>("kv/put", &put).await? {
            Answer::Done(_) => break,
            Answer::Refused(error) if error == Error::LEASE_NOT_FOUND.text => {
                return ended(caller, until).map(|()| until);
            }
            Answer::Refused(error) => return Err(format!("{put:?} -> {error}")),
            Answer::Unknown => {}
        }
    }
    for _ in 0..caller.random.u32(0..RENEWALS) {
        if !may_renew.load(Ordering::Relaxed) {
            break;
        }
        let from = caller.load.now();
        match caller.call("lease/keepalive", &LeaseKeepAliveRequest { id }).await? {
            Answer::Done(LeaseKeepAliveResponse { ttl: TTL, .. }) => until = from + full,
            Answer::Done(LeaseKeepAliveResponse { ttl: 0, .. }) => {
                ended(caller, until)?;
                break;
            }
            Answer::Unknown => {}
            answer => return Err(format!("a lease of {TTL} s was renewed: {answer:?}")),
        }
        sleep(RENEWAL).await;
    }
    Ok(until)
}

/// Checks that a lease which has ended had its full time.
fn ended(caller: &Caller, until: u64) -> Result<(), String> {
    match until.saturating_sub(caller.load.now()) {
        0 => Ok(()),
        early => Err(format!("a lease ended at least {} ms too early", early / 1_000)),
    }
}
