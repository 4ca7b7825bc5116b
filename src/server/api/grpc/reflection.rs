//! Server reflection, by which tools such as grpcurl work without the proto files. Public, as `/openapi.json` is.

use std::{convert::Infallible, sync::LazyLock};

use axum::{body::Body, extract::Request};
use base::wire::grpc::DESCRIPTORS;
use hyper::Response;
use tonic::codegen::{BoxFuture, Service};
use tonic_reflection::server::{Builder, Error};
use types::error::Code;

use super::{Dialect, SERVICES, response::endless};
use crate::api::{app::Reply, response::problem::Problem};

pub const V1: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
pub const V1_ALPHA: &str = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";
/// A request holds one name.
const MESSAGE_BYTES_MAX: usize = 4 << 10;

type Handler = Box<dyn Fn(Request) -> BoxFuture<Response<tonic::body::Body>, Infallible> + Send + Sync>;

/// Built once: the decoded descriptors take hundreds of kilobytes.
static HANDLER: LazyLock<Result<Handler, Error>> = LazyLock::new(|| {
    let builder = || {
        let builder = Builder::configure().register_encoded_file_descriptor_set(DESCRIPTORS);
        SERVICES.into_iter().fold(builder, Builder::with_service_name)
    };
    let v1 = builder().build_v1()?.max_decoding_message_size(MESSAGE_BYTES_MAX);
    let v1_alpha = builder().build_v1alpha()?.max_decoding_message_size(MESSAGE_BYTES_MAX);
    let handler: Handler = Box::new(move |request: Request| match request.uri().path() {
        V1 => v1.clone().call(request),
        _ => v1_alpha.clone().call(request),
    });
    Ok(handler)
});

pub async fn answer(request: Request) -> Reply {
    let handler = HANDLER.as_ref().map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let Ok(response) = handler(request).await;
    Ok(endless(response.map(Body::new), Dialect::Scribe))
}
