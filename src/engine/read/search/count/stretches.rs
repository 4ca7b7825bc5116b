//! Turns the ranges of time of a count into positions.
//!
//! A stub has no times but its segment's first and last, so to find a time in a cold segment takes a dozen downloads in a row.
//! Unless the wanted streams are large there, it is cheaper to read their events once, each with its own time.

use std::ops::Range;

use types::{Seq, error::Result};

use crate::read::{
    Reader,
    search::{Searcher, Source},
};

/// To read this much of a cold segment costs about as many requests as to find one time in it.
const LOOKUP_BYTES: u64 = 16 << 20;

/// Positions that are counted alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::read::search) struct Stretch {
    pub positions: Range<Seq>,
    /// The time that its events are counted at without being read; none where they are read.
    pub time_ns: Option<i64>,
}

impl Searcher {
    /// The stretches that cover `times`, which ascend and do not overlap. No position is in two of them.
    pub(in crate::read::search) async fn stretches(
        &self,
        source: &Source,
        times: Vec<Range<i64>>,
        reads_lines: bool,
    ) -> Result<Vec<Stretch>> {
        let searcher = self.clone();
        let place = move || {
            let mut edges: Vec<i64> = times.iter().flat_map(|times| [times.start, times.end]).collect();
            edges.dedup();
            let around: Vec<_> = edges.iter().map(|edge| searcher.cold_around(*edge)).collect();
            (times, edges, around)
        };
        let (times, edges, mut around) = self.caller.run(place).await?;
        for same in around.chunk_by_mut(|a, b| a == b) {
            let Some(positions) = same[0].clone() else { continue };
            let (reader, source) = (self.reader.clone(), source.clone());
            let bytes = self.read(move |_| wanted_bytes(&reader, &source, positions.clone())).await?;
            if bytes > LOOKUP_BYTES * same.len() as u64 {
                same.fill(None);
            }
        }
        let exact = edges.iter().zip(&around).filter(|(_, around)| around.is_none());
        let mut found = self.positions_at(exact.map(|(edge, _)| *edge).collect()).await?.into_iter();
        let cut = move || {
            let around: Vec<_> =
                around.into_iter().filter_map(|around| around.or_else(|| found.next())).collect();
            let around_of = |ns: i64| &around[edges.partition_point(|edge| *edge < ns)];
            let certain = times.iter().map(|times| Stretch {
                positions: around_of(times.start).end..around_of(times.end).start,
                time_ns: (!reads_lines).then_some(times.start),
            });
            combine(certain.collect(), around.clone())
        };
        self.caller.run(cut).await
    }
}

/// About how many bytes of wanted events the segments at these positions have.
fn wanted_bytes(reader: &Reader, source: &Source, mut positions: Range<Seq>) -> Result<u64> {
    let mut bytes = 0;
    while let Some(listed) =
        reader.state.sealed().segment_of(positions.start).filter(|_| !positions.is_empty())
    {
        let summary = listed.summary();
        bytes += if summary.raw_bytes > LOOKUP_BYTES && listed.flags().has_streams {
            let parts = source.parts(&*listed.open()?);
            source.end_step();
            parts?.iter().map(|part| u64::from(part.events)).sum::<u64>()
                * (summary.raw_bytes / summary.records())
        } else {
            summary.raw_bytes
        };
        positions.start = summary.end_seq;
    }
    Ok(bytes)
}

/// Has all `uncertain` positions read, and takes them out of the `certain` stretches. Neighbours that are read are joined, so
/// that their blocks are fetched ahead.
fn combine(certain: Vec<Stretch>, mut uncertain: Vec<Range<Seq>>) -> Vec<Stretch> {
    uncertain.retain(|positions| !positions.is_empty());
    let read = joined(uncertain.into_iter().map(|positions| Stretch { positions, time_ns: None }).collect());
    let mut all = read.clone();
    for Stretch { mut positions, time_ns } in certain {
        let later = &read[read.partition_point(|read| read.positions.end <= positions.start)..];
        for read in later.iter().take_while(|read| read.positions.start < positions.end) {
            all.push(Stretch { positions: positions.start..read.positions.start, time_ns });
            positions.start = read.positions.end;
        }
        all.push(Stretch { positions, time_ns });
    }
    all.retain(|stretch| !stretch.positions.is_empty());
    joined(all)
}

fn joined(mut stretches: Vec<Stretch>) -> Vec<Stretch> {
    stretches.sort_by_key(|stretch| stretch.positions.start);
    stretches.dedup_by(|next, last| {
        let joins = last.time_ns == next.time_ns && next.positions.start <= last.positions.end;
        if joins {
            last.positions.end = last.positions.end.max(next.positions.end);
        }
        joins
    });
    stretches
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn a_position_is_read_where_it_is_uncertain_and_else_counted_once(
            mut cuts in vec(0..40_u64, 0..10), uncertain in vec((0..40_u64, 0..40_u64), 0..4),
        ) {
            cuts.sort_unstable();
            let stretch = |ends: &[u64]| Stretch { positions: Seq(ends[0])..Seq(ends[1]), time_ns: Some(ends[0] as i64) };
            let certain: Vec<_> = cuts.chunks_exact(2).map(stretch).collect();
            let uncertain: Vec<_> = uncertain.into_iter().map(|(start, end)| Seq(start)..Seq(end)).collect();
            let all = combine(certain.clone(), uncertain.clone());
            for seq in (0..40).map(Seq) {
                let times = |stretches: &[Stretch]| -> Vec<_> {
                    stretches.iter().filter(|it| it.positions.contains(&seq)).map(|it| it.time_ns).collect()
                };
                let is_uncertain = uncertain.iter().any(|positions| positions.contains(&seq));
                prop_assert_eq!(times(&all), if is_uncertain { vec![None] } else { times(&certain) });
            }
        }
    }
}
