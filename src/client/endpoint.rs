//! One URL of somebody else's service, such as a SIEM, an identity provider, a witness or a collector of traces.
//!
//! It gets none of a ledger's keys, certificates or CAs. No redirect is followed, and no message has the URL's path or query,
//! which can hold secrets. https goes through the proxy of `HTTPS_PROXY`, unless `NO_PROXY` names the host.

use std::{
    fmt,
    time::{Duration, UNIX_EPOCH},
};

use base::config::value::is_loopback;
use bytes::Bytes;
use hyper::{
    HeaderMap, Method, Uri,
    header::{HeaderValue, RETRY_AFTER, USER_AGENT},
    http::response,
};
use hyper_util::client::proxy::matcher::Matcher;

use super::{
    Client, ClientError, ClientTls,
    connector::pool,
    error::{BAD_CALL, TIMED_OUT, UNREACHABLE},
};

const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// A URL with its own connection pool. It is shown as scheme, host and port.
pub struct Endpoint {
    client: Client,
    path: String,
    is_loopback: bool,
    /// `HOST:PORT`.
    proxy: Option<String>,
    is_proxy_supported: bool,
}

impl Endpoint {
    /// # Errors
    /// [`BAD_CALL`] for a URL that is not http or https.
    pub fn new(url: &str, timeout: Duration) -> Result<Self, ClientError> {
        let bad = |why: &str| ClientError::local(BAD_CALL, why);
        let invalid = || bad("invalid URL: expected https://HOST[:PORT]/PATH");
        let uri: Uri = url.trim().parse().map_err(|_| invalid())?;
        let (scheme, authority) = uri.scheme_str().zip(uri.authority()).ok_or_else(invalid)?;
        if authority.as_str().contains('@') {
            return Err(bad(
                "a user name or password in the URL is not supported: use an Authorization header",
            ));
        }
        let mut client =
            Client::new(&format!("{scheme}://{authority}")).map_err(|_| invalid())?.with_timeout(timeout);
        let proxy = Matcher::from_env().intercept(&uri).filter(|_| scheme == "https");
        let is_proxy_supported = proxy.as_ref().is_none_or(|proxy| proxy.uri().scheme_str() == Some("http"));
        if let Some(proxy) = proxy.as_ref().filter(|_| is_proxy_supported) {
            client.http = pool(&ClientTls::default(), false, Some(proxy))?;
        }
        Ok(Self {
            client,
            path: uri
                .query()
                .map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
            is_loopback: is_loopback(authority.host().trim_matches(['[', ']'])),
            proxy: proxy.and_then(|proxy| proxy.uri().authority().map(ToString::to_string)),
            is_proxy_supported,
        })
    }

    /// Every call checks this, so that such a proxy keeps no node from starting.
    ///
    /// # Errors
    /// [`BAD_CALL`] for a proxy that is not http.
    pub fn check_proxy(&self) -> Result<(), ClientError> {
        let why = "unsupported proxy: HTTPS_PROXY must be http://HOST:PORT, or NO_PROXY must name this host";
        if self.is_proxy_supported { Ok(()) } else { Err(ClientError::local(BAD_CALL, why)) }
    }

    #[must_use]
    pub fn is_https(&self) -> bool {
        self.client.scheme == "https"
    }

    #[must_use]
    pub const fn is_loopback(&self) -> bool {
        self.is_loopback
    }

    /// Sends a request, and gives whatever the service answers.
    ///
    /// # Errors
    /// Only where nothing is answered, or more than `bytes_max`.
    pub async fn call(
        &self,
        method: Method,
        mut headers: HeaderMap,
        body: Bytes,
        bytes_max: usize,
    ) -> Result<(response::Parts, Bytes), ClientError> {
        self.check_proxy()?;
        // Web application firewalls refuse requests without one.
        let agent = HeaderValue::from_static(concat!("scribe-ledger/", env!("CARGO_PKG_VERSION")));
        headers.entry(USER_AGENT).or_insert(agent);
        self.client
            .ask(method, &self.path, headers, body, bytes_max)
            .await
            .map_err(|error| self.reworded(error))
    }

    /// A POST without headers of its own. Gives the status and the body.
    ///
    /// # Errors
    /// As [`Endpoint::call`].
    pub async fn post(&self, body: Bytes, bytes_max: usize) -> Result<(u16, Bytes), ClientError> {
        let (head, body) = self.call(Method::POST, HeaderMap::new(), body, bytes_max).await?;
        Ok((head.status.as_u16(), body))
    }

    /// The error without advice that is about nodes and their clients' flags.
    fn reworded(&self, error: ClientError) -> ClientError {
        let error = match error.slug() {
            TIMED_OUT => {
                let secs = self.client.timeout.as_secs_f64();
                ClientError::local(TIMED_OUT, format!("no response from {self} within {secs} s"))
            }
            UNREACHABLE => {
                let why = error.without_node_hint().detail().replace(
                    "specify its CA with --cacert or SCRIBE_CACERT",
                    "add its CA to the system's trust store (scribe forward also takes SSL_CERT_FILE)",
                );
                let why =
                    why.replace("pass --cert and --cert-key", "that is not supported for this connection");
                ClientError::local(UNREACHABLE, why)
            }
            _ => error,
        };
        match &self.proxy {
            Some(proxy) => error.with_advice(&format!("the proxy is {proxy} (HTTPS_PROXY)")),
            None => error,
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.client.scheme, self.client.authority)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The pause that `Retry-After` asks for, in seconds or as a date.
#[must_use]
pub fn retry_after(headers: &HeaderMap, now_ms: u64) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let now = UNIX_EPOCH + Duration::from_millis(now_ms);
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    Some(text.parse().ok().map(Duration::from_secs).or_else(until_date)?.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use hyper::{Response, server::conn::http1, service::service_fn};
    use hyper_util::rt::TokioIo;

    use super::*;

    #[test]
    fn a_url_keeps_its_path_and_query_and_never_shows_them() {
        let endpoint = Endpoint::new("http://[::1]/hunter2/?key=hunter2", Duration::MAX).unwrap();
        assert_eq!((&*endpoint.path, &*endpoint.to_string()), ("/hunter2/?key=hunter2", "http://[::1]:80"));
        assert!(endpoint.is_loopback() && !endpoint.is_https());
        assert_eq!(Endpoint::new("http://siem.example?a", Duration::MAX).unwrap().path, "/?a");
        for bad in [
            "hunter2",
            "ftp://h/hunter2",
            "https://a:hunter2@h/",
            "https://h:0/hunter2",
            "https://h/ hunter2",
        ] {
            let error = Endpoint::new(bad, Duration::MAX).err().unwrap();
            assert!(error.slug() == BAD_CALL && !error.detail().contains("hunter2"), "{error}");
        }
    }

    /// A receiver behind a load balancer: the first connection leads to a server that has failed.
    #[tokio::test]
    async fn a_connection_that_answers_with_a_server_error_is_not_used_again() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint =
            Endpoint::new(&format!("http://{}", listener.local_addr().unwrap()), Duration::from_secs(60))
                .unwrap();
        tokio::spawn(async move {
            for status in std::iter::once(500).chain(std::iter::repeat(200)) {
                let socket = TokioIo::new(listener.accept().await.unwrap().0);
                let answer =
                    service_fn(
                        move |_| async move { Response::builder().status(status).body(String::new()) },
                    );
                tokio::spawn(http1::Builder::new().serve_connection(socket, answer));
            }
        });
        for status in [500, 200, 200] {
            assert_eq!(endpoint.post(Bytes::new(), 100).await.unwrap().0, status);
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_and_bounded() {
        for (text, secs) in [
            ("7", Some(7)),
            ("18446744073709551615", Some(300)),
            ("Thu, 01 Jan 1970 00:01:00 GMT", Some(50)),
            ("Thu, 01 Jan 1970 00:00:01 GMT", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from_static(text))]);
            assert_eq!(retry_after(&headers, 10_000), secs.map(Duration::from_secs), "{text}");
        }
    }
}
