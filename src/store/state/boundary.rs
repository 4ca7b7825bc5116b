//! What a restart begins from: the replicated state at the end of a segment, beside the segment's records.
//!
//! It lies in the footer of that segment, so that the newest segment *is* the newest boundary, and the two can
//! never disagree. The log's position is there already, as the segment's last entry; the answers to requests
//! with idempotency keys lie in the block that is named after them, each in the segment that first gave it.
//!
//! ```text
//! level 1    rkyv archive
//! level 2    rkyv archive | attested_end u64 | archived 20 B | signers | their bytes u32 | 0xffff_ffff   little-endian
//! level 3    level 2 | forwarded | its bytes u32 | 0xffff_fffe
//! level 15   level 3 | since_ms u64 | echo_until_ms u64 | 0xffff_fffd         only with either; each plus 1, or 0 for none
//! ```
//!
//! Signers are the rows of [`signers`](super::signers), what was forwarded those of [`forwarded`](super::forwarded); what is archived has the fields of [`Archived`] in their order. An archive ends with the length of the membership, which is never that long, so the end tells them apart.

use rkyv::{Archive, Deserialize, Serialize, rancor};
use types::{
    TimestampMs,
    error::{Code, Error, Result},
};

use super::{
    archived::{ARCHIVED_BYTES, Archived},
    attestation::ATTESTATION_LEVEL,
    forwarded::{FORWARDED_LEVEL, Forwarded},
    settings::Settings,
    signers::{Enrolment, decode_rows, encode_rows},
};

/// The replicated state at the end of a segment.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Boundary {
    /// Time of the last entry.
    pub last_time_ms: TimestampMs,
    /// The settings in force.
    pub settings: Option<Settings>,
    /// The membership in force, as consensus encodes it.
    pub membership: Vec<u8>,
    /// One past the newest segment that a quorum is known to hold alike; 0 in a ledger of feature level 1.
    #[rkyv(with = rkyv::with::Skip)]
    pub attested_end: u64,
    /// How far the ledger is in the archive; nothing is in a ledger of feature level 1.
    #[rkyv(with = rkyv::with::Skip)]
    pub archived: Archived,
    /// The keys that members sign with, in the order they were enrolled; none in a ledger of feature level 1.
    #[rkyv(with = rkyv::with::Skip)]
    pub signers: Vec<Enrolment>,
    /// What became of entries that members have forwarded lately; nothing in a ledger below feature level 3.
    #[rkyv(with = rkyv::with::Skip)]
    pub forwarded: Forwarded,
    /// What a start needs to know of numbered writes; nothing in a ledger below feature level 15.
    #[rkyv(with = rkyv::with::Skip)]
    pub writers: WritersBoundary,
}

/// What a boundary says of [writers](super::writers). Their rows lie with the idempotency outcomes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WritersBoundary {
    /// The end of the oldest segment that has the newest copy of a kept row.
    pub since_ms: Option<TimestampMs>,
    /// For one window after the raise to level 15, a numbered request is also remembered by its whole key, while there is spare
    /// room. A member of 0.1.6 may have forwarded an earlier attempt, which names no writer and can still arrive.
    pub echo_until_ms: Option<TimestampMs>,
}

impl WritersBoundary {
    fn put(self, out: &mut Vec<u8>) {
        if self != Self::default() {
            for time in [self.since_ms, self.echo_until_ms] {
                out.extend_from_slice(&time.map_or(0, |time| time.saturating_add(1)).to_le_bytes());
            }
            out.extend_from_slice(&LEVEL_15);
        }
    }

    /// Takes it off the end of a boundary.
    fn split(bytes: &[u8]) -> Option<(&[u8], Self)> {
        let Some(bytes) = bytes.strip_suffix(&LEVEL_15) else { return Some((bytes, Self::default())) };
        let time = |bytes: &[u8; 8]| match u64::from_le_bytes(*bytes) {
            u64::MAX => Some(u64::MAX),
            word => word.checked_sub(1),
        };
        let (bytes, echo_until) = bytes.split_last_chunk()?;
        let (bytes, since) = bytes.split_last_chunk()?;
        Some((bytes, Self { since_ms: time(since), echo_until_ms: time(echo_until) }))
    }
}

/// Ends a boundary of level 2.
const LEVEL_2: [u8; 4] = [0xff; 4];

/// Ends a boundary of level 3.
const LEVEL_3: [u8; 4] = [0xfe, 0xff, 0xff, 0xff];

/// Ends a boundary that says something of writers.
const LEVEL_15: [u8; 4] = [0xfd, 0xff, 0xff, 0xff];

impl Boundary {
    /// Its bytes.
    ///
    /// # Errors
    /// [`Code::Internal`] when memory is short.
    pub fn encode(&self) -> Result<Vec<u8>> {
        let bytes = rkyv::to_bytes::<rancor::Error>(self).map_err(|error| {
            Error::new(Code::Internal, format!("failed to encode the cluster state for a segment: {error}"))
        })?;
        let mut bytes = bytes.to_vec();
        let level = self.settings.map_or(0, |settings| settings.feature_level);
        if level >= ATTESTATION_LEVEL {
            bytes.extend_from_slice(&self.attested_end.to_le_bytes());
            bytes.extend_from_slice(&self.archived.to_bytes());
            let signers = encode_rows(&self.signers);
            bytes.extend_from_slice(&signers);
            // There are a thousand at most, of a few kilobytes.
            bytes.extend_from_slice(&(signers.len() as u32).to_le_bytes());
            bytes.extend_from_slice(&LEVEL_2);
        }
        if level >= FORWARDED_LEVEL {
            let forwarded = self.forwarded.encode();
            bytes.extend_from_slice(&forwarded);
            // Its own bounds keep it far below this.
            bytes.extend_from_slice(&(forwarded.len() as u32).to_le_bytes());
            bytes.extend_from_slice(&LEVEL_3);
        }
        self.writers.put(&mut bytes);
        Ok(bytes)
    }

    /// Reads what [`Boundary::encode`] writes.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let corrupt = |what: &str| {
            Error::new(Code::Corrupt, format!("invalid cluster state in a segment's metadata: {what}"))
        };
        let no_end = || corrupt("malformed trailer");
        let (bytes, writers) = WritersBoundary::split(bytes).ok_or_else(no_end)?;
        let (bytes, forwarded) = match bytes.strip_suffix(&LEVEL_3) {
            Some(level_3) => split_forwarded(level_3).ok_or_else(no_end)?,
            None => (bytes, Forwarded::default()),
        };
        let (archive, level_2) = match bytes.strip_suffix(&LEVEL_2) {
            Some(level_2) => split(level_2).ok_or_else(no_end)?,
            None => (bytes, Level2::default()),
        };
        let boundary =
            rkyv::from_bytes::<Self, rancor::Error>(archive).map_err(|error| corrupt(&error.to_string()))?;
        let Level2 { attested_end, archived, signers } = level_2;
        Ok(Self { attested_end, archived, signers, forwarded, writers, ..boundary })
    }
}

/// What follows the archive from level 2 on.
#[derive(Default)]
struct Level2 {
    attested_end: u64,
    archived: Archived,
    signers: Vec<Enrolment>,
}

/// Takes rows off the end, behind which their length stands.
fn split_rows(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (bytes, length) = bytes.split_last_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    bytes.split_at_checked(bytes.len().checked_sub(length)?)
}

fn split_forwarded(bytes: &[u8]) -> Option<(&[u8], Forwarded)> {
    let (bytes, rows) = split_rows(bytes)?;
    Some((bytes, Forwarded::decode(rows)?))
}

fn split(bytes: &[u8]) -> Option<(&[u8], Level2)> {
    let (bytes, signers) = split_rows(bytes)?;
    let (bytes, archived) = bytes.split_last_chunk::<ARCHIVED_BYTES>()?;
    let (archive, attested_end) = bytes.split_last_chunk()?;
    let attested_end = u64::from_le_bytes(*attested_end);
    Some((
        archive,
        Level2 { attested_end, archived: Archived::from_bytes(archived)?, signers: decode_rows(signers)? },
    ))
}

#[cfg(test)]
mod tests {
    use proof::key::Signer;
    use proptest::prelude::*;
    use types::Seq;

    use super::*;
    use crate::state::{
        forwarded::Mark,
        outcome::{Outcome, Skipped, Why},
    };

    fn signers(count: u8) -> Vec<Enrolment> {
        let key =
            |n| Signer::from_seed("scribe/0123456789abcdef/1", &[n; 32]).unwrap().verifier_key().clone();
        (1..=count)
            .map(|n| Enrolment { member: n.into(), incarnation: 1_000 + u64::from(n), key: key(n) })
            .collect()
    }

    /// Of two members, every other entry with something that was not written.
    fn forwarded(count: u64) -> Forwarded {
        let mut forwarded = Forwarded::default();
        for number in 0..count {
            let mark = Mark { member: 2 + number % 2, life: 77, number, settled: number / 2 };
            let skipped = Skipped { first_op: 1, op_count: 2, why: Why::PreconditionFailed { newest: None } };
            let skipped = if number % 2 == 0 { vec![skipped] } else { Vec::new() };
            forwarded.remember(&mark, 3, &Outcome { first_seq: Seq(1_000 + number), skipped });
        }
        forwarded
    }

    proptest! {
        #[test]
        fn boundaries_read_back_and_damage_does_not_panic(
            last_time_ms: u64, level in 0u32..4, membership in prop::collection::vec(any::<u8>(), 0..100), attested: u64,
            archived: (u32, u64, u64), signer_count in 0u8..4, forwarded_count in 0u64..5,
            since_ms in prop::option::of(0u64..3), echo_until_ms in prop::option::of(prop_oneof![0u64..3, Just(u64::MAX)]),
            at in any::<prop::sample::Index>(), bit in 0u8..8,
        ) {
            let settings = (level > 0).then_some(Settings { feature_level: level, ..Settings::BUILT_IN });
            let attested_end = if level > 1 { attested } else { 0 };
            let signers = if level > 1 { signers(signer_count) } else { Vec::new() };
            let (epoch, end, end_seq) = if level > 1 { archived } else { (0, 0, 0) };
            let archived = Archived { epoch, end, end_seq };
            let forwarded = if level > 2 { forwarded(forwarded_count) } else { Forwarded::default() };
            let writers = WritersBoundary { since_ms, echo_until_ms };
            let boundary = Boundary { last_time_ms, settings, membership, attested_end, archived, signers, forwarded, writers };
            let mut bytes = boundary.encode().unwrap();
            prop_assert_eq!(Boundary::decode(&bytes).unwrap(), boundary);
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            let _ = Boundary::decode(&bytes);
            let _ = Boundary::decode(&bytes[..at]);
        }
    }

    /// They lie in segments for ever.
    #[test]
    fn boundaries_are_those_of_the_golden_files() {
        for level in [1, 2, 3] {
            let settings = Settings { feature_level: level, segment_bytes: 1 << 26, ..Settings::BUILT_IN };
            let boundary = Boundary {
                last_time_ms: 1_700_000_000_123,
                settings: Some(settings),
                membership: b"membership".to_vec(),
                attested_end: if level > 1 { 77 } else { 0 },
                archived: if level > 1 {
                    Archived { epoch: 1, end: 76, end_seq: 4_711 }
                } else {
                    Archived::default()
                },
                signers: if level > 1 { signers(3) } else { Vec::new() },
                forwarded: if level > 2 { forwarded(4) } else { Forwarded::default() },
                writers: WritersBoundary::default(),
            };
            let bytes = boundary.encode().unwrap();
            let golden = format!("{}/../../tests/golden/boundary-v{level}.bin", env!("CARGO_MANIFEST_DIR"));
            if std::env::var_os("GOLDEN_WRITE").is_some() {
                std::fs::write(&golden, &bytes).unwrap();
            }
            let golden = std::fs::read(&golden).unwrap();
            assert!(golden == bytes, "the format of boundaries of level {level} has changed");
            assert_eq!(Boundary::decode(&golden).unwrap(), boundary);
        }
    }
}
