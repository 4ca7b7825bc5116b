//! The `Senders` of a stripe: who sent its events. Pure: no I/O.
//!
//! ```text
//! | names | for each: length, bytes | runs | places among the names[] | starts[] |        LEB128
//! ```
//!
//! A run begins at an event whose sender differs from that of the event before it in the stripe, and lasts until the next
//! run. Its start is the distance from the start of the run before, or from the stripe's first position. Keyed records have no
//! sender. Without authentication the name is empty.

use bytes::Bytes;
use hashbrown::HashMap;
use proof::stream::is_same_sender;

use super::{put_varint, take_varint, take_varints};

/// The senders of the stripe that is being written.
#[derive(Debug, Default)]
pub struct SendersBuilder {
    names: Vec<Bytes>,
    places: HashMap<Bytes, u32>,
    /// The place of each run's name, and its first position's distance from the stripe's.
    runs: Vec<(u32, u32)>,
}

impl SendersBuilder {
    /// Notes the sender of the event at this distance from the stripe's first position, and gives the kept copy of the name.
    pub fn push(&mut self, distance: u32, sender: &[u8]) -> &Bytes {
        let place = match self.runs.last() {
            Some((place, _)) if is_same_sender(&self.names[*place as usize], sender) => *place,
            _ => {
                let place = self.places.get(sender).copied().unwrap_or_else(|| {
                    let (name, place) = (Bytes::copy_from_slice(sender), self.names.len() as u32);
                    self.places.insert(name.clone(), place);
                    self.names.push(name);
                    place
                });
                self.runs.push((place, distance));
                place
            }
        };
        &self.names[place as usize]
    }

    pub fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(&mut out, self.names.len() as u64);
        for name in &self.names {
            put_varint(&mut out, name.len() as u64);
            out.extend_from_slice(name);
        }
        put_varint(&mut out, self.runs.len() as u64);
        self.runs.iter().for_each(|(place, _)| put_varint(&mut out, *place));
        let mut before = 0;
        for (_, distance) in &self.runs {
            put_varint(&mut out, distance - before);
            before = *distance;
        }
        out
    }
}

/// The senders of a stripe.
#[derive(Debug)]
pub struct Senders {
    names: Vec<Bytes>,
    /// Each run's distance from the stripe's first position, and the place of its name.
    runs: Vec<(u32, u32)>,
}

impl Senders {
    pub fn decode(block: &Bytes) -> Result<Self, &'static str> {
        Self::read(block).ok_or("a block of senders cannot be read")
    }

    fn read(block: &Bytes) -> Option<Self> {
        let rest = &mut &block[..];
        let mut names = Vec::new();
        for _ in 0..take_varint::<u32>(rest)? {
            let length: u16 = take_varint(rest)?;
            names.push(Bytes::copy_from_slice(rest.split_off(..usize::from(length))?));
        }
        let count = take_varint(rest)?;
        let (places, starts) = (take_varints::<u32>(rest, count)?, take_varints(rest, count)?);
        let (mut runs, mut distance) = (Vec::with_capacity(count), 0u32);
        for (place, start) in places.into_iter().zip(starts) {
            distance = distance.checked_add(start)?;
            names.get(place as usize)?;
            runs.push((distance, place));
        }
        rest.is_empty().then_some(Self { names, runs })
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.runs[..])
            + self.names.iter().map(|name| size_of_val(name) + name.len()).sum::<usize>()
    }

    /// The sender of the event at this distance from the stripe's first position.
    #[inline]
    pub fn at(&self, distance: u32) -> &[u8] {
        let run = self.runs.partition_point(|(start, _)| *start <= distance).checked_sub(1);
        run.map_or(&[], |run| &self.names[self.runs[run].1 as usize])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_event_keeps_its_sender(events in prop::collection::btree_map(0u32..500, "(ann|bob#1|)", 0..60)) {
            let mut builder = SendersBuilder::default();
            for (distance, sender) in &events {
                builder.push(*distance, sender.as_bytes());
            }
            let senders = Senders::decode(&builder.encode().into()).unwrap();
            prop_assert!(events.iter().all(|(distance, sender)| senders.at(*distance) == sender.as_bytes()));
        }
    }
}
