//! Who asks, and whether that suffices: the one place that says no.
//!
//! A scope goes with each request from where its key was read to where a key of the ledger is touched. One that lacks a
//! grant is told which would do; one that nobody knows is told nothing else.

use std::sync::Arc;

use proof::stream_name::{is_stream_prefix, own_prefix};
use types::{
    Op, Record, Seq,
    error::{Code, Error, Result},
    is_hidden_key,
};

use super::{
    Counts, Identity, PendingWrite, Purpose, ReadKind,
    grant::{Act, Need},
};
use crate::quota::Holder;

/// What is shown to everybody although keys are asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Public {
    /// Hashes, proofs and checkpoints.
    pub proofs: bool,
    /// How the node fares.
    pub metrics: bool,
}

/// What the maker of a request may read and write.
#[derive(Clone, Debug)]
pub enum Scope {
    /// Nobody is asked who they are.
    Open,
    /// Somebody who has shown a key.
    Of(Arc<Identity>),
    /// Somebody who has shown none; or a wrong one, and why it is.
    Stranger {
        /// What strangers see.
        public: Public,
        /// Why the credentials are wrong, if any were shown.
        wrong: Option<&'static str>,
    },
    /// Somebody whose credentials cannot be checked now, and why. Clients throw keys away at a 401, so this is a 503.
    Unverified(&'static str),
}

const NO_CREDENTIALS: &str = "authentication required: send an API key as \"Authorization: Bearer KEY\" or \"X-API-Key: KEY\", \
                or a client certificate listed in security.auth.certificates";

impl Scope {
    /// Lets a call pass, as far as it is known before its keys are.
    ///
    /// # Errors
    /// [`Code::Unauthorized`] for a stranger, [`Code::Forbidden`] for somebody without the grant.
    pub fn admit(&self, need: Need) -> Result<()> {
        match self {
            _ if need == Need::Nothing => Ok(()),
            Self::Open => Ok(()),
            Self::Unverified(why) => Err(Error::new(Code::Unavailable, *why)),
            Self::Of(identity) if identity.grants.fulfil(need) => Ok(()),
            // The grant that this needs shows hashes of all streams, so a customer must not be told to ask for it.
            Self::Of(identity) if need == Need::Proofs && identity.grants.fulfil(Need::Evidence) => {
                let detail = format!(
                    "permission denied: {} can verify events only by stream digests. With `scribe export --evidence`, \
                     add --digests. In a client library, read events with the `digests` option",
                    identity.name
                );
                Err(Error::new(Code::Forbidden, detail))
            }
            Self::Of(identity) => Err(forbidden(identity, "do this", need)),
            Self::Stranger { wrong: Some(why), .. } => Err(Error::new(Code::Unauthorized, *why)),
            Self::Stranger { public, wrong: None } => match need {
                Need::Proofs | Need::Evidence if public.proofs => Ok(()),
                Need::Metrics if public.metrics => Ok(()),
                _ => Err(Error::new(Code::Unauthorized, NO_CREDENTIALS)),
            },
        }
    }

    /// Lets something be done to a key.
    ///
    /// # Errors
    /// As [`Scope::admit`].
    pub fn allow(&self, act: Act, key: &[u8]) -> Result<()> {
        match self {
            Self::Open => Ok(()),
            Self::Unverified(why) => Err(Error::new(Code::Unavailable, *why)),
            Self::Of(identity) if identity.grants.allow(act, key) => Ok(()),
            Self::Of(identity) => {
                let (what, need) = match act {
                    Act::Read => ("read this", Need::Read),
                    Act::Create if key.ends_with(b"/") => ("write to this stream", Need::Write),
                    Act::Create | Act::Write => ("write this key", Need::Write),
                    Act::Delete => ("delete this key", Need::Delete),
                };
                let Identity { name, grants, .. } = &**identity;
                if grants.fulfil(need) {
                    let detail =
                        format!("{name} may not {what}: it has {grants}, which is for other streams or keys");
                    return Err(Error::new(Code::Forbidden, detail));
                }
                Err(forbidden(identity, what, need))
            }
            Self::Stranger { wrong, .. } => {
                Err(Error::new(Code::Unauthorized, wrong.unwrap_or(NO_CREDENTIALS)))
            }
        }
    }

    /// Lets every key be read that begins with this.
    ///
    /// # Errors
    /// As [`Scope::admit`].
    pub fn allow_below(&self, prefix: &[u8]) -> Result<()> {
        match self {
            _ if is_hidden_key(prefix) => self.admit(Need::Administer),
            Self::Of(identity) if identity.grants.fulfil(Need::Read) && !self.allows(Act::Read, prefix) => {
                let Identity { name, grants, .. } = &**identity;
                let detail = match prefix.ends_with(b"/") {
                    true => format!("{name} may not read this stream or prefix: it has {grants}"),
                    false => format!(
                        "{name} may not read all of this: it has {grants}; limit the request with a stream= or prefix= that \
                         the grant covers"
                    ),
                };
                Err(Error::new(Code::Forbidden, detail))
            }
            _ => self.allow(Act::Read, prefix),
        }
    }

    /// Lets the stream with this name and slash be proven by its digests.
    ///
    /// # Errors
    /// As [`Scope::admit`].
    pub fn allow_evidence(&self, prefix: &[u8]) -> Result<()> {
        match self {
            Self::Of(identity) if !identity.grants.allow_evidence(prefix) => {
                Err(forbidden(identity, "do this", Need::Evidence))
            }
            _ => self.allow_below(prefix),
        }
    }

    /// Lets a lease be granted.
    ///
    /// # Errors
    /// As [`Scope::admit`].
    pub fn allow_lease(&self) -> Result<()> {
        match self {
            Self::Of(identity) if !identity.grants.can_use_leases() => {
                Err(Error::new(Code::Forbidden, "a lease needs read-write and delete for the same keys"))
            }
            _ => self.admit(Need::Write),
        }
    }

    /// The name of a client that gets only a share of bounded tables: any but an admin of the whole ledger.
    #[must_use]
    pub fn tenant(&self) -> Option<&str> {
        match self {
            Self::Of(identity) if !identity.grants.fulfil(Need::Administer) => Some(&identity.name),
            _ => None,
        }
    }

    /// Whose part of [shared resources](crate::quota) the request takes.
    #[must_use]
    pub fn holder(&self) -> Holder {
        match self {
            Self::Open => Holder::UNLIMITED,
            Self::Of(identity) => identity.holder(),
            Self::Stranger { .. } | Self::Unverified(_) => Holder::STRANGERS,
        }
    }

    /// Whether [`Scope::allow`] would.
    #[must_use]
    pub fn allows(&self, act: Act, key: &[u8]) -> bool {
        match self {
            Self::Open => true,
            Self::Of(identity) => identity.grants.allow(act, key),
            Self::Stranger { .. } | Self::Unverified(_) => false,
        }
    }

    /// Whether every key may be read. Otherwise no answer may depend on the other keys.
    #[must_use]
    pub fn reads_all(&self) -> bool {
        self.allows(Act::Read, b"")
    }

    /// Whether a pattern of settings or of retention, a stream's name or a prefix and `*`, covers a stream that may be read.
    #[must_use]
    pub fn reads_some_of(&self, pattern: &str) -> bool {
        match (pattern.strip_suffix('*'), self) {
            (Some(prefix), Self::Of(identity)) => {
                identity.grants.allow_some_below(Act::Read, prefix.as_bytes())
            }
            _ => self.allows(Act::Read, format!("{pattern}/").as_bytes()),
        }
    }

    /// The name of an authenticated client.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        if let Self::Of(identity) = self { Some(&identity.name) } else { None }
    }

    /// What an authenticated client's events are stored under: its name, and the id of its key if the ledger has that.
    #[must_use]
    pub fn sender(&self) -> Option<String> {
        let Self::Of(identity) = self else { return None };
        Some(match identity.source {
            super::Source::Ledger(id, _) => format!("{}#{id}", identity.name),
            _ => identity.name.clone(),
        })
    }

    /// Counts a read for the audit log.
    pub fn count_read(&self, kind: ReadKind) {
        if let Self::Of(identity) = self {
            identity.usage.count_read(kind);
        }
    }

    /// Notes for the audit log that events of a stream were read.
    pub fn note_stream(&self, kind: ReadKind, purpose: Purpose, stream: &str) {
        self.count(|counts| counts.streams.note(kind, purpose, stream));
    }

    /// As [`Scope::note_stream`], if this key is an event's and its stream is not the `last` one.
    #[inline]
    pub fn note_key(&self, kind: ReadKind, purpose: Purpose, (key, seq): (&[u8], Seq), last: &mut Vec<u8>) {
        if matches!(self, Self::Of(_))
            && let Some(prefix) =
                own_prefix(key, seq).filter(|prefix| prefix != last && is_stream_prefix(prefix))
        {
            prefix.clone_into(last);
            self.note_stream(kind, purpose, String::from_utf8_lossy(prefix).trim_end_matches('/'));
        }
    }

    /// Counts a read for the audit log, with the streams of those of its records that are events.
    pub fn count_records(&self, kind: ReadKind, purpose: Purpose, records: &[Record]) {
        self.count_read(kind);
        let mut last = Vec::new();
        records.iter().for_each(|record| self.note_key(kind, purpose, (&record.key, record.seq), &mut last));
    }

    /// Counts anything else for the audit log.
    pub fn count(&self, change: impl FnOnce(&mut Counts)) {
        if let Self::Of(identity) = self {
            identity.usage.update(change);
        }
    }

    /// Begins to count a write for the audit log.
    pub fn begin_write(&self, ops: impl Iterator<Item = Op>) -> PendingWrite<'_> {
        let mut write = PendingWrite { usage: None, puts: 0, deletes: 0 };
        if let Self::Of(identity) = self {
            write.usage = Some(&identity.usage);
            for op in ops {
                write.puts += u64::from(op == Op::Put);
                write.deletes += u64::from(op == Op::Delete);
            }
        }
        write
    }

    /// A client's idempotency key as the ledger knows it. Whoever may write below a prefix only has keys of their own, or
    /// they could take those that others are about to use. All others share them, as they do without credentials.
    #[must_use]
    pub fn idempotency_key(&self, key: String) -> String {
        match self {
            // No client can send the zero byte.
            Self::Of(identity) if identity.grants.are_bounded() => format!("{}\0{key}", identity.name),
            _ => key,
        }
    }
}

fn forbidden(Identity { name, grants, .. }: &Identity, what: &str, need: Need) -> Error {
    let detail = match grants.why_none {
        Some(why) => format!("{name} has no grants: {why}"),
        None => format!("{name} may not {what}: it has {grants}, but needs {}", need.grants()),
    };
    Error::new(Code::Forbidden, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Grants, Source};

    fn of(grants: &str) -> Scope {
        let grants = Grants::parse(grants).unwrap();
        Scope::Of(Arc::new(Identity::new("ops", grants, Source::Member)))
    }

    #[test]
    fn a_stranger_sees_what_is_public_and_a_wrong_key_is_never_less_than_none() {
        let public = Public { proofs: true, metrics: false };
        let (none, wrong) =
            (Scope::Stranger { public, wrong: None }, Scope::Stranger { public, wrong: Some("no") });
        for need in Need::ALL {
            assert_eq!(
                none.admit(need).is_ok(),
                matches!(need, Need::Nothing | Need::Proofs | Need::Evidence),
                "{need:?}"
            );
            assert_eq!(wrong.admit(need).is_ok(), need == Need::Nothing, "{need:?}");
            assert!(Scope::Open.admit(need).is_ok() && of("admin").admit(need).is_ok());
        }
        assert_eq!(none.allow(Act::Read, b"k").unwrap_err().code(), Code::Unauthorized);
    }

    #[test]
    fn a_refusal_names_who_asked_and_the_grant_that_would_do() {
        let refused = of("read-write@in/").allow(Act::Delete, b"in/1").unwrap_err();
        assert_eq!(refused.code(), Code::Forbidden);
        assert_eq!(
            refused.message(),
            "ops may not delete this key: it has read-write@in/, but needs delete or admin"
        );
    }

    #[test]
    fn a_key_beyond_the_prefix_is_told_so() {
        let refused = of("read-only@in/").allow(Act::Read, b"out/1").unwrap_err();
        assert_eq!(
            refused.message(),
            "ops may not read this: it has read-only@in/, which is for other streams or keys"
        );
        let refused = of("read-only@in/").allow_below(b"i").unwrap_err();
        assert!(refused.message().ends_with(
            "it has read-only@in/; limit the request with a stream= or prefix= that the grant covers"
        ));
        assert!(of("read-only@in/").allow_below(b"in/1").is_ok() && of("append").allow_below(b"").is_err());
    }

    #[test]
    fn tenants_do_not_share_their_idempotency_keys() {
        assert_eq!(of("read-write@a/").idempotency_key("order-7".into()), "ops\0order-7");
        for shared in [of("read-write"), of("admin+append@a/"), Scope::Open] {
            assert_eq!(shared.idempotency_key("order-7".into()), "order-7");
        }
    }
}
