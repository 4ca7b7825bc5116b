//! Finds the objects and filters in a store that may hold what retention has removed from this member's segments.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
};

use futures_util::{StreamExt, future::try_join_all, stream};
use store::{
    archive::{Epoch, Manifest, ObjectRef, Store, layout, name::Name, store::is_denied},
    sealed::{ListedSegment, Sealed},
};
use types::{SegmentId, error::Result};

/// Headers that are read at once, and groups that are listed at once.
const REQUESTS: usize = 16;
/// The segments of a [`Group`]. Their versions fit on one page of a listing: Google Cloud Storage's later pages cannot be read.
const GROUP_SEGMENTS: usize = 100;

/// The names by segment.
pub(crate) type Leftovers = BTreeMap<SegmentId, Vec<Name>>;

/// A search of one store, which can be repeated for less.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// Whether an object counts as found if the store refuses its header, instead of failing the search. For a caller that reads the
    /// header again before it deletes.
    pub lists_denied: bool,
    /// The editions that were read before. A name is the hash of its object, so they stay true.
    editions: BTreeMap<Name, u32>,
    /// The groups in which no version of an earlier edition was found.
    clear: BTreeSet<Group>,
}

/// The segments whose names differ only in the last two digits of their numbers, so that one prefix lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    number: usize,
    /// The sum of their editions, which each rewrite raises.
    editions: u64,
}

impl Group {
    async fn list(self, manifest: &Manifest) -> Result<Vec<Name>> {
        let (start, mut names) = (format!("{:018}", self.number), Vec::new());
        for dir in folders(manifest.epoch()) {
            names.extend(manifest.store().list_with_deleted(&dir, &start).await?);
        }
        Ok(names)
    }
}

/// The groups with a rewritten segment, and the newest. A bucket that keeps versions without listing them may show that only in its
/// newest objects.
fn groups_of(sealed: &Sealed) -> Vec<Group> {
    let mut editions = BTreeMap::<usize, u64>::new();
    let segments = sealed.segments();
    for (at, segment) in segments.iter().enumerate() {
        if is_rewritten(segment) || at + 1 == segments.len() {
            *editions.entry(at / GROUP_SEGMENTS).or_default() += u64::from(segment.edition());
        }
    }
    editions.into_iter().map(|(number, editions)| Group { number, editions }).collect()
}

/// A salvaged segment is never rewritten.
pub(crate) fn is_rewritten(segment: &ListedSegment) -> bool {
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

    /// As [`Search::find`], also behind a bucket's delete markers.
    pub async fn find_with_versions(&mut self, manifest: &Manifest, sealed: &Sealed) -> Result<Leftovers> {
        match manifest.store().place().starts_with("s3://") {
            true => self.find_in_bucket(manifest, sealed).await,
            false => self.find(manifest, sealed).await,
        }
    }

    async fn find_in_bucket(&mut self, manifest: &Manifest, sealed: &Sealed) -> Result<Leftovers> {
        let (mut groups, mut found) = (groups_of(sealed), Leftovers::new());
        groups.retain(|group| !self.clear.contains(group));
        for some in groups.chunks(REQUESTS) {
            let listings = try_join_all(some.iter().map(|group| group.list(manifest))).await?;
            for (group, names) in some.iter().zip(listings) {
                let mut own = self.among(names, manifest, sealed).await?;
                self.clear.extend(own.is_empty().then_some(*group));
                found.append(&mut own);
            }
        }
        Ok(found)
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
        let lists_denied = self.lists_denied;
        let read = |(name, segment): (Name, Arc<ListedSegment>)| async move {
            match manifest.edition_of(&name).await {
                Err(error) if lists_denied && is_denied(&error) => Ok((name, segment, None)),
                edition => edition.map(|edition| (name, segment, edition)),
            }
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
