//! Filters that tell a search which events of a segment it need not read. Pure: no I/O.
//!
//! ```text
//!  events ─► pieces ─► Builder: a Bloom filter for each span ─► file: Head, pages, columns
//!  Needs ─► Plan ─► a few pages of the file ─► Candidates
//!  Counter ─► ColumnCount ─► the columns of some zones ─► counts, and the events to read
//! ```
//!
//! A filter may name events that do not match, and never leaves out one that does. `docs/internals/search.md` has the reasons.
//! `sealed::search` owns the files.

mod block;
mod build;
mod columns;
mod escapes;
mod fields;
mod format;
mod outline;
mod outline_v2;
mod outliner;
mod pieces;
mod plan;
mod segment_times;
#[cfg(test)]
mod tests;
mod word;

use std::ops::Range;

use types::Seq;

pub use self::{
    block::BlockPieces,
    build::Builder,
    columns::{ColumnCount, ColumnStreams, ColumnZone, ZoneCount},
    format::{HEAD_PREFIX_BYTES, Head, VERSION, VERSIONS},
    outline::{Outline, StreamLabels, Zone},
    outliner::{Outlined, Outliner},
    plan::Plan,
    segment_times::SegmentTimes,
};

/// The events of a segment that may match. Both lists are sorted and merged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidates {
    /// Ordinals of keyless events.
    pub keyless: Vec<Range<u32>>,
    /// Positions among which large events, or the events of a version 1 segment, may match.
    pub keyed: Vec<Range<Seq>>,
}

/// What this node's disk says about a segment and a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// There is no usable filter: any event may match.
    Scan,
    /// No other event matches.
    Only(Candidates),
    /// The filter's pages are in the archive.
    Remote,
}
