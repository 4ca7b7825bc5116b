//! A ledger, its witness and its exporter in memory, for evidence that no honest node would write. Nothing is random.

use std::collections::BTreeMap;

use scribe_ledger::{
    proof::{
        Hash,
        checkpoint::Checkpoint,
        consistency::consistency_proof,
        cosignature::WitnessSigner,
        inclusion::inclusion_proof,
        key::Signer,
        leaf::Leaf,
        link::Link,
        memory::MemoryTree,
        note::Note,
        receipt::Receipt,
        stream::{
            Digest, Neighbour, PAGE_EVENTS, Pages, Piece, ProvenDigest, StreamLink, StreamProof, link_hash,
            root_of,
        },
        tree::root,
    },
    types::{Op, ROUND_KEY, Seq},
    wire::time::Iso,
};
use serde_json::{Value as Json, json};

pub const STREAM: &str = "audit";
pub const ORIGIN: &str = "scribe/0123456789abcdef0123456789abcdef/1";

/// Files by name.
pub type Files = BTreeMap<String, Vec<u8>>;

pub fn member(number: u8) -> Signer {
    Signer::from_seed(ORIGIN, &[number; 32]).unwrap()
}

pub fn witness(number: u8) -> WitnessSigner {
    WitnessSigner::from_seed(&format!("example.com/w{number}"), &[100 + number; 32]).unwrap()
}

/// One end of a range.
#[derive(Clone, Copy)]
pub enum Bound {
    Open,
    Seq(u64),
    Time(u64),
}

impl Bound {
    /// How many of `leaves` precede it; `None` if it is open.
    fn rank(self, leaves: &[Leaf]) -> Option<usize> {
        match self {
            Self::Open => None,
            Self::Seq(seq) => Some(leaves.partition_point(|leaf| leaf.seq.0 < seq)),
            Self::Time(ms) => Some(leaves.partition_point(|leaf| leaf.timestamp_ms < ms)),
        }
    }

    fn json(self) -> Json {
        match self {
            Self::Open => Json::Null,
            Self::Seq(seq) => json!({ "seq": seq }),
            Self::Time(ms) => json!({ "time_ms": ms }),
        }
    }
}

#[derive(Clone)]
pub struct Event {
    pub stream: &'static str,
    pub seq: u64,
    pub ms: u64,
    pub value: String,
    pub sender: String,
}

impl Event {
    fn key(&self) -> String {
        format!("{}/{:016x}", self.stream, self.seq)
    }

    pub fn leaf(&self) -> Leaf {
        Leaf::of(Op::Put, Seq(self.seq), self.ms, self.key().as_bytes(), self.value.as_bytes())
    }

    fn line(&self, has_sender: bool) -> String {
        let (seq, time, key, value) = (self.seq, Iso(self.ms), self.key(), json!(self.value));
        let sender = json!(Some(&self.sender).filter(|sender| !sender.is_empty()));
        let sender = if has_sender { format!(r#","sender":{sender}"#) } else { String::new() };
        format!(
            r#"{{"seq":{seq},"time":"{time}","op":"put","key":"{key}","key_b64":null,"value":{value},"value_b64":null{sender}}}"#
        ) + "\n"
    }
}

/// A digest with its receipt, which is under the checkpoint that ends with the digest's record.
#[derive(Clone)]
pub struct Written {
    pub digest: Digest,
    pub receipt: Receipt,
}

#[derive(Clone)]
pub struct Ledger {
    leaves: Vec<Leaf>,
    /// What digests and exports take for the stream. A dishonest operator edits it.
    pub events: Vec<Event>,
    segment_ends: Vec<u64>,
    pub digests: Vec<Written>,
    pub signer: Signer,
    /// The first position that digests cover.
    pub start: u64,
    /// What digests give as `start_ms`, if not the true time.
    pub start_ms: Option<u64>,
    pub restored_ms: Option<u64>,
}

impl Ledger {
    pub fn new() -> Self {
        let (leaves, events, segment_ends, digests) = Default::default();
        Self {
            leaves,
            events,
            segment_ends,
            digests,
            signer: member(1),
            start: 0,
            start_ms: None,
            restored_ms: None,
        }
    }

    pub fn size(&self) -> u64 {
        self.leaves.len() as u64
    }

    pub fn put(&mut self, ms: u64, key: &[u8], value: &[u8]) {
        self.leaves.push(Leaf::of(Op::Put, Seq(self.size()), ms, key, value));
    }

    pub fn append(&mut self, ms: u64, sender: &str, value: &str) {
        let event = Event {
            stream: STREAM,
            seq: self.size(),
            ms,
            value: value.to_owned(),
            sender: sender.to_owned(),
        };
        self.leaves.push(event.leaf());
        self.events.push(event);
    }

    pub fn seal(&mut self) {
        self.segment_ends.push(self.size());
    }

    pub fn restore(&mut self, ms: u64) {
        let (size, root) = (self.size(), root(&self.tree(), self.size()).unwrap());
        let link = Link { ledger: "0f".repeat(16), epoch: 2, origin: ORIGIN.to_owned(), size, root };
        self.put(ms, &Link::key(2), &link.encode().unwrap());
        self.signer = Signer::from_seed("scribe/fedcba9876543210fedcba9876543210/2", &[9; 32]).unwrap();
        self.restored_ms = Some(ms);
    }

    fn tree(&self) -> MemoryTree {
        self.leaves.iter().map(Leaf::hash).collect()
    }

    /// The newest checkpoint, which witness 1 has cosigned if a time is given.
    pub fn checkpoint(&self, witnessed_ms: Option<u64>) -> Note {
        let root = root(&self.tree(), self.size()).unwrap();
        let mut note =
            Checkpoint::new(self.signer.name(), self.size(), root).unwrap().sign(&self.signer).unwrap();
        if let Some(ms) = witnessed_ms {
            note.add(witness(1).cosign(note.text(), ms / 1_000));
        }
        note
    }

    pub fn round(&mut self, ms: u64, witnessed_ms: Option<u64>) {
        self.put(ms, ROUND_KEY, b"");
        self.write_digest(self.size() - 1, ms, witnessed_ms);
    }

    /// Appends a digest of any size and time.
    pub fn write_digest(&mut self, size: u64, ms: u64, witnessed_ms: Option<u64>) {
        let mut digest = Digest::default();
        (digest.stream, digest.size, digest.time_ms) = (STREAM.to_owned(), size, ms);
        (digest.start, digest.restored_ms) = (self.start, self.restored_ms);
        digest.start_ms = self.start_ms.unwrap_or_else(|| match self.start as usize {
            0 => self.leaves[0].timestamp_ms,
            start => self.leaves[start - 1].timestamp_ms + 1,
        });
        digest.link = self.pieces(&self.events_below(size)).pop().map(|(link, _)| link);
        self.put(ms, &digest.key(), digest.encode().as_bytes());
        self.digests.push(Written { digest, receipt: self.receipt(witnessed_ms) });
    }

    /// The receipt of the newest record.
    pub fn receipt(&self, witnessed_ms: Option<u64>) -> Receipt {
        let index = self.size() - 1;
        let hashes = inclusion_proof(&self.tree(), index, self.size()).unwrap();
        let leaf = self.leaves[index as usize].encode();
        Receipt { leaf, index, hashes, checkpoint: self.checkpoint(witnessed_ms) }
    }

    fn events_below(&self, size: u64) -> Vec<Event> {
        self.events.iter().filter(|event| (self.start..size).contains(&event.seq)).cloned().collect()
    }

    fn pieces(&self, events: &[Event]) -> Vec<(StreamLink, Vec<Hash>)> {
        let segment = |event: &Event| self.segment_ends.partition_point(|end| *end <= event.seq);
        let (mut pieces, mut previous, mut count) = (Vec::new(), None, 0);
        for piece in events.chunk_by(|one, next| segment(one) == segment(next)) {
            let mut pages = Pages::default();
            piece.iter().for_each(|event| pages.push(event.sender.as_bytes(), &event.leaf().hash()));
            let (pages, last) = (pages.finish(), &piece[piece.len() - 1]);
            count += piece.len() as u64;
            let link =
                StreamLink::new(count, last.seq, last.ms, root_of(&pages), link_hash(previous.as_ref()));
            pieces.push((link, pages));
            previous = Some(link);
        }
        pieces
    }

    /// The hash of the cut after `count` events.
    pub fn cut(&self, count: usize) -> String {
        link_hash(self.pieces(&self.events[..count]).last().map(|(link, _)| link)).to_string()
    }

    fn manifest(&self, version: u32, since: Bound, until: Bound, proofs: [Vec<Hash>; 2]) -> Vec<u8> {
        pretty(&json!({
            "version": version, "stream": STREAM, "since": since.json(), "until": until.json(),
            "keys": [self.signer.verifier_key().to_string()], "first_proof": proofs[0], "last_proof": proofs[1],
        }))
    }

    /// A bundle of version 1.
    pub fn by_leaves(&self, since: Bound, until: Bound, witnessed_ms: Option<u64>) -> Files {
        let (from, to) =
            (since.rank(&self.leaves).unwrap_or(0), until.rank(&self.leaves).unwrap_or(self.leaves.len()));
        let leaves = &self.leaves[from.saturating_sub(1)..self.leaves.len().min(to + 1)];
        let ends = [leaves[0], leaves[leaves.len() - 1]];
        let proofs = ends.map(|leaf| inclusion_proof(&self.tree(), leaf.seq.0, self.size()).unwrap());
        let events = self.events.iter().filter(|event| (from..to).contains(&(event.seq as usize)));
        Files::from([
            ("evidence.json".into(), self.manifest(1, since, until, proofs)),
            ("checkpoint".into(), self.checkpoint(witnessed_ms).to_string().into()),
            ("leaves.bin".into(), leaves.iter().flat_map(Leaf::encode).collect()),
            ("records.ndjson".into(), events.map(|event| event.line(false)).collect::<String>().into()),
        ])
    }

    /// A bundle of version 2, with the digests of these indexes.
    pub fn by_digests(&self, since: Bound, until: Bound, chosen: &[usize]) -> Files {
        let last = &self.digests[chosen[chosen.len() - 1]];
        let events = self.events_below(last.digest.size);
        let (leaves, pieces) = (events.iter().map(Event::leaf).collect::<Vec<_>>(), self.pieces(&events));
        let (from, to) = (since.rank(&leaves).unwrap_or(0), until.rank(&leaves).unwrap_or(leaves.len()));
        // Where each page begins, and where the last one ends.
        let (mut borders, mut start) = (Vec::new(), 0);
        for (link, _) in &pieces {
            borders.extend((start..link.count as usize).step_by(PAGE_EVENTS as usize));
            start = link.count as usize;
        }
        borders.push(start);

        let mut proof = StreamProof::default();
        let (earlier, later) =
            pieces.split_at(pieces.partition_point(|(link, _)| link.count as usize <= from));
        proof.base = earlier.last().map(|(link, _)| *link);
        let mut start = proof.base.map_or(0, |link| link.count as usize);
        let first =
            if from == start { from } else { *borders.iter().rfind(|border| **border < from).unwrap() };
        let end = borders.iter().copied().find(|border| *border > to).unwrap_or(to);
        for (link, pages) in later {
            proof.pieces.push(if start < end {
                Piece::with_pages(link, pages.clone())
            } else {
                Piece::with_root(link)
            });
            start = link.count as usize;
        }
        let neighbour = |event: &Event| Neighbour::new(event.leaf(), event.sender.clone());
        proof.first = first as u64;
        proof.before = events[first..from].iter().map(neighbour).collect();
        proof.after = events[to..end].iter().map(neighbour).collect();
        let proven =
            |written: &Written| ProvenDigest::new(written.digest.encode(), written.receipt.to_string());
        proof.digests = chosen.iter().map(|index| proven(&self.digests[*index])).collect();
        Files::from([
            ("evidence.json".into(), self.manifest(2, since, until, Default::default())),
            ("checkpoint".into(), last.receipt.checkpoint.to_string().into()),
            ("proof.json".into(), serde_json::to_vec(&proof).unwrap()),
            (
                "records.ndjson".into(),
                events[from..to].iter().map(|event| event.line(true)).collect::<String>().into(),
            ),
        ])
    }

    /// `consistency.json`, between each kept size and the newest checkpoint, and those of all digests.
    pub fn consistency(&self, kept_sizes: &[u64]) -> Vec<u8> {
        let mut sizes: Vec<_> = self.digests.iter().map(|written| written.receipt.index + 1).collect();
        sizes.push(self.size());
        sizes.dedup();
        let pairs = kept_sizes.iter().flat_map(|kept_size| sizes.iter().map(|size| (*size, *kept_size)));
        let proofs = pairs
            .filter(|(size, kept_size)| size != kept_size)
            .map(|(size, kept_size)| self.consistency_proof(size.min(kept_size), size.max(kept_size)));
        json!({ "proofs": proofs.collect::<Json>() }).to_string().into()
    }

    pub fn consistency_proof(&self, from: u64, to: u64) -> Json {
        json!({ "from": from, "to": to, "hashes": consistency_proof(&self.tree(), from, to).unwrap() })
    }
}

pub fn pretty(document: &Json) -> Vec<u8> {
    format!("{document:#}\n").into()
}
