//! A batch entry compressed with zstd, for the log and the links between members.
//!
//! ```text
//! packed = kind u8 = 9 | plain length u32 | zstd frame of the batch entry without its root | the root, 40 bytes
//! ```
//!
//! The root stays at the end as it is, so that a leader can [set the time](super::restamp) without unpacking. The plain length
//! is that of the whole batch entry. Whatever takes an entry's length for its cost has to use [`plain_len`].

use bytes::Bytes;
use types::error::{Code, Error, Result};

use super::ArchivedBatch;
use crate::{
    segment::frame,
    state::{
        entry::{KIND_FORWARDED, KIND_PACKED},
        forwarded,
    },
};

/// The sizes of entries that are packed. Smaller ones save less than a block of the log, and no larger one is ever unpacked.
pub const PLAIN_BYTES: std::ops::RangeInclusive<usize> = 2 << 10..=256 << 20;

const HEAD_BYTES: usize = 1 + size_of::<u32>();
const ROOT_BYTES: usize = size_of::<ArchivedBatch>();

/// The packed form of a batch entry; none if its size is outside [`PLAIN_BYTES`], or it does not shrink by an eighth.
#[must_use]
pub fn pack(entry: &[u8]) -> Option<Bytes> {
    if !PLAIN_BYTES.contains(&entry.len()) {
        return None;
    }
    let (body, root) = entry.split_at(entry.len() - ROOT_BYTES);
    let length = (entry.len() as u32).to_le_bytes();
    // The copy has the exact size, which the compressor's buffer has not.
    Some([&[KIND_PACKED][..], &length, &frame::compress(body)?, root].concat().into())
}

/// The batch entry that was packed. The caller checks its content.
///
/// # Errors
/// [`Code::Corrupt`] for anything but one frame of the stated length.
pub fn unpack(packed: &[u8]) -> Result<Bytes> {
    let unpacked = || {
        let length = stated_len(packed).filter(|length| PLAIN_BYTES.contains(length))?;
        let (frame, root) = packed[HEAD_BYTES..].split_last_chunk::<ROOT_BYTES>()?;
        let mut entry = frame::decompress(frame, length - ROOT_BYTES, ROOT_BYTES)?;
        entry.extend_from_slice(root);
        Some(entry.into())
    };
    unpacked().ok_or_else(|| Error::new(Code::Corrupt, "invalid batch entry: decompression failed"))
}

/// The plain form of a packed entry, also behind the mark of a forwarded one. None for any other entry, and for a damaged one.
#[must_use]
pub fn plain_form(entry: &Bytes) -> Option<Bytes> {
    match forwarded::Mark::split(entry) {
        Ok((mark, batch)) => Some(mark.before(&unpack(&batch).ok()?)),
        Err(_) => unpack(entry).ok(),
    }
}

/// The length that an entry of any kind has without packing, also behind the mark of a forwarded one.
#[must_use]
pub fn plain_len(entry: &[u8]) -> usize {
    let mark = if entry.first() == Some(&KIND_FORWARDED) { forwarded::HEAD_BYTES } else { 0 };
    entry.get(mark..).and_then(stated_len).map_or(entry.len(), |length| mark + length)
}

/// What an entry counts for in the log's tail. A plain entry shares its memory with the memtables. A packed one comes on
/// top of them, so packed entries fill at most a quarter of the tail.
#[must_use]
pub fn tail_weight(entry: &[u8]) -> usize {
    match plain_len(entry) {
        plain if plain == entry.len() => plain,
        plain => plain.max(4 * entry.len()),
    }
}

fn stated_len(packed: &[u8]) -> Option<usize> {
    match *packed {
        [KIND_PACKED, a, b, c, d, ..] => Some(u32::from_le_bytes([a, b, c, d]) as usize),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::state::{
        batch::{Batch, BatchView, Draft, restamp},
        forwarded::Mark,
    };

    fn entry_of(values: impl IntoIterator<Item = Vec<u8>>) -> Bytes {
        let (mut batch, mut draft) = (Batch::default(), Draft::new());
        for (n, value) in values.into_iter().enumerate() {
            draft.put(format!("key-{n}").as_bytes(), &value).unwrap();
        }
        batch.append(draft);
        batch.encode(1_700_000_000_123).unwrap()
    }

    fn lines(count: usize) -> Bytes {
        entry_of((0..count).map(|n| format!(r#"{{"verb":"get","user":"ann","id":{n}}}"#).into_bytes()))
    }

    #[test]
    fn small_entries_and_noise_stay_plain() {
        let mut noise = vec![0; 64 << 10];
        blake3::Hasher::new().finalize_xof().fill(&mut noise);
        assert_eq!((pack(&lines(10)), pack(&entry_of([noise]))), (None, None));
    }

    /// Another version of zstd may pack differently, so the file is only read.
    #[test]
    fn the_golden_entry_unpacks() {
        let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/entry-packed-v1.bin");
        if std::env::var_os("GOLDEN_WRITE").is_some() {
            std::fs::write(golden, pack(&lines(100)).unwrap()).unwrap();
        }
        assert_eq!(unpack(&std::fs::read(golden).unwrap()).unwrap(), lines(100));
    }

    #[test]
    fn only_one_frame_of_the_stated_length_is_accepted() {
        let plain = lines(100);
        let packed = pack(&plain).unwrap();
        let (frame, root) = packed[HEAD_BYTES..].split_at(packed.len() - HEAD_BYTES - ROOT_BYTES);
        let with = |length: usize, frames: &[&[u8]], root: &[u8]| {
            let head = [&[KIND_PACKED][..], &(length as u32).to_le_bytes()].concat();
            BatchView::open([&head, &frames.concat(), root].concat().into()).map(|view| view.len())
        };
        assert_eq!(with(plain.len(), &[frame], root), Ok(100));
        let body = plain.len() - ROOT_BYTES;
        let inner = pack(&lines(20_000)).unwrap();
        let (inner_body, inner_root) = inner.split_at(inner.len() - ROOT_BYTES);
        assert!(PLAIN_BYTES.contains(&inner.len()));
        let refused = [
            with(plain.len() - 1, &[frame], root),
            with(plain.len() + 1, &[frame], root),
            with(u32::MAX as usize, &[frame], root),
            with(0, &[frame], root),
            with(plain.len(), &[frame, b"x"], root),
            with(plain.len() + body, &[frame, frame], root),
            with(plain.len(), &[frame, &zstd::bulk::compress(b"", 1).unwrap()], root),
            with(plain.len(), &[], b""),
            with(inner.len(), &[&zstd::bulk::compress(inner_body, 1).unwrap()], inner_root),
        ];
        for (case, result) in refused.into_iter().enumerate() {
            assert_eq!(result.map_err(|error| error.code()), Err(Code::Corrupt), "case {case}");
        }
    }

    proptest! {
        #[test]
        fn a_packed_entry_is_restamped_and_forwarded_like_the_plain_one(count in 60..400usize, time: u64) {
            let plain = lines(count);
            let packed = pack(&plain).unwrap();
            prop_assert!(packed.len() * 3 < plain.len());
            prop_assert_eq!(unpack(&restamp(&packed, time).unwrap()).unwrap(), restamp(&plain, time).unwrap());
            let mark = Mark { member: 2, life: 3, number: 4, settled: 1 };
            prop_assert_eq!(plain_len(&mark.before(&packed)), mark.before(&plain).len());
            prop_assert_eq!(plain_form(&mark.before(&packed)), Some(mark.before(&plain)));
            prop_assert_eq!((plain_form(&packed), plain_form(&plain)), (Some(plain.clone()), None));
            prop_assert_eq!((plain_len(&packed), plain_len(&plain)), (plain.len(), plain.len()));
            prop_assert!(tail_weight(&packed) >= 4 * packed.len() && tail_weight(&plain) == plain.len());
        }

        #[test]
        fn damage_never_panics(at: prop::sample::Index, bit in 0..8u8, end: prop::sample::Index) {
            let mut bytes = pack(&lines(100)).unwrap().to_vec();
            let cut = Bytes::copy_from_slice(&bytes[..end.index(bytes.len())]);
            plain_len(&cut).checked_add(1).unwrap();
            prop_assert!(BatchView::open(cut).is_err());
            *at.get_mut(&mut bytes) ^= 1 << bit;
            drop(BatchView::open(bytes.into()));
        }
    }
}
