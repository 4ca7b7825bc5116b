//! Asks the store again before an answer counts as damage.
//!
//! A gateway may answer 404 for an object that it cannot reach, and a proxy may cut a range short. So an object is missing only
//! if the listing lacks it too, and too short only if its size says so.

use std::future::Future;

use bytes::Bytes;

use super::{S3Store, retry::BACKOFF};
use crate::archive::{
    layout,
    name::Name,
    store::{Result, StoreError, Trouble},
};

/// Reads of an object about which the store contradicts itself.
const READS_MAX: u32 = 6;

/// An empty directory has an empty listing, so a 404 is about the bucket or the way there.
pub(super) fn of_listing(error: StoreError) -> StoreError {
    match error.trouble() {
        Trouble::NotFound => StoreError::new(
            Trouble::Denied,
            format!("{error}: check storage.s3.endpoint and storage.s3.bucket"),
        ),
        _ => error,
    }
}

fn contradicted(error: &StoreError, by: &str) -> StoreError {
    StoreError::new(Trouble::Away, format!("{error}, but {by}: try again later"))
}

impl S3Store {
    /// Reads an object. [`Trouble::NotFound`] means that the listing lacks the object, too.
    pub(super) async fn confirmed<T, F: Future<Output = Result<T>>>(
        &self,
        name: &Name,
        read: impl Fn() -> F,
    ) -> Result<T> {
        let mut backoff = BACKOFF;
        loop {
            let missing = match Box::pin(read()).await {
                // A search does without its filter.
                Err(error)
                    if error.trouble() == Trouble::NotFound
                        && layout::parse_search_filter(name).is_none() =>
                {
                    error
                }
                result => return result,
            };
            let doubt = match Box::pin(self.is_listed(name)).await {
                Ok(false) => return Err(missing),
                Ok(true) => contradicted(&missing, "the store lists the object"),
                Err(error) if error.trouble() == Trouble::NotFound => of_listing(error),
                Err(error) => return Err(error),
            };
            if backoff.failures() + 1 == READS_MAX {
                return Err(doubt);
            }
            backoff.wait().await;
        }
    }

    /// Reads a range that ends with the byte at `last`. [`Trouble::Broken`] means that the object is shorter.
    pub(super) async fn confirmed_range<F: Future<Output = Result<Bytes>>>(
        &self,
        name: &Name,
        last: u64,
        read: impl Fn() -> F,
    ) -> Result<Bytes> {
        let mut is_retry = false;
        loop {
            match self.confirmed(name, &read).await {
                Err(error)
                    if error.trouble() == Trouble::Broken
                        && last < self.confirmed(name, || self.size(name)).await? =>
                {
                    if std::mem::replace(&mut is_retry, true) {
                        return Err(contradicted(&error, "the object has that range"));
                    }
                }
                result => return result,
            }
        }
    }

    async fn is_listed(&self, name: &Name) -> Result<bool> {
        Ok(self
            .in_time(&format!("listing {name}"), 0, self.names_beginning(name.as_str()))
            .await?
            .contains(name))
    }
}
