//! How many requests and bytes one client may use in a time, and how many connections at once.
//!
//! ```text
//! --------- burst_size requests at once ---------|- one more each window_secs / max_requests -|- …
//! ```
//!
//! Takes who asks, by name or else by address, gives yes or a delay. Off unless a limit is set. Its size is fixed: a
//! client has the allowance of the slot that it hashes to, with a seed that nobody outside knows. Two clients that meet
//! in one slot share its allowance; so does a flood of more addresses than there are slots with everyone. That is the
//! price of never searching or clearing a table while the flood is on. It is this node's own: three nodes allow three
//! times as much.

mod connections;
pub mod digests;
mod meter;

use std::{
    hash::BuildHasher,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{access::Scope, config::RateLimitConfig};
use foldhash::quality::RandomState;
use hyper::{
    HeaderMap,
    header::{HeaderName, HeaderValue},
};
use tokio::time::Instant;
use types::error::{Code, Error, Result};

pub(crate) use self::{
    connections::{ConnectionPermit, Connections},
    meter::{Meter, Metered},
};

/// Allowances, 8 bytes each. Of a thousand clients at once, about eight share one with another.
const SLOTS: usize = 1 << 16;

/// What a request with wrong credentials takes of its address's allowance: keys are not to be tried out.
const FAILED_LOGIN_COST: u32 = 10;

/// The limit, and what is left of it, as draft-ietf-httpapi-ratelimit-headers spells them.
const RATELIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
const RATELIMIT: HeaderName = HeaderName::from_static("ratelimit");

const NANOS_PER_SEC: u64 = 1_000_000_000;

/// Allowances by client.
#[derive(Debug, Default)]
pub(crate) struct Limiter {
    pub config: RateLimitConfig,
    seed: RandomState,
    requests: Option<Slots>,
    bytes: Option<Arc<Slots>>,
    /// None without either limit.
    policy: Option<HeaderValue>,
}

/// The generic cell rate algorithm: a slot holds the time, in nanoseconds since `start`, at which its allowance
/// would be whole again. While that lies a burst's worth ahead of now, or more, there is none.
#[derive(Debug)]
struct Slots {
    times: Box<[AtomicU64]>,
    start: Instant,
    window_nanos: u64,
    /// Requests or bytes in a window; positive.
    quota: u64,
    burst: u64,
}

/// Who has an allowance of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Client<'a> {
    Name(&'a str),
    Address(IpAddr),
}

/// One client's part of a limiter.
#[derive(Debug)]
pub(crate) struct Allowance {
    limiter: Arc<Limiter>,
    slot: usize,
}

impl Limiter {
    /// A limit of 0 is none.
    pub fn new(config: &RateLimitConfig) -> Self {
        let RateLimitConfig { max_requests, window_secs, burst_size, max_bytes, .. } = *config;
        let slots = |quota, burst| Slots {
            times: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
            start: Instant::now(),
            window_nanos: window_secs.max(1).saturating_mul(NANOS_PER_SEC),
            quota,
            burst,
        };
        let burst = if burst_size == 0 { max_requests } else { burst_size };
        let requests = (max_requests > 0).then(|| slots(u64::from(max_requests), u64::from(burst)));
        let bytes = (max_bytes > 0).then(|| Arc::new(slots(max_bytes, max_bytes)));
        let policy = list([
            requests.as_ref().map(|_| format!("\"default\";q={max_requests};w={window_secs}")),
            bytes.as_ref().map(|_| format!("\"bytes\";q={max_bytes};qu=\"content-bytes\";w={window_secs}")),
        ]);
        Self { config: *config, seed: RandomState::default(), requests, bytes, policy }
    }

    /// The allowance of a client, by its name or else its address; none where nothing is limited.
    pub fn allowance(self: &Arc<Self>, scope: &Scope, address: IpAddr) -> Option<Allowance> {
        self.policy.as_ref()?;
        let client = scope.name().map_or_else(|| Client::Address(host_of(address)), Client::Name);
        Some(Allowance { limiter: Arc::clone(self), slot: self.seed.hash_one(client) as usize % SLOTS })
    }
}

impl Allowance {
    /// Counts a request.
    ///
    /// # Errors
    /// `RateLimited` with the time until the next one is allowed. Being refused costs nothing.
    pub fn take(&self, scope: &Scope) -> Result<()> {
        let refusal = |what: &str, wait: Duration| {
            let who = scope.name().unwrap_or("this address");
            Error::new(
                Code::RateLimited,
                format!("rate limit exceeded: {who} {what} than allowed per client"),
            )
            .retry_after(wait.max(Duration::from_millis(1)))
        };
        if let Some(bytes) = &self.limiter.bytes {
            bytes.take(self.slot, 0).map_err(|wait| refusal("has sent and received more bytes", wait))?;
        }
        if let Some(requests) = &self.limiter.requests {
            let cost =
                if matches!(scope, Scope::Stranger { wrong: Some(_), .. }) { FAILED_LOGIN_COST } else { 1 };
            requests.take(self.slot, cost.into()).map_err(|wait| refusal("makes more requests", wait))?;
        }
        Ok(())
    }

    /// What bodies are charged to, where bytes are limited.
    pub fn meter(&self) -> Option<Meter> {
        self.limiter.bytes.clone().map(|slots| Meter { slots, slot: self.slot })
    }

    /// Tells the client its limits, and what is left of them.
    pub fn add_headers(&self, headers: &mut HeaderMap) {
        let Limiter { requests, bytes, policy, .. } = &*self.limiter;
        let left = list([
            requests.as_ref().map(|slots| slots.left("default", self.slot)),
            bytes.as_ref().map(|slots| slots.left("bytes", self.slot)),
        ]);
        if let (Some(policy), Some(left)) = (policy, left) {
            headers.insert(RATELIMIT_POLICY, policy.clone());
            headers.insert(RATELIMIT, left);
        }
    }
}

fn list(items: [Option<String>; 2]) -> Option<HeaderValue> {
    items.into_iter().flatten().reduce(|first, second| first + ", " + &second)?.try_into().ok()
}

impl Slots {
    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX / 2)
    }

    /// `time` plus how long it takes to earn so many units.
    fn after(&self, time: u64, units: u64) -> u64 {
        let nanos = u128::from(units) * u128::from(self.window_nanos) / u128::from(self.quota);
        time.saturating_add(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// A client with one unit left may take more, and waits longer afterwards.
    fn take(&self, slot: usize, cost: u64) -> Result<(), Duration> {
        let now = self.now();
        let last_with_room = self.after(now, self.burst - 1);
        self.times[slot]
            .fetch_update(Relaxed, Relaxed, |whole| {
                (whole <= last_with_room).then(|| self.after(whole.max(now), cost))
            })
            .map(drop)
            .map_err(|whole| Duration::from_nanos(whole - last_with_room))
    }

    /// Takes units whether or not there is room.
    fn charge(&self, slot: usize, cost: u64) {
        let now = self.now();
        // The update never declines.
        let _ =
            self.times[slot].fetch_update(Relaxed, Relaxed, |whole| Some(self.after(whole.max(now), cost)));
    }

    /// An item of the header `RateLimit`: the units left, and the seconds until the allowance is whole.
    fn left(&self, policy: &str, slot: usize) -> String {
        let owed_nanos = self.times[slot].load(Relaxed).saturating_sub(self.now());
        let owed = (u128::from(owed_nanos) * u128::from(self.quota)).div_ceil(self.window_nanos.into());
        let left = u128::from(self.burst).saturating_sub(owed);
        format!("\"{policy}\";r={left};t={}", owed_nanos.div_ceil(NANOS_PER_SEC))
    }
}

/// Who an address stands for. A host has a whole /64 of IPv6 and can use any address in it.
fn host_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(v4) => IpAddr::V4(v4),
        IpAddr::V6(v6) => IpAddr::V6((v6.to_bits() & !u128::from(u64::MAX)).into()),
    }
}

#[cfg(test)]
mod tests {
    use base::access::{Grants, Identity, Public, Source};

    use super::*;

    fn per_sec(max_requests: u32) -> Arc<Limiter> {
        let mut limit = RateLimitConfig::default();
        (limit.max_requests, limit.window_secs) = (max_requests, 1);
        Arc::new(Limiter::new(&limit))
    }

    fn slot(limiter: &Limiter, client: Client<'_>) -> usize {
        limiter.seed.hash_one(client) as usize % SLOTS
    }

    fn request(limiter: &Arc<Limiter>, scope: &Scope, address: IpAddr) -> Result<()> {
        limiter.allowance(scope, address).map_or(Ok(()), |allowance| allowance.take(scope))
    }

    fn allowance(config: &RateLimitConfig) -> Allowance {
        Arc::new(Limiter::new(config)).allowance(&Scope::Open, [10, 0, 0, 1].into()).unwrap()
    }

    fn headers(allowance: &Allowance) -> HeaderMap {
        let mut headers = HeaderMap::new();
        allowance.add_headers(&mut headers);
        headers
    }

    /// Two addresses that do not share a slot.
    fn two_clients(limiter: &Limiter) -> (IpAddr, IpAddr) {
        let slot = |address: &IpAddr| slot(limiter, Client::Address(*address));
        let one: IpAddr = "10.0.0.1".parse().unwrap();
        let others = (2..9).map(|n| IpAddr::from([10, 0, 0, n]));
        (one, others.into_iter().find(|other| slot(other) != slot(&one)).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn each_client_has_its_own_allowance_and_earns_it_again() {
        let limiter = per_sec(4);
        let (one, other) = two_clients(&limiter);
        let check = |address| request(&limiter, &Scope::Open, address);
        for _ in 0..3 {
            assert!((0..4).all(|_| check(one).is_ok()), "a burst");
            let error = check(one).unwrap_err();
            assert_eq!(
                (error.code(), error.retry_delay()),
                (Code::RateLimited, Some(Duration::from_millis(250)))
            );
            assert!(check(other).is_ok());
            tokio::time::advance(Duration::from_millis(249)).await;
            assert!(check(one).is_err(), "being refused costs nothing and gains nothing");
            tokio::time::advance(Duration::from_millis(1)).await;
            assert!(check(one).is_ok());
            tokio::time::advance(Duration::from_secs(60)).await;
        }
        for unlimited in [per_sec(0), per_sec(u32::MAX)] {
            assert!((0..1_000).all(|_| request(&unlimited, &Scope::Open, one).is_ok()));
        }
    }

    /// The manuals' example: 100 in 60 s, ten of them at once.
    #[tokio::test(start_paused = true)]
    async fn a_burst_may_be_smaller_than_what_a_window_allows() {
        let mut limit = RateLimitConfig::default();
        (limit.max_requests, limit.burst_size) = (100, 10);
        let allowance = allowance(&limit);
        let take = || allowance.take(&Scope::Open);
        for left in (0..10).rev() {
            take().unwrap();
            assert!(headers(&allowance)[RATELIMIT].to_str().unwrap().contains(&format!(";r={left};")));
        }
        assert_eq!(take().unwrap_err().retry_delay(), Some(Duration::from_millis(600)));
        tokio::time::advance(Duration::from_millis(600)).await;
        take().unwrap();
        assert_eq!(headers(&allowance)[RATELIMIT_POLICY], "\"default\";q=100;w=60");
        assert_eq!(headers(&allowance)[RATELIMIT], "\"default\";r=0;t=6");
    }

    #[tokio::test(start_paused = true)]
    async fn a_debt_of_bytes_is_paid_before_the_next_request() {
        let mut limit = RateLimitConfig::default();
        limit.max_bytes = 60_000;
        let allowance = allowance(&limit);
        allowance.take(&Scope::Open).unwrap();
        allowance.meter().unwrap().slots.charge(allowance.slot, 70_000);
        assert_eq!(headers(&allowance)[RATELIMIT], "\"bytes\";r=0;t=70");
        let wait = allowance.take(&Scope::Open).unwrap_err().retry_delay().unwrap();
        assert_eq!(wait, Duration::from_millis(10_001));
        tokio::time::advance(wait).await;
        allowance.take(&Scope::Open).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn names_have_allowances_of_their_own_and_trying_keys_is_dear() {
        let limiter = per_sec(20);
        let address = IpAddr::from([10, 0, 0, 1]);
        // One that does not share a slot with the address.
        let name = ["a", "b", "c"]
            .into_iter()
            .find(|name| slot(&limiter, Client::Name(name)) != slot(&limiter, Client::Address(address)));
        let grants = Grants::parse("admin").unwrap();
        let identity = Identity::new(name.unwrap(), grants, Source::Member);
        let (known, wrong) =
            (Scope::Of(Arc::new(identity)), Scope::Stranger { public: Public::default(), wrong: Some("no") });
        assert!((0..2).all(|_| request(&limiter, &wrong, address).is_ok()));
        let refused = request(&limiter, &wrong, address).unwrap_err();
        assert_eq!(refused.retry_delay(), Some(Duration::from_millis(50)));
        assert!(request(&limiter, &Scope::Open, address).is_err());
        assert!((0..20).all(|_| request(&limiter, &known, address).is_ok()));
        assert!(request(&limiter, &known, address).is_err());
    }

    #[test]
    fn one_host_is_one_client_under_any_of_its_addresses() {
        let client = |address: &str| host_of(address.parse().unwrap());
        assert_eq!(client("::ffff:10.0.0.1"), client("10.0.0.1"));
        assert_eq!(client("2001:db8::1"), client("2001:db8::2:3"));
        assert_ne!(client("2001:db8::1"), client("2001:db8:0:1::1"));
    }

    /// A full table used to be searched for old entries by every request, and everyone then shared one allowance.
    #[tokio::test(start_paused = true)]
    async fn a_flood_of_addresses_leaves_room_for_others() {
        let limiter = per_sec(1);
        let used_up = (0..2_000).map(|n: u32| IpAddr::V4((0x0a00_0000 + n).into()));
        used_up.for_each(|address| drop(request(&limiter, &Scope::Open, address)));
        let strangers = (0..1_000).map(|n: u32| IpAddr::V4((0xc0a8_0000 + n).into()));
        let served = strangers.filter(|address| request(&limiter, &Scope::Open, *address).is_ok()).count();
        // Three in a hundred share a slot with the flood; ten would be a hash that is none.
        assert!(served > 900, "{served}");
    }
}
