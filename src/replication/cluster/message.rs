//! What members say to each other about segments and signatures, as bytes. Pure: no I/O.
//!
//! ```text
//! list    1 | first number u64                          those sealed from here on?
//! part    2 | number u64 | offset u64 | bytes u32       these bytes of a segment's file?
//! prints  3 | first number u64                          what tells those sealed from here on from any others?
//! vitals  4                                             how are you? answered in JSON, see `vitals`
//! sign    5 | size u64 | root 32 B                      will you sign for these records?
//! enrol   6 | incarnation u64 | verifier key            this is what I sign with: put it into the log, if you lead
//! timings 7 | one each: seq u64                         when did you work on these records? answered in JSON, see `timings`
//! lease   8 | id i64 | renew: 1 or 0                    how long does this lease last? From feature level 5 on
//! renew   9 | one each: id i64                          renew these leases. From feature level 6 on
//! stub   10 | number u64 | offset u64                   this segment's stub from here on?
//! access 11 | number u64                                your copies of this segment's API keys?
//!
//! listed  1 | one each: file bytes u64 | digest 32 B    numbers follow each other from the first
//! bytes   2 | the bytes
//! prints  3 | one each: root 32 B | digest 32 B         numbers follow each other from the first
//! signed  5 | 1 | signature line, as in a note          over the checkpoint of this size and root
//!         5 | 2 | size u64                              not yet: this is how far I am
//!         5 | 3 | root 32 B                             never: this is my root of so many records
//! enrol   6 | 1 or 0                                    it is in the log; it is not
//! lease   8 | granted seconds u64 | seconds left u64    or 8 alone: there is no such lease
//! renew   9 | one each: seconds left u64                0 where there is no such lease
//! stub   10 | the next bytes                            none at its end
//! access 11 | lines, as in `cold.access`
//! ```
//!
//! All numbers are little-endian. All but lists and parts are asked for in ledgers of feature level 2. Nothing here
//! vouches for a segment or a signature: whoever gets one verifies it.

use base::trace::QUEUED_MAX;
use bytes::Bytes;
use proof::{Hash, key::VerifierKey, note::NoteSignature};
use store::state::{
    attestation::{ATTESTED_AT_ONCE_MAX, Fingerprint},
    signers::VERIFIER_KEY_BYTES_MAX,
};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

/// The most segments of one list.
pub const LISTED_MAX: usize = 1_024;

/// The most bytes of one part.
pub const PART_BYTES_MAX: u32 = 4 << 20;

/// The most leases of one [`Question::Renew`].
pub const RENEWED_MAX: usize = 4_096;

const LIST: u8 = 1;
const PART: u8 = 2;
const FINGERPRINTS: u8 = 3;
const VITALS: u8 = 4;
const SIGN: u8 = 5;
const ENROL: u8 = 6;
const TIMINGS: u8 = 7;
const LEASE: u8 = 8;
const RENEW: u8 = 9;
const STUB: u8 = 10;
const ACCESS: u8 = 11;

const SIGNED: u8 = 1;
const BEHIND: u8 = 2;
const DIFFERS: u8 = 3;

/// Bytes of one segment in a list.
const LISTED_BYTES: usize = 8 + 32;

/// Bytes of one fingerprint.
const FINGERPRINT_BYTES: usize = 32 + 32;

/// The longest signature line that is read: a key's name and little more.
const LINE_BYTES_MAX: usize = VERIFIER_KEY_BYTES_MAX + 256;

/// A question to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Which segments are there from this one on?
    List(SegmentId),
    /// What are these bytes of one?
    Part {
        /// Which.
        id: SegmentId,
        /// Where in its file.
        offset: u64,
        /// How many, at most [`PART_BYTES_MAX`].
        bytes: u32,
    },
    /// What are the fingerprints of the segments from this one on?
    Fingerprints(SegmentId),
    /// How is the member?
    Vitals,
    /// When did the member work on these records? At most [`QUEUED_MAX`].
    Timings(Vec<Seq>),
    /// Will you sign the checkpoint of the first `size` records?
    Sign {
        /// How many.
        size: Seq,
        /// The root of the tree over them, as whoever asks has it.
        root: Hash,
    },
    /// Put this key, with which I sign, into the log.
    Enrol {
        /// Which of the directories with my id holds it.
        incarnation: u64,
        /// The key.
        key: VerifierKey,
    },
    /// How long does this lease last, if you lead?
    Lease {
        /// Its id.
        id: i64,
        /// Whether to renew the lease first.
        renews: bool,
    },
    /// Renew these leases, if you lead.
    Renew(Vec<i64>),
    /// What does the stub of a segment have from this offset on?
    Stub(SegmentId, u64),
    /// Which records of API keys are in this cold segment?
    AccessRecords(SegmentId),
}

impl Question {
    /// The answer to [`Question::Stub`] or [`Question::AccessRecords`] that carries these bytes.
    pub(super) fn answer_with(&self, bytes: &[u8]) -> Bytes {
        [&self.encode()[..1], bytes].concat().into()
    }

    /// The bytes that the answer to [`Question::Stub`] or [`Question::AccessRecords`] carries.
    ///
    /// # Errors
    /// [`Code::Malformed`] for the answer to another question.
    pub fn bytes_of(&self, answer: &Bytes) -> Result<Bytes> {
        match answer.first() == self.encode().first() {
            true => Ok(answer.slice(1..)),
            false => Err(malformed("expected a segment's metadata (stub)")),
        }
    }
}

/// The answer to [`Question::Renew`].
pub(super) fn encode_renewed(left_secs: &[u64]) -> Bytes {
    std::iter::once(RENEW).chain(left_secs.iter().flat_map(|secs| secs.to_le_bytes())).collect()
}

pub(super) fn decode_renewed(message: &[u8], count: usize) -> Result<Vec<u64>> {
    match message.strip_prefix(&[RENEW]).map(<[u8]>::as_chunks::<8>) {
        Some((words, [])) if words.len() == count => {
            Ok(words.iter().copied().map(u64::from_le_bytes).collect())
        }
        _ => Err(malformed("expected a lease renewal")),
    }
}

/// The answer to [`Question::Lease`] for a lease that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    /// The TTL that it was granted with.
    pub granted_secs: u64,
    /// Whole seconds until it expires.
    pub left_secs: u64,
}

impl TimeToLive {
    pub(super) fn encode(answer: Option<Self>) -> Bytes {
        let words = answer.into_iter().flat_map(|time| [time.granted_secs, time.left_secs]);
        std::iter::once(LEASE).chain(words.flat_map(u64::to_le_bytes)).collect()
    }

    pub(super) fn decode(message: &[u8]) -> Result<Option<Self>> {
        match message.strip_prefix(&[LEASE]).map(<[u8]>::as_chunks::<8>) {
            Some(([], [])) => Ok(None),
            Some(([granted, left], [])) => Ok(Some(Self {
                granted_secs: u64::from_le_bytes(*granted),
                left_secs: u64::from_le_bytes(*left),
            })),
            _ => Err(malformed("expected a lease's remaining time")),
        }
    }
}

/// The answer to [`Question::Sign`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Signature {
    /// The line for the note.
    Signed(NoteSignature),
    /// Not so many records are proven yet, only these.
    Behind(Seq),
    /// The records are others here, or the tree is: its root of so many.
    Differs(Hash),
}

/// A segment that a member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Size of its file at that member.
    pub file_bytes: u64,
    /// See [`SegmentSummary::digest`](store::segment::SegmentSummary::digest).
    pub digest: [u8; 32],
}

fn malformed(what: &str) -> Error {
    Error::new(Code::Malformed, format!("invalid message between members: {what}"))
}

fn word(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (word, rest) = bytes.split_first_chunk()?;
    Some((u64::from_le_bytes(*word), rest))
}

impl Question {
    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(48);
        match self {
            Self::List(from) => {
                out.push(LIST);
                out.extend_from_slice(&from.0.to_le_bytes());
            }
            Self::Fingerprints(from) => {
                out.push(FINGERPRINTS);
                out.extend_from_slice(&from.0.to_le_bytes());
            }
            Self::Vitals => out.push(VITALS),
            Self::Stub(id, offset) => {
                out.push(STUB);
                out.extend([id.0, *offset].into_iter().flat_map(u64::to_le_bytes));
            }
            Self::AccessRecords(id) => {
                out.push(ACCESS);
                out.extend_from_slice(&id.0.to_le_bytes());
            }
            Self::Lease { id, renews } => {
                out.push(LEASE);
                out.extend_from_slice(&id.to_le_bytes());
                out.push((*renews).into());
            }
            Self::Renew(ids) => {
                out.push(RENEW);
                out.extend(ids.iter().flat_map(|id| id.to_le_bytes()));
            }
            Self::Timings(records) => {
                out.push(TIMINGS);
                out.extend(records.iter().flat_map(|seq| seq.0.to_le_bytes()));
            }
            Self::Part { id, offset, bytes } => {
                out.push(PART);
                out.extend_from_slice(&id.0.to_le_bytes());
                out.extend_from_slice(&offset.to_le_bytes());
                out.extend_from_slice(&bytes.to_le_bytes());
            }
            Self::Sign { size, root } => {
                out.push(SIGN);
                out.extend_from_slice(&size.0.to_le_bytes());
                out.extend_from_slice(&root.0);
            }
            Self::Enrol { incarnation, key } => {
                out.push(ENROL);
                out.extend_from_slice(&incarnation.to_le_bytes());
                out.extend_from_slice(key.to_string().as_bytes());
            }
        }
        out.into()
    }

    /// Reads what [`Question::encode`] wrote.
    ///
    /// # Errors
    /// [`Code::Malformed`] for anything else.
    pub fn decode(message: &[u8]) -> Result<Self> {
        let read = || match message.split_first()? {
            (&LIST, rest) => {
                let (from, rest) = word(rest)?;
                rest.is_empty().then_some(Self::List(SegmentId(from)))
            }
            (&PART, rest) => {
                let (id, rest) = word(rest)?;
                let (offset, rest) = word(rest)?;
                let bytes = u32::from_le_bytes(rest.try_into().ok()?);
                (bytes <= PART_BYTES_MAX).then_some(Self::Part { id: SegmentId(id), offset, bytes })
            }
            (&FINGERPRINTS, rest) => {
                let (from, rest) = word(rest)?;
                rest.is_empty().then_some(Self::Fingerprints(SegmentId(from)))
            }
            (&STUB, rest) => {
                let (id, rest) = word(rest)?;
                Some(Self::Stub(SegmentId(id), u64::from_le_bytes(rest.try_into().ok()?)))
            }
            (&ACCESS, rest) => {
                Some(Self::AccessRecords(SegmentId(u64::from_le_bytes(rest.try_into().ok()?))))
            }
            (&VITALS, []) => Some(Self::Vitals),
            (&LEASE, [id @ .., renews @ (0 | 1)]) => {
                Some(Self::Lease { id: i64::from_le_bytes(id.try_into().ok()?), renews: *renews == 1 })
            }
            (&RENEW, rest) => {
                let (words, rest) = rest.as_chunks();
                let ids = words.iter().copied().map(i64::from_le_bytes);
                (rest.is_empty() && words.len() <= RENEWED_MAX).then(|| Self::Renew(ids.collect()))
            }
            (&TIMINGS, rest) => {
                let (words, rest) = rest.as_chunks();
                let records = words.iter().map(|word| Seq(u64::from_le_bytes(*word)));
                (rest.is_empty() && words.len() <= QUEUED_MAX).then(|| Self::Timings(records.collect()))
            }
            (&SIGN, rest) => {
                let (size, root) = word(rest)?;
                Some(Self::Sign { size: Seq(size), root: Hash(root.try_into().ok()?) })
            }
            (&ENROL, rest) => {
                let (incarnation, key) = word(rest)?;
                let key = Some(key).filter(|key| key.len() <= VERIFIER_KEY_BYTES_MAX)?;
                Some(Self::Enrol { incarnation, key: std::str::from_utf8(key).ok()?.parse().ok()? })
            }
            _ => None,
        };
        read().ok_or_else(|| malformed("unknown request type"))
    }
}

/// The answer to [`Question::List`].
#[must_use]
pub fn encode_list(listed: &[Listed]) -> Bytes {
    let mut out = Vec::with_capacity(1 + listed.len() * LISTED_BYTES);
    out.push(LIST);
    for Listed { file_bytes, digest } in listed {
        out.extend_from_slice(&file_bytes.to_le_bytes());
        out.extend_from_slice(digest);
    }
    out.into()
}

/// Reads what [`encode_list`] wrote.
///
/// # Errors
/// [`Code::Malformed`] for anything else.
pub fn decode_list(message: &[u8]) -> Result<Vec<Listed>> {
    let Some((&LIST, list)) = message.split_first() else { return Err(malformed("expected a list")) };
    let (listed, rest) = list.as_chunks::<LISTED_BYTES>();
    if !rest.is_empty() || listed.len() > LISTED_MAX {
        return Err(malformed("wrong list length"));
    }
    let read = |listed: &[u8; LISTED_BYTES]| {
        let (file_bytes, digest) = word(listed)?;
        Some(Listed { file_bytes, digest: digest.try_into().ok()? })
    };
    listed.iter().map(|listed| read(listed).ok_or_else(|| malformed("wrong list length"))).collect()
}

/// The answer to [`Question::Fingerprints`].
#[must_use]
pub fn encode_fingerprints(fingerprints: &[Fingerprint]) -> Bytes {
    let mut out = Vec::with_capacity(1 + fingerprints.len() * FINGERPRINT_BYTES);
    out.push(FINGERPRINTS);
    for Fingerprint { root, digest } in fingerprints {
        out.extend_from_slice(root);
        out.extend_from_slice(digest);
    }
    out.into()
}

/// Reads what [`encode_fingerprints`] wrote.
///
/// # Errors
/// [`Code::Malformed`] for anything else.
pub fn decode_fingerprints(message: &[u8]) -> Result<Vec<Fingerprint>> {
    let Some((&FINGERPRINTS, rows)) = message.split_first() else {
        return Err(malformed("expected fingerprints"));
    };
    let (rows, rest) = rows.as_chunks::<FINGERPRINT_BYTES>();
    if !rest.is_empty() || rows.len() > ATTESTED_AT_ONCE_MAX {
        return Err(malformed("wrong length of fingerprints"));
    }
    let read = |row: &[u8; FINGERPRINT_BYTES]| {
        let (root, digest) = row.split_first_chunk()?;
        Some(Fingerprint { root: *root, digest: digest.try_into().ok()? })
    };
    rows.iter().map(|row| read(row).ok_or_else(|| malformed("wrong length of fingerprints"))).collect()
}

impl Signature {
    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = vec![SIGN];
        match self {
            Self::Signed(line) => {
                out.push(SIGNED);
                out.extend_from_slice(line.to_string().as_bytes());
            }
            Self::Behind(size) => {
                out.push(BEHIND);
                out.extend_from_slice(&size.0.to_le_bytes());
            }
            Self::Differs(root) => {
                out.push(DIFFERS);
                out.extend_from_slice(&root.0);
            }
        }
        out.into()
    }

    /// Reads what [`Signature::encode`] wrote.
    ///
    /// # Errors
    /// [`Code::Malformed`] for anything else.
    pub fn decode(message: &[u8]) -> Result<Self> {
        let read = || match message.strip_prefix(&[SIGN])?.split_first()? {
            (&SIGNED, line) => {
                let line = Some(line).filter(|line| line.len() <= LINE_BYTES_MAX)?;
                Some(Self::Signed(std::str::from_utf8(line).ok()?.parse().ok()?))
            }
            (&BEHIND, size) => Some(Self::Behind(Seq(u64::from_le_bytes(size.try_into().ok()?)))),
            (&DIFFERS, root) => Some(Self::Differs(Hash(root.try_into().ok()?))),
            _ => None,
        };
        read().ok_or_else(|| malformed("expected a signature"))
    }
}

/// The answer to [`Question::Enrol`].
#[must_use]
pub fn encode_enrolled(is_in_log: bool) -> Bytes {
    Bytes::copy_from_slice(&[ENROL, is_in_log.into()])
}

/// Reads what [`encode_enrolled`] wrote.
///
/// # Errors
/// [`Code::Malformed`] for anything else.
pub fn decode_enrolled(message: &[u8]) -> Result<bool> {
    match message {
        [ENROL, is_in_log @ (0 | 1)] => Ok(*is_in_log == 1),
        _ => Err(malformed("expected a key enrolment")),
    }
}

/// The answer to [`Question::Part`]: `fill` appends the bytes.
///
/// # Errors
/// What `fill` says.
pub fn encode_part<E>(
    bytes: u32,
    fill: impl FnOnce(&mut Vec<u8>) -> std::result::Result<(), E>,
) -> std::result::Result<Bytes, E> {
    // The part begins a cache line. From a page to one byte past the start of another, a copy is several times slower on Zen 3.
    const HEAD_BYTES: usize = 64;
    let mut out = Vec::with_capacity(HEAD_BYTES + bytes as usize);
    out.resize(HEAD_BYTES, PART);
    fill(&mut out)?;
    Ok(Bytes::from(out).slice(HEAD_BYTES - 1..))
}

/// The bytes of an answer to [`Question::Part`] that asked for so many.
///
/// # Errors
/// [`Code::Malformed`] for anything else.
pub fn decode_part(message: &Bytes, bytes: u32) -> Result<Bytes> {
    match message.first() {
        Some(&PART) if message.len() == 1 + bytes as usize => Ok(message.slice(1..)),
        _ => Err(malformed("not the requested part")),
    }
}

#[cfg(test)]
mod tests {
    use proof::key::Signer;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn messages_read_back(
            id: u64, offset: u64, bytes in 0..=PART_BYTES_MAX,
            listed in prop::collection::vec((any::<u64>(), any::<[u8; 32]>()), 0..20),
            part in prop::collection::vec(any::<u8>(), 0..50),
            prints in prop::collection::vec((any::<[u8; 32]>(), any::<[u8; 32]>()), 0..ATTESTED_AT_ONCE_MAX),
            seed: [u8; 32],
        ) {
            let signer = Signer::from_seed("log", &seed).unwrap();
            let (size, root, key) = (Seq(offset), Hash(seed), signer.verifier_key().clone());
            for signature in
                [Signature::Signed(signer.sign("text\n")), Signature::Behind(size), Signature::Differs(root)]
            {
                prop_assert_eq!(Signature::decode(&signature.encode()).unwrap(), signature);
            }
            let id = SegmentId(id);
            for question in [
                Question::List(id),
                Question::Part { id, offset, bytes },
                Question::Fingerprints(id),
                Question::Vitals,Question::Timings(vec![size, Seq(0)]),
                Question::Lease { id: offset.cast_signed(), renews: bytes % 2 == 0 },
                Question::Renew(vec![offset.cast_signed(), 1]),
                Question::Sign { size, root },
                Question::Enrol { incarnation: offset, key },
            ] {
                prop_assert_eq!(Question::decode(&question.encode()).unwrap(), question);
            }
            prop_assert_eq!(decode_renewed(&encode_renewed(&[offset, 0]), 2).unwrap(), [offset, 0]);
            for time in [None, Some(TimeToLive { granted_secs: offset, left_secs: size.0 })] {
                prop_assert_eq!(TimeToLive::decode(&TimeToLive::encode(time)).unwrap(), time);
            }
            let listed: Vec<_> =
                listed.into_iter().map(|(file_bytes, digest)| Listed { file_bytes, digest }).collect();
            prop_assert_eq!(decode_list(&encode_list(&listed)).unwrap(), listed);
            let prints: Vec<_> =
                prints.into_iter().map(|(root, digest)| Fingerprint { root, digest }).collect();
            prop_assert_eq!(decode_fingerprints(&encode_fingerprints(&prints)).unwrap(), prints);
            let count = part.len() as u32;
            let answer = encode_part(count, |out| {
                out.extend_from_slice(&part);
                Ok::<_, ()>(())
            }).unwrap();
            prop_assert_eq!(&decode_part(&answer, count).unwrap()[..], &part[..]);
            prop_assert!(decode_part(&answer, count + 1).is_err());
        }

        #[test]
        fn other_bytes_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            if let Ok(question) = Question::decode(&bytes) {
                prop_assert_eq!(&question.encode()[..], &bytes[..]);
            }
            if let Ok(listed) = decode_list(&bytes) {
                prop_assert_eq!(&encode_list(&listed)[..], &bytes[..]);
            }
            if let Ok(prints) = decode_fingerprints(&bytes) {
                prop_assert_eq!(&encode_fingerprints(&prints)[..], &bytes[..]);
            }
            if let Ok(signature) = Signature::decode(&bytes) {
                prop_assert_eq!(&signature.encode()[..], &bytes[..]);
            }
            if let Ok(is_in_log) = decode_enrolled(&bytes) {
                prop_assert_eq!(&encode_enrolled(is_in_log)[..], &bytes[..]);
            }
            let _ = decode_part(&Bytes::from(bytes), 7);
        }
    }

    #[test]
    fn bounds_are_kept() {
        let part = |bytes| Question::Part { id: SegmentId(1), offset: 2, bytes };
        assert!(Question::decode(&part(PART_BYTES_MAX + 1).encode()).is_err());
        let listed = vec![Listed { file_bytes: 1, digest: [2; 32] }; LISTED_MAX + 1];
        assert!(decode_list(&encode_list(&listed)).is_err());
        assert_eq!(decode_list(&encode_list(&listed[1..])).unwrap().len(), LISTED_MAX);
        let prints = vec![Fingerprint { root: [1; 32], digest: [2; 32] }; ATTESTED_AT_ONCE_MAX + 1];
        assert!(decode_fingerprints(&encode_fingerprints(&prints)).is_err());
        assert_eq!(
            decode_fingerprints(&encode_fingerprints(&prints[1..])).unwrap().len(),
            ATTESTED_AT_ONCE_MAX
        );
    }
}
