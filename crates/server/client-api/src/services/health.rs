//! The standard gRPC health service. The empty service name is SERVING once clients are served.

use api::{
    error::Code,
    health::{HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus},
};
use futures_util::{StreamExt as _, stream};
use member_runtime::{auth::Caller, handle::Handle};

use super::{Messages, Result, failure};

fn response(status: ServingStatus) -> Result<HealthCheckResponse> {
    Ok(HealthCheckResponse { status: status as i32 })
}

pub(crate) async fn check(
    _: &Handle,
    _: &Caller,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse> {
    if !request.service.is_empty() {
        return Err(failure(Code::NotFound, "unknown service"));
    }
    response(ServingStatus::Serving)
}

/// Sends the current status, and NOT_SERVING when the member stops.
pub(crate) async fn watch(
    member: &Handle,
    _: &Caller,
    request: HealthCheckRequest,
) -> Result<Messages<HealthCheckResponse>> {
    let is_known = request.service.is_empty();
    let first = if is_known { ServingStatus::Serving } else { ServingStatus::ServiceUnknown };
    let status = member.status.clone();
    let last = async move {
        status.progress.wait_stopping().await;
        response(ServingStatus::NotServing)
    };
    Ok(stream::iter([response(first)]).chain(stream::once(last)).boxed())
}
