//! Deletes objects for good. In a versioned bucket a plain delete only hides an object, so each version is deleted by its id.
//!
//! ```text
//! each listed version ─► each version that a read still names ─► the listings lack the name
//! ```
//!
//! Only the listings prove anything: a gateway may answer 404 to a delete and to a read of an object that it cannot reach.

use aws_sdk_s3::error::ProvideErrorMetadata;

use super::{
    S3Store,
    judge::judge,
    versions::{NULL_ID, ObjectVersion},
};
use crate::archive::{
    name::Name,
    store::{Result, StoreError, Trouble},
};

impl S3Store {
    pub(super) async fn delete_versions(&self, name: &Name) -> Result<()> {
        let mut listed = self.list_versions(name.as_str()).await?;
        listed.retain(|version| version.name == *name);
        // Markers come last, so an object that is locked stays hidden.
        listed.sort_by_key(|version| version.is_marker);
        for id in listed.iter().filter_map(|version| version.id.as_deref()) {
            self.delete(name, Some(id)).await?;
        }
        let mut tried = Vec::new();
        while let Some(version) = self.newest_version(name).await? {
            if tried.contains(&version) {
                return Err(self.still_there(name, ""));
            }
            match &version.id {
                Some(id) if version.is_marker || id != NULL_ID => {
                    self.delete(name, Some(id)).await.map(drop)?
                }
                _ if version.is_marker => {}
                _ => self.delete_without_id(name).await?,
            }
            tried.push(version);
        }
        if !self.names_with_bytes(name.as_str()).await?.contains(name) {
            return Ok(());
        }
        let advice = match listed.iter().any(|version| version.id.is_none()) {
            true => {
                ": the store lists versions without ids, as Google Cloud Storage does. Delete the object's noncurrent \
                 versions, or let a lifecycle rule do that"
            }
            false => "",
        };
        Err(self.still_there(name, advice))
    }

    /// Deletes an object whose reads name no version. It may be older than the bucket's versioning.
    async fn delete_without_id(&self, name: &Name) -> Result<()> {
        let Some(marker) = self.delete(name, None).await? else { return Ok(()) };
        // The delete has only hidden the object. Behind the marker, a store that lists no versions would never show it again.
        let Some(id) = marker.id else {
            return Err(self.still_there(name, " (a delete marker only hides it)"));
        };
        self.delete(name, Some(&id)).await?;
        self.delete(name, Some(NULL_ID)).await.map(drop)
    }

    /// Sends one delete. Gives the delete marker that the answer names.
    async fn delete(&self, name: &Name, id: Option<&str>) -> Result<Option<ObjectVersion>> {
        let request = self.client().delete_object().bucket(&self.options.bucket).key(self.key(name.as_str()));
        let error = match request.set_version_id(id.map(str::to_owned)).send().await {
            Ok(answer) => {
                let is_marker = answer.delete_marker() == Some(true);
                return Ok(is_marker.then(|| self.seen(name.clone(), answer.version_id(), true)));
            }
            Err(error) => error,
        };
        let (code, message) =
            (error.code().unwrap_or_default(), error.message().unwrap_or("no reason given"));
        match error.raw_response().map(|response| response.status().as_u16()) {
            Some(404) => Ok(None),
            Some(400 | 403) if may_be_object_lock(code, message) => {
                let what = format!(
                    "{} refuses to delete {name} ({code}: {message}): the object is under Object Lock, or the credentials \
                     lack s3:DeleteObjectVersion",
                    self.place
                );
                Err(StoreError::new(Trouble::Denied, what))
            }
            _ => Err(judge(&format!("deleting {name}"), &self.place, &error)),
        }
    }

    fn still_there(&self, name: &Name, advice: &str) -> StoreError {
        StoreError::new(
            Trouble::Away,
            format!("{name} is still in {} after it was deleted{advice}", self.place),
        )
    }
}

/// AWS and Ceph refuse a locked version as they refuse a missing permission. MinIO uses a code that has many other causes, so
/// there the message counts.
fn may_be_object_lock(code: &str, message: &str) -> bool {
    code == "AccessDenied" || code == "InvalidRequest" && message.contains("WORM")
}
