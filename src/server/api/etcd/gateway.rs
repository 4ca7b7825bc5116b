//! etcd's JSON gateway, `POST /v3/…`: JSON becomes the frames of a gRPC call, and the call's frames become JSON.

mod json;

use std::{convert::Infallible, sync::LazyLock};

use axum::body::Body;
use base::{
    access::Scope,
    memory::attach,
    runtime::without_blocking_others,
    wire::grpc::{DESCRIPTORS, PREFIX_BYTES, frame},
};
use bytes::Bytes;
use futures_util::StreamExt;
use hyper::{HeaderMap, StatusCode};
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor,
};
use serde_json::{Deserializer, json, value::RawValue};
use types::error::Code;

use self::json::{Json, WHOLE_BYTES_MAX, whole};
use super::txn_size;
use crate::api::{
    app::{App, Reply, backend::Permit},
    extensions::Endless,
    grpc::{Result, etcd_status::to_status, malformed, messages::SMALL_BYTES_MAX, response::Answer},
    request::body::RequestBody,
    response::{
        document::{self, Pieces},
        json::reply,
        problem::Problem,
    },
};

/// etcd's largest request in base64, with room to spare.
const BODY_BYTES_MAX: usize = 3 << 20;

fn internal(error: impl ToString) -> Problem {
    Problem::new(Code::Internal, error.to_string())
}

/// The description of the method at a gRPC path.
fn describe(path: &str) -> Result<MethodDescriptor> {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).unwrap_or_default());
    let (service, name) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
    let method = POOL
        .get_service_by_name(service)
        .and_then(|service| service.methods().find(|method| method.name() == name));
    method.ok_or_else(|| internal(format!("{path} has no descriptor")))
}

/// Reads a whole JSON body as the body of a call of the gRPC method at `path`.
pub async fn read_request(
    app: &App,
    scope: &Scope,
    path: &str,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<Body> {
    let mut body = RequestBody::new(body, headers, app.limits.read_timeout());
    let mut permit: Option<Permit> = None;
    let room = |bytes| {
        match &mut permit {
            Some(permit) => permit.cover(bytes)?,
            None if bytes > SMALL_BYTES_MAX => permit = Some(app.backend.permit(scope.holder(), bytes)?),
            None => {}
        }
        Ok(())
    };
    let bytes_max = if bytes_max > SMALL_BYTES_MAX { BODY_BYTES_MAX } else { bytes_max };
    match body.collect(bytes_max, room).await {
        Ok(json) => without_blocking_others(json.len(), || to_frames(path, &json)).map(Body::from),
        Err(problem) => Err(body.refuse(problem).await),
    }
}

/// One frame for each JSON object; an empty body is one empty message. Unknown fields are ignored, as etcd does.
pub(crate) fn to_frames(path: &str, json: &[u8]) -> Result<Bytes> {
    let (input, options) = (describe(path)?.input(), DeserializeOptions::new().deny_unknown_fields(false));
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    let json = if json.trim_ascii().is_empty() { b"{}" } else { json };
    txn_size::check_json(json)?;
    let mut frames = Vec::new();
    for object in Deserializer::from_slice(json).into_iter::<&RawValue>() {
        let message = object.and_then(|object| {
            DynamicMessage::deserialize_with_options(
                input.clone(),
                &mut Deserializer::from_str(object.get()),
                &options,
            )
        });
        let message =
            message.map_err(|error| malformed(format!("invalid JSON body for {}: {error}", input.name())))?;
        frames.extend_from_slice(&frame(&message));
    }
    Ok(frames.into())
}

/// One line of a stream, in one chunk: some clients parse chunks, not lines. The frame's reservation covers the line.
fn to_line(output: &MessageDescriptor, frame: Bytes) -> Bytes {
    let mut pieces = Pieces::new(Json::new(output.clone(), frame.slice(PREFIX_BYTES..)));
    let mut line = Vec::with_capacity(2 * frame.len());
    line.extend_from_slice(b"{\"result\":");
    without_blocking_others(frame.len(), || {
        std::iter::from_fn(|| pieces.piece()).for_each(|piece| line.extend(piece))
    });
    line.extend_from_slice(b"}\n");
    attach(line.into(), frame)
}

/// One object, or a line of `{"result":…}` for each message of a stream.
pub fn respond(path: &str, answer: Answer) -> Reply {
    let output = describe(path)?.output();
    let frames = match answer {
        Answer::One(frame, _) if frame.len() <= WHOLE_BYTES_MAX => {
            let json = whole(output, frame.slice(PREFIX_BYTES..))
                .ok_or_else(|| internal("failed to encode the response as JSON"))?;
            return Ok(reply(StatusCode::OK, json));
        }
        Answer::One(frame, _) => {
            return Ok(document::reply(Json::new(output, frame.slice(PREFIX_BYTES..)), frame.len()));
        }
        Answer::Stream(frames) => frames,
    };
    let lines = frames.map(move |frame| {
        Ok::<_, Infallible>(match frame {
            Ok(frame) => to_line(&output, frame),
            Err(problem) => {
                let status = to_status(&problem.into());
                let code = status.code() as i32;
                format!(
                    "{}\n",
                    json!({ "error": { "code": code, "grpc_code": code, "message": status.message() } })
                )
                .into()
            }
        })
    });
    let mut response = reply(StatusCode::OK, "").map(|_| Body::from_stream(lines));
    response.extensions_mut().insert(Endless);
    Ok(response)
}
