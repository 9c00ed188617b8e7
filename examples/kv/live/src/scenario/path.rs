//! The path of a write through the logs of all nodes.

use super::logs::{Event, Logs, Mark};
use super::report::{Failure, claim, phrase};

/// The events of an entry's replication to one follower.
#[derive(Clone, Debug)]
struct Replication {
    sent: Event,
    received: Event,
    durable: Event,
    acknowledged: Event,
    commit_sent: Event,
    commit_received: Event,
    committed: Event,
    applied: Event,
}

/// All events of a write.
#[derive(Clone, Debug)]
pub(super) struct WritePath {
    received: Event,
    appended: Event,
    durable: Event,
    committed: Event,
    applied: Event,
    answered: Event,
    replied: Event,
    copies: Vec<Replication>,
}

impl WritePath {
    /// Finds the events of the entry with this term and index. Returns `None` while one is missing.
    pub(super) fn find(
        logs: &Logs,
        since: &Mark,
        leader: u64,
        followers: &[u64],
        (term, index): (u64, u64),
    ) -> Option<WritePath> {
        let find = |node: u64, msg: &str, matches: &dyn Fn(&Event) -> bool| {
            logs.of(node, since).iter().find(|event| event.msg == msg && matches(event)).cloned()
        };
        let entry = |event: &Event| event.has("index", index) && event.has("term", term);
        let holds = |event: &Event| event.covers(index);
        let committed = |event: &Event| event.number("commit") >= Some(index);
        let appended = find(leader, "write appended", &entry)?;
        let number = appended.number("write")?;
        let same = |event: &Event| event.has("write", number);
        let copy = |peer: u64| {
            let with =
                |matches: &dyn Fn(&Event) -> bool, event: &Event| event.has("peer", peer) && matches(event);
            let matched = |event: &Event| event.number("match") >= Some(index);
            Some(Replication {
                sent: find(leader, "entries sent", &|event| with(&holds, event))?,
                received: find(peer, "entries received", &holds)?,
                durable: find(peer, "entries durable", &holds)?,
                acknowledged: find(leader, "peer acknowledged", &|event| with(&matched, event))?,
                commit_sent: find(leader, "commit index sent", &|event| with(&committed, event))?,
                commit_received: find(peer, "commit index received", &committed)?,
                committed: find(peer, "commit index advanced", &committed)?,
                applied: find(peer, "entry applied", &entry)?,
            })
        };
        Some(WritePath {
            received: find(leader, "write received", &same)?,
            durable: find(leader, "entries durable", &holds)?,
            committed: find(leader, "commit index advanced", &committed)?,
            applied: find(leader, "entry applied", &entry)?,
            answered: find(leader, "write answered", &same)?,
            replied: find(leader, "reply sent", &same)?,
            copies: followers.iter().map(|peer| copy(*peer)).collect::<Option<Vec<Replication>>>()?,
            appended,
        })
    }

    /// Returns all events, ordered by time.
    pub(super) fn events(&self) -> Vec<&Event> {
        let mut events = vec![&self.received, &self.appended, &self.durable, &self.committed, &self.applied];
        events.extend([&self.answered, &self.replied]);
        for copy in &self.copies {
            events.extend([&copy.sent, &copy.received, &copy.durable, &copy.acknowledged]);
            events.extend([&copy.commit_sent, &copy.commit_received, &copy.committed, &copy.applied]);
        }
        events.sort_by(|a, b| a.ts.total_cmp(&b.ts));
        events
    }

    /// Checks that each step happened after those it depends on.
    ///
    /// # Errors
    /// Returns a [`Failure`] if one didn't.
    pub(super) fn check(&self, quorum: usize) -> Result<(), Failure> {
        in_order(&[&self.received, &self.appended])?;
        for copy in &self.copies {
            in_order(&[&self.appended, &copy.sent, &copy.received, &copy.durable, &copy.acknowledged])?;
            in_order(&[
                &self.committed,
                &copy.commit_sent,
                &copy.commit_received,
                &copy.committed,
                &copy.applied,
            ])?;
            // Replication is parallel: the entry is sent to all followers before any of them responds and
            // before it is on the leader's own disk.
            in_order(&[&copy.sent, &self.durable])?;
            for other in &self.copies {
                in_order(&[&copy.sent, &other.acknowledged])?;
            }
        }
        let had = |event: &&Event| event.ts <= self.committed.ts;
        let copies =
            self.copies.iter().map(|copy| &copy.acknowledged).chain([&self.durable]).filter(had).count();
        claim(
            copies >= quorum,
            format!("{quorum} durable copies before the entry is committed"),
            format!("{copies}"),
        )?;
        in_order(&[&self.committed, &self.applied, &self.answered])?;
        in_order(&[&self.applied, &self.replied])
    }

    /// Returns the first acknowledgement from a follower.
    pub(super) fn first_acknowledgement(&self) -> Option<&Event> {
        self.copies.iter().map(|copy| &copy.acknowledged).min_by(|a, b| a.ts.total_cmp(&b.ts))
    }
}

fn in_order(events: &[&Event]) -> Result<(), Failure> {
    for (first, then) in events.iter().zip(events.iter().skip(1)) {
        claim(
            first.ts <= then.ts,
            format!("`node {} {}` before `node {} {}`", first.node, phrase(first), then.node, phrase(then)),
            format!("it was {:.3} ms later", first.ts - then.ts),
        )?;
    }
    Ok(())
}
