//! The expired pieces that wait for a digest. Pure: no I/O.
//!
//! Nothing signs what an edition says of its expired positions, so it can call any record an old event. Only a digest's link fixes a
//! piece's count, last position and last time, and only if the link was computed again with that piece in it. Then the missing
//! positions are as many as the true events, and leave no room for another record.

use std::collections::BTreeMap;

use proof::{
    stream::{Digest, check::Place},
    stream_name::StreamName,
};

/// The expired events of a stream in one segment, as the edition has them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    /// None if the segment's records are not all here. The verdict covers nothing of such a segment.
    pub segment_start: Option<u64>,
    pub last: Place,
    pub events: u64,
}

/// Each piece, and whether any digest has followed it.
#[derive(Default)]
pub(super) struct Pieces(BTreeMap<StreamName, Vec<(Piece, bool)>>);

impl Pieces {
    pub fn add(&mut self, stream: StreamName, piece: Piece) {
        self.0.entry(stream).or_default().push((piece, false));
    }

    /// Takes a digest, and says whether a piece rests on it. Its link was computed again from the pieces of all segments that begin at
    /// `computed_from` or later; with none it was taken on trust.
    pub fn cover(&mut self, stream: &StreamName, digest: &Digest, computed_from: Option<u64>) -> bool {
        let Some(pieces) = self.0.get_mut(stream) else { return false };
        let count = pieces.len();
        pieces.retain_mut(|(Piece { segment_start, last, .. }, has_digest)| {
            if digest.size <= last.seq {
                return true;
            }
            *has_digest = true;
            let Some(start) = *segment_start else { return false };
            // The check of a link forgives its time where that may have expired.
            let is_linked = digest.link.is_some_and(|link| {
                last.seq < link.last_seq || *last == Place { seq: link.last_seq, ms: link.last_ms }
            });
            !(is_linked && computed_from.is_some_and(|from| from <= start))
        });
        pieces.len() < count
    }

    fn first(&self, has_digest: bool) -> Option<(&StreamName, u64)> {
        self.0.iter().find_map(|(stream, pieces)| {
            pieces.iter().find(|(_, has)| *has == has_digest).map(|(piece, _)| (stream, piece.last.seq))
        })
    }

    /// Names a piece that no digest follows.
    pub fn undigested(&self) -> Option<String> {
        let (stream, last) = self.first(false)?;
        Some(format!(
            "records up to position {last} are missing, and no digest shows that they were events of {stream}"
        ))
    }

    /// Names a piece that is in no link that was computed again.
    pub fn unproven(&self) -> Option<String> {
        let (stream, last) = self.first(true)?;
        Some(format!(
            "cannot tell whether the missing records up to position {last} were events of {stream}: the stream's \
             digests start later, or cannot be checked there. Only an earlier copy or a receipt shows what they were"
        ))
    }
}

#[cfg(test)]
mod tests {
    use proof::{Hash, stream::StreamLink};

    use super::*;

    #[test]
    fn a_piece_rests_only_on_a_link_that_was_computed_with_it() {
        let stream: StreamName = "logs".parse().unwrap();
        let whole = Piece { segment_start: Some(10), last: Place { seq: 19, ms: 500 }, events: 10 };
        let (backdated, cold) =
            (Piece { last: Place { seq: 19, ms: 0 }, ..whole }, Piece { segment_start: None, ..whole });
        for (case, piece, size, last_seq, computed_from, expected) in [
            ("its own link", whole, 20, 19, Some(0), "covered"),
            ("a later link", whole, 40, 39, Some(10), "covered"),
            ("a mark among its events", whole, 19, 18, Some(0), "undigested"),
            ("a link that is taken on trust", whole, 20, 19, None, "unproven"),
            ("links that begin behind it", whole, 40, 39, Some(20), "unproven"),
            ("another time than the link's", backdated, 20, 19, Some(0), "unproven"),
            ("a stub", cold, 40, 39, None, "covered"),
        ] {
            let link = StreamLink::new(10, last_seq, 500, Hash::default(), Hash::default());
            let mut digest = Digest::default().of_stream(stream.to_string(), Some(link));
            digest.size = size;
            let mut pieces = Pieces::default();
            pieces.add(stream.clone(), piece);
            let is_covered = pieces.cover(&stream, &digest, computed_from);
            let outcome = match (is_covered, pieces.undigested(), pieces.unproven()) {
                (true, None, None) => "covered",
                (false, Some(_), None) => "undigested",
                (false, None, Some(_)) => "unproven",
                _ => "contradictory",
            };
            assert_eq!(outcome, expected, "{case}");
        }
    }
}
