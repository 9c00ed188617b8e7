//! gRPC's health service. As in etcd, it tells whether this node accepts calls, and not whether the cluster
//! has a leader.

use raft_etcd::messages::{HealthCheckRequest, HealthCheckResponse, ServingStatus};
use raft_etcd::{Code, Error};

use super::api::Api;
use super::outlet::Outlet;

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status as i32 }
}

fn status(api: &Api, request: &HealthCheckRequest) -> ServingStatus {
    if !request.service.is_empty() {
        ServingStatus::ServiceUnknown
    } else if api.service.node.is_removed() || *api.service.settings.stopping.borrow() {
        ServingStatus::NotServing
    } else {
        ServingStatus::Serving
    }
}

pub(super) fn check(api: &Api, request: &HealthCheckRequest) -> Result<HealthCheckResponse, Error> {
    match status(api, request) {
        ServingStatus::ServiceUnknown => Err(Error::new(Code::NotFound, "unknown service")),
        status => Ok(response(status)),
    }
}

/// Sends the status, and ends once the node stops serving.
pub(super) async fn watch(api: &Api, request: HealthCheckRequest, outlet: &Outlet) -> Result<(), Error> {
    let first = status(api, &request);
    drop(request);
    outlet.send([response(first)]).await?;
    let end = tokio::select! {
        removed = api.service.unfit(false) => removed.into(),
        () = api.service.stopped() => Error::STOPPED,
        gone = outlet.closed() => return Err(gone),
    };
    outlet.send((first == ServingStatus::Serving).then(|| response(ServingStatus::NotServing))).await?;
    Err(end)
}
