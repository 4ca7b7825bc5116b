//! The names in a spool, which hold all its state beside the events. No I/O.
//!
//! ```text
//! OWNER.lock
//! v1@CREATED-ID@OWNER@STREAM/INDEX.events
//!                            INDEX.WRITER.NUMBER.SENT.KNOWN.batch
//! refused/SENT-STREAM-ID-INDEX.batch
//! ```

use std::fmt;

use crate::writers::Turn;

pub(super) const VERSION: &str = "v1";
pub(super) const LOCK_SUFFIX: &str = ".lock";
pub(super) const REFUSED: &str = "refused";

/// The folder of one opening's batches. Names sort by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartName<'a> {
    pub version: &'a str,
    pub created: &'a str,
    pub id: &'a str,
    pub owner: &'a str,
    pub stream: &'a str,
}

impl<'a> PartName<'a> {
    pub fn parse(name: &'a str) -> Option<Self> {
        let [version, origin, owner, stream] = name.splitn(4, '@').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (created, id) = origin.split_once('-')?;
        (is_owner(owner) && is_versioned(name)).then_some(Self { version, created, id, owner, stream })
    }
}

impl fmt::Display for PartName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, created, id, owner, stream } = self;
        write!(f, "{version}@{created}-{id}@{owner}@{stream}")
    }
}

/// Whether a name begins as that of a part of any version does.
pub(super) fn is_versioned(name: &str) -> bool {
    name.strip_prefix('v')
        .and_then(|rest| rest.split_once('@'))
        .is_some_and(|(number, _)| number.parse::<u32>().is_ok())
}

pub(super) fn is_owner(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The number that a batch is sent under, and when it got the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Numbered {
    pub turn: Turn,
    pub sent_ms: u64,
    /// When the ledger last showed that it keeps the writer, or 0 if it never has.
    pub known_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileName {
    pub index: u64,
    pub numbered: Option<Numbered>,
}

impl FileName {
    pub fn parse(name: &str) -> Option<Self> {
        let (index, numbered) = match name.split('.').collect::<Vec<_>>()[..] {
            [index, "events"] => (index, None),
            [index, writer, number, sent, known, "batch"] => {
                let turn =
                    Turn { writer: u128::from_str_radix(writer, 16).ok()?, number: number.parse().ok()? };
                (index, Some(Numbered { turn, sent_ms: sent.parse().ok()?, known_ms: known.parse().ok()? }))
            }
            _ => return None,
        };
        Some(Self { index: index.parse().ok()?, numbered })
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.numbered {
            None => write!(f, "{:012}.events", self.index),
            Some(Numbered { turn, sent_ms, known_ms }) => {
                write!(
                    f,
                    "{:012}.{:032x}.{}.{sent_ms}.{known_ms}.batch",
                    self.index, turn.writer, turn.number
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_the_published_form() {
        let part = "v1@1767225600000-0a1b2c3d@00112233aabbccdd@app.pay-1";
        let parsed = PartName::parse(part).unwrap();
        assert_eq!((parsed.id, parsed.owner, parsed.stream), ("0a1b2c3d", "00112233aabbccdd", "app.pay-1"));
        assert_eq!(parsed.to_string(), part);
        for file in
            ["000000000007.events", "000000000007.0000000000000000000000000000002a.3.1767225600000.0.batch"]
        {
            assert_eq!(FileName::parse(file).unwrap().to_string(), file);
        }
        for other in ["", "refused", "v1@1-a@../../x@app", "7.events.bak", "7.x.3.1.0.batch", "x.events"] {
            assert!(PartName::parse(other).is_none() && FileName::parse(other).is_none(), "{other}");
        }
    }
}
