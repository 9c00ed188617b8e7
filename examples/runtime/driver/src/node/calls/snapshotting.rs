//! A request for a snapshot, which ends once the space of the earlier files is free.

use raft_proto::Index;

use super::context::{Context, Next, OpenRequest, Scope};
use crate::health::ProblemKind;
use crate::request::admin::AdminError;
use crate::request::class::Class;

type Callback = Box<dyn FnOnce(Result<Index, AdminError>) + Send>;

pub(crate) struct Snapshotting {
    /// The index that the snapshot must include.
    least: Option<Index>,
    /// The number of the cleanup after it.
    cleanup: Option<u64>,
    result: Result<Index, AdminError>,
    done: Option<Callback>,
}

impl Snapshotting {
    pub(crate) fn new(done: Callback) -> Snapshotting {
        let result = Err(AdminError::NotDone("the node has stopped, or waits for its repair".to_owned()));
        Snapshotting { least: None, cleanup: None, result, done: Some(done) }
    }

    fn poll(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Result<Option<Index>, AdminError> {
        if scope.deadline.is_some_and(|deadline| cx.now >= deadline) {
            return Err(AdminError::Unknown("the snapshot did not finish in time"));
        }
        let driver = cx.driver(scope.group)?;
        let (latest, has_asked) = (driver.footprint(), self.least.is_some());
        if latest.index >= *self.least.get_or_insert(driver.applied()) {
            let cleanup = *self.cleanup.get_or_insert_with(|| cx.budget.clean_up());
            let is_free =
                cx.budget.has_cleaned(cleanup) && cx.storage.is_some_and(|it| it.has_closed_files());
            return Ok(is_free.then_some(latest.index));
        }
        if latest.has_failed && has_asked {
            let problem =
                driver.health().problems.into_iter().find(|it| it.kind == ProblemKind::SnapshotFailed);
            return Err(AdminError::NotDone(
                problem.map_or("the snapshot failed".to_owned(), |it| it.detail),
            ));
        }
        driver.request_snapshot();
        Ok(None)
    }
}

impl OpenRequest for Snapshotting {
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next {
        let Some(result) = self.poll(cx, scope).transpose() else { return Next::Wait };
        self.result = result;
        Next::End
    }

    fn class(&self) -> Class {
        Class::Administration
    }

    fn refuse(&mut self) {
        self.result = Err(AdminError::NotDone("too many requests are waiting".to_owned()));
    }
}

impl Drop for Snapshotting {
    fn drop(&mut self) {
        if let Some(done) = self.done.take() {
            done(self.result.clone());
        }
    }
}
