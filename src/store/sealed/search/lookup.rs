//! Asks a segment's filter which events may match: on this disk, or with pages from the archive.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    sync::atomic::Ordering::Relaxed,
};

use futures_util::future::join_all;

use super::{Check, SearchFilters, Stored, files::Opened};
use crate::{
    archive::layout,
    piece_filter::{Candidates, Lookup, Plan},
    sealed::{ListedSegment, Sealed, cold::fetch::RemoteBlocks},
    segment::SegmentSummary,
};

/// Pages that the first round of downloads fetches at once, which is enough for most ids. Each further round fetches twice as many.
const FIRST_ROUND_PAGES: usize = 3;

impl Sealed {
    /// The events of a segment that may match, as far as this disk says. Does not open the segment. Blocks.
    #[must_use]
    pub fn candidates(&self, segment: &ListedSegment, plan: &Plan) -> Lookup {
        let (filters, summary) = (&self.search_filters, segment.summary());
        let lookup = match filters.stored(summary.id()) {
            Some(Stored::NoEvents) => Lookup::Only(Candidates::default()),
            Some(Stored::Missing) => Lookup::Scan,
            None if !filters.can_have(summary.id()) => return Lookup::Scan,
            _ => filters.open(summary).and_then(|file| look_up(&file, plan)).unwrap_or_else(|_| {
                filters.make_due(summary.id(), Check::Pages);
                Lookup::Scan
            }),
        };
        match lookup {
            Lookup::Remote if segment.stub().is_some() => Lookup::Remote,
            Lookup::Remote | Lookup::Scan => {
                filters.scans.fetch_add(1, Relaxed);
                Lookup::Scan
            }
            only => {
                filters.local_lookups.fetch_add(1, Relaxed);
                only
            }
        }
    }
}

fn look_up(file: &Opened, plan: &Plan) -> io::Result<Lookup> {
    if matches!(file.stored, Stored::Head(_)) {
        return Ok(Lookup::Remote);
    }
    let mut pages = BTreeMap::new();
    let candidates = plan.candidates(&file.head, |number| match pages.entry(number) {
        Entry::Vacant(entry) => entry.insert(file.read_page(number)).as_ref().ok().cloned(),
        Entry::Occupied(entry) => entry.get().as_ref().ok().cloned(),
    });
    pages.into_values().try_for_each(|page| page.map(drop))?;
    Ok(Lookup::Only(candidates))
}

impl SearchFilters {
    /// The events of a segment that may match, by the local head and pages from the archive; `None` after any failure.
    pub async fn fetch_candidates(
        &self,
        remote: &RemoteBlocks,
        segment: &SegmentSummary,
        plan: &Plan,
    ) -> Option<Candidates> {
        let candidates = self.fetch_in_rounds(remote, segment, plan).await;
        (if candidates.is_some() { &self.archive_lookups } else { &self.scans }).fetch_add(1, Relaxed);
        candidates
    }

    async fn fetch_in_rounds(
        &self,
        remote: &RemoteBlocks,
        segment: &SegmentSummary,
        plan: &Plan,
    ) -> Option<Candidates> {
        // The lookup that said `Remote` has just read the head, so this read does not wait for the disk.
        let head = self.open(segment).ok()?.head;
        let name = layout::search_filter(segment.id(), &segment.digest);
        let (mut pages, mut round_pages) = (BTreeMap::new(), FIRST_ROUND_PAGES);
        loop {
            let mut wanted = Vec::new();
            let candidates = plan.candidates(&head, |number| {
                let page = pages.get(&number).cloned();
                if page.is_none() && wanted.len() < round_pages && !wanted.contains(&number) {
                    wanted.push(number);
                }
                page
            });
            if wanted.is_empty() {
                return Some(candidates);
            }
            let fetches = wanted.iter().map(|number| remote.fetch_range(&name, head.page_range(*number)));
            for (page, number) in join_all(fetches).await.into_iter().zip(wanted) {
                pages.insert(number, page.filter(|page| head.is_page(number, page))?);
            }
            round_pages *= 2;
        }
    }
}
