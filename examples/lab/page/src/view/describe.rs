//! Messages in a few words.

use raft_proto::{AppendEntries, AppendEntriesReply, Body, LogPosition, VoteReply};

use super::Message;

impl Message {
    /// Describes a message of the core. `id`, `sent` and `arrives` become the fields of the same name.
    pub fn new(id: u64, message: &raft_proto::Message, sent: f64, arrives: Option<f64>) -> Message {
        Message {
            id,
            from: message.from.get(),
            to: message.to.get(),
            kind: message.body.name().to_owned(),
            term: message.term.get(),
            text: text(&message.body),
            sent,
            arrives,
        }
    }
}

fn text(body: &Body) -> String {
    match body {
        Body::Propose(propose) => format!("{} commands", propose.entries.len()),
        Body::AppendEntries(append) => append_entries(append),
        Body::AppendEntriesReply(reply) => append_entries_reply(*reply),
        Body::RequestVote(request) | Body::PreVote(request) => last_entry(request.last),
        Body::RequestVoteReply(reply) | Body::PreVoteReply(reply) => match reply {
            VoteReply::Granted => "granted".to_owned(),
            VoteReply::Provisional => "granted provisionally".to_owned(),
            VoteReply::Refused { .. } => "refused".to_owned(),
        },
        Body::InstallSnapshot(install) => format!("snapshot up to {}", install.snapshot.metadata.index),
        Body::Heartbeat(heartbeat) => format!("commit {}", heartbeat.commit),
        Body::HeartbeatReply(_) => "received".to_owned(),
        Body::TransferLeader(transfer) => format!("to node {}", transfer.transferee),
        Body::TimeoutNow => "campaign at once".to_owned(),
        Body::ReadIndex(_) => "may I read?".to_owned(),
        Body::ReadIndexReply(reply) => format!("read after applying {}", reply.index),
        Body::Ticket(ticket) if ticket.entries.is_empty() => format!("did ticket {} arrive?", ticket.number),
        Body::Ticket(ticket) => format!("{} commands", ticket.entries.len()),
        Body::Receipt(receipt) if receipt.number == 0 => "send me tickets".to_owned(),
        Body::Receipt(receipt) if receipt.refusal == 0 => format!("appended at {}", receipt.value),
        Body::Receipt(_) => "refused".to_owned(),
    }
}

fn append_entries(append: &AppendEntries) -> String {
    let (prev, commit) = (append.prev.index, append.commit);
    let (first, last) = (prev.next(), prev.get().saturating_add(append.entries.len() as u64));
    match append.entries.len() {
        0 => format!("no entries after {prev}, commit {commit}"),
        1 => format!("entry {first}, commit {commit}"),
        _ => format!("entries {first}–{last}, commit {commit}"),
    }
}

fn append_entries_reply(reply: AppendEntriesReply) -> String {
    match reply {
        AppendEntriesReply::LOST => "acknowledged entries are lost".to_owned(),
        AppendEntriesReply::Accepted { index } => format!("accepted up to {index}"),
        AppendEntriesReply::AcceptedProvisionally { index } => {
            format!("accepted up to {index}, provisionally")
        }
        AppendEntriesReply::Rejected { rejected, .. } => format!("rejected: entry {rejected} doesn't match"),
        AppendEntriesReply::SnapshotWanted { at_least } => format!("needs a snapshot up to {at_least}"),
    }
}

fn last_entry(last: LogPosition) -> String {
    if last.index.get() == 0 {
        return "the log is empty".to_owned();
    }
    format!("last entry {} of term {}", last.index, last.term)
}

#[cfg(test)]
mod tests {
    use raft_proto::{Entry, Index, NodeId, Payload, Term};

    use super::*;

    fn append(count: u64) -> Message {
        let entry =
            |index| Entry { term: Term::new(3), index: Index::new(index), payload: Payload::TermStart };
        let entries: Vec<_> = (8..8 + count).map(entry).collect();
        let prev = LogPosition::new(Term::new(1), Index::new(7));
        let append = AppendEntries { prev, entries: entries.into(), commit: Index::new(7) };
        let (from, to) = (NodeId::new(1).unwrap(), NodeId::new(2).unwrap());
        let body = Body::AppendEntries(append);
        Message::new(5, &raft_proto::Message { from, to, term: Term::new(3), body }, 1.5, None)
    }

    #[test]
    fn a_message_is_described_in_a_few_words() {
        let message = append(2);
        assert_eq!((message.id, message.from, message.to, message.term), (5, 1, 2, 3));
        assert_eq!((message.kind.as_str(), message.sent, message.arrives), ("AppendEntries", 1.5, None));
        assert_eq!(message.text, "entries 8–9, commit 7");
        assert_eq!(append(1).text, "entry 8, commit 7");
        assert_eq!(append(0).text, "no entries after 7, commit 7");
    }
}
