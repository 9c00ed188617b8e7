//! Calls all other members of the cluster.

use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use raft_disk::GroupId;
use serde::de::DeserializeOwned;

use super::operation::{decode_reply, from_json};
use crate::node::calls::context::{Context, Pending};
use crate::request::admin::AdminError;

/// The calls, and the replies so far. A node that doesn't respond by the deadline has none.
pub(super) struct Broadcast<T> {
    calls: Vec<Pending<Result<Bytes, AdminError>>>,
    deadline: Duration,
    pub(super) replies: Vec<T>,
}

impl<T: DeserializeOwned> Broadcast<T> {
    pub(super) fn begin(
        cx: &mut Context<'_>,
        request: &Bytes,
        deadline: Duration,
    ) -> Result<Broadcast<T>, AdminError> {
        let mut broadcast = Broadcast { calls: Vec::new(), deadline, replies: Vec::new() };
        for id in cx.driver(GroupId::FIRST)?.raft().membership().members() {
            if id == cx.own.id {
                continue;
            }
            let driver = cx.driver(GroupId::FIRST)?;
            broadcast.calls.push(Pending::begin(|answer| driver.call_member(id, request.clone(), answer)));
        }
        Ok(broadcast)
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for mut call in std::mem::take(&mut self.calls) {
            let Poll::Ready(reply) = call.poll_until(cx, self.deadline) else {
                self.calls.push(call);
                continue;
            };
            self.replies.extend(reply.and_then(decode_reply).and_then(|reply| from_json(&reply)).ok());
        }
        if self.calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }
}
