//! Asks a segment's filter which events may match: on this disk, or with pages from the archive.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    sync::atomic::Ordering::Relaxed,
};

use bytes::Bytes;
use futures_util::future::join_all;
use search::piece_filter::{Candidates, HEAD_PREFIX_BYTES, Head, Lookup, Plan, VERSIONS};

use super::{Check, SearchFilters, Stored, files::Opened};
use crate::{
    archive::{layout, store::RANGE_BYTES_MAX},
    sealed::{ListedSegment, Sealed, cold::fetch::RemoteBlocks},
};

/// Pages that are fetched one by one. They rule out most segments for a whole value or for words; if a query needs more, the
/// other pages are fetched as one range.
const FIRST_PAGES: usize = 2;

impl Sealed {
    /// The events of a segment that may match, as far as this disk says. Does not open the segment. Blocks.
    #[must_use]
    pub fn candidates(&self, segment: &ListedSegment, plan: &Plan) -> Lookup {
        let (filters, summary) = (&self.search_filters, segment.summary());
        let lookup = match filters.stored(summary.id()) {
            Some(Stored::NoEvents) => Lookup::Only(Candidates::default()),
            Some(Stored::Missing) => Lookup::Scan,
            None if !filters.can_have(summary.id()) => return Lookup::Scan,
            _ => filters.open(segment).and_then(|file| look_up(&file, plan)).unwrap_or_else(|_| {
                filters.make_due(summary.id(), Check::Pages);
                Lookup::Scan
            }),
        };
        match lookup {
            // The archive may have the filter that this member lacks.
            Lookup::Remote | Lookup::Scan if segment.stub().is_some() => Lookup::Remote,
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
    /// Whether any event of a segment may match, as far as its whole file on this disk says. Blocks.
    pub(super) fn may_match(&self, segment: &ListedSegment, plan: &Plan) -> bool {
        self.open(segment).and_then(|file| look_up(&file, plan)).ok()
            != Some(Lookup::Only(Candidates::default()))
    }

    /// The events of a segment that may match, by its filter in the archive; `None` after any failure. That takes
    /// three requests at most, and two more without the local head.
    pub async fn fetch_candidates(
        &self,
        remote: &RemoteBlocks,
        segment: &ListedSegment,
        plan: &Plan,
    ) -> Option<Candidates> {
        // The lookup that said `Remote` has just read the head, so this read does not wait for the disk.
        let mut candidates = match self.head(segment) {
            Some(head) => Self::fetch_in_rounds(remote, segment, head, plan).await,
            None => None,
        };
        // A member that had other settings may have replaced the object.
        if candidates.is_none()
            && let Some(head) = fetch_head(remote, segment).await
        {
            candidates = Self::fetch_in_rounds(remote, segment, head, plan).await;
        }
        (if candidates.is_some() { &self.archive_lookups } else { &self.scans }).fetch_add(1, Relaxed);
        candidates
    }

    async fn fetch_in_rounds(
        remote: &RemoteBlocks,
        segment: &ListedSegment,
        head: Head,
        plan: &Plan,
    ) -> Option<Candidates> {
        let name = layout::search_filter(segment.summary().id(), &segment.filter_digest(), head.version());
        let mut pages = BTreeMap::new();
        let first = plan.required_pages(&head, FIRST_PAGES);
        let fetches = first.iter().map(|number| remote.fetch_range(&name, head.page_range(*number)));
        for (page, number) in join_all(fetches).await.into_iter().zip(first) {
            pages.insert(number, page.filter(|page| head.is_page(number, page))?);
        }
        let mut lacks_pages = false;
        let candidates = plan.candidates(&head, |number| {
            lacks_pages |= !pages.contains_key(&number);
            pages.get(&number).cloned()
        });
        if !lacks_pages {
            return Some(candidates);
        }
        // Which pages a plan asks for depends on their content, so all are fetched. Of a huge filter, those beyond one request
        // rule nothing out.
        let start = head.head_bytes();
        let end = head.columns_range().start.min(start + u64::from(RANGE_BYTES_MAX));
        let rest = remote.fetch_range(&name, start..end).await?;
        let mut is_damaged = false;
        let candidates = plan.candidates(&head, |number| match pages.entry(number) {
            Entry::Occupied(entry) => Some(entry.get().clone()),
            Entry::Vacant(entry) => {
                let range = head.page_range(number);
                let at = range.start.checked_sub(start)? as usize..(range.end - start) as usize;
                let page = rest.slice_ref(rest.get(at)?);
                is_damaged |= !head.is_page(number, &page);
                Some(Bytes::clone(entry.insert(page)))
            }
        });
        (!is_damaged).then_some(candidates)
    }
}

async fn fetch_head(remote: &RemoteBlocks, segment: &ListedSegment) -> Option<Head> {
    for name in VERSIONS
        .map(|version| layout::search_filter(segment.summary().id(), &segment.filter_digest(), version))
    {
        if let Some(prefix) = remote.fetch_range(&name, 0..HEAD_PREFIX_BYTES as u64).await {
            return Head::decode(
                &remote.fetch_range(&name, 0..Head::bytes_of(&prefix)? as u64).await?,
                &segment.filter_digest(),
            );
        }
    }
    None
}
