//! Asks clients who they are, and lets calls pass or not.
//!
//! ```text
//! request ─► identify ─► Caller ─► admit: origin, limits ─► Scope ─┬─► raw keys: the need of the method ─┬─► finish: headers,
//!            keys, tokens                                          └─► router: the need of the route ────┘   audit of refusals
//! ```
//!
//! A need is held against the scope before the body is asked for; keys, once they are known, against the same scope
//! where the pipeline and the reader take it (`Backend`). This module does not own what a grant means
//! ([`access`](base::access)), nor which route needs what (`route`).

mod authenticate;
mod caller;
mod cors;
mod credentials;
mod forwarded;
mod hash_cache;
mod key_fetches;
pub mod limit;
pub mod member_pass;
mod origin;
mod policy;
mod unknown_host;

use std::{
    future::Future,
    net::IpAddr,
    sync::{Arc, atomic::AtomicBool},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use hyper::{
    HeaderMap, Request,
    header::{HeaderName, HeaderValue, WWW_AUTHENTICATE},
};

pub(in crate::api) use self::caller::Caller;
use base::{
    access::{Act, Identity, Need, Scope, key::KeyId},
    audit::{Audit, AuditEvent, Event},
    config::Config,
    env::{Clock, real::real_env},
};
use engine::node::KeyStore;
use store::state::batch::{Condition, Draft};
use types::{
    Op,
    error::{Code, Error, Result},
};

pub use self::policy::Policy;
pub(crate) use self::{key_fetches::KeyFetches, unknown_host::UnknownHost};
use self::{
    limit::{ConnectionPermit, Connections},
    member_pass::MemberPass,
};
use crate::api::response::problem::Problem;

/// What a page's script or its visitor has asked for.
const SEC_FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// How scripts say that they are none of its visitor's wishes. Browsers tell the mode to localhost and by HTTPS only.
const X_REQUESTED_WITH: HeaderName = HeaderName::from_static("x-requested-with");

/// What a process knows of who may call it. Cheap to clone; [`Default`] asks nobody.
#[derive(Clone, Debug)]
pub struct Guard(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    policy: ArcSwap<Policy>,
    /// None while the node starts.
    key_store: ArcSwapOption<KeyStore>,
    key_fetches: KeyFetches,
    connections: Arc<Connections>,
    /// Whether the clients' ports are bound to loopback, and whether `network.monitor_addr` is.
    is_on_loopback: AtomicBool,
    is_monitor_on_loopback: AtomicBool,
    audit: Arc<Audit>,
    clock: Arc<dyn Clock>,
}

impl Default for Guard {
    fn default() -> Self {
        Self::with_policy(Policy::default(), &Config::default(), real_env().clock)
    }
}

impl Guard {
    /// What the configuration says.
    ///
    /// # Errors
    /// As [`Guard::prepare`].
    pub fn new(config: &Config, clock: Arc<dyn Clock>) -> Result<Self> {
        Ok(Self::with_policy(Policy::new(config, clock.clone(), &Policy::default())?, config, clock))
    }

    fn with_policy(policy: Policy, config: &Config, clock: Arc<dyn Clock>) -> Self {
        Self(Arc::new(Shared {
            policy: ArcSwap::from_pointee(policy),
            key_store: ArcSwapOption::empty(),
            key_fetches: KeyFetches::default(),
            connections: Arc::default(),
            is_on_loopback: AtomicBool::new(false),
            is_monitor_on_loopback: AtomicBool::new(false),
            audit: Arc::new(Audit::new(config, clock.clone())),
            clock,
        }))
    }

    /// The policy of another configuration. Reads files and changes nothing.
    ///
    /// # Errors
    /// `InvalidConfig`: a key is none, or a file cannot be read.
    pub fn prepare(&self, config: &Config) -> Result<Policy> {
        Policy::new(config, self.0.clock.clone(), &self.policy())
    }

    /// Where requests ask for the identity provider's newest keys.
    pub(crate) fn key_fetches(&self) -> &KeyFetches {
        &self.0.key_fetches
    }

    /// Puts a policy in force, for the next request and for running watches.
    pub fn commit(&self, policy: Policy) {
        self.0.policy.store(Arc::new(policy));
        self.tell_members();
    }

    /// The policy in force.
    #[must_use]
    pub fn policy(&self) -> Arc<Policy> {
        self.0.policy.load_full()
    }

    /// Gives it the keys of a node that has started, or takes away those of one that stops.
    pub fn set_key_store(&self, store: Option<Arc<KeyStore>>) {
        self.0.key_store.store(store);
        self.tell_members();
    }

    fn tell_members(&self) {
        if let Some(store) = &*self.0.key_store.load() {
            store.node().set_authentication(self.asks());
        }
    }

    pub(crate) fn key_store(&self) -> Result<Arc<KeyStore>> {
        self.0.key_store.load_full().ok_or_else(|| Error::new(Code::Unavailable, "the node is starting"))
    }

    /// Whether this is the only API key or certificate that can administer the ledger.
    pub(crate) async fn is_last_admin(&self, id: KeyId) -> Result<bool> {
        let now_ms = self.0.clock.now_ms();
        let is_admin = |identity: &Arc<Identity>| {
            identity.grants.fulfil(Need::Administer) && identity.expires_ms.is_none_or(|end| now_ms < end)
        };
        let keys = self.key_store()?.current().await?.list();
        let admins = keys.iter().filter(|key| is_admin(&key.identity)).map(|key| key.id);
        Ok(admins.eq([id]) && !self.policy().keys.identities().any(is_admin))
    }

    /// The audit log.
    #[must_use]
    pub fn audit(&self) -> &Arc<Audit> {
        &self.0.audit
    }

    /// Records an administrator's change, also where it fails or the client hangs up while it is made.
    pub(crate) async fn audited<T>(
        &self,
        event: Event,
        change: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut pending = RecordOnDrop { audit: self.audit(), event: event.clone().unconfirmed() };
        let result = change.await;
        match result.as_ref().map_err(Error::code) {
            Ok(_) => pending.event = event,
            Err(Code::OutcomeUnknown) => {}
            Err(_) => pending.event = event.failed(),
        }
        result
    }

    /// Whether clients are asked who they are.
    #[must_use]
    pub fn asks(&self) -> bool {
        self.0.policy.load().asks
    }

    /// What is to be said of a server that asks nobody and should.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        self.0.policy.load().warning.clone()
    }

    /// How this node asks another one's HTTP server.
    pub(crate) fn members(&self) -> MemberPass {
        self.0.policy.load().members.clone()
    }

    /// Counts a new connection, where those of its address are limited.
    ///
    /// # Errors
    /// `RateLimited`.
    pub(crate) fn connect(&self, peer: IpAddr) -> Result<Option<ConnectionPermit>> {
        let policy = self.0.policy.load();
        let max = policy.limiter.config.max_connections;
        if max == 0 || policy.proxies.iter().any(|proxy| proxy.contains(peer)) {
            return Ok(None);
        }
        self.0.connections.open(peer, max).map(Some).ok_or_else(|| {
            let event = Event::new(AuditEvent::RateLimitExceeded, "connect").failed();
            self.audit().refusal(Event { address: Some(peer), ..event });
            Error::new(
                Code::RateLimited,
                format!("too many connections from this address (the limit is {max}): reuse or close one"),
            )
        })
    }
}

struct RecordOnDrop<'a> {
    audit: &'a Audit,
    event: Event,
}

impl Drop for RecordOnDrop<'_> {
    fn drop(&mut self) {
        self.audit.record(self.event.clone());
    }
}

/// Holds a request against the need of its route, before its body is asked for.
///
/// # Errors
/// 401 or 403, and 503 for credentials that cannot be checked now.
pub(crate) fn admit_to_route<B>(scope: &Scope, need: Need, request: &Request<B>) -> Result<(), Problem> {
    scope.admit(need).map_err(|error| refusal(error, request.headers()))?;
    UnknownHost::check_route(need, request)
}

/// The answer to a request that was not let through. 401 says how to ask again, to a page's own calls without the way that
/// would open a window of the browser's.
pub(crate) fn refusal(error: Error, headers: &HeaderMap) -> Problem {
    let is_unknown = error.code() == Code::Unauthorized;
    let mut problem = Problem::from(error);
    if is_unknown {
        let challenge = |text| (WWW_AUTHENTICATE, HeaderValue::from_static(text));
        problem = problem.with_header(challenge("Bearer realm=\"scribe\""));
        let is_of_script = headers.contains_key(X_REQUESTED_WITH);
        if !is_of_script && headers.get(SEC_FETCH_MODE).is_none_or(|mode| mode == "navigate") {
            problem = problem.with_header(challenge("Basic realm=\"scribe\", charset=\"UTF-8\""));
        }
    }
    problem
}

/// Holds all that a request writes against who asks.
///
/// # Errors
/// `Forbidden` for the first operation that is not allowed; nothing of the request is written then.
pub(crate) fn check_draft(scope: &Scope, draft: &mut Draft, condition: Option<Condition>) -> Result<()> {
    if matches!(scope, Scope::Open) {
        return Ok(());
    }
    if let Some(prefix) = draft.stream_prefix() {
        return scope.allow(Act::Create, prefix);
    }
    let is_alone = draft.len() == 1;
    let writes_all = scope.allows(Act::Write, b"");
    let mut creates = false;
    for (number, (op, key)) in draft.keys().enumerate() {
        if writes_all && op == Op::Put {
            continue;
        }
        let act = if op == Op::Delete { Act::Delete } else { Act::Write };
        let Err(error) = scope.allow(act, key) else { continue };
        // Whether a key is new is decided where the write is applied, and only for one that is alone.
        let may_create = op == Op::Put && is_alone && scope.allows(Act::Create, key);
        if may_create && matches!(condition, None | Some(Condition::Absent)) {
            creates = true;
            continue;
        }
        let place = if is_alone { String::new() } else { format!("operation {number}, counted from 0: ") };
        let why = match op == Op::Put && scope.allows(Act::Create, key) {
            true => "the append grant can only create keys, one per request, not change them",
            false => error.message(),
        };
        return Err(Error::new(error.code(), place + why));
    }
    if creates {
        draft.set_condition(Condition::Absent);
    }
    Ok(())
}
