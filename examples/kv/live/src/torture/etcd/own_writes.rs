//! A client that checks that a node shows the writes that it has acknowledged, without asking the leader.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_etcd::messages::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest, WatchResponse,
};
use tokio::time::{sleep, timeout};

use super::calls::{Answer, Caller, revision};
use super::stream::Stream;
use super::uptime::Write;

/// The pause between two writes.
const PAUSE: Duration = Duration::from_millis(20);
/// The time that the client waits for each response of a watch.
const WAIT: Duration = Duration::from_millis(200);

/// Writes a key, and reads or watches it on the same node, until `runs` is false. Returns the acknowledged
/// writes.
pub(super) async fn run(
    mut caller: Caller,
    key: String,
    runs: Arc<AtomicBool>,
) -> Result<Vec<Write>, String> {
    let put = PutRequest { key: key.into(), ..PutRequest::default() };
    let mut writes = Vec::new();
    while runs.load(Ordering::Relaxed)
        && let Some(server) = caller.server()
    {
        sleep(PAUSE).await;
        let (starts, from) = (caller.load.starts(), caller.load.now());
        let header = match caller.call_at::<PutResponse>(server, "kv/put", &put).await? {
            Answer::Done(response) => response.header.unwrap_or_default(),
            Answer::Refused(error) => return Err(format!("{put:?} -> {error}")),
            Answer::Unknown => continue,
        };
        writes.push(Write { from, to: caller.load.now(), term: header.raft_term });
        let shown = if caller.random.bool() {
            read(&mut caller, server, &put).await?
        } else {
            watch(&mut caller, server, &put).await?
        };
        // A node that has restarted must catch up first.
        if caller.load.starts() == starts {
            check(header.revision, &shown).map_err(|why| format!("{server} {why}"))?;
        }
    }
    Ok(writes)
}

/// The revisions that a node has shown, each with the place where it stood.
type Shown = Vec<(&'static str, i64)>;

async fn read(caller: &mut Caller, server: SocketAddr, put: &PutRequest) -> Result<Shown, String> {
    let range = RangeRequest { key: put.key.clone(), serializable: true, ..RangeRequest::default() };
    match caller.call_at(server, "kv/range", &range).await? {
        Answer::Done(response) => Ok(shown_by_read(&response)),
        Answer::Refused(error) => Err(format!("{range:?} -> {error}")),
        Answer::Unknown => Ok(Shown::new()),
    }
}

async fn watch(caller: &mut Caller, server: SocketAddr, put: &PutRequest) -> Result<Shown, String> {
    let create = WatchCreateRequest { key: put.key.clone(), ..WatchCreateRequest::default() };
    let mut shown = Shown::new();
    if let Some(mut stream) = Stream::open(&caller.http, server, create, caller.random.bool()).await? {
        // The watch is created, and then reports its progress.
        for _ in 0..2 {
            let Some(response) = timeout(WAIT, stream.next()).await.unwrap_or(Ok(None))? else { break };
            shown.extend(shown_by_watch(&response));
        }
    }
    Ok(shown)
}

fn shown_by_read(response: &RangeResponse) -> Shown {
    let key = response.kvs.first().map_or(0, |kv| kv.mod_revision);
    vec![("a serializable read", revision(response.header)), ("the key of a serializable read", key)]
}

fn shown_by_watch(response: &WatchResponse) -> Shown {
    let place = if response.created { "the start of a new watch" } else { "the progress of a new watch" };
    // An event shows that the watch has started before its revision.
    let events = response.events.iter().filter_map(|event| event.kv.as_ref());
    let events = events.map(|kv| ("the events of a new watch", kv.mod_revision - 1));
    events.chain([(place, revision(response.header))]).collect()
}

/// Checks that a node shows no revision before one that it has acknowledged.
fn check(written: i64, shown: &Shown) -> Result<(), String> {
    match shown.iter().find(|(_, revision)| *revision < written) {
        Some((place, old)) => Err(format!("acknowledged revision {written}, but then had {old} in {place}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use raft_etcd::messages::{Event, KeyValue, ResponseHeader};

    use super::*;

    fn header(revision: i64) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision, ..ResponseHeader::default() })
    }

    fn kv(mod_revision: &i64) -> KeyValue {
        KeyValue { mod_revision: *mod_revision, ..KeyValue::default() }
    }

    #[test]
    fn a_read_must_have_the_write_or_a_later_one() {
        for (at, keys, is_right) in
            [(5, &[5][..], true), (7, &[6], true), (4, &[3], false), (5, &[3], false), (5, &[], false)]
        {
            let kvs = keys.iter().map(kv).collect();
            let response = RangeResponse { header: header(at), kvs, ..RangeResponse::default() };
            assert_eq!(check(5, &shown_by_read(&response)).is_ok(), is_right, "{response:?}");
        }
    }

    #[test]
    fn a_new_watch_must_start_after_the_write() {
        for (at, keys, is_right) in [(5, &[][..], true), (6, &[6], true), (4, &[], false), (5, &[5], false)] {
            let events = keys.iter().map(|key| Event { kv: Some(kv(key)), ..Event::default() }).collect();
            let response = WatchResponse { header: header(at), events, ..WatchResponse::default() };
            assert_eq!(check(5, &shown_by_watch(&response)).is_ok(), is_right, "{response:?}");
        }
    }
}
