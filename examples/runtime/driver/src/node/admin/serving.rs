//! Carries out the call of another node, and replies.

use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;

use super::leaving::Leaving;
use super::local::Local;
use super::operation::{Operation, encode_reply, to_json, unknown};
use super::survey::Findings;
use crate::node::calls::context::{Context, Next, OpenRequest, Scope};
use crate::parts::forwarding::ReceivedCall;
use crate::request::admin::AdminError;
use crate::request::class::Class;

enum Work {
    /// A single attempt with its deadline. The caller decides on further ones.
    Local(Box<Local>, Duration),
    Leaving(Leaving),
    Done(Bytes),
}

pub(crate) struct Serving {
    call: ReceivedCall,
    work: Option<Work>,
}

impl Serving {
    pub(crate) fn new(call: ReceivedCall) -> Serving {
        Serving { call, work: None }
    }

    fn begin(&self, cx: &mut Context<'_>, scope: &Scope) -> Result<Work, AdminError> {
        let (operation, timeout) = Operation::decode(self.call.request.clone()).ok_or_else(unknown)?;
        let deadline = cx.now + timeout;
        match &operation {
            Operation::Leave(leave) => return Ok(Work::Leaving(Leaving::new(cx, leave, deadline))),
            Operation::Survey(question) => return Ok(Work::Done(to_json(&Findings::of(cx, question)))),
            _ => {}
        }
        let local = Local::begin(cx, scope.group, self.call.from, operation, deadline)?;
        Ok(Work::Local(Box::new(local), deadline))
    }

    fn poll(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Poll<Result<Bytes, AdminError>> {
        let work = self.work.take().map_or_else(|| self.begin(cx, scope), Ok)?;
        match self.work.insert(work) {
            Work::Local(local, deadline) => local.poll(cx, scope.group, *deadline),
            Work::Leaving(leaving) => leaving.poll(cx).map(|outcomes| Ok(to_json(&outcomes))),
            Work::Done(reply) => Poll::Ready(Ok(reply.clone())),
        }
    }
}

impl OpenRequest for Serving {
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next {
        let Poll::Ready(result) = self.poll(cx, scope) else { return Next::Wait };
        // The group may have been deleted meanwhile.
        if let Ok(driver) = cx.driver(scope.group) {
            driver.reply(self.call.from, self.call.id, encode_reply(result));
        }
        Next::End
    }

    // The node replies.
    fn refuse(&mut self) {}

    fn class(&self) -> Class {
        Class::Administration
    }
}
