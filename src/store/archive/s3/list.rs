//! Names in a bucket, a page at a time.
//!
//! A page without anything on it may have more behind it, as where objects were removed in great number: then the
//! store's own token leads on. This module does not believe that names come in order, or that an end is one.

use super::S3Store;
use crate::archive::{
    name::Name,
    store::{PAGE_NAMES_MAX, Page, Result, StoreError, Trouble},
};

impl S3Store {
    pub(super) async fn page(&self, dir: &str, after: Option<&str>) -> Result<Page> {
        let slash = if dir.is_empty() { "" } else { "/" };
        let start = self.key(&format!("{dir}{slash}"));
        let doing = format!("listing {dir:?}");
        let broken = |what: &str| {
            let what = format!(
                "{doing} in {} returned {what}: the store's listing is not S3-compatible",
                self.place
            );
            StoreError::new(Trouble::Denied, what)
        };
        let mut token = None;
        loop {
            let request =
                self.client().list_objects_v2().bucket(&self.options.bucket).prefix(&start).delimiter("/");
            let request = request.max_keys(PAGE_NAMES_MAX as i32).set_continuation_token(token.clone());
            let request = request.set_start_after(after.map(|after| format!("{start}{after}")));
            let request = request.customize().config_override(self.timed_to_answer());
            let answer = self.ask(&doing, request.send()).await.map_err(super::confirm::of_listing)?;
            let keys = answer.contents().iter().filter_map(|object| object.key());
            let dirs = answer.common_prefixes().iter().filter_map(|prefix| prefix.prefix());
            if keys.clone().count() + dirs.clone().count() > PAGE_NAMES_MAX {
                return Err(broken("more names than requested"));
            }
            let mut names = Vec::new();
            let mut last = after.map(str::to_owned);
            for key in keys {
                let key = key.strip_prefix(&start).ok_or_else(|| broken("a name from another directory"))?;
                if last.as_deref().is_some_and(|last| key <= last) {
                    return Err(broken("names out of order"));
                }
                last = Some(key.to_owned());
                names.extend(Name::parse(&format!("{dir}{slash}{key}")).filter(|name| name.dir() == dir));
            }
            if answer.is_truncated() != Some(true) {
                return Ok(Page { names, next: None });
            }
            // Behind all that a directory holds.
            let behind = |dir: &str| dir.strip_prefix(&start).map(|dir| format!("{dir}\u{10ffff}"));
            let next = dirs.filter_map(behind).chain(last).max();
            if next.as_deref() > after {
                return Ok(Page { names, next });
            }
            let further = answer.next_continuation_token().map(str::to_owned);
            if further.is_none() || further == token {
                return Err(broken("a truncated page without a new continuation token"));
            }
            token = further;
        }
    }

    /// The few names that begin with `start` and lie in its directory, from all pages.
    pub(super) async fn names_beginning(&self, start: &str) -> Result<Vec<Name>> {
        let (doing, root) = (format!("listing {start}"), self.key(""));
        let (mut names, mut token) = (Vec::new(), None);
        loop {
            let request =
                self.client().list_objects_v2().bucket(&self.options.bucket).prefix(self.key(start));
            let request = request.delimiter("/").set_continuation_token(token.clone());
            let request = request.customize().config_override(self.timed_to_answer());
            let answer = self.ask(&doing, request.send()).await?;
            let listed = answer.contents().iter().filter_map(|object| object.key()?.strip_prefix(&root));
            names.extend(listed.filter(|name| name.starts_with(start)).filter_map(Name::parse));
            if answer.is_truncated() != Some(true) {
                return Ok(names);
            }
            if answer.next_continuation_token.is_none() || answer.next_continuation_token == token {
                let what = format!(
                    "{doing} in {} does not end: the store's listing is not S3-compatible",
                    self.place
                );
                return Err(StoreError::new(Trouble::Denied, what));
            }
            token = answer.next_continuation_token;
        }
    }
}
