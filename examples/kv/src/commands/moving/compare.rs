//! Compares the keys and leases of a copy with their original.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::time::Instant;

use raft_etcd::messages::KeyValue;
use raft_kv::backup::Reader;
use raft_kv::command::import::Item;

use crate::Exit;
use crate::commands::backups::download;
use crate::commands::progress::Progress;
use crate::options::Urls;

/// Returns the error of a temporary file.
pub(super) fn unusable(error: io::Error) -> Exit {
    Exit::failed(format!("the temporary backup can't be used: {error}. TMPDIR selects its directory"))
}

/// Returns a temporary backup of the cluster, which has no name.
pub(super) async fn backup_of(url: &Urls) -> Result<File, Exit> {
    let file = tempfile::tempfile().map_err(unusable)?;
    download(url, false, &file).await.map(|()| file)
}

/// Returns the next key of a backup, and passes the ids of the leases before it to `on_lease`.
pub(super) fn next_key(
    backup: &mut Reader<&File>,
    mut on_lease: impl FnMut(i64),
) -> Result<Option<KeyValue>, Exit> {
    loop {
        match backup.read().map_err(unusable)? {
            Some(Item::Key(kv)) => return Ok(Some(kv)),
            Some(Item::Lease { id, .. }) => on_lease(id),
            None => return Ok(None),
        }
    }
}

/// The leases that were copied. They can expire before they are compared.
pub(super) struct Leases {
    /// A moment before the time of any lease began to count.
    pub(super) since: Instant,
    /// The seconds that each lease had left.
    pub(super) left: BTreeMap<i64, i64>,
}

impl Leases {
    fn may_have_expired(&self, id: i64) -> bool {
        self.left.get(&id).is_some_and(|left| left.unsigned_abs() <= self.since.elapsed().as_secs() + 1)
    }

    /// Checks that the copy has each lease whose time isn't over.
    pub(super) fn check(&self, exists: impl Fn(i64) -> bool) -> Result<(), Exit> {
        match self.left.keys().find(|id| !exists(**id) && !self.may_have_expired(**id)) {
            Some(id) => Err(Exit::failed(format!("the copy lacks the lease {id:x}"))),
            None => Ok(()),
        }
    }
}

/// Compares `total` keys, which both sides return in order. Returns the number of keys that the copy lacks
/// because their lease has expired.
///
/// # Errors
/// Returns an error at the first other difference.
pub(super) async fn compare(
    mut original: impl AsyncFnMut() -> Result<Option<KeyValue>, Exit>,
    mut copy: impl AsyncFnMut() -> Result<Option<KeyValue>, Exit>,
    are_equal: impl Fn(&KeyValue, &KeyValue) -> bool,
    (total, leases): (u64, &Leases),
) -> Result<u64, Exit> {
    let differs = |how: &str, kv: &KeyValue| {
        Exit::failed(format!(
            "the copy {how} `{}`. Does a client write to it already?",
            kv.key.escape_ascii()
        ))
    };
    let (mut found, mut expired, mut progress) = (copy().await?, 0, Progress::new("compared", Some(total)));
    while let Some(wanted) = original().await? {
        match found.as_ref().map(|found| (found.key.cmp(&wanted.key), found)) {
            Some((Ordering::Less, extra)) => return Err(differs("has the additional key", extra)),
            Some((Ordering::Equal, same)) if are_equal(&wanted, same) => found = copy().await?,
            Some((Ordering::Equal, _)) => return Err(differs("differs in the key", &wanted)),
            _ if leases.may_have_expired(wanted.lease) => expired += 1,
            _ => return Err(differs("lacks the key", &wanted)),
        }
        progress.count();
    }
    found.map_or(Ok(expired), |extra| Err(differs("has the additional key", &extra)))
}

/// Describes the result of a comparison that found no difference.
pub(super) fn describe(expired: u64) -> String {
    match expired {
        0 => "Both sides were compared, and are equal.".to_owned(),
        _ => format!(
            "Both sides were compared, and are equal except for {expired} keys that have expired since."
        ),
    }
}

/// Checks that the original has only lost keys with leases since it was copied, as it does without clients.
pub(super) async fn check_later(
    mut copied: impl AsyncFnMut() -> Result<Option<KeyValue>, Exit>,
    mut now: impl AsyncFnMut() -> Result<Option<KeyValue>, Exit>,
) -> Result<(), Exit> {
    let (mut found, mut progress) = (now().await?, Progress::new("checked", None));
    loop {
        match copied().await? {
            None if found.is_none() => return Ok(()),
            same if same == found => found = now().await?,
            Some(expired) if expired.lease != 0 => {}
            _ => return Err(Exit::failed("the original has changed meanwhile. Stop its clients")),
        }
        progress.count();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_keys_whose_time_is_over_may_be_missing() {
        let leases = Leases { since: Instant::now(), left: [(1, 0), (2, 3_600)].into() };
        let kv = |(key, version, lease): (&'static str, i64, i64)| KeyValue {
            key: key.into(),
            version,
            lease,
            ..KeyValue::default()
        };
        let (a, b, c) = (("a", 1, 0), ("b", 1, 1), ("c", 1, 2));
        for (copy, expected) in [
            (vec![a, b, c], Ok(0)),
            (vec![a, c], Ok(1)),
            (vec![a, b], Err("lacks the key `c`")),
            (vec![b, c], Err("lacks the key `a`")),
            (vec![("a", 2, 0), b, c], Err("differs in the key `a`")),
            (vec![a, ("aa", 1, 0), b, c], Err("additional key `aa`")),
            (vec![a, b, c, ("d", 1, 0)], Err("additional key `d`")),
        ] {
            let (mut original, mut copy) = ([a, b, c].into_iter().map(kv), copy.into_iter().map(kv));
            let result =
                compare(async || Ok(original.next()), async || Ok(copy.next()), PartialEq::eq, (3, &leases));
            match (result.await, expected) {
                (Err(exit), Err(text)) => assert!(exit.message().contains(text), "{exit:?}"),
                (result, expected) => assert_eq!(result.ok(), expected.ok()),
            }
        }
        for (now, is_complete) in [(vec![a, c], true), (vec![b, c], false), (vec![a, ("b", 2, 1)], false)] {
            let (mut copied, mut now) = ([a, b, c].into_iter().map(kv), now.into_iter().map(kv));
            assert_eq!(
                check_later(async || Ok(copied.next()), async || Ok(now.next())).await.is_ok(),
                is_complete
            );
        }
        assert!(leases.check(|id| id == 2).is_ok() && leases.check(|id| id == 1).is_err());
    }
}
