//! `grpc.health.v1`: what `/readyz` says, for the server as a whole and for each service.

use std::time::Duration;

use base::wire::grpc::health::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus,
};
use types::error::Code;

use super::{
    Call, Result, SERVICES,
    messages::{Messages, Room, decode},
    response::Answer,
};
use crate::api::response::problem::Problem;

const WATCH_INTERVAL: Duration = Duration::from_millis(500);

fn status(call: &Call, service: &str) -> ServingStatus {
    match call.app.node.healthy() {
        _ if !service.is_empty() && !SERVICES.contains(&service) => ServingStatus::ServiceUnknown,
        Ok(()) => ServingStatus::Serving,
        Err(_) => ServingStatus::NotServing,
    }
}

pub(crate) async fn check(call: &Call, request: HealthCheckRequest) -> Result<HealthCheckResponse> {
    match status(call, &request.service) {
        ServingStatus::ServiceUnknown => Err(Problem::new(Code::NotFound, "service not found")),
        status => Ok(HealthCheckResponse { status: status.into() }),
    }
}

pub(crate) async fn watch(call: Call, messages: Messages) -> Result<Answer> {
    let request: HealthCheckRequest = decode(messages.only(&mut Room::default()).await?)?;
    Ok(Answer::stream(|client| async move {
        let mut sent = None;
        loop {
            let status = status(&call, &request.service);
            if sent.replace(status) != Some(status) {
                client.send(&HealthCheckResponse { status: status.into() }).await;
            }
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }))
}
