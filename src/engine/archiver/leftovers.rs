//! Finds the objects and filters in a store that may hold what retention has removed from this member's segments.

use std::{collections::BTreeMap, pin::pin, sync::Arc};

use futures_util::{StreamExt, stream};
use proof::{error::Result, types::SegmentId};
use store::{
    archive::{Epoch, Manifest, ObjectRef, Store, layout, name::Name},
    sealed::{ListedSegment, Sealed},
};

/// Headers that are read at once.
const REQUESTS: usize = 16;

/// The names by segment.
pub(crate) type Leftovers = BTreeMap<SegmentId, Vec<Name>>;

/// A search of one store, which can be repeated for less.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The editions that were read before. A name is the hash of its object, so they stay true.
    editions: BTreeMap<Name, u32>,
    /// For each segment, the edition before which no version was found.
    without_versions: BTreeMap<SegmentId, u32>,
}

/// A salvaged segment is never rewritten.
pub(super) fn is_rewritten(segment: &ListedSegment) -> bool {
    segment.edition() > 0 && !segment.flags().is_salvaged
}

/// The folders of an archive that hold records, or words of them.
pub(super) fn folders(epoch: Epoch) -> impl Iterator<Item = String> {
    epoch.and_earlier().map(layout::segments).chain([layout::SEARCH_FILTERS.to_owned()])
}

impl Search {
    /// The objects of earlier editions than those in `sealed`, or without a header, and the filters of other editions.
    pub async fn find(&mut self, manifest: &Manifest, sealed: &Sealed) -> Result<Leftovers> {
        let mut names = Vec::new();
        for dir in folders(manifest.epoch()) {
            names.extend(list(&**manifest.store(), &dir).await?);
        }
        self.among(names, manifest, sealed).await
    }

    /// As [`Search::find`], also behind a bucket's delete markers. Each segment costs requests, so this ends at the first that has any.
    pub async fn find_versions(&mut self, manifest: &Manifest, sealed: &Sealed) -> Result<Leftovers> {
        for segment in sealed.segments().iter() {
            let (id, edition) = (segment.summary().id(), segment.edition());
            if !is_rewritten(segment) || self.without_versions.get(&id) == Some(&edition) {
                continue;
            }
            let (start, mut names) = (format!("{:020}-", id.0), Vec::new());
            for dir in folders(manifest.epoch()) {
                names.extend(manifest.store().list_with_deleted(&dir, &start).await?);
            }
            let found = self.among(names, manifest, sealed).await?;
            if !found.is_empty() {
                return Ok(found);
            }
            self.without_versions.insert(id, edition);
        }
        Ok(Leftovers::new())
    }

    async fn among(&mut self, names: Vec<Name>, manifest: &Manifest, sealed: &Sealed) -> Result<Leftovers> {
        let rewritten = |id| sealed.segment(id).filter(|segment| is_rewritten(segment));
        let (mut found, mut objects) = (Leftovers::new(), Vec::new());
        for name in names {
            if let Some(segment) = layout::parse_segment(&name).and_then(rewritten) {
                // A stub names the object of its own edition, which spares a request for each cold segment.
                let own = segment.stub().map(|stub| ObjectRef::of_stub(segment.summary().id(), stub).name());
                match self.editions.get(&name) {
                    _ if own.as_ref() == Some(&name) => {}
                    None => objects.push((name, segment)),
                    Some(edition) if *edition < segment.edition() => {
                        found.entry(segment.summary().id()).or_default().push(name)
                    }
                    Some(_) => {}
                }
            } else if let Some((id, digest)) = layout::parse_search_filter(&name)
                && rewritten(id).is_some_and(|segment| segment.filter_digest() != digest)
            {
                found.entry(id).or_default().push(name);
            }
        }
        let read = |(name, segment): (Name, Arc<ListedSegment>)| async move {
            manifest.edition_of(&name).await.map(|edition| (name, segment, edition))
        };
        let mut headers = pin!(stream::iter(objects).map(read).buffered(REQUESTS));
        while let Some((name, segment, edition)) = headers.next().await.transpose()? {
            self.editions.extend(edition.map(|edition| (name.clone(), edition)));
            if edition < Some(segment.edition()) {
                found.entry(segment.summary().id()).or_default().push(name);
            }
        }
        found.values_mut().for_each(|names| names.sort_unstable());
        Ok(found)
    }
}

async fn list(store: &dyn Store, dir: &str) -> Result<Vec<Name>> {
    let (mut names, mut after) = (Vec::new(), None);
    loop {
        let page = store.list_many(dir, after.as_deref()).await?;
        names.extend(page.names);
        match page.next {
            Some(next) if Some(&next) > after.as_ref() => after = Some(next),
            _ => return Ok(names),
        }
    }
}
