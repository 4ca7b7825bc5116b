//! One request's way past the guard, from its headers to those of its answer.

use std::{net::IpAddr, sync::Arc};

use axum::{body::Body, response::Response};
use base::{
    access::{Identity, Public, Scope},
    audit::{AuditEvent, Event},
    wire::{ERASED, EXPIRED},
};
use hyper::{
    HeaderMap, Method, Request, StatusCode, Uri,
    header::{CACHE_CONTROL, HeaderValue, ORIGIN},
};
use replication::pipeline::ingest::waiting_room::Patience;
use types::error::Code;

use super::{Guard, Policy, UnknownHost, credentials::credentials};
use crate::api::{
    extensions::{Paced, Vouched},
    guard::{
        cors::Sharing,
        forwarded::client_of,
        limit::{Allowance, Meter, Metered},
        member_pass::{MEMBER_PATH, SCRIBE_MEMBER},
        origin,
    },
    response::problem::{Problem, Slug},
    timing::slow::Asked,
};

const NOT_OWN_PAGE: &str = "cross-origin write rejected: a signed-in person can write only from the ledger's own pages. If this is such a \
                            page, have the reverse proxy forward the Host header with its port, or set X-Forwarded-Host";

/// Who has made a request.
#[derive(Debug)]
pub(in crate::api) struct Caller {
    pub scope: Scope,
    pub sharing: Sharing,
    /// Behind trusted proxies, the address that they name.
    pub address: IpAddr,
    allowance: Option<Allowance>,
    /// Set once the request is admitted: refusals are free.
    meter: Option<Meter>,
}

impl Caller {
    /// Holds a request that was refused for the rate limit until the limit admits it; returns how long it may still wait.
    pub async fn wait_for_allowance(&mut self, refusal: Problem) -> Result<Patience, Problem> {
        let (Some(allowance), Scope::Open | Scope::Of(_)) = (&self.allowance, &self.scope) else {
            return Err(refusal);
        };
        let mut patience = Patience::default();
        patience.retry(|| allowance.take(&self.scope)).await?;
        self.meter = allowance.meter();
        Ok(patience)
    }

    /// A body whose bytes count against the caller's limit.
    pub fn metered<B>(&self, body: B) -> Metered<B> {
        Metered { body, meter: self.meter.clone() }
    }
}

impl Guard {
    /// Finds out who asks. Wrong credentials are no error yet: probes need none.
    pub(in crate::api) fn identify<B>(&self, peer: IpAddr, request: &Request<B>) -> Caller {
        let (policy, headers) = (self.0.policy.load(), request.headers());
        let vouched = request.extensions().get::<Vouched>();
        let scope = match policy.asks.then(|| credentials(headers)) {
            None => Scope::Open,
            Some(Ok(Some(shown))) => self.authenticate(&policy, &shown),
            Some(Ok(None)) if is_member(&policy, request) => Scope::Of(Arc::new(Identity::member())),
            Some(Ok(None)) => by_channel(&policy, vouched),
            Some(Err(why)) => policy.stranger(Some(why)),
        };
        self.note_alone(&policy, &scope);
        let address = client_of(peer, headers, &policy.proxies);
        Caller { scope, sharing: policy.cors.judge(headers), address, allowance: None, meter: None }
    }

    /// Notes the login and charges the request to the caller's limits.
    ///
    /// # Errors
    /// 403 for a write that the page of another site has made, and for any page under an unknown host name; 429.
    pub(in crate::api) fn admit<B>(&self, caller: &mut Caller, request: &Request<B>) -> Result<(), Problem> {
        // A listed page may use a key of its own, but not the token that a proxy adds for its visitor.
        if matches!(&caller.scope, Scope::Of(identity) if identity.has_signed_in()) {
            origin::check_strictly(request.method(), request.uri(), request.headers())
                .map_err(|_| Problem::new(Code::Forbidden, NOT_OWN_PAGE))?;
        }
        if !caller.sharing.is_allowed() {
            origin::check(request.method(), request.uri(), request.headers())?;
            if request.headers().contains_key(ORIGIN) {
                UnknownHost::check(request.extensions())?;
            }
            // A browser, or a sign-in proxy, may have added any kind of credentials, whoever has made the page.
            if matches!(caller.scope, Scope::Of(_))
                || matches!(request.extensions().get(), Some(Vouched::Certificate(_)))
            {
                origin::check_strictly(request.method(), request.uri(), request.headers())?;
            }
        }
        if let Scope::Of(identity) = &caller.scope {
            self.audit().authenticated(identity, caller.address);
        }
        caller.allowance = self.0.policy.load().limiter.allowance(&caller.scope, caller.address);
        if let Some(allowance) = &caller.allowance {
            allowance.take(&caller.scope)?;
            caller.meter = allowance.meter();
        }
        Ok(())
    }

    /// Browsers apply no CORS to WebSockets, and add the credentials that they have. So a page of another origin may open one
    /// only if it is listed and the node asks for no credentials.
    ///
    /// # Errors
    /// 403.
    pub(in crate::api) fn admit_websocket(&self, uri: &Uri, headers: &HeaderMap) -> Result<(), Problem> {
        let policy = self.0.policy.load();
        if origin::is_foreign(uri, headers) && (policy.asks || !policy.cors.judge(headers).is_allowed()) {
            let detail = "cross-origin WebSocket rejected (a reverse proxy must forward the Host header)";
            return Err(Problem::new(Code::Forbidden, detail));
        }
        Ok(())
    }

    /// Charges one more request to the caller of a stream that was admitted.
    ///
    /// # Errors
    /// 429.
    pub(in crate::api) fn charge(
        &self,
        scope: &Scope,
        peer: IpAddr,
        headers: &HeaderMap,
    ) -> Result<(), Problem> {
        let policy = self.0.policy.load();
        let allowance = policy.limiter.allowance(scope, client_of(peer, headers, &policy.proxies));
        Ok(allowance.map_or(Ok(()), |allowance| allowance.take(scope))?)
    }

    /// The client's address, also behind a trusted proxy.
    pub(in crate::api) fn client_address(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        client_of(peer, headers, &self.0.policy.load().proxies)
    }

    /// Audits a refusal, and gives an answer the headers that depend on its caller.
    pub(in crate::api) fn finish(&self, caller: &Caller, asked: Asked, response: &mut Response) {
        let is_refusal = match response.status() {
            // A removed record is refused with 403, too.
            StatusCode::FORBIDDEN => !matches!(response.extensions().get(), Some(Slug(EXPIRED | ERASED))),
            StatusCode::TOO_MANY_REQUESTS => response.extensions().get::<Paced>().is_none(),
            _ => true,
        };
        if is_refusal {
            self.audit_refusal(caller, asked, response.status());
        }
        let headers = response.headers_mut();
        caller.sharing.add_headers(headers);
        if let Some(allowance) = &caller.allowance {
            allowance.add_headers(headers);
        }
        // `public` would let a shared cache give the answer to clients without credentials (RFC 9111, 3.5).
        if matches!(caller.scope, Scope::Of(_))
            && let Some(caching) = headers.get_mut(CACHE_CONTROL)
            && let Some(rest) = caching.as_bytes().strip_prefix(b"public")
            && let Ok(private) = HeaderValue::from_bytes(&[b"private", rest].concat())
        {
            *caching = private;
        }
        if caller.meter.is_some() {
            *response.body_mut() = Body::new(caller.metered(std::mem::take(response.body_mut())));
        }
    }

    fn audit_refusal(&self, caller: &Caller, asked: Asked, status: StatusCode) {
        let kind = match status {
            StatusCode::UNAUTHORIZED => AuditEvent::AuthFailure,
            StatusCode::FORBIDDEN => AuditEvent::AuthzFailure,
            StatusCode::TOO_MANY_REQUESTS => AuditEvent::RateLimitExceeded,
            _ => return,
        };
        let mut event = Event::new(kind, asked.method).by(caller.scope.name()).on(asked.route).failed();
        if let Scope::Stranger { wrong, .. } = caller.scope {
            event = event.saying(wrong.unwrap_or("no credentials"));
        }
        self.audit().refusal(Event { address: Some(caller.address), ..event });
    }
}

/// Who has sent a request without credentials, by its client certificate or by the port that it came to.
fn by_channel(policy: &Policy, vouched: Option<&Vouched>) -> Scope {
    match vouched {
        None => policy.stranger(None),
        Some(Vouched::Monitor) => {
            Scope::Stranger { public: Public { proofs: false, metrics: true }, wrong: None }
        }
        Some(Vouched::Certificate(names)) => {
            let listed = names.iter().find_map(|name| policy.keys.find_hash(name));
            listed.cloned().map_or_else(|| policy.stranger(None), Scope::Of)
        }
    }
}

pub(super) fn is_member<B>(policy: &Policy, request: &Request<B>) -> bool {
    request.method() == Method::GET
        && request.uri().path() == MEMBER_PATH
        && request
            .headers()
            .get(SCRIBE_MEMBER)
            .is_some_and(|pass| policy.members.fits(pass, request.headers()))
}
