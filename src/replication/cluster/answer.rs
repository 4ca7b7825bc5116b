//! Answers the questions that members ask on [`Lane::Fetch`]: vitals, fingerprints, parts of segments, signatures, leases.
//!
//! Files are sent unchecked, since the member that fetches a segment verifies all of it. One part is read at a time, so that
//! clients hardly notice.

use std::{
    io,
    sync::{Arc, Weak},
};

use base::{
    env::{Lane, Network, OpenMode, PeerHandler, read_past_cache},
    runtime::without_blocking_others,
    trace::Timeline,
};
use bytes::Bytes;
use store::{
    sealed::Sealed,
    segment::{file_name, stub_name},
};
use types::{
    NodeId, SegmentId,
    error::{Code, Error, Result},
};

use super::{
    attest::fingerprints,
    cosigner::Cosigner,
    leases::LeaseKeeper,
    message::{
        LISTED_MAX, Listed, PART_BYTES_MAX, Question, TimeToLive, encode_enrolled, encode_fingerprints,
        encode_list, encode_part, encode_renewed,
    },
    vitals::Vitals,
};

/// Read from the disk at once: a commit queues behind it.
const READ_BYTES: usize = 128 << 10;

/// Bytes of a stub in one answer.
const STUB_PART_BYTES: u64 = 1 << 20;

/// Says how this member is.
pub type VitalsSource = dyn Fn() -> Vitals + Send + Sync;

/// Answers other members from now on, for as long as `sealed` and `vitals` are in use, and signs as long as `cosigner` is.
pub fn serve(
    network: &dyn Network,
    sealed: &Arc<Sealed>,
    vitals: &Arc<VitalsSource>,
    cosigner: Weak<Cosigner>,
    leases: Weak<LeaseKeeper>,
    timeline: Timeline,
) {
    let (sealed, vitals) = (Arc::downgrade(sealed), Arc::downgrade(vitals));
    let here = Here { sealed, vitals, cosigner, leases, timeline, one_at_a_time: Arc::default() };
    let handler: PeerHandler = Arc::new(move |from, question| {
        let here = here.clone();
        Box::pin(async move { here.answer(from, &question).await.map_err(io::Error::other) })
    });
    network.serve(Lane::Fetch, handler);
}

/// What questions are answered from.
#[derive(Clone)]
struct Here {
    sealed: Weak<Sealed>,
    vitals: Weak<VitalsSource>,
    cosigner: Weak<Cosigner>,
    leases: Weak<LeaseKeeper>,
    timeline: Timeline,
    one_at_a_time: Arc<tokio::sync::Mutex<()>>,
}

impl Here {
    async fn answer(&self, from: NodeId, question: &[u8]) -> Result<Bytes> {
        match Question::decode(question)? {
            Question::Vitals => self.vitals.upgrade().ok_or_else(stopping)?().encode(),
            Question::Timings(records) => serde_json::to_vec(&self.timeline.timings(&records))
                .map(Bytes::from)
                .map_err(|error| Error::new(Code::Internal, error.to_string())),
            Question::List(first) => self.read(|sealed| Ok(encode_list(&list(sealed, first)))).await,
            Question::Fingerprints(first) => {
                self.read(|sealed| Ok(encode_fingerprints(&fingerprints(sealed, first)))).await
            }
            Question::Part { id, offset, bytes } => {
                let read = |sealed: &Sealed| {
                    without_blocking_others(bytes as usize, || part(sealed, id, offset, bytes))
                };
                self.read(read).await
            }
            question @ Question::Stub(id, offset) => {
                let read = |sealed: &Sealed| {
                    without_blocking_others(STUB_PART_BYTES as usize, || stub(sealed, id, offset))
                };
                self.read(|sealed| Ok(question.answer_with(&read(sealed)?))).await
            }
            question @ Question::AccessRecords(id) => {
                self.read(|sealed| {
                    Ok(question.answer_with(&sealed.access_records_of(id, PART_BYTES_MAX as usize)))
                })
                .await
            }
            Question::Lease { id, renews } => {
                self.leases.upgrade().ok_or_else(stopping)?.answer(id, renews).await.map(TimeToLive::encode)
            }
            Question::Renew(ids) => {
                Ok(encode_renewed(&self.leases.upgrade().ok_or_else(stopping)?.renew_here(&ids).await?))
            }
            Question::Sign { size, root } => {
                Cosigner::sign(&self.cosigner, from, size, root).await.map(|signature| signature.encode())
            }
            Question::Enrol { incarnation, key } => {
                Cosigner::enrol(&self.cosigner, from, incarnation, key).await.map(encode_enrolled)
            }
        }
    }

    /// Reads something of the segments while nobody else does.
    async fn read(&self, read: impl FnOnce(&Sealed) -> Result<Bytes>) -> Result<Bytes> {
        let _alone = self.one_at_a_time.lock().await;
        match self.sealed.upgrade() {
            Some(sealed) => read(&sealed),
            None => Err(stopping()),
        }
    }
}

fn stopping() -> Error {
    Error::new(Code::Unavailable, "this member is stopping")
}

fn list(sealed: &Sealed, from: SegmentId) -> Vec<Listed> {
    let segments = sealed.segments();
    let from = usize::try_from(from.0).unwrap_or(usize::MAX);
    let listed = segments.get(from..).unwrap_or_default().iter().take(LISTED_MAX).map(|segment| {
        // The catalog does not know of a file that an operator has replaced.
        let path = sealed.dir().join(file_name(segment.summary().id()));
        let file = segment.stub().is_none().then(|| sealed.io().open(&path, OpenMode::Read)?.len());
        let file_bytes = file.and_then(Result::ok).unwrap_or(segment.stored_bytes());
        Listed { file_bytes, digest: segment.summary().digest }
    });
    listed.collect()
}

fn part(sealed: &Sealed, id: SegmentId, offset: u64, bytes: u32) -> Result<Bytes> {
    let segments = sealed.segments();
    if usize::try_from(id.0)
        .ok()
        .and_then(|at| segments.get(at))
        .is_some_and(|segment| segment.stub().is_some())
    {
        let what = format!("segment {id} is only in the archive: fetch it from there");
        return Err(Error::new(Code::NotFound, what));
    }
    let path = sealed.dir().join(file_name(id));
    let file = sealed.io().open(&path, OpenMode::Read);
    let part = file.and_then(|file| {
        encode_part(bytes, |out| {
            // The whole ledger passes here once, and must not displace what clients read.
            for done in (0..bytes as usize).step_by(READ_BYTES) {
                let (at, len) = (offset.saturating_add(done as u64), READ_BYTES.min(bytes as usize - done));
                out.extend_from_slice(read_past_cache(&**sealed.io(), &path, &*file, at, len)?.bytes());
            }
            Ok(())
        })
    });
    part.map_err(|error| Error::io(format!("reading {}", path.display()), &error))
}

fn stub(sealed: &Sealed, id: SegmentId, offset: u64) -> Result<Vec<u8>> {
    let path = sealed.dir().join(stub_name(id));
    let read = || {
        let file = sealed.io().open(&path, OpenMode::Read)?;
        let mut part = vec![0; file.len()?.saturating_sub(offset).min(STUB_PART_BYTES) as usize];
        if part.is_empty() { Ok(part) } else { file.read_at(&mut part, offset).map(|()| part) }
    };
    read().map_err(|error| Error::io(format!("reading {}", path.display()), &error))
}
