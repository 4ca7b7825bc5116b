//! The bytes of a batch's file. No I/O.
//!
//! ```text
//! frame = length u32 | !length u32 | crc32(event) u32 | event      little-endian
//! ```
//!
//! The inverted length tells a frame that was cut off from one whose length is damaged.

use base::wire::{FRAME_HEAD_BYTES, FrameHead};
use bytes::Bytes;
use crc_fast::crc32_iso_hdlc;
use types::Op;

pub(super) const HEAD_BYTES: usize = 12;

/// A disk writes this many bytes or none, so the zeros of a power cut begin at a multiple, or between two frames.
const SECTOR_BYTES: usize = 512;

/// What stands before an event, which is shorter than 4 GiB.
pub(super) fn head(event: &[u8]) -> [u8; HEAD_BYTES] {
    let (length, mut head) = (event.len() as u32, [0; HEAD_BYTES]);
    head[..4].copy_from_slice(&length.to_le_bytes());
    head[4..8].copy_from_slice(&(!length).to_le_bytes());
    head[8..].copy_from_slice(&crc32_iso_hdlc(event).to_le_bytes());
    head
}

/// Appends an event to the body of a request.
pub(super) fn push_to_body(body: &mut Vec<u8>, event: &[u8]) {
    let head = FrameHead { op: Op::Put as u8, reserved: 0, key_len: 0, value_len: event.len() as u32 };
    body.extend_from_slice(&head.to_bytes());
    body.extend_from_slice(event);
}

/// The events in the body of a request.
pub(super) fn events_of_body(body: &Bytes) -> Vec<Bytes> {
    let (mut events, mut rest) = (Vec::new(), &body[..]);
    while let Some((head, tail)) = rest.split_first_chunk::<FRAME_HEAD_BYTES>()
        && let Some((event, tail)) = tail.split_at_checked(FrameHead::from_bytes(head).value_len as usize)
    {
        events.push(body.slice_ref(event));
        rest = tail;
    }
    events
}

/// What a file holds.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// The intact events, as the body of a request.
    pub body: Vec<u8>,
    pub events: u64,
    /// Where a last frame begins whose write has not ended.
    pub torn_at: Option<usize>,
    pub is_damaged: bool,
}

pub(super) fn read(file: &[u8]) -> Contents {
    let mut contents = Contents { body: Vec::with_capacity(file.len()), ..Contents::default() };
    let zeros_at = file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let mut at = 0;
    while at < file.len() {
        if let Some(event) = event_at(file, at) {
            push_to_body(&mut contents.body, event);
            contents.events += 1;
            at += HEAD_BYTES + event.len();
            continue;
        }
        let end = at + HEAD_BYTES + length_at(file, at).unwrap_or(0);
        // An event may end in zeros of its own, which must not hide that it is damaged.
        let is_zeroed = zeros_at <= at
            || zeros_at < end && (end < file.len() || zeros_at.next_multiple_of(SECTOR_BYTES) < end);
        if end > file.len() || is_zeroed {
            contents.torn_at = Some(at);
            break;
        }
        contents.is_damaged = true;
        // The frame's own end comes first, because an event may hold what looks like a frame.
        let mut starts = [end].into_iter().chain(at + 1..file.len());
        at = starts
            .find(|&start| start == file.len() || event_at(file, start).is_some())
            .unwrap_or(file.len());
    }
    contents
}

fn word_at(file: &[u8], at: usize) -> Option<u32> {
    file.get(at..)?.first_chunk().map(|bytes| u32::from_le_bytes(*bytes))
}

fn length_at(file: &[u8], at: usize) -> Option<usize> {
    let length = word_at(file, at)?;
    // A run of 0xff before a run of zeros would pass for a frame that is cut off.
    (word_at(file, at + 4)? == !length && length as usize <= types::VALUE_BYTES_MAX)
        .then_some(length as usize)
}

fn event_at(file: &[u8], at: usize) -> Option<&[u8]> {
    let event = file.get(at + HEAD_BYTES..)?.get(..length_at(file, at)?)?;
    (word_at(file, at + 8)? == crc32_iso_hdlc(event)).then_some(event)
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    pub fn file_of(events: &[impl AsRef<[u8]>]) -> Vec<u8> {
        events.iter().flat_map(|event| [&head(event.as_ref())[..], event.as_ref()].concat()).collect()
    }

    fn events_in(contents: Contents) -> Vec<Bytes> {
        let events = events_of_body(&contents.body.into());
        assert_eq!(events.len() as u64, contents.events);
        events
    }

    /// The offset after each frame.
    fn ends(events: &[Vec<u8>]) -> Vec<usize> {
        (1..=events.len()).map(|count| file_of(&events[..count]).len()).collect()
    }

    /// Too few to fill a sector, and many end in zeros.
    fn events() -> impl Strategy<Value = Vec<Vec<u8>>> {
        vec(vec(prop_oneof![Just(0), 1..=200_u8], 1..30), 1..8)
    }

    #[test]
    fn frames_have_the_published_layout() {
        assert_eq!(file_of(&["123456789"]), b"\x09\0\0\0\xf6\xff\xff\xff\x26\x39\xf4\xcb123456789");
        assert_eq!(events_in(read(&file_of(&["", "a", ""]))), ["", "a", ""]);
    }

    #[test]
    fn a_sector_of_zeros_within_the_last_frame_is_a_torn_tail() {
        let mut file = file_of(&[&b"first"[..], &[b'x'; 900]]);
        file[SECTOR_BYTES..].fill(0);
        let contents = read(&file);
        assert_eq!((contents.events, contents.torn_at, contents.is_damaged), (1, Some(17), false));
    }

    #[test]
    fn a_frame_within_a_damaged_event_is_no_event() {
        let mut file = file_of(&[[&b"x"[..], &file_of(&["inner"])].concat(), b"next".to_vec()]);
        file[HEAD_BYTES] ^= 1;
        assert_eq!(events_in(read(&file)), ["next"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_tail_that_is_torn_at_any_byte_is_silent_and_costs_no_whole_event(events in events(), zeros in prop_oneof![Just(0), 50..90_usize]) {
            let (file, ends) = (file_of(&events), ends(&events));
            for cut in 0..=file.len() {
                let torn = [&file[..cut], &vec![0; zeros]].concat();
                let contents = read(&torn);
                let whole = ends.iter().filter(|&&end| torn.get(..end) == Some(&file[..end])).count();
                prop_assert!(!contents.is_damaged, "at {}", cut);
                prop_assert_eq!(&torn[..contents.torn_at.unwrap_or(torn.len())], file_of(&events[..whole]));
                prop_assert_eq!(events_in(contents), &events[..whole]);
            }
        }

        #[test]
        fn damage_at_any_byte_is_noticed_and_costs_one_event(events in events(), flip in 1..=255_u8) {
            let (file, ends) = (file_of(&events), ends(&events));
            for at in 0..file.len() {
                let (mut damaged, mut others) = (file.clone(), events.clone());
                damaged[at] ^= flip;
                others.remove(ends.partition_point(|&end| end <= at));
                let contents = read(&damaged);
                prop_assert!(contents.is_damaged && contents.torn_at.is_none(), "at {}", at);
                prop_assert_eq!(events_in(contents), others);
            }
        }

        #[test]
        fn any_bytes_can_be_read(file in vec(prop_oneof![Just(0), Just(255), any::<u8>()], 1..200)) {
            let contents = read(&file);
            let is_explained = contents.is_damaged || contents.torn_at.is_some();
            prop_assert!(is_explained || file_of(&events_in(contents)) == file);
        }
    }
}
