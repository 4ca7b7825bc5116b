//! How a node that wants to add another asks that one's HTTP server where its members' port is, if it asks for keys.
//!
//! ```text
//! Scribe-Member: TIME MAC      keyed BLAKE3 by the cluster's secret, over the host that is asked and the time
//! ```
//!
//! It is good for this one GET with this `Host`, for an hour. Whoever gets hold of one learns who the members are, and
//! nothing else.

use std::{fmt, sync::Arc};

use base::{env::Clock, tls::ClusterSecrets};
use hyper::{
    HeaderMap,
    header::{HOST, HeaderName, HeaderValue},
};

/// What is asked for.
pub(crate) const MEMBER_PATH: &str = "/api/v1/cluster/nodes";

pub(crate) const SCRIBE_MEMBER: HeaderName = HeaderName::from_static("scribe-member");

/// What BLAKE3 derives the key for: members of several versions have to agree.
const CONTEXT: &str = "scribe-ledger 2026 asking for members over HTTP, v1";

/// Clocks differ, and some are wrong.
const GOOD_FOR_MS: u64 = 3_600_000;

/// Makes and checks the header that identifies a member. Without a secret, none is made and none fits.
#[derive(Clone, Default)]
pub(crate) struct MemberPass(Option<Arc<Secret>>);

struct Secret {
    secrets: ClusterSecrets,
    clock: Arc<dyn Clock>,
}

impl MemberPass {
    pub fn new(secrets: ClusterSecrets, clock: Arc<dyn Clock>) -> Self {
        Self((!secrets.is_empty()).then(|| Arc::new(Secret { secrets, clock })))
    }

    /// The header's value for a request to this host.
    pub fn of(&self, host: &str) -> Option<String> {
        let secret = self.0.as_ref()?;
        let now_ms = secret.clock.now_ms();
        Some(format!("{now_ms} {}", mac_of(&secret.secrets.own(), host.as_bytes(), now_ms).to_hex()))
    }

    /// Whether another member has written it, for this host and lately.
    pub fn fits(&self, pass: &HeaderValue, headers: &HeaderMap) -> bool {
        let Some(secret) = &self.0 else { return false };
        let parts = || {
            let (time, mac) = pass.to_str().ok()?.split_once(' ')?;
            Some((time.parse::<u64>().ok()?, blake3::Hash::from_hex(mac).ok()?, headers.get(HOST)?))
        };
        // Hashes are compared in a time that tells nothing.
        parts().is_some_and(|(time, mac, host)| {
            secret.clock.now_ms().abs_diff(time) <= GOOD_FOR_MS
                && secret.secrets.accepted().iter().any(|secret| mac_of(secret, host.as_bytes(), time) == mac)
        })
    }
}

fn mac_of(secret: &[u8], host: &[u8], time_ms: u64) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_keyed(&blake3::derive_key(CONTEXT, secret));
    hasher.update(&time_ms.to_be_bytes()).update(host);
    hasher.finalize()
}

impl fmt::Debug for MemberPass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "MemberPass(set)" } else { "MemberPass(none)" })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use super::*;

    #[derive(Debug, Default)]
    struct At(AtomicU64);

    impl Clock for At {
        fn now_ms(&self) -> u64 {
            self.0.load(Relaxed)
        }
    }

    #[test]
    fn a_pass_is_good_for_one_host_one_secret_and_an_hour() {
        let clock = Arc::new(At(AtomicU64::new(1_700_000_000_000)));
        let members = MemberPass::new(ClusterSecrets::new(["long and random"]), clock.clone());
        let pass = HeaderValue::try_from(members.of("10.0.0.2:8001").unwrap()).unwrap();
        let at = |host: &'static str| HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))]);
        assert!(members.fits(&pass, &at("10.0.0.2:8001")));
        assert!(!members.fits(&pass, &at("10.0.0.3:8001")) && !members.fits(&pass, &HeaderMap::new()));
        assert!(
            !MemberPass::new(ClusterSecrets::new(["other"]), clock.clone()).fits(&pass, &at("10.0.0.2:8001"))
        );
        for none in ["", "1", "1700000000000 ", "x y"] {
            assert!(!members.fits(&HeaderValue::from_static(none), &at("10.0.0.2:8001")), "{none}");
        }
        clock.0.fetch_add(GOOD_FOR_MS + 1, Relaxed);
        assert!(!members.fits(&pass, &at("10.0.0.2:8001")));
        let nobody = MemberPass::new(ClusterSecrets::default(), clock);
        assert!(nobody.of("h").is_none() && !nobody.fits(&pass, &at("10.0.0.2:8001")));
    }
}
