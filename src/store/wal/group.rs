//! One group as bytes, in pieces that memory can hold.
//!
//! The header holds the sum of everything behind it, so it is known last:
//!
//! ```text
//! fill    head | piece 1 ……… | piece 2 ……… | piece 3 …… 0 0 0 |
//!            ▲                                                │
//!            └───────────── header(), with the sum ◄──────────┘
//! ```
//!
//! Pieces may reach the disk in any order, because a group whose sum does not fit is no group.

use super::format::{GROUP_HEADER_BYTES, GroupHeader, RECORD_HEADER_BYTES, Record, Sum};

/// From this size on, deriving a payload's part of the group's sum is faster than summing the payload a second time.
const DERIVED_BYTES_MIN: usize = 64 << 10;

/// A group on its way to bytes.
pub(super) struct Group<'a> {
    header: GroupHeader,
    bytes: u64,
    records: Box<dyn Iterator<Item = Record<'a>> + 'a>,
    /// What is still to come of the record under way: its header from here on, then its payload.
    head: [u8; RECORD_HEADER_BYTES],
    head_given: usize,
    payload: &'a [u8],
    /// Whether the payload enters the sum by its header.
    is_derived: bool,
    sum: Sum,
}

impl<'a> Group<'a> {
    /// The group of this header, whose sum is not known yet, and records, padded to `bytes`.
    pub(super) fn new(
        header: GroupHeader,
        bytes: u64,
        records: impl Iterator<Item = Record<'a>> + 'a,
    ) -> Self {
        Self {
            header,
            bytes,
            records: Box::new(records),
            head: [0; RECORD_HEADER_BYTES],
            head_given: RECORD_HEADER_BYTES,
            payload: &[],
            is_derived: false,
            sum: Sum::of_header(&header),
        }
    }

    /// Its size with header and padding.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Fills memory with the next bytes behind the header; with zeros once the records are through.
    pub(super) fn fill(&mut self, memory: &mut [u8]) {
        let (mut filled, mut summed) = (0, 0);
        while filled < memory.len() {
            if self.head_given < RECORD_HEADER_BYTES {
                let count = copy(&self.head[self.head_given..], &mut memory[filled..]);
                self.head_given += count;
                filled += count;
            } else if !self.payload.is_empty() {
                let count = copy(self.payload, &mut memory[filled..]);
                self.payload = &self.payload[count..];
                if self.is_derived {
                    self.sum.add(&memory[summed..filled]);
                    summed = filled + count;
                    if self.payload.is_empty() {
                        self.sum.add_payload_of(self.head);
                    }
                }
                filled += count;
            } else if let Some(record) = self.records.next() {
                self.head = record.header();
                self.head_given = 0;
                self.payload = record.payload;
                self.is_derived = record.payload.len() >= DERIVED_BYTES_MIN;
            } else {
                memory[filled..].fill(0);
                break;
            }
        }
        self.sum.add(&memory[summed..]);
    }

    /// The header, when everything behind it has been filled in.
    pub(super) fn header(&self) -> [u8; GROUP_HEADER_BYTES] {
        GroupHeader { crc: self.sum.finish(), ..self.header }.encode()
    }
}

/// Copies as many bytes as fit, and returns their number.
fn copy(from: &[u8], to: &mut [u8]) -> usize {
    let count = from.len().min(to.len());
    to[..count].copy_from_slice(&from[..count]);
    count
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::LogIndex;

    use super::{
        super::{
            LogId,
            format::{FLAG_OPENING, Kind, VERSION, seal_group},
        },
        *,
    };

    proptest! {
        /// However it is cut, it is the group that the format describes.
        #[test]
        fn pieces_of_any_size_are_the_same_group(
            payloads in prop::collection::vec(
                (prop::collection::vec(any::<u8>(), 0..9_000), prop_oneof![Just(1), 1usize..60])
                    .prop_map(|(bytes, times)| bytes.repeat(times)),
                0..6,
            ),
            piece in prop_oneof![1usize..20_000, 1usize..1 << 20],
        ) {
            let records: Vec<Record<'_>> = payloads
                .iter()
                .zip(5..)
                .map(|(payload, n)| {
                    Record { kind: Kind::Entry, id: Some(LogId { term: 2, index: LogIndex(n) }), payload }
                })
                .collect();
            let header = GroupHeader {
                version: VERSION,
                flags: FLAG_OPENING,
                crc: 0,
                generation: 0x1234_5678_9abc_def0,
                sequence: 7,
                body_bytes: records.iter().map(Record::bytes).sum(),
                records: records.len() as u32,
            };
            let bytes = header.group_bytes().unwrap();

            let mut expected = header.encode().to_vec();
            for record in &records {
                expected.extend_from_slice(&record.header());
                expected.extend_from_slice(record.payload);
            }
            expected.resize(bytes as usize, 0);
            seal_group(&mut expected);

            let mut group = Group::new(header, bytes, records.iter().copied());
            let mut seen = vec![0xee; bytes as usize];
            seen[GROUP_HEADER_BYTES..].chunks_mut(piece).for_each(|piece| group.fill(piece));
            seen[..GROUP_HEADER_BYTES].copy_from_slice(&group.header());
            prop_assert!(seen == expected);
        }
    }
}
