//! The witness as an HTTP server: `POST /add-checkpoint` (C2SP tlog-witness), and `GET /` with its key.
//!
//! Whoever is slow, or sends too much, is cut off.

use std::{convert::Infallible, future::Future, pin::pin, sync::Arc, time::Duration};

use base::runtime::{HEAVY_BYTES, Tasks, without_blocking_others};
use bytes::Bytes;
use engine::witness::{Answer, Keeper};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::graceful::GracefulShutdown,
};
use proof::proof::submission::SUBMISSION_BYTES_MAX;
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    time::{sleep, timeout},
};

/// Open connections; more wait to be accepted.
const CONNECTIONS_MAX: usize = 256;

/// How long a client may take for a request's head, and again for its body.
const READ_PATIENCE: Duration = Duration::from_secs(10);

/// How long requests under way have once it stops.
const STOP_PATIENCE: Duration = Duration::from_secs(5);

/// Pause after an accept that failed for want of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

const TEXT: &str = "text/plain; charset=utf-8";

/// The protocol's own type for the size that a witness knows.
const SIZE: &str = "text/x.tlog.size";

/// Serves until `stop` resolves, and finishes what is under way.
pub(super) async fn serve(listener: TcpListener, keeper: Arc<Keeper>, stop: impl Future<Output = ()>) {
    let mut stop = pin!(stop);
    let (graceful, room, tasks) =
        (GracefulShutdown::new(), Arc::new(Semaphore::new(CONNECTIONS_MAX)), Tasks::default());
    loop {
        let accept = async {
            // Never closed.
            let permit = room.clone().acquire_owned().await.ok();
            (listener.accept().await, permit)
        };
        let (accepted, permit) = tokio::select! {
            biased;
            () = &mut stop => break,
            accepted = accept => accepted,
        };
        let Ok((stream, _)) = accepted else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let keeper = keeper.clone();
        let service = service_fn(move |request| {
            let keeper = keeper.clone();
            async move { Ok::<_, Infallible>(answer(&keeper, request).await) }
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(READ_PATIENCE)
            .serve_connection(TokioIo::new(stream), service);
        let connection = graceful.watch(connection);
        tasks.let_run("connection", async move {
            // A client that goes away is its own affair.
            let _ = connection.await;
            drop(permit);
        });
    }
    drop(listener);
    let _ = timeout(STOP_PATIENCE, graceful.shutdown()).await;
}

fn reply(status: u16, content_type: &'static str, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

async fn answer(keeper: &Keeper, request: Request<Incoming>) -> Response<Full<Bytes>> {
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
