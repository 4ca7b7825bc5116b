//! Who sent an event, as reads give it.

use std::borrow::Cow;

use types::Seq;

use crate::wire::json::write_string;

/// Who sent a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sender<'a> {
    /// The record is no event, was sent without authentication, or is from before feature level 7.
    #[default]
    None,
    /// The name of the identity; not empty.
    Name(&'a [u8]),
    /// A salvaged segment has the event, but no longer knows who sent it.
    Lost,
}

impl<'a> Sender<'a> {
    /// The sender with this stored name, which is empty for none.
    #[must_use]
    pub const fn named(name: &'a [u8]) -> Self {
        if name.is_empty() { Self::None } else { Self::Name(name) }
    }

    /// The name, if there is one.
    #[must_use]
    pub fn text(self) -> Option<Cow<'a, str>> {
        if let Self::Name(name) = self { Some(String::from_utf8_lossy(name)) } else { None }
    }

    /// Appends the last member of a record's JSON object, with its comma; nothing without a sender.
    #[inline]
    pub fn write_field(self, out: &mut Vec<u8>) {
        match self {
            Self::None => {}
            Self::Name(name) => {
                out.extend_from_slice(br#","sender":"#);
                write_string(out, &String::from_utf8_lossy(name));
            }
            Self::Lost => out.extend_from_slice(br#","sender_lost":true"#),
        }
    }
}

/// The senders of some records by position. Neighbours with the same sender share one entry.
#[derive(Clone, Debug, Default)]
pub struct SenderRuns {
    /// Each run's first position and name; no name if that is lost.
    runs: Vec<(Seq, Option<Box<[u8]>>)>,
}

fn borrowed(name: Option<&[u8]>) -> Sender<'_> {
    name.map_or(Sender::Lost, Sender::named)
}

impl SenderRuns {
    /// Notes the sender of a record that follows all earlier ones.
    #[inline]
    pub fn push(&mut self, seq: Seq, sender: Sender<'_>) {
        if sender != self.runs.last().map_or(Sender::None, |(_, name)| borrowed(name.as_deref())) {
            let name = match sender {
                Sender::None => Some(Box::default()),
                Sender::Name(name) => Some(name.into()),
                Sender::Lost => None,
            };
            self.runs.push((seq, name));
        }
    }

    /// The sender of a record that was pushed.
    #[must_use]
    pub fn of(&self, seq: Seq) -> Sender<'_> {
        let run = self.runs.partition_point(|(first, _)| *first <= seq).checked_sub(1);
        run.map_or(Sender::None, |run| borrowed(self.runs[run].1.as_deref()))
    }
}

/// From records in any order.
impl<'a> FromIterator<(Seq, Sender<'a>)> for SenderRuns {
    fn from_iter<I: IntoIterator<Item = (Seq, Sender<'a>)>>(records: I) -> Self {
        let (mut records, mut runs) = (Vec::from_iter(records), Self::default());
        records.sort_by_key(|(seq, _)| *seq);
        records.into_iter().for_each(|(seq, sender)| runs.push(seq, sender));
        runs
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_record_keeps_its_sender(records in prop::collection::btree_map(0u64..99, 0usize..4, 0..40)) {
            let senders = [Sender::None, Sender::Name(b"ann"), Sender::Name(b"bob#1"), Sender::Lost];
            let records = || records.iter().map(|(seq, sender)| (Seq(*seq), senders[*sender]));
            let runs: SenderRuns = records().rev().collect();
            prop_assert!(records().all(|(seq, sender)| runs.of(seq) == sender));
        }
    }
}
