//! The limit on the store's size, the alarm `NOSPACE`, and the warnings about both.

use std::time::Duration;

use raft_host::WriteOptions;
use raft_kv::command::settings::{self, Setting};
use raft_kv::machine::{Answer, Outcome, Space};
use slog::{info, warn};
use tokio::time::{Instant, sleep};

use super::capacity::Usage;
use super::state::{Service, Sizes};
use crate::server::error::Error;

/// The time between two looks at the size.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a warning is repeated.
const REPEAT: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Shortage {
    /// Four fifths of the limit are used.
    Near,
    Full,
}

/// Decides when to warn. A size that swings around a threshold doesn't fill the log.
#[derive(Default)]
struct Warnings {
    /// The last warning, the limit at that time, and the time.
    last: Option<(Shortage, u64, Instant)>,
}

impl Warnings {
    fn due(&mut self, space: &Space, now: Instant) -> Option<Shortage> {
        let shortage = match space.is_full() {
            true => Shortage::Full,
            false => (space.data >= space.limit / 5 * 4).then_some(Shortage::Near)?,
        };
        self.unless_repeated(shortage, space.limit, now)
    }

    fn due_for_capacity(&mut self, usage: &Usage, now: Instant) -> Option<Shortage> {
        let shortage = match usage.is_full() {
            true => Shortage::Full,
            false => (usage.size >= usage.capacity? / 5 * 4).then_some(Shortage::Near)?,
        };
        // Another capacity is no news, because it changes all the time on a shared volume.
        self.unless_repeated(shortage, 0, now)
    }

    fn unless_repeated(&mut self, shortage: Shortage, limit: u64, now: Instant) -> Option<Shortage> {
        let is_news = |(last, last_limit, at)| shortage > last || last_limit != limit || now >= at + REPEAT;
        self.last.is_none_or(is_news).then(|| {
            self.last = Some((shortage, limit, now));
            shortage
        })
    }
}

/// Explains why puts fail, and what to do.
fn explain(Space { data, limit, .. }: &Space) -> String {
    match data >= limit {
        true => format!(
            "the store is full: it has {data} bytes (limit {limit}); delete keys, or raise the limit with \
             `raft-kv limit`"
        ),
        false => "the alarm NOSPACE was raised; end it with `etcdctl alarm disarm`".to_owned(),
    }
}

impl Service {
    /// Returns the sizes and the limit, as far as this node knows them.
    pub(in crate::server) fn space(&self) -> Space {
        self.store(|machine| machine.space())
    }

    /// Returns whether the limit concerns clients of this node. The default holds only for etcd's protocol.
    pub(in crate::server) fn is_limited(&self, space: &Space) -> bool {
        space.is_set || self.settings.etcd_url.is_some()
    }

    /// Returns the reason why puts on this node fail for lack of space, if they do.
    pub(in crate::server) fn lack_of_space(&self, Sizes { space, usage, .. }: &Sizes) -> Option<String> {
        if space.is_alarmed || (space.is_full() && self.is_limited(space)) {
            return Some(explain(space));
        }
        usage.is_full().then(|| usage.explain())
    }

    /// Changes a setting of the cluster, and waits until this node shows it.
    pub(in crate::server) async fn set(&self, setting: &Setting, deadline: Instant) -> Result<(), Error> {
        self.await_version(settings::SINCE, deadline).await?;
        // A late repetition could undo the change of another operator.
        let options = WriteOptions::new().deadline(deadline).idempotent(false);
        let Answer::Plain(Outcome::Done) = self.commit(setting.encode(), options).await?.output else {
            return Err(Error::mismatch());
        };
        info!(self.settings.log, "setting changed"; "to" => ?setting);
        Ok(())
    }

    /// Keeps the capacity up to date. Warns before the store is full, and while it is.
    pub(super) async fn watch_space(&self) {
        let (log, mut warnings, mut of_capacity) =
            (&self.settings.log, Warnings::default(), Warnings::default());
        self.measure().await;
        loop {
            sleep(INTERVAL).await;
            self.measure_memory();
            let Sizes { space, usage, .. } = self.measure().await;
            match of_capacity.due_for_capacity(&usage, Instant::now()) {
                Some(Shortage::Near) => warn!(log, "the store is nearly full"; "reason" => %usage),
                Some(Shortage::Full) => {
                    warn!(log, "puts fail for lack of space"; "reason" => usage.explain())
                }
                None => {}
            }
            if !space.is_alarmed && !self.is_limited(&space) {
                continue;
            }
            match warnings.due(&space, Instant::now()) {
                Some(Shortage::Near) => {
                    warn!(log, "the store is nearly full"; "bytes" => space.data, "limit" => space.limit);
                }
                Some(Shortage::Full) => {
                    warn!(log, "puts fail for lack of space"; "reason" => explain(&space))
                }
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_repeated_only_after_a_while_or_for_another_limit() {
        let (start, mut warnings) = (Instant::now(), Warnings::default());
        let mut due = |data, limit, seconds| {
            let mut space = Space::default();
            (space.data, space.limit) = (data, limit);
            warnings.due(&space, start + Duration::from_secs(seconds))
        };
        let (near, full) = (Some(Shortage::Near), Some(Shortage::Full));
        let found = [79, 80, 79, 80, 100, 99, 100].map(|data| due(data, 100, 0));
        assert_eq!(found, [None, near, None, None, full, None, None]);
        assert_eq!([due(100, 100, 599), due(100, 100, 600), due(100, 110, 601)], [None, full, near]);
    }
}
