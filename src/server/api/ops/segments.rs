//! The manifest: a row for every segment.

use engine::read::Proofs;
use serde::Serialize;
use store::{
    archive::{Epoch, ObjectRef},
    sealed::ListedSegment,
    segment::StubObject,
};
use types::SegmentId;

use crate::api::response::json;

/// One segment, as the manifest has it.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    pub id: u64,
    pub first_seq: u64,
    /// One past the last.
    pub end_seq: u64,
    /// Of its uncompressed file, as the API serves it.
    pub bytes: u64,
    /// On this node's disk.
    pub local_bytes: u64,
    /// Of the tree after its last record, hex.
    pub root: String,
    /// BLAKE3 of what it holds, hex: equal on every member.
    pub digest: String,
    /// Whether a quorum of several members is known to have the same.
    pub attested: bool,
    /// Where it is: `local`; `both` where a leader has archived it, too; `archived` where its file has left this node.
    pub state: &'static str,
    /// Its name in the archive, where this node has read the manifest there, as those do that lead.
    pub object: Option<String>,
    /// 0 as it was sealed, and more after each removal; left out where retention is not in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edition: Option<u32>,
}

impl Row {
    fn new(
        segment: &ListedSegment,
        attested_end: SegmentId,
        archived_end: SegmentId,
        object: Option<ObjectRef>,
    ) -> Self {
        let summary = segment.summary();
        let is_archived = summary.id() < archived_end;
        let stub = segment.stub().map(|StubObject { epoch, bytes, hash }| ObjectRef {
            epoch: Epoch(*epoch),
            segment: summary.id(),
            bytes: *bytes,
            hash: *hash,
        });
        let object = stub.or(object.filter(|_| is_archived));
        Self {
            id: summary.id().0,
            edition: Some(segment.edition()).filter(|edition| *edition > 0),
            first_seq: summary.head.first_seq.0,
            end_seq: summary.end_seq.0,
            bytes: summary.file_bytes,
            local_bytes: segment.local_bytes(),
            root: json::to_hex(&summary.root_after),
            digest: json::to_hex(&summary.digest),
            attested: summary.id() < attested_end,
            state: match (stub, is_archived) {
                (Some(_), _) => "archived",
                (None, true) => "both",
                (None, false) => "local",
            },
            object: object.map(|object| object.name().as_str().to_owned()),
        }
    }
}

/// The manifest: up to `limit` rows, from segment `from` on.
pub(crate) fn rows(proofs: &Proofs, from: u64, limit: usize) -> Vec<Row> {
    let attested_end = proofs.attested_end();
    // In this order: what is archived by now is among the segments.
    let archived_end = proofs.archived_end();
    let object = |segment: &ListedSegment| proofs.archive().object(segment.summary().id());
    let row = |segment| Row::new(segment, attested_end, archived_end, object(segment));
    let from = usize::try_from(from).unwrap_or(usize::MAX);
    proofs.segments().iter().skip(from).take(limit).map(|segment| row(segment)).collect()
}
