//! A segment as an object: packed, uploaded, checked, and read again by ranges of blocks.
//!
//! ```text
//! header │ block block block … │ contents │ places │ trailer        drawn in segment::format, version 1
//!          └ each stored as its place says: as it is, LZ4, zstd, or left out
//! ```
//!
//! It is the segment's own format; only the places differ, and the bytes of blocks. So its digest is the segment's,
//! each block can be fetched, decompressed and checked alone, and unpacking gives a node's file again. Leaf hashes and key
//! table follow from the records, and are left out.
//! The name has the BLAKE3 of the object's bytes.
//!
//! Takes open segments, gives objects in a [`Store`]; takes an object's name, gives whole files, of which every byte was
//! checked. Packing takes tens of megabytes, whatever the segment's size, unless one block is larger.

use std::{
    fmt,
    ops::Range,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
};

use base::{
    env::{BLOCK_BYTES, File, Io, OpenMode, ReadAhead},
    runtime::{HEAVY_BYTES, without_blocking_others},
    threads::{budget, write_behind},
};
use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt, future::join, stream};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{
    fetched,
    layout::{self, Epoch},
    name::Name,
    store::{Body, Put, RANGE_BYTES_MAX, Store, Trouble},
    writer::Writer,
};
use crate::segment::{
    BlockCache, PackedView, Packing, Segment, SegmentSummary, StubObject,
    format::{HEADER_BYTES, TRAILER_BYTES},
    remove, stored,
};

/// Which object, and what its bytes are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectRef {
    /// The epoch in whose directory the object lies.
    pub epoch: Epoch,
    /// The segment that the object holds.
    pub segment: SegmentId,
    /// How many bytes the object has.
    pub bytes: u64,
    /// BLAKE3 of the object's bytes.
    pub hash: [u8; 32],
}

impl ObjectRef {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> Name {
        layout::segment(self.epoch, self.segment, &self.hash)
    }

    /// The object that the stub of a segment names.
    #[must_use]
    pub const fn of_stub(segment: SegmentId, stub: &StubObject) -> Self {
        Self { epoch: Epoch(stub.epoch), segment, bytes: stub.bytes, hash: stub.hash }
    }

    /// The object as a stub names it.
    #[must_use]
    pub const fn for_stub(&self) -> StubObject {
        StubObject { epoch: self.epoch.0, bytes: self.bytes, hash: self.hash }
    }
}

/// How blocks are stored, as the settings `enable_compression` and `compression_level` say it: 0 is as they were sealed,
/// 1 to 9 are zstd's levels.
#[must_use]
pub const fn packing(enable_compression: bool, compression_level: u8) -> Packing {
    match (enable_compression, compression_level) {
        (false, _) => Packing::None,
        (true, 0) => Packing::AsSealed,
        (true, level) => Packing::Zstd(level),
    }
}

/// A packed segment in a file of this node, to be uploaded; the file's name goes when it is dropped. What is uploaded to a
/// directory of the same file system is that file, so nothing is written to it any more.
#[derive(Debug)]
pub struct Staged {
    object: ObjectRef,
    digest: [u8; 32],
    file: Arc<dyn File>,
    /// Where the file is, if it is on a disk.
    name: Option<(Arc<dyn Io>, PathBuf)>,
}

/// A segment's file by its name, to be read once; none where nothing has that name any more. Each block is checked: damage
/// that the disk has done since is found, although an older handle may still be given what was there before. A file of another size
/// is the result of a conversion.
fn ahead(io: &dyn Io, segment: &Segment) -> Option<ReadAhead> {
    let open = |mode| io.open(segment.path(), mode);
    let file = ReadAhead::new(open(OpenMode::ReadDirect).ok()?, open(OpenMode::Read).ok()?).ok()?;
    let is_converted = |file: &ReadAhead| file.len().is_ok_and(|bytes| bytes != segment.local_bytes());
    Some(file).filter(|file| !is_converted(file))
}

impl Staged {
    /// Packs a segment into the file at `path`, which is written anew. Blocks; every block is checked on the way.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when the segment is damaged; [`Code::Io`], [`Code::DiskFull`].
    pub fn pack(
        io: Arc<dyn Io>,
        segment: &Segment,
        packing: Packing,
        epoch: Epoch,
        path: &Path,
    ) -> Result<Self> {
        remove(&*io, path)?;
        let failed = |error| Error::io(format!("packing a segment into {}", path.display()), &error);
        let file = io.open(path, OpenMode::Buffered).map_err(failed)?;
        let past_cache = io.open(path, OpenMode::Direct).map_err(failed)?;
        let summary = segment.summary();
        let object = ObjectRef { epoch, segment: summary.id(), bytes: 0, hash: [0; 32] };
        // From here on the file goes with this, whole or not.
        let mut staged = Self { object, digest: summary.digest, file, name: Some((io.clone(), path.into())) };
        let mut writer = Writer::past_cache(past_cache, staged.file.clone());
        let file = ahead(&*io, segment);
        let packed = write_behind(&mut writer, |mut out| {
            segment.pack_object(file.as_ref().map(|file| file as &dyn File), packing, &mut out)
        });
        packed.map_err(failed)??;
        (staged.object.bytes, staged.object.hash) = writer.finish().map_err(failed)?;
        Ok(staged)
    }

    /// As [`Staged::pack`], without any room on the disk: blocks are packed again as they are uploaded.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when the segment is damaged; [`Code::Io`].
    pub fn without_file(segment: Arc<Segment>, packing: Packing, epoch: Epoch) -> Result<Self> {
        let (id, digest) = (segment.summary().id(), segment.summary().digest);
        let view = PackedView::new(segment, packing)?;
        let object = ObjectRef { epoch, segment: id, bytes: view.bytes(), hash: view.hash() };
        Ok(Self { object, digest, file: Arc::new(view), name: None })
    }

    /// The object of a stub, where only parts that the stub has are `damaged`, such as the footer. Blocks.
    ///
    /// # Errors
    /// As [`Segment::patch_object`].
    pub fn patched(stub: &Segment, damaged: &dyn File, object: ObjectRef) -> Result<Option<Self>> {
        let mut hasher = blake3::Hasher::new();
        stub.patch_object(damaged, &mut hasher)?;
        if *hasher.finalize().as_bytes() != object.hash {
            return Ok(None);
        }
        let file = fetched::spool(|out| stub.patch_object(damaged, out))?;
        Ok(Some(Self { object, digest: stub.summary().digest, file, name: None }))
    }

    /// The object that the upload will create.
    #[must_use]
    pub const fn object(&self) -> &ObjectRef {
        &self.object
    }

    /// Opens the object's bytes, which spares their download.
    ///
    /// # Errors
    /// As [`Segment::from_file`].
    pub fn open(&self) -> Result<Segment> {
        Segment::from_file(
            self.file.clone(),
            Path::new(self.object.name().as_str()),
            crate::segment::BlockCache::scratch(),
        )
    }

    /// The segment's digest.
    #[must_use]
    pub const fn digest(&self) -> &[u8; 32] {
        &self.digest
    }

    /// Puts it into the store and reads all of it back.
    ///
    /// # Errors
    /// As the store's, and [`Code::Corrupt`] when what is there is not what was sent.
    pub async fn upload(&self, store: &dyn Store) -> Result<()> {
        self.put(store, false).await?;
        check(store, &self.object).await
    }

    /// Puts it into the store, where a look may have found that it `is_absent`.
    pub(super) async fn put(&self, store: &dyn Store, is_absent: bool) -> Result<()> {
        let name = self.object.name();
        let put =
            if is_absent { store.put_absent(&name, self.body()) } else { store.put_once(&name, self.body()) };
        // An earlier upload was damaged, on its way or since.
        if put.await? == Put::Conflict {
            store.put_again(&name, self.body()).await?;
        }
        Ok(())
    }

    /// As [`Staged::upload`], over a damaged object of the same name.
    ///
    /// # Errors
    /// As [`Staged::upload`].
    pub async fn upload_again(&self, store: &dyn Store) -> Result<()> {
        store.put_again(&self.object.name(), self.body()).await?;
        check(store, &self.object).await
    }

    fn body(&self) -> Body {
        let path = self.name.as_ref().map(|(_, path)| path.clone());
        Body::File { file: self.file.clone(), bytes: self.object.bytes, path }
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // What is left of it is removed before the next one is written.
        if let Some((io, path)) = &self.name {
            let _ = io.remove(path);
        }
    }
}

/// Reads all of an object and compares it with its name.
///
/// # Errors
/// As the store's, and [`Code::Corrupt`] when it has other bytes.
pub async fn check(store: &dyn Store, object: &ObjectRef) -> Result<()> {
    read_twice(|| async {
        check_size(store, object).await?;
        check_bytes(store, object, RANGE_BYTES_MAX.into()).await
    })
    .await
}

/// As [`check`], with all requests at once, since the object was just written.
pub(super) async fn check_new(store: &dyn Store, object: &ObjectRef) -> Result<()> {
    read_twice(|| async {
        let bytes = check_bytes(store, object, read_back_piece_bytes(object.bytes));
        let (size, bytes) = join(check_size(store, object), bytes).await;
        size.and(bytes)
    })
    .await
}

/// Repeats a read that finds damage: a byte may have been spoiled on its way.
///
/// # Errors
/// Those of the last read.
#[doc(hidden)]
pub async fn read_twice<T, F: Future<Output = Result<T>>>(read: impl Fn() -> F) -> Result<T> {
    match read().await {
        Err(error) if error.code() == Code::Corrupt => {
            base::debug!(%error, "read returned corrupt data; retrying");
            read().await
        }
        result => result,
    }
}

/// Tells a missing object from a missing archive: a directory where nothing is mounted lacks every object.
#[doc(hidden)]
pub async fn check_archive_is_there(store: &dyn Store, error: &Error) -> Result<()> {
    match store.get(&layout::marker()).await {
        Ok(_) => Ok(()),
        Err(gone) if gone.trouble() == Trouble::NotFound => {
            let what = format!(
                "{error}. The archive's marker file is also missing: check that the correct archive is mounted"
            );
            Err(Error::new(Code::Io, what))
        }
        Err(away) => Err(away.into()),
    }
}

async fn check_size(store: &dyn Store, object: &ObjectRef) -> Result<()> {
    let name = object.name();
    if store.head(&name).await? == object.bytes { Ok(()) } else { Err(not_itself(store, &name)) }
}

async fn check_bytes(store: &dyn Store, object: &ObjectRef, piece_bytes: u64) -> Result<()> {
    let name = object.name();
    let mut hasher = blake3::Hasher::new();
    let mut pieces = pin!(pieces_of(store, &name, object.bytes, piece_bytes));
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        without_blocking_others(piece.len(), || hasher.update(&piece));
        budget::pause();
    }
    if *hasher.finalize().as_bytes() == object.hash { Ok(()) } else { Err(not_itself(store, &name)) }
}

/// Writes the file that a node keeps of a segment, wherever it was opened, and syncs it. The file is new. Every block
/// is checked on the way. Blocks.
///
/// # Errors
/// [`Code::Corrupt`] when the segment is damaged; [`Code::Io`], [`Code::DiskFull`] of either.
pub fn unpack(segment: &Segment, file: Arc<dyn File>) -> Result<()> {
    let failed = |error| Error::io("writing a downloaded segment", &error);
    let mut writer = Writer::new(file.clone());
    segment.pack(Packing::AsSealed, &mut writer)?;
    writer.finish().map_err(failed)?;
    file.sync().map_err(failed)
}

/// The error for an object that its name does not stand for.
pub(super) fn not_itself(store: &dyn Store, name: &Name) -> Error {
    damaged(store, name, "the content does not match the hash in its name")
}

fn damaged(store: &dyn Store, name: &Name, what: &str) -> Error {
    Error::new(Code::Corrupt, format!("{name} in {} is damaged: {what}. {ADVICE}", store.place()))
}

/// What to do about an object that is damaged or missing.
pub(super) const ADVICE: &str = "Do not delete anything. Recover the object from a copy of the archive, or upload it again from a member that has \
     the segment's file (docs/recovery.md, \"A damaged object\")";

/// Bytes of an object that are under way at once, if the [link](super::throttle) carries them.
const UNDER_WAY_BYTES: u64 = 3 * RANGE_BYTES_MAX as u64;

/// The smallest piece of a new object that is read back in parallel. A smaller one would cost a request and save little time.
const READ_BACK_PIECE_BYTES_MIN: u64 = 2 << 20;

/// The size of the pieces in which a new object is read back. The next upload waits for that, and one connection is slow.
///
/// Pieces are whole blocks, since a directory store can read only those past the page cache.
fn read_back_piece_bytes(object_bytes: u64) -> u64 {
    let largest = u64::from(RANGE_BYTES_MAX);
    if object_bytes <= largest {
        return largest;
    }
    object_bytes
        .div_ceil(UNDER_WAY_BYTES / READ_BACK_PIECE_BYTES_MIN)
        .next_multiple_of(BLOCK_BYTES as u64)
        .clamp(READ_BACK_PIECE_BYTES_MIN, largest)
}

/// All of an object that has so many bytes, piece by piece and in order: while one is dealt with the next are coming.
pub(super) fn pieces<'a>(
    store: &'a dyn Store,
    name: &'a Name,
    bytes: u64,
) -> impl Stream<Item = super::store::Result<Bytes>> + 'a {
    pieces_of(store, name, bytes, RANGE_BYTES_MAX.into())
}

fn pieces_of<'a>(
    store: &'a dyn Store,
    name: &'a Name,
    bytes: u64,
    step: u64,
) -> impl Stream<Item = super::store::Result<Bytes>> + 'a {
    let piece = move |number: u64| async move {
        let (offset, length) = (number * step, (bytes - number * step).min(step));
        let download = store.get_range(name, offset, length as u32);
        match store.throttle() {
            Some(throttle) => throttle.run(length, download).await,
            None => download.await,
        }
    };
    stream::iter(0..bytes.div_ceil(step)).map(piece).buffered((UNDER_WAY_BYTES / step) as usize)
}

/// Reads a range of an object in pieces that a store gives at once. Memory grows as they come.
///
/// # Errors
/// As the store's.
pub async fn read(store: &dyn Store, name: &Name, range: Range<u64>) -> Result<Bytes> {
    let mut out = BytesMut::new();
    let mut offset = range.start;
    while offset < range.end {
        let bytes = (range.end - offset).min(u64::from(RANGE_BYTES_MAX)) as u32;
        let piece = store.get_range(name, offset, bytes).await?;
        if offset == range.start && offset + u64::from(bytes) == range.end {
            return Ok(piece);
        }
        out.extend_from_slice(&piece);
        offset += u64::from(bytes);
    }
    Ok(out.freeze())
}

/// Read at an object's end at first: all of the footer, mostly.
const END_BYTES: u64 = 512 << 10;

/// A segment in a store, whose directory has been read and whose blocks have not.
pub struct Cold {
    store: Arc<dyn Store>,
    object: ObjectRef,
    summary: SegmentSummary,
    keyless: u32,
    pub(super) edition: u32,
}

impl fmt::Debug for Cold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cold").field("name", &self.object.name()).finish_non_exhaustive()
    }
}

impl Cold {
    /// Reads the ends of an object, in three requests at most.
    ///
    /// # Errors
    /// As the store's, and [`Code::Corrupt`] when it is not the segment with this digest.
    pub async fn open(store: Arc<dyn Store>, object: &ObjectRef, digest: &[u8; 32]) -> Result<Self> {
        read_twice(|| Self::open_once(store.clone(), object, Some(digest))).await
    }

    /// As [`Cold::open`], whichever digest the segment has.
    pub(super) async fn open_any(store: Arc<dyn Store>, object: &ObjectRef) -> Result<Self> {
        read_twice(|| Self::open_once(store.clone(), object, None)).await
    }

    async fn open_once(store: Arc<dyn Store>, object: &ObjectRef, digest: Option<&[u8; 32]>) -> Result<Self> {
        let name = object.name();
        let damaged = |what| damaged(&*store, &name, what);
        if object.bytes < (HEADER_BYTES + TRAILER_BYTES) as u64 {
            return Err(damaged("the object is too short to be a segment"));
        }
        let end_at = object.bytes.saturating_sub(END_BYTES);
        let end = read(&*store, &name, end_at..object.bytes).await?;
        let too_short = || damaged("the object is too short to be a segment");
        let trailer = end.last_chunk::<TRAILER_BYTES>().ok_or_else(too_short)?;
        let footer_at = stored::footer(trailer, object.bytes).map_err(damaged)?;
        // The footer may begin before what was read.
        let from = footer_at.start.saturating_sub(end_at) as usize;
        let rest = end.slice(from..end.len() - TRAILER_BYTES);
        let footer = if footer_at.start < end_at {
            let begin = read(&*store, &name, footer_at.start..end_at).await?;
            Bytes::from([&begin[..], &rest[..]].concat())
        } else {
            rest
        };
        let header =
            if end_at == 0 { end.clone() } else { read(&*store, &name, 0..HEADER_BYTES as u64).await? };
        let header = header.first_chunk::<HEADER_BYTES>().ok_or_else(too_short)?;
        let (summary, keyless) =
            stored::summary_and_keyless(header, &footer, trailer, object.bytes).map_err(damaged)?;
        if digest.is_some_and(|digest| summary.digest != *digest) || summary.id() != object.segment {
            return Err(damaged("the object contains a different segment"));
        }
        Ok(Self {
            store,
            object: *object,
            summary,
            keyless,
            edition: crate::segment::format::edition(header),
        })
    }

    /// What the segment is and holds.
    #[must_use]
    pub const fn summary(&self) -> &SegmentSummary {
        &self.summary
    }

    /// See [`Segment::keyless_events`].
    pub const fn keyless_events(&self) -> u32 {
        self.keyless
    }

    /// Downloads the object, writes the file that a node keeps of its segment, and syncs it. The file is new; when this
    /// fails, what is in it is of no use.
    ///
    /// # Errors
    /// As [`fetched::fetch`] and [`unpack`].
    pub async fn rebuild(&self, file: Arc<dyn File>) -> Result<()> {
        let object = fetched::fetch(&*self.store, &self.object).await?;
        let name = self.object.name();
        without_blocking_others(HEAVY_BYTES, || {
            unpack(&Segment::from_file(object, Path::new(name.as_str()), BlockCache::scratch())?, file)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_object_is_read_back_in_one_request_and_a_large_one_in_few_more() {
        let requests = |mib: u64| (mib << 20).div_ceil(read_back_piece_bytes(mib << 20));
        assert_eq!([1, 8, 9, 16, 24, 60, 256].map(requests), [1, 1, 5, 8, 12, 12, 32]);
    }

    #[test]
    fn the_pieces_of_an_object_of_any_size_are_whole_blocks() {
        for bytes in (1..300 << 20).step_by(1_000_003) {
            assert!(read_back_piece_bytes(bytes).is_multiple_of(BLOCK_BYTES as u64), "{bytes}");
        }
    }
}
