//! Deletes objects for good. In a versioned bucket a plain delete only hides an object, so each version is deleted by its id.

use aws_sdk_s3::error::ProvideErrorMetadata;

use super::{S3Store, judge::judge};
use crate::archive::{
    name::Name,
    store::{Result, StoreError, Trouble},
};

/// The key and the id of a version or a delete marker.
type ObjectVersion = (String, Option<String>);

impl S3Store {
    /// The versions of all names that begin with `start`; none in a store that does not know versions.
    async fn versions(&self, start: &str) -> Result<Option<Vec<ObjectVersion>>> {
        let (mut found, mut after) = (Vec::new(), (None, None));
        loop {
            let request =
                self.client().list_object_versions().bucket(&self.options.bucket).prefix(self.key(start));
            let page = match request.set_key_marker(after.0).set_version_id_marker(after.1).send().await {
                Err(error) if error.code() == Some("NotImplemented") => return Ok(None),
                page => page.map_err(|error| {
                    judge("listing versions (s3:ListBucketVersions)", &self.place, &error)
                })?,
            };
            let versions = page.versions().iter().map(|version| (version.key(), version.version_id()));
            let markers = page.delete_markers().iter().map(|marker| (marker.key(), marker.version_id()));
            found.extend(
                versions
                    .chain(markers)
                    .filter_map(|(key, id)| Some((key?.to_owned(), id.map(str::to_owned)))),
            );
            if page.is_truncated() != Some(true) {
                return Ok(Some(found));
            }
            after = (page.next_key_marker, page.next_version_id_marker);
        }
    }

    pub(super) async fn names_of_versions(&self, dir: &str, start: &str) -> Result<Vec<Name>> {
        // Some stores answer a request for versions with an empty list.
        let mut names = self.page(dir, Some(start)).await?.beginning_with(start);
        for (key, _) in self.versions(&format!("{dir}/{start}")).await?.unwrap_or_default() {
            let name = key.strip_prefix(&self.key("")).and_then(Name::parse);
            let is_new =
                |name: &Name| name.dir() == dir && name.last().starts_with(start) && !names.contains(name);
            let name = name.filter(is_new);
            names.extend(name);
        }
        Ok(names)
    }

    async fn version_ids(&self, name: &Name) -> Result<Vec<Option<String>>> {
        let versions = self.versions(name.as_str()).await?.unwrap_or_default();
        Ok(versions
            .into_iter()
            .filter(|(key, _)| *key == self.key(name.as_str()))
            .map(|(_, id)| id)
            .collect())
    }

    pub(super) async fn delete_versions(&self, name: &Name) -> Result<()> {
        let ids = self.version_ids(name).await?;
        for id in if ids.is_empty() { vec![None] } else { ids } {
            let request =
                self.client().delete_object().bucket(&self.options.bucket).key(self.key(name.as_str()));
            let Err(error) = request.set_version_id(id).send().await else { continue };
            match error.raw_response().map(|response| response.status().as_u16()) {
                Some(404) => {}
                Some(400 | 403) => {
                    let what = format!(
                        "{} refuses to delete {name} ({}: {}): the object is under Object Lock, or the credentials lack \
                         s3:DeleteObjectVersion",
                        self.place,
                        error.code().unwrap_or("no code"),
                        error.message().unwrap_or("no reason given")
                    );
                    return Err(StoreError::new(Trouble::Denied, what));
                }
                _ => return Err(judge(&format!("deleting {name}"), &self.place, &error)),
            }
        }
        match self.size(name).await {
            Err(error) if error.trouble() != Trouble::NotFound => Err(error),
            Err(_) if self.version_ids(name).await?.is_empty() => Ok(()),
            _ => Err(StoreError::new(
                Trouble::Away,
                format!("{name} is still in {} after it was deleted", self.place),
            )),
        }
    }
}
