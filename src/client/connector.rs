//! The connection pool, and how it connects: directly, or through a proxy's tunnel.

use std::{
    error::Error,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use base::tls::{ClientTls, HTTP1, HTTP2};
use bytes::Bytes;
use http_body_util::Full;
use hyper::Uri;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::{
        legacy::{
            self,
            connect::{HttpConnector, proxy::Tunnel},
        },
        proxy::matcher::Intercept,
    },
    rt::{TokioExecutor, TokioIo},
};
use tokio::net::TcpStream;
use tower_service::Service;

use super::{ClientError, error::BAD_CALL};

pub(super) type Pool = legacy::Client<HttpsConnector<Connector>, Full<Bytes>>;

/// How long an unused connection is kept.
const IDLE_TIME_MAX: Duration = Duration::from_secs(90);

pub(super) fn pool(tls: &ClientTls, is_http2: bool, proxy: Option<&Intercept>) -> Result<Pool, ClientError> {
    let mut direct = HttpConnector::new();
    direct.set_nodelay(true);
    direct.enforce_http(false);
    let connector = match proxy {
        None => Connector::Direct(direct),
        Some(proxy) => {
            let tunnel = Tunnel::new(proxy.uri().clone(), direct);
            Connector::Tunnel(Box::new(match proxy.basic_auth() {
                Some(credentials) => tunnel.with_auth(credentials.clone()),
                None => tunnel,
            }))
        }
    };
    let config = tls
        .config(&[if is_http2 { HTTP2 } else { HTTP1 }])
        .map_err(|error| ClientError::local(BAD_CALL, error.message()))?;
    Ok(legacy::Client::builder(TokioExecutor::new())
        .http2_only(is_http2)
        .pool_idle_timeout(IDLE_TIME_MAX)
        // Only a request of which nothing was sent, so no write happens twice.
        .retry_canceled_requests(true)
        .build(HttpsConnector::from((connector, config))))
}

#[derive(Clone, Debug)]
pub(super) enum Connector {
    Direct(HttpConnector),
    Tunnel(Box<Tunnel<HttpConnector>>),
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        match self {
            Self::Direct(direct) => direct.poll_ready(context).map_err(Into::into),
            Self::Tunnel(tunnel) => tunnel.poll_ready(context).map_err(Into::into),
        }
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        match self {
            Self::Direct(direct) => {
                let connecting = direct.call(server);
                Box::pin(async { Ok(connecting.await?) })
            }
            Self::Tunnel(tunnel) => {
                let connecting = tunnel.call(server);
                Box::pin(async { Ok(connecting.await?) })
            }
        }
    }
}
