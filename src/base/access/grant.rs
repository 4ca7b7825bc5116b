//! Grants as they are written, and what each of them allows.
//!
//! ```text
//! grants = grant { "+" grant }      grant = right [ "@" prefix ]      prefix: percent-encoded, of the key's bytes
//! ```

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use proof::stream_name::StreamName;

/// What one word allows. Every right beside [`Right::Monitor`] and [`Right::Proofs`] may be bounded by a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Right {
    ReadOnly,
    ReadWrite,
    Admin,
    Append,
    Delete,
    Monitor,
    Proofs,
    Evidence,
}

use Right::{Admin, Append, Delete, Evidence, Monitor, Proofs, ReadOnly, ReadWrite};

const RIGHTS: [(&str, Right); 8] = [
    ("read-only", ReadOnly),
    ("read-write", ReadWrite),
    ("admin", Admin),
    ("append", Append),
    ("delete", Delete),
    ("monitor", Monitor),
    ("proofs", Proofs),
    ("evidence", Evidence),
];

/// What is done to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Any of its versions is read.
    Read,
    /// Writing a key that has no value.
    Create,
    /// Writing a key, whether or not it has a value.
    Write,
    /// A tombstone is appended.
    Delete,
}

/// What a call needs, before anything is known of the keys that it touches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Nothing: probes, and what says how the server is talked with.
    Nothing,
    /// To be somebody.
    Identity,
    /// To see hashes, proofs and checkpoints.
    Proofs,
    /// To see what evidence by digests is made of; for which streams is judged by each.
    Evidence,
    /// To read some keys; which ones is judged by each.
    Read,
    /// To read the whole ledger.
    Everything,
    /// To write some keys.
    Write,
    /// To delete some keys.
    Delete,
    /// To write or delete some keys: the body says what.
    Change,
    /// To see how the node fares.
    Metrics,
    /// To see who belongs to the cluster.
    Members,
    /// To change the cluster.
    Administer,
}

impl Need {
    /// All needs.
    pub const ALL: [Self; 12] = [
        Self::Nothing,
        Self::Identity,
        Self::Proofs,
        Self::Evidence,
        Self::Read,
        Self::Everything,
        Self::Write,
        Self::Delete,
        Self::Change,
        Self::Metrics,
        Self::Members,
        Self::Administer,
    ];

    /// Its name in the description of the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Identity => "identity",
            Self::Proofs => "proofs",
            Self::Evidence => "evidence",
            Self::Read => "read",
            Self::Everything => "everything",
            Self::Write => "write",
            Self::Delete => "delete",
            Self::Change => "change",
            Self::Metrics => "metrics",
            Self::Members => "members",
            Self::Administer => "administer",
        }
    }

    /// The grants that fulfil it, for a sentence.
    #[must_use]
    pub const fn grants(self) -> &'static str {
        match self {
            Self::Nothing | Self::Identity => "any grant",
            Self::Proofs => "proofs, read-only, read-write or admin, without a prefix",
            Self::Evidence => {
                "evidence for this stream; or proofs, read-only, read-write or admin, without a prefix"
            }
            Self::Read => "read-only, read-write or admin",
            Self::Everything => "read-only, read-write or admin, without a prefix",
            Self::Write => "read-write, append or admin",
            Self::Delete => "delete or admin",
            Self::Change => "read-write, append, delete or admin",
            Self::Metrics | Self::Members => "monitor or admin",
            Self::Administer => "admin, without a prefix",
        }
    }
}

impl Right {
    const fn allows(self, act: Act) -> bool {
        match act {
            Act::Read => matches!(self, ReadOnly | ReadWrite | Admin | Evidence),
            Act::Create => matches!(self, ReadWrite | Append | Admin),
            Act::Write => matches!(self, ReadWrite | Admin),
            Act::Delete => matches!(self, Delete | Admin),
        }
    }
}

/// A right, and the keys that it is for.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Grant {
    right: Right,
    /// What these keys begin with; none for a right to all of them.
    prefix: Option<Vec<u8>>,
}

impl Grant {
    fn parse(text: &str) -> Result<Self, String> {
        let (word, prefix) = match text.split_once('@') {
            Some((word, prefix)) => (word, Some(prefix)),
            None => (text, None),
        };
        // Some manuals write read_only.
        let name = word.replace('_', "-");
        let Some((name, right)) = RIGHTS.into_iter().find(|(known, _)| *known == name) else {
            let known = RIGHTS.map(|(known, _)| known).join(", ");
            // What stands there may be a key.
            return Err(format!("unknown grant: expected {known}, or several joined with +"));
        };
        if right == Evidence && prefix.is_none() {
            return Err(
                "evidence needs a prefix, as in evidence@acme/; read-only covers all streams".to_owned()
            );
        }
        let prefix = prefix.map(|prefix| match right {
            Monitor | Proofs => Err(format!("{name} does not apply to keys: use {name} without a prefix")),
            _ => decode(prefix).ok_or_else(|| {
                format!(
                    "invalid prefix in {name}@{prefix}: expected a key prefix, with %XX escapes for spaces and the \
                     characters %:+,"
                )
            }),
        });
        Ok(Self { right, prefix: prefix.transpose()? })
    }

    fn is_for(&self, key: &[u8]) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix))
    }

    fn fulfils(&self, need: Need) -> bool {
        let is_whole = self.prefix.is_none();
        match need {
            Need::Nothing | Need::Identity => true,
            Need::Proofs => is_whole && (self.right == Proofs || self.right.allows(Act::Read)),
            Need::Evidence => self.right == Evidence || self.fulfils(Need::Proofs),
            Need::Read => self.right.allows(Act::Read),
            Need::Everything => is_whole && self.right.allows(Act::Read),
            Need::Write => self.right.allows(Act::Create),
            Need::Delete => self.right.allows(Act::Delete),
            Need::Change => self.right.allows(Act::Create) || self.right.allows(Act::Delete),
            Need::Metrics | Need::Members => is_whole && matches!(self.right, Monitor | Admin),
            Need::Administer => is_whole && self.right == Admin,
        }
    }
}

/// The bytes of a prefix; none for what is not one.
fn decode(text: &str) -> Option<Vec<u8>> {
    let has_others = text.chars().any(|c| c.is_whitespace() || c.is_control() || ":+,".contains(c));
    crate::wire::percent::decode(text.as_bytes()).filter(|_| !has_others && !text.is_empty()).map(Vec::from)
}

/// What may stand in a prefix as it is.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'@');

/// What somebody may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grants {
    list: Vec<Grant>,
    /// Why the list is empty, for the refusal.
    pub(super) why_none: Option<&'static str>,
}

impl Grants {
    const fn of(list: Vec<Grant>) -> Self {
        Self { list, why_none: None }
    }

    /// No grant, for this reason.
    pub(super) const fn none(why: &'static str) -> Self {
        Self { list: Vec::new(), why_none: Some(why) }
    }

    /// Reads grants.
    ///
    /// # Errors
    /// A sentence that says what is accepted.
    pub fn parse(text: &str) -> Result<Self, String> {
        text.split('+').map(Grant::parse).collect::<Result<_, _>>().map(Self::of)
    }

    /// The grants among the roles of a token; roles that mean nothing here are passed over.
    pub(super) fn among<'a>(roles: impl Iterator<Item = &'a str>) -> Self {
        Self::of(roles.filter_map(|role| Self::parse(role).ok()).flat_map(|grants| grants.list).collect())
    }

    /// To see who belongs to the cluster, and how the node fares.
    #[must_use]
    pub(super) fn monitor() -> Self {
        Self::of(vec![Grant { right: Monitor, prefix: None }])
    }

    /// Whether one of them suffices for a call as far as it is known before its keys are.
    #[must_use]
    pub fn fulfil(&self, need: Need) -> bool {
        self.list.iter().any(|grant| grant.fulfils(need))
    }

    /// Whether this may be done to a key. Of a prefix: to every key that begins with it.
    #[must_use]
    pub fn allow(&self, act: Act, key: &[u8]) -> bool {
        self.list.iter().any(|grant| grant.right.allows(act) && grant.is_for(key))
    }

    /// Whether this may be done to any key that begins with a prefix.
    #[must_use]
    pub fn allow_some_below(&self, act: Act, prefix: &[u8]) -> bool {
        let mut granted = self.list.iter().filter_map(|grant| grant.prefix.as_deref());
        self.allow(act, prefix) || granted.any(|own| own.starts_with(prefix) && self.allow(act, own))
    }

    /// Whether the stream with this name and slash may be proven by its digests.
    pub(super) fn allow_evidence(&self, prefix: &[u8]) -> bool {
        self.list.iter().any(|grant| grant.fulfils(Need::Evidence) && grant.is_for(prefix))
    }

    /// The prefix of the `append` grant, if there is exactly one such grant and it has a prefix.
    pub fn only_append_prefix(&self) -> Option<&[u8]> {
        let mut appends = self.list.iter().filter(|grant| grant.right == Append);
        appends.next().filter(|_| appends.next().is_none())?.prefix.as_deref()
    }

    /// Whether some key may be both written and deleted, as a key under a lease is.
    #[must_use]
    pub fn can_use_leases(&self) -> bool {
        let mut prefixes = self.list.iter().map(|grant| grant.prefix.as_deref().unwrap_or_default());
        prefixes.any(|prefix| self.allow(Act::Write, prefix) && self.allow(Act::Delete, prefix))
    }

    /// A warning for each prefix that reads like a stream's name, but also opens all streams with longer names; or
    /// like a pattern, but opens no stream.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.list.iter().filter_map(|grant| {
            let name = str::from_utf8(grant.prefix.as_deref()?).ok()?;
            if let Some((start, _)) = name.split_once('*') {
                let prefix = Some(start.as_bytes().to_vec()).filter(|start| !start.is_empty());
                let (meant, grant) = (Self::of(vec![Grant { prefix, ..*grant }]), Self::of(vec![grant.clone()]));
                return Some(format!(
                    "{grant} matches no stream, because * is not a wildcard in a grant's prefix; did you mean {meant}?"
                ));
            }
            let is_name =
                name.parse::<StreamName>().is_ok() && name.ends_with(|last: char| last.is_alphanumeric());
            let grant = Self::of(vec![grant.clone()]);
            is_name.then(|| {
                format!(
                    "{grant} also matches streams such as {name}-2; for the stream {name} alone, use {grant}/"
                )
            })
        })
    }

    /// Whether a prefix bounds whatever they let be written.
    #[must_use]
    pub fn are_bounded(&self) -> bool {
        !self.list.iter().any(|grant| grant.prefix.is_none() && grant.fulfils(Need::Change))
    }
}

impl fmt::Display for Grants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.list.is_empty() {
            return f.write_str("no grant");
        }
        for (at, grant) in self.list.iter().enumerate() {
            let name =
                RIGHTS.into_iter().find(|(_, right)| *right == grant.right).map_or("", |(name, _)| name);
            write!(f, "{}{name}", if at > 0 { "+" } else { "" })?;
            if let Some(prefix) = &grant.prefix {
                write!(f, "@{}", percent_encode(prefix, ENCODED))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn grants(text: &str) -> Grants {
        Grants::parse(text).unwrap()
    }

    #[test]
    fn a_stream_name_without_its_slash_gets_a_warning() {
        let warnings: Vec<_> = grants("append@audit+monitor").warnings().collect();
        assert!(matches!(&warnings[..], [warning] if warning.ends_with("use append@audit/")), "{warnings:?}");
        assert_eq!(grants("append@audit/+read-only@team-+admin+delete@a/b").warnings().count(), 0);
    }

    #[test]
    fn a_prefix_that_reads_like_a_pattern_gets_a_warning() {
        for (text, meant) in [("read-only@pay-*", "read-only@pay-?"), ("append@*", "mean append?")] {
            let warnings: Vec<_> = grants(text).warnings().collect();
            assert!(matches!(&warnings[..], [warning] if warning.ends_with(meant)), "{warnings:?}");
        }
    }

    #[test]
    fn read_write_may_not_delete_and_append_may_not_change() {
        let acts = [Act::Read, Act::Create, Act::Write, Act::Delete];
        for (text, allowed) in [
            ("read-only", [true, false, false, false]),
            ("read_write", [true, true, true, false]),
            ("read-write+delete", [true, true, true, true]),
            ("admin", [true; 4]),
            ("append", [false, true, false, false]),
            ("delete", [false, false, false, true]),
            ("monitor+proofs", [false; 4]),
        ] {
            assert_eq!(acts.map(|act| grants(text).allow(act, b"k")), allowed, "{text}");
        }
    }

    #[test]
    fn a_prefix_bounds_its_own_grant_only() {
        let grants = grants("read-only+read-write@a%2Bb/");
        assert!(grants.allow(Act::Read, b"other") && grants.allow(Act::Write, b"a+b/c"));
        assert!(!grants.allow(Act::Write, b"a+b") && !grants.allow(Act::Write, b"a%2Bb/c"));
        assert!(grants.fulfil(Need::Everything) && grants.are_bounded());
        assert!(!Grants::parse("admin@x").unwrap().fulfil(Need::Administer));
        assert!(!Grants::parse("delete+read-only").unwrap().are_bounded());
    }

    #[test]
    fn what_is_no_grant_is_answered_with_what_is() {
        for (text, says) in [
            ("", "expected read-only"),
            ("root", "expected read-only"),
            ("read-write+", "expected read-only"),
            ("read-only@", "expected a key prefix"),
            ("read-only@a%2", "%XX"),
            ("read-only@a b", "%XX"),
            ("monitor@x", "without a prefix"),
        ] {
            let why = Grants::parse(text).unwrap_err();
            assert!(why.contains(says), "{text}: {why}");
        }
    }

    proptest! {
        #[test]
        fn grants_are_read_as_they_are_shown(prefix in prop::collection::vec(any::<u8>(), 1..20), right in 0usize..5, other in 0usize..7) {
            let prefix = Some(prefix);
            let grants = Grants::of(vec![Grant { right: RIGHTS[right].1, prefix }, Grant { right: RIGHTS[other].1, prefix: None }]);
            prop_assert_eq!(Grants::parse(&grants.to_string()).unwrap(), grants);
        }

        #[test]
        fn any_text_is_read_or_refused(text in "[a-z@+%:_é-]{0,20}|.{0,20}") {
            let _ = Grants::parse(&text);
        }
    }
}
