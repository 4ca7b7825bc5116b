//! Which streams an identity has read, and what for, in bounded space.

use std::collections::{BTreeMap, BTreeSet};

use super::ReadKind;

/// The most names for one purpose. [`MORE`] stands for all others.
const STREAMS_MAX: usize = 64;
const MORE: &str = "*";

/// What events are read for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// A search or a count.
    Search,
    /// New events as they arrive.
    Tail,
    /// A range of events, or all matches.
    Export,
    /// A proof, or the events of a bundle.
    Evidence,
    /// Events by their keys or positions.
    Get,
}

impl Purpose {
    /// Its name in audit events and in the header `Scribe-Purpose`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        ["search", "tail", "export", "evidence", "get"][self as usize]
    }

    /// What a client says that its pages are for.
    #[must_use]
    pub fn claimed(name: &[u8]) -> Option<Self> {
        [Self::Tail, Self::Export, Self::Evidence]
            .into_iter()
            .find(|purpose| purpose.name().as_bytes() == name)
    }
}

/// Streams by the number of a [`ReadKind`], and by purpose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsRead(BTreeMap<(usize, Purpose), BTreeSet<String>>);

fn insert(names: &mut BTreeSet<String>, stream: &str) {
    let name = if names.len() < STREAMS_MAX { stream } else { MORE };
    if !stream.is_empty() && !names.contains(stream) && !names.contains(name) {
        names.insert(name.to_owned());
    }
}

impl StreamsRead {
    /// An empty name notes only the purpose.
    pub(super) fn note(&mut self, kind: ReadKind, purpose: Purpose, stream: &str) {
        insert(self.0.entry((kind as usize, purpose)).or_default(), stream);
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (key, streams) in &other.0 {
            let names = self.0.entry(*key).or_default();
            streams.iter().for_each(|stream| insert(names, stream));
        }
    }

    /// The streams of the kind with this number, by the name of their purpose.
    #[must_use]
    pub fn of(&self, kind: usize) -> BTreeMap<&'static str, BTreeSet<String>> {
        self.0
            .iter()
            .filter(|((own, _), _)| *own == kind)
            .map(|((_, purpose), names)| (purpose.name(), names.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_beyond_the_bound_become_a_star() {
        let (mut read, mut sum) = (StreamsRead::default(), StreamsRead::default());
        (0..1_000).for_each(|number| read.note(ReadKind::Get, Purpose::Get, &number.to_string()));
        sum.add(&read);
        let names = &sum.of(ReadKind::Get as usize)["get"];
        assert!(names.len() <= STREAMS_MAX + 1 && names.contains(MORE) && names.contains("0"));
    }
}
