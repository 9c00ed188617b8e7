//! Calls all other members of the cluster.

use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::operation::{decode_reply, from_json};
use crate::disk::GroupId;
use crate::driver::AdminError;
use crate::node::calls::context::{Context, Pending};
use crate::protocol::report::TOLERANT;

/// The calls, and the replies so far. A node that doesn't respond by the deadline has none.
pub(super) struct Broadcast<T> {
    calls: Vec<Pending<Result<Bytes, AdminError>>>,
    deadline: Duration,
    pub(super) replies: Vec<T>,
    /// Whether a member is of a release that doesn't know the request.
    pub(super) has_outdated_member: bool,
}

impl<T: DeserializeOwned> Broadcast<T> {
    pub(super) fn begin(
        cx: &mut Context<'_>,
        request: &Bytes,
        deadline: Duration,
    ) -> Result<Broadcast<T>, AdminError> {
        let mut broadcast =
            Broadcast { calls: Vec::new(), deadline, replies: Vec::new(), has_outdated_member: false };
        for id in cx.driver(GroupId::FIRST)?.raft().membership().members() {
            if id == cx.own.id {
                continue;
            }
            let (is_connected, ignores_calls) =
                (cx.runtime.link(id).is_some_and(|it| it.is_connected), cx.runtime.ignores_calls(id));
            let driver = cx.driver(GroupId::FIRST)?;
            broadcast.has_outdated_member |= is_connected && driver.protocol_of(id) < TOLERANT;
            if !ignores_calls {
                broadcast
                    .calls
                    .push(Pending::begin(|answer| driver.call_member(id, request.clone(), answer)));
            }
        }
        Ok(broadcast)
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for mut call in std::mem::take(&mut self.calls) {
            let Poll::Ready(reply) = call.poll_until(cx, self.deadline) else {
                self.calls.push(call);
                continue;
            };
            match reply.and_then(decode_reply).and_then(|reply| from_json(&reply)) {
                Ok(reply) => self.replies.push(reply),
                // A node refuses a broadcast for no other reason.
                Err(AdminError::Refused(_)) => self.has_outdated_member = true,
                Err(_) => {}
            }
        }
        if self.calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }
}
