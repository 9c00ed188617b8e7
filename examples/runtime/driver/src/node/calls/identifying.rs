//! Issues a request id, with an index that is current.

use std::task::Poll;

use raft_core::{ReadError, ReadMode};

use super::context::{Context, Next, OpenRequest, Scope};
use super::reading::Confirmation;
use crate::machine::RequestId;
use crate::request::class::Class;

type Callback = Box<dyn FnOnce(Result<RequestId, ReadError>) + Send>;

pub(crate) struct Identifying {
    client: u64,
    serial: u64,
    confirmation: Confirmation,
    done: Option<Callback>,
}

impl Identifying {
    pub(crate) fn new(client: u64, serial: u64, done: Callback) -> Identifying {
        Identifying { client, serial, confirmation: Confirmation::new(ReadMode::Quorum), done: Some(done) }
    }

    fn finish(&mut self, result: Result<RequestId, ReadError>) {
        if let Some(done) = self.done.take() {
            done(result);
        }
    }
}

impl OpenRequest for Identifying {
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next {
        let Poll::Ready(confirmed) = self.confirmation.poll_until(cx, scope.group, cx.current.deadline)
        else {
            return Next::Wait;
        };
        let applied = cx.driver(scope.group).map(|driver| driver.applied()).map_err(|_| ReadError::NoLeader);
        let (client, serial) = (self.client, self.serial);
        self.finish(confirmed.and(applied).map(|since| RequestId { client, serial, since }));
        Next::End
    }

    fn refuse(&mut self) {
        self.finish(Err(ReadError::TooManyPending));
    }

    fn class(&self) -> Class {
        Class::Read
    }
}

impl Drop for Identifying {
    fn drop(&mut self) {
        self.finish(Err(ReadError::NoLeader));
    }
}
