//! Uses locks and elections through the crate etcd-client, and compares the results of raft-kv with those of
//! etcd. Run it with `fuzz/clients/etcd-client/run`.

// The comparison of watches needs more of this module.
#[allow(dead_code)]
#[path = "../../etcd/src/servers.rs"]
mod servers;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use etcd_client::{
    Client, Error, GetOptions, LeaderKey, LeaseGrantOptions, LockOptions, LockResponse, ProclaimOptions,
    ResignOptions,
};
use servers::Server;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The time limit for all calls to one server.
const LIMIT: Duration = Duration::from_secs(300);
/// The pause between two checks of a condition.
const AGAIN: Duration = Duration::from_millis(10);

/// A client, and all results that it has got.
struct Session {
    client: Client,
    results: Vec<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let programs: Vec<PathBuf> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let [raft_kv, etcd] = &programs[..] else { return Err("usage: raft-etcd-client RAFT_KV ETCD".into()) };
    let (raft_kv, etcd) = (Server::raft_kv(raft_kv)?, Server::etcd(etcd)?);
    let (mut ours, theirs) = (timeout(LIMIT, run(&raft_kv)).await??, timeout(LIMIT, run(&etcd)).await??);
    if let Some((ours, theirs)) = ours.results.iter().zip(&theirs.results).find(|(a, b)| a != b) {
        println!("etcd:    {theirs}\nraft-kv: {ours}");
        return Err("the results differ".into());
    }
    println!("{} results, the same as etcd's", ours.results.len());
    timeout(LIMIT, ours.range_stream()).await??;
    timeout(LIMIT, ours.crowd(1_000)).await?
}

async fn run(server: &Server) -> Outcome<Session> {
    let client = loop {
        if let Ok(mut client) = Client::connect([&server.url], None).await
            && client.get("probe", None).await.is_ok()
        {
            break client;
        }
        sleep(AGAIN).await;
    };
    let mut session = Session { client, results: Vec::new() };
    for id in [10, 11, 12, 13, -14] {
        session.client.lease_grant(600, Some(LeaseGrantOptions::new().with_id(id))).await?;
    }
    session.locks().await?;
    session.elections().await?;
    Ok(session)
}

impl Session {
    /// Records a result: the part that `show` selects, or the code and text of the error.
    fn note<T>(&mut self, result: Result<T, Error>, show: impl FnOnce(&T) -> String) -> Option<T> {
        self.results.push(match &result {
            Ok(value) => show(value),
            Err(Error::GRpcStatus(status)) => format!("{:?}: {}", status.code(), status.message()),
            Err(error) => error.to_string(),
        });
        result.ok()
    }

    /// Waits until this number of keys have a prefix.
    async fn until_count(&mut self, prefix: &str, count: i64) -> Outcome {
        let options = GetOptions::new().with_prefix().with_count_only();
        while self.client.get(prefix, Some(options.clone())).await?.count() != count {
            sleep(AGAIN).await;
        }
        Ok(())
    }

    fn lock(&self, name: &'static str, lease: i64) -> JoinHandle<Result<LockResponse, Error>> {
        let mut client = self.client.clone();
        tokio::spawn(async move { client.lock(name, Some(LockOptions::new().with_lease(lease))).await })
    }

    fn note_lock(&mut self, result: Result<LockResponse, Error>) {
        self.note(result, |it| {
            format!("{} at {:?}", it.key().escape_ascii(), it.header().map(|it| it.revision()))
        });
    }

    async fn locks(&mut self) -> Outcome {
        self.note_lock(self.lock("lock", 99).await?);
        self.note_lock(self.lock("lock", 10).await?);
        let mut waiters = Vec::new();
        for (lease, count) in [(11, 2), (12, 3), (-14, 4)] {
            waiters.push(self.lock("lock", lease));
            self.until_count("lock/", count).await?;
        }
        let [cancelled, expired, last] = <[_; 3]>::try_from(waiters).map_err(|_| "a waiter is missing")?;
        cancelled.abort();
        self.until_count("lock/", 3).await?;
        self.client.lease_revoke(12).await?;
        for key in ["", "lock/absent", "lock/a"] {
            let result = self.client.unlock(key).await;
            self.note(result, |it| format!("unlocked at {:?}", it.header().map(|it| it.revision())));
        }
        self.note_lock(expired.await?);
        self.note_lock(last.await?);
        let own = self.client.lock("own", None).await?;
        let lease =
            self.client.get(own.key(), None).await?.kvs().first().ok_or("the key is missing")?.lease();
        let ttl = self.client.lease_time_to_live(lease, None).await;
        self.note(ttl, |it| format!("a new lease of {} s", it.granted_ttl()));
        Ok(())
    }

    async fn proclaim(&mut self, leader: Option<&LeaderKey>, value: &str) {
        let options = leader.map(|leader| ProclaimOptions::new().with_leader(leader.clone()));
        let result = self.client.proclaim(value, options).await;
        self.note(result, |it| format!("proclaimed at {:?}", it.header().map(|it| it.revision())));
    }

    async fn resign(&mut self, leader: Option<&LeaderKey>) {
        let options = leader.map(|leader| ResignOptions::new().with_leader(leader.clone()));
        let result = self.client.resign(options).await;
        self.note(result, |it| format!("resigned at {:?}", it.header().map(|it| it.revision())));
    }

    async fn note_leader(&mut self) {
        let result = self.client.leader("vote").await;
        self.note(result, |it| format!("{:?}", it.kv()));
    }

    async fn elections(&mut self) -> Outcome {
        self.note_leader().await;
        self.proclaim(None, "none").await;
        self.resign(None).await;
        let result = self.client.campaign("vote", "no lease", 99).await;
        self.note(result, |it| format!("{:?}", it.leader()));
        let result = self.client.campaign("vote", "first", 10).await;
        let first = self.note(result, |it| format!("{:?}", it.leader())).and_then(|mut it| it.take_leader());
        let (mut observer, mut client) = (self.client.observe("vote").await?, self.client.clone());
        let mut observed = async || observer.message().await.map(|it| it.and_then(|mut it| it.take_kv()));
        self.note(observed().await, |kv| format!("{kv:?}"));
        let second = tokio::spawn(async move { client.campaign("vote", "second", 13).await });
        self.until_count("vote/", 2).await?;
        self.proclaim(first.as_ref(), "changed").await;
        self.note(observed().await, |kv| format!("{kv:?}"));
        self.note_leader().await;
        self.resign(first.as_ref()).await;
        self.note(second.await?, |it| format!("{:?}", it.leader()));
        self.note(observed().await, |kv| format!("{kv:?}"));
        self.proclaim(first.as_ref(), "too late").await;
        self.resign(first.as_ref()).await;
        self.client.lease_revoke(13).await?;
        self.note_leader().await;
        self.client.campaign("vote", "third", 11).await?;
        self.note(observed().await, |kv| format!("{kv:?}"));
        Ok(())
    }

    /// Reads more than the client accepts in one message. etcd 3.5 doesn't have this call.
    async fn range_stream(&mut self) -> Outcome {
        for number in 0..20 {
            self.client.put(format!("large/{number}"), vec![b'v'; 300_000], None).await?;
        }
        let mut parts =
            self.client.kv_client().get_stream("large/", Some(GetOptions::new().with_prefix())).await?;
        let (mut keys, mut count) = (0, 0);
        while let Some(part) = parts.message().await? {
            (keys, count) = (keys + part.kvs().len(), part.count());
        }
        if (keys, count) != (20, 20) {
            return Err(format!("RangeStream returns {keys} of 20 keys, and counts {count}").into());
        }
        Ok(())
    }

    /// Passes a lock through this number of waiters, and checks that it has one holder at a time.
    async fn crowd(&mut self, count: i64) -> Outcome {
        let first = self.client.lock("crowd", None).await?;
        let waiters = (0..count).map(|_| {
            let mut client = self.client.clone();
            tokio::spawn(async move {
                let lease = client.lease_grant(600, None).await?.id();
                let lock = client.lock("crowd", Some(LockOptions::new().with_lease(lease))).await?;
                let unlocked = client.unlock(lock.key()).await?;
                Ok::<_, Error>([lock.header(), unlocked.header()].map(|it| it.map(|it| it.revision())))
            })
        });
        let waiters: Vec<_> = waiters.collect();
        self.until_count("crowd/", count + 1).await?;
        let (start, mut held) = (Instant::now(), Vec::new());
        self.client.unlock(first.key()).await?;
        for waiter in waiters {
            held.push(waiter.await??);
        }
        held.sort_unstable();
        if held.windows(2).any(|pair| pair[1][0] < pair[0][1]) {
            return Err("two waiters have held the lock at once".into());
        }
        println!("{count} waiters have held a lock in turn, in {:.1?}", start.elapsed());
        Ok(())
    }
}
