//! One row of the routing table.

use std::sync::Arc;

use axum::{handler::Handler, routing::MethodRouter};
use base::access::Need;

use super::guarded::Guarded;
use crate::api::app::App;

/// A path of the server's own, and what answers there. Each method states what it needs, or it cannot be added.
pub(crate) struct Row {
    pub path: &'static str,
    /// Methods, as OpenAPI names them, and their needs: the tests hold the OpenAPI document to them.
    pub needs: Vec<(&'static str, Need)>,
    pub handler: MethodRouter<Arc<App>>,
}

pub(crate) fn row(path: &'static str) -> Row {
    Row { path, needs: Vec::new(), handler: MethodRouter::new() }
}

macro_rules! methods {
    ($($method:ident),+) => {$(
        pub(crate) fn $method<H, T>(mut self, need: Need, handler: H) -> Self
        where
            H: Handler<T, Arc<App>>,
            T: 'static,
        {
            self.needs.push((stringify!($method), need));
            self.handler = self.handler.$method::<Guarded<H>, T>(Guarded { need, handler });
            self
        }
    )+};
}

impl Row {
    methods!(get, put, post, delete, options);
}
