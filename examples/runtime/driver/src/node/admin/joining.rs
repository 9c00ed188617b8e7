//! Waits for a new member as long as it makes progress.

use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::NodeId;

use super::catch_up::{CatchUp, Furthest};
use super::errand::Errand;
use super::operation::{Operation, from_json};
use crate::node::calls::context::{Context, Scope};
use crate::request::admin::AdminError;

/// The longest time between two reports.
const REPORT: Duration = Duration::from_secs(1);

pub(super) struct Joining {
    id: NodeId,
    attempt: Errand,
    /// The error of the attempt, while the last report decides whether another one follows.
    unfinished: Option<AdminError>,
    /// Asks the leader for the progress.
    inquiry: Option<Errand>,
    inquired_at: Duration,
    furthest: Furthest,
    has_moved: bool,
}

impl Joining {
    pub(super) fn new(cx: &Context<'_>, id: NodeId, attempt: Errand) -> Joining {
        let furthest = Furthest::default();
        Joining {
            id,
            attempt,
            unfinished: None,
            inquiry: None,
            inquired_at: cx.now,
            furthest,
            has_moved: false,
        }
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        scope: &Scope,
        report: &mut dyn FnMut(&CatchUp),
    ) -> Poll<Result<Bytes, AdminError>> {
        loop {
            if self.unfinished.is_none() {
                match self.attempt.poll(cx) {
                    Poll::Ready(Err(error @ (AdminError::StillLearner { .. } | AdminError::Unknown(_))))
                        if !self.attempt.is_refused() =>
                    {
                        self.unfinished = Some(error);
                    }
                    Poll::Pending if cx.has_passed(self.inquired_at + pause(cx.settings.timeout)) => {}
                    other => return other,
                }
            }
            let inquire = || Errand::new(cx, scope, Operation::CatchUp(self.id), false);
            let reply = ready!(self.inquiry.get_or_insert_with(inquire).poll(cx));
            self.inquiry = None;
            self.inquired_at = cx.now;
            if let Ok(Some(now)) = reply.and_then(|reply| from_json(&reply)) {
                self.has_moved |= self.furthest.is_progress(&now);
                report(&now);
            }
            if let Some(error) = self.unfinished.take() {
                if !std::mem::take(&mut self.has_moved) {
                    return Poll::Ready(Err(error));
                }
                self.attempt.repeat(cx.now, cx.timeout());
            }
        }
    }
}

fn pause(timeout: Duration) -> Duration {
    (timeout / 4).clamp(Duration::from_millis(1), REPORT)
}
