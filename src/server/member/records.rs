//! Many records from a member, read a page at a time.

use std::vec;

use bytes::Bytes;
use engine::read::{Consistency, Record, Scan};
use types::{Seq, error::Result};

use super::Member;
use crate::api::direct::{self, HistoryPage};

/// The records of [`Member::scan`] or [`Member::history`]. All are as of the first call of [`Records::next`].
#[derive(Debug)]
#[must_use = "nothing is read until `next` is called"]
pub struct Records<'a> {
    member: &'a Member,
    consistency: Consistency,
    /// `None` after the last page.
    next_page: Option<PageRead>,
    page: vec::IntoIter<Record>,
    removed: Vec<Seq>,
}

#[derive(Clone, Debug)]
pub(super) enum PageRead {
    Scan(Scan),
    History { key: Bytes, before: Option<Seq> },
}

impl<'a> Records<'a> {
    pub(super) fn new(member: &'a Member, first_page: PageRead, consistency: Consistency) -> Self {
        Self {
            member,
            consistency,
            next_page: Some(first_page),
            page: Vec::new().into_iter(),
            removed: Vec::new(),
        }
    }

    /// The next record, or `None` after the last. A call that fails or is cancelled skips nothing, and can be repeated.
    ///
    /// A value that was erased or has expired is left out. For a history, [`Records::removed`] then has its position.
    ///
    /// # Errors
    /// As [`Member::get`].
    pub async fn next(&mut self) -> Result<Option<Record>> {
        while self.page.as_slice().is_empty()
            && let Some(read) = self.next_page.clone()
        {
            let consistency = self.consistency;
            let (records, next_page) = match read {
                PageRead::Scan(scan) => {
                    let (records, next) =
                        self.member.read(|app| direct::scan(app, scan, consistency)).await?;
                    (records, next.map(PageRead::Scan))
                }
                PageRead::History { key, before } => {
                    let read = |app| direct::history(app, key.clone(), before, consistency);
                    let HistoryPage { versions, removed, next } = self.member.read(read).await?;
                    self.removed.extend(removed);
                    (versions, next.is_some().then_some(PageRead::History { key, before: next }))
                }
            };
            (self.page, self.next_page) = (records.into_iter(), next_page);
        }
        Ok(self.page.next())
    }

    /// The positions of the erased or expired versions that a history has passed so far, newest first.
    #[must_use]
    pub fn removed(&self) -> &[Seq] {
        &self.removed
    }

    /// All records that are left.
    ///
    /// # Errors
    /// As [`Member::get`].
    pub async fn collect(mut self) -> Result<Vec<Record>> {
        let mut records = Vec::new();
        while let Some(record) = self.next().await? {
            records.push(record);
        }
        Ok(records)
    }
}
