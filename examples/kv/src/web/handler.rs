//! Gives all handlers of requests the same type.
//!
//! axum wraps each type of handler in a dozen others, and for each of them the compiler proves again that all
//! of the handler's state is `Send`. With the state of a server, that would take seconds of every build.

use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;

use super::failure::Failure;

type Answer = Pin<Box<dyn Future<Output = Response> + Send>>;
type Check = Arc<dyn Fn(&Request) -> Result<(), Failure> + Send + Sync>;

/// A handler together with its state.
#[derive(Clone)]
pub(crate) struct Bound(Arc<dyn Fn(Request) -> Answer + Send + Sync>);

/// Returns a handler that calls `handler` with `state`, for a router that has no state.
pub(crate) fn bind<T, S>(state: &S, handler: impl Handler<T, S, Future = Answer>) -> Bound
where
    S: Clone + Send + Sync + 'static,
{
    let state = state.clone();
    Bound(Arc::new(move |request| handler.clone().call(request, state.clone())))
}

impl Handler<(), ()> for Bound {
    type Future = Answer;

    fn call(self, request: Request, (): ()) -> Answer {
        (self.0)(request)
    }
}

/// Makes the routes and fallbacks that `router` has so far refuse the requests for which `check` fails.
pub(crate) fn guard(
    router: Router,
    check: impl Fn(&Request) -> Result<(), Failure> + Send + Sync + 'static,
) -> Router {
    let check: Check = Arc::new(check);
    router.layer(from_fn_with_state(check, run_checked))
}

async fn run_checked(State(check): State<Check>, request: Request, next: Next) -> Result<Response, Failure> {
    check(&request)?;
    Ok(next.run(request).await)
}
