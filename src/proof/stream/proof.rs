//! The answer of `GET /api/v1/proofs/streams/{stream}`, which an evidence bundle keeps as `proof.json`. Bytes are base64.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use types::TimestampMs;

use super::StreamLink;
use crate::{
    Hash, ProofError,
    encoding::{from_base64, to_base64},
    hash::HASH_BYTES,
    leaf::Leaf,
};

/// What joins the events of a range to the digests of their stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StreamProof {
    /// The last link that lies wholly before the range.
    pub base: Option<StreamLink>,
    /// The pieces from `base` to the last digest.
    pub pieces: Vec<Piece>,
    /// The event before the range, and those before it in its page; none if that event is the last of `base`.
    pub before: Vec<Neighbour>,
    /// The event after the range, and those after it in its page; none if the last digest ends with the range.
    pub after: Vec<Neighbour>,
    /// How many events of the stream precede the first one that is given, as a neighbour or in the range.
    pub first: u64,
    /// Oldest first. The last one is the first to close the range, or else the newest.
    pub digests: Vec<ProvenDigest>,
    /// The records of retention that account for expired events before the range, and for erased ones within it.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "objects::list")]
    pub retention: Vec<ProvenDigest>,
    /// What ties `retention` to the digests: a proof from each of their checkpoints, and from the last digest's, to the largest of
    /// these. None in the answers of release 0.1.2 and before.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "objects::optional_list")]
    pub history: Option<Vec<ConsistencyProof>>,
    /// How far the stream has expired, for a caller that may not see `retention`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "objects::optional")]
    pub expired: Option<ExpiryClaim>,
}

/// An RFC 6962 consistency proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ConsistencyProof {
    /// The size of the smaller tree.
    pub from: u64,
    /// The size of the larger tree.
    pub to: u64,
    /// The proof.
    pub hashes: Vec<Hash>,
}

impl ConsistencyProof {
    /// A proof of these fields.
    #[must_use]
    pub const fn new(from: u64, to: u64, hashes: Vec<Hash>) -> Self {
        Self { from, to, hashes }
    }
}

/// The server's word that a stream's events have expired. Nothing signs it, so it never leads to a verdict that they were removed lawfully.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExpiryClaim {
    /// The events before this position have expired.
    pub before: u64,
    /// The time of the record before that position.
    pub time_ms: TimestampMs,
}

impl ExpiryClaim {
    /// A claim of these fields.
    #[must_use]
    pub const fn new(before: u64, time_ms: TimestampMs) -> Self {
        Self { before, time_ms }
    }
}

/// A link without its `previous`. It has `pages` if one of its events is given, and else `root`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Piece {
    /// The stream's events so far.
    pub count: u64,
    /// The position of the last one.
    pub last_seq: u64,
    /// Its time.
    pub last_ms: TimestampMs,
    /// The hashes of the piece's pages.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "joined")]
    pub pages: Option<Vec<Hash>>,
    /// The piece's root.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "single")]
    pub root: Option<Hash>,
}

impl Piece {
    /// The piece of a link, none of whose events is given.
    #[must_use]
    pub const fn with_root(link: &StreamLink) -> Self {
        let StreamLink { count, last_seq, last_ms, root, .. } = *link;
        Self { count, last_seq, last_ms, pages: None, root: Some(root) }
    }

    /// The piece of a link, with its pages.
    #[must_use]
    pub fn with_pages(link: &StreamLink, pages: Vec<Hash>) -> Self {
        Self { pages: Some(pages), root: None, ..Self::with_root(link) }
    }
}

/// An event beside the range, without its value. In JSON `[leaf, sender]`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Neighbour {
    /// Its leaf.
    pub leaf: Leaf,
    /// Who sent it; empty without authentication.
    pub sender: String,
}

impl Neighbour {
    /// A neighbour of these fields.
    #[must_use]
    pub const fn new(leaf: Leaf, sender: String) -> Self {
        Self { leaf, sender }
    }
}

/// A digest, and the proof that it is a record of the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProvenDigest {
    /// The record's value, byte for byte: see [`Digest::decode`](super::Digest::decode).
    pub value: String,
    /// The record's [receipt](crate::receipt).
    pub receipt: String,
}

impl ProvenDigest {
    /// A digest of these fields.
    #[must_use]
    pub const fn new(value: String, receipt: String) -> Self {
        Self { value, receipt }
    }
}

fn decoded<T, E: Error>(text: &str, decode: impl FnOnce(&[u8]) -> Result<T, ProofError>) -> Result<T, E> {
    from_base64(text).and_then(|bytes| decode(&bytes)).map_err(E::custom)
}

impl Serialize for StreamLink {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        to_base64(&self.encode()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for StreamLink {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        decoded(&String::deserialize(deserializer)?, Self::decode)
    }
}

impl Serialize for Neighbour {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (to_base64(&self.leaf.encode()), &self.sender).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Neighbour {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (leaf, sender) = <(String, String)>::deserialize(deserializer)?;
        Ok(Self { leaf: decoded(&leaf, Leaf::decode)?, sender })
    }
}

/// Structs as JSON objects only. Serde would also take an array of the fields, which other verifiers refuse.
mod objects {
    use std::{fmt, marker::PhantomData};

    use serde::de::{MapAccess, Visitor, value::MapAccessDeserializer};

    use super::{Deserialize, Deserializer};

    struct Object<T>(T);

    struct Fields<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Fields<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
            T::deserialize(MapAccessDeserializer::new(fields))
        }
    }

    impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            deserializer.deserialize_map(Fields(PhantomData)).map(Self)
        }
    }

    fn unwrapped<T>(objects: Vec<Object<T>>) -> Vec<T> {
        objects.into_iter().map(|object| object.0).collect()
    }

    pub fn optional<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
        deserializer: D,
    ) -> Result<Option<T>, D::Error> {
        Ok(Option::<Object<T>>::deserialize(deserializer)?.map(|object| object.0))
    }

    pub fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
        Vec::deserialize(deserializer).map(unwrapped)
    }

    pub fn optional_list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
        deserializer: D,
    ) -> Result<Option<Vec<T>>, D::Error> {
        Ok(Option::deserialize(deserializer)?.map(unwrapped))
    }
}

/// Hashes as one string, of their bytes back to back.
mod joined {
    use super::{Deserialize, Deserializer, HASH_BYTES, Hash, Serialize, Serializer, decoded, to_base64};

    pub fn serialize<S: Serializer>(hashes: &Option<Vec<Hash>>, serializer: S) -> Result<S::Ok, S::Error> {
        to_base64(&hashes.iter().flatten().flat_map(|hash| hash.0).collect::<Vec<_>>()).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<Hash>>, D::Error> {
        let split = |bytes: &[u8]| bytes.chunks(HASH_BYTES).map(Hash::from_slice).collect();
        decoded(&String::deserialize(deserializer)?, split).map(Some)
    }
}

/// A hash in base64.
mod single {
    use super::{Deserialize, Deserializer, Hash, Serialize, Serializer, decoded};

    pub fn serialize<S: Serializer>(hash: &Option<Hash>, serializer: S) -> Result<S::Ok, S::Error> {
        hash.as_ref().map(Hash::to_base64).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Hash>, D::Error> {
        decoded(&String::deserialize(deserializer)?, Hash::from_slice).map(Some)
    }
}
