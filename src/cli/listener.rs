//! A small HTTP server for commands that keep running: the witness, and the forwarder's metrics.
//!
//! Whoever is slow is cut off.

use std::{convert::Infallible, future::Future, pin::pin, sync::Arc, time::Duration};

use base::runtime::Tasks;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request, Response, StatusCode,
    body::Incoming,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::graceful::GracefulShutdown,
};
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    time::{sleep, timeout},
};

/// Open connections; more wait to be accepted.
const CONNECTIONS_MAX: usize = 256;

/// How long a client may take for a request's head, and again for its body.
pub(super) const READ_PATIENCE: Duration = Duration::from_secs(10);

/// How long requests under way have once it stops.
const STOP_PATIENCE: Duration = Duration::from_secs(5);

/// Pause after an accept that failed for want of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(super) const TEXT: &str = "text/plain; charset=utf-8";

/// Serves until `stop` resolves, and finishes what is under way.
pub(super) async fn serve<F>(
    listener: TcpListener,
    answer: impl Fn(Request<Incoming>) -> F + Clone + Send + 'static,
    stop: impl Future<Output = ()>,
) where
    F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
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
        let answer = answer.clone();
        let service = service_fn(move |request| {
            let response = answer(request);
            async move { Ok::<_, Infallible>(response.await) }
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

pub(super) fn reply(
    status: u16,
    content_type: &'static str,
    text: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
