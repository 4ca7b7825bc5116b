//! The limit on digests that clients ask for: each takes two positions for ever.

use std::{collections::BTreeMap, time::Duration};

use base::access::Scope;
use parking_lot::Mutex;
use tokio::time::Instant;
use types::error::{Code, Error, Result};

/// The least time between two digests that one identity asks for.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// When each identity last asked this member for a digest.
#[derive(Debug, Default)]
pub struct AskedDigests(Mutex<BTreeMap<String, Instant>>);

impl AskedDigests {
    /// Counts a request, or refuses it with 429.
    pub(crate) fn admit(&self, scope: &Scope) -> Result<()> {
        let (mut asked, name) = (self.0.lock(), scope.name().unwrap_or_default());
        asked.retain(|_, at| at.elapsed() < ASK_EVERY);
        if asked.contains_key(name) {
            let why =
                "rate limit exceeded (one digest per second per client): retry, or use the newest digest";
            return Err(Error::new(Code::RateLimited, why).retry_after(ASK_EVERY));
        }
        asked.insert(name.to_owned(), Instant::now());
        Ok(())
    }
}
