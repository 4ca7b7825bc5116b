//! What a bucket holds under a name, earlier versions included.
//!
//! An empty list of versions proves nothing by itself: some stores give it for every request, and others answer 501. So the list
//! counts only if it has what the plain listing has, or else the archive's marker. Without such a list, the plain listing is
//! enough only in a store that has never named a version.

use std::sync::atomic::Ordering::Relaxed;

use aws_sdk_s3::config::http::HttpResponse;

use super::{
    S3Store,
    confirm::of_listing,
    judge::{is_unknown, judge},
};
use crate::archive::{
    layout,
    name::Name,
    store::{Result, StoreError, Trouble},
};

/// The id of what was written while versioning was off. Stores without versions give it, too.
pub(super) const NULL_ID: &str = "null";

/// So many of a listing's objects are asked for their version: all of one segment, but not each of a hundred segments.
const SAMPLES_MAX: usize = 8;

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ObjectVersion {
    pub name: Name,
    pub id: Option<String>,
    pub is_marker: bool,
}

impl S3Store {
    /// The names that begin with `start` and have bytes, be it only in an earlier version.
    pub(super) async fn names_with_bytes(&self, start: &str) -> Result<Vec<Name>> {
        let mut names = self.names_beginning(start).await.map_err(of_listing)?;
        let mut versions = self.list_versions(start).await?;
        let mut is_whole = names.iter().all(|name| versions.iter().any(|version| version.name == *name));
        if is_whole && versions.is_empty() {
            is_whole = !self.list_versions(layout::marker().as_str()).await?.is_empty();
            if is_whole && self.has_versions.load(Relaxed) {
                // The store may have begun to answer only between the two requests.
                versions = self.list_versions(start).await?;
            }
        }
        if !is_whole {
            self.check_unversioned(&names).await?;
        }
        names.extend(versions.into_iter().filter(|version| !version.is_marker).map(|version| version.name));
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Fails if the store has ever named a version, or does so for one of the last of these objects or the archive's marker.
    async fn check_unversioned(&self, names: &[Name]) -> Result<()> {
        for name in names.iter().rev().take(SAMPLES_MAX).chain([&layout::marker()]) {
            self.newest_version(name).await?;
        }
        if !self.has_versions.load(Relaxed) {
            return Ok(());
        }
        let what = format!(
            "{} keeps versions of objects but does not list them, so an old version may still hold removed records. \
             Enable ListObjectVersions on the store and on any gateway in front of it",
            self.place
        );
        Err(StoreError::new(Trouble::Denied, what))
    }

    /// What the store lists of the names that begin with `start`, unchecked; nothing if it answers 501.
    pub(super) async fn list_versions(&self, start: &str) -> Result<Vec<ObjectVersion>> {
        let (mut found, mut after, root) = (Vec::new(), (None, None), self.key(""));
        let doing = "listing versions (s3:ListBucketVersions)";
        loop {
            let request =
                self.client().list_object_versions().bucket(&self.options.bucket).prefix(self.key(start));
            let request = request.set_key_marker(after.0.clone()).set_version_id_marker(after.1.clone());
            let page = match request.send().await {
                Ok(page) => page,
                Err(error) if is_unknown(&error) && after.0.is_none() => return Ok(Vec::new()),
                Err(error) => {
                    let generations = error.raw_response().and_then(|answer| generations(answer, start));
                    return generations.ok_or_else(|| of_listing(judge(doing, &self.place, &error)));
                }
            };
            let versions = page.versions().iter().map(|version| (version.key(), version.version_id(), false));
            let markers =
                page.delete_markers().iter().map(|marker| (marker.key(), marker.version_id(), true));
            for (key, id, is_marker) in versions.chain(markers) {
                let name = key.and_then(|key| key.strip_prefix(&root)).filter(|name| name.starts_with(start));
                found.extend(name.and_then(Name::parse).map(|name| self.seen(name, id, is_marker)));
            }
            if page.is_truncated() != Some(true) {
                return Ok(found);
            }
            let next = (page.next_key_marker, page.next_version_id_marker);
            if next.0.is_none() || next == after {
                let what = format!(
                    "{doing} in {} does not end: the store's listing is not S3-compatible",
                    self.place
                );
                return Err(StoreError::new(Trouble::Denied, what));
            }
            after = next;
        }
    }

    /// The version or delete marker that a read of `name` meets.
    pub(super) async fn newest_version(&self, name: &Name) -> Result<Option<ObjectVersion>> {
        let request = self.client().head_object().bucket(&self.options.bucket).key(self.key(name.as_str()));
        match request.send().await {
            Ok(object) => Ok(Some(self.seen(name.clone(), object.version_id(), false))),
            Err(error) => match error.raw_response().filter(|answer| answer.status().as_u16() == 404) {
                Some(answer) => {
                    let header = |name| answer.headers().get(name);
                    let is_marker = header("x-amz-delete-marker") == Some("true");
                    Ok(is_marker.then(|| self.seen(name.clone(), header("x-amz-version-id"), true)))
                }
                None => Err(judge(&format!("looking for {name}"), &self.place, &error)),
            },
        }
    }

    /// A version that an answer names. Notes whether it shows that the store keeps versions.
    pub(super) fn seen(&self, name: Name, id: Option<&str>, is_marker: bool) -> ObjectVersion {
        let id = id.filter(|id| !id.is_empty());
        self.has_versions.fetch_or(is_marker || id.is_some_and(|id| id != NULL_ID), Relaxed);
        ObjectVersion { name, id: id.map(str::to_owned), is_marker }
    }
}

/// Reads a list of versions as Google Cloud Storage gives it: a `ListBucketResult`, which the SDK rejects. Its versions have
/// generations instead of ids. None for any other answer, and for a part of a list.
fn generations(answer: &HttpResponse, start: &str) -> Option<Vec<ObjectVersion>> {
    let xml = std::str::from_utf8(answer.body().bytes().filter(|_| answer.status().is_success())?).ok()?;
    if !xml.trim_end().ends_with("</ListBucketResult>") || xml.contains("<IsTruncated>true") {
        return None;
    }
    let mut found = Vec::new();
    for version in xml.split("<Version>").skip(1) {
        let key = version.split_once("<Key>")?.1.split_once("</Key>")?.0;
        // The archive's prefix may be escaped, but a name has nothing to escape.
        let name = key.rfind(start).and_then(|at| Name::parse(&key[at..]));
        found.extend(name.map(|name| ObjectVersion { name, id: None, is_marker: false }));
    }
    Some(found)
}
