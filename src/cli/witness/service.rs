//! The witness as an HTTP server: `POST /add-checkpoint` (C2SP tlog-witness), and `GET /` with its key.
//!
//! Whoever is slow, or sends too much, is cut off.

use std::sync::Arc;

use base::runtime::{HEAVY_BYTES, without_blocking_others};
use bytes::Bytes;
use engine::witness::{Answer, Keeper};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, Response, body::Incoming};
use proof::submission::SUBMISSION_BYTES_MAX;
use tokio::time::timeout;

use crate::listener::{READ_PATIENCE, TEXT, reply};

/// The protocol's own type for the size that a witness knows.
const SIZE: &str = "text/x.tlog.size";

pub(super) async fn answer(keeper: Arc<Keeper>, request: Request<Incoming>) -> Response<Full<Bytes>> {
    match (request.method(), request.uri().path()) {
        (&Method::POST, "/add-checkpoint") => {}
        (&Method::GET, "/") => return reply(200, TEXT, format!("{}\n", keeper.key())),
        (_, "/add-checkpoint" | "/") => return reply(405, TEXT, "POST /add-checkpoint, or GET /\n"),
        _ => return reply(404, TEXT, "not found: this witness accepts checkpoints at /add-checkpoint\n"),
    }
    let body = Limited::new(request.into_body(), SUBMISSION_BYTES_MAX).collect();
    let body = match timeout(READ_PATIENCE, body).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<http_body_util::LengthLimitError>() => {
            return reply(413, TEXT, format!("request body exceeds {SUBMISSION_BYTES_MAX} bytes\n"));
        }
        Ok(Err(_)) => return reply(400, TEXT, "incomplete request body\n"),
        Err(_) => return reply(408, TEXT, "timed out reading the request\n"),
    };
    // The keeper writes, and waits for the disk.
    match without_blocking_others(HEAVY_BYTES, || keeper.add_checkpoint(&body)) {
        Answer::Cosigned(line) => reply(200, TEXT, format!("{line}\n")),
        Answer::Conflict(size) => reply(409, SIZE, format!("{size}\n")),
        Answer::Refused(status, why) => reply(status, TEXT, format!("{why}\n")),
    }
}
