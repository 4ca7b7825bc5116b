//! Puts a handler behind the grant that its route needs, and hands it the caller's scope.

use std::{future::Future, pin::Pin, sync::Arc};

use axum::{
    extract::Request,
    handler::Handler,
    response::{IntoResponse, Response},
};
use base::access::Need;
use futures_util::future::Either;

use crate::api::{
    app::App, extensions::scope_of, guard::admit_to_route, request::body::RequestBody,
    response::problem::Problem,
};

/// A handler behind the need of its route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guarded<H> {
    pub need: Need,
    pub handler: H,
}

impl<H, T> Handler<T, Arc<App>> for Guarded<H>
where
    H: Handler<T, Arc<App>>,
    T: 'static,
{
    type Future = Either<H::Future, Pin<Box<dyn Future<Output = Response> + Send>>>;

    fn call(self, request: Request, app: Arc<App>) -> Self::Future {
        match admit_to_route(&scope_of(request.extensions()), self.need, &request) {
            Ok(()) => Either::Left(self.handler.call(request, app)),
            Err(problem) => Either::Right(Box::pin(async move { refuse(&app, request, problem).await })),
        }
    }
}

/// Answers a request that was not let through.
pub(crate) async fn refuse(app: &App, request: Request, problem: Problem) -> Response {
    let (parts, body) = request.into_parts();
    RequestBody::new(body, &parts.headers, app.limits.read_timeout()).refuse(problem).await.into_response()
}
