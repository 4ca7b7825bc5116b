//! The check of a segment's columns, which counts use without reading a block: the filter is built again and compared.
//!
//! | the filter | is compared with | if it differs |
//! |---|---|---|
//! | of a segment on this disk | that segment | it is discarded, and built again |
//! | in the archive | the object, in the leader's pass over the archive | it is replaced, here and there |
//! | of a cold segment, on this disk | the archive's, by its head; if that is another one, both with the object | both are replaced |
//!
//! A replacement has the present settings, so all members come to the same file. No failure here is a fault of the segment.

use std::sync::Arc;

use base::threads::behind_others;
use bytes::Bytes;
use store::{
    sealed::{
        ListedSegment,
        search::{Build, Comparison},
    },
    segment::Segment,
    state::State,
};
use types::error::Result;

use crate::archiver::reread::Reread;

/// The filter of one segment.
pub(super) struct Columns {
    pub state: Arc<State>,
    pub listed: Arc<ListedSegment>,
}

impl Columns {
    /// Checks this member's copy, given its verified file or stub.
    pub async fn check_local(&self, segment: Segment, archive: Option<&Reread>) {
        let checked = async {
            let Some(own) = self.own_copy().await? else { return Ok(()) };
            if segment.stub().is_none() {
                if !self.is_same("local", &Arc::new(segment), own).await? {
                    let (state, listed) = (self.state.clone(), self.listed.clone());
                    behind_others(move || state.sealed().search_filters().discard(&listed)).await?;
                }
                return Ok(());
            }
            let Some(archive) = archive else { return Ok(()) };
            if !archive.has_other_filter(&self.listed, &own).await? {
                return Ok(());
            }
            let object = archive.object_of_stub(self.listed.clone()).await?;
            self.is_same("local", &object, own).await?;
            self.is_archived_same(&object, archive).await?;
            self.replace(object, archive).await
        };
        self.log_failure(checked.await);
    }

    /// Checks the archive's copy, given the verified object.
    pub async fn check_archived(&self, object: Arc<Segment>, archive: &Reread) {
        let checked = async {
            if object.edition() != self.listed.edition() || self.is_archived_same(&object, archive).await? {
                return Ok(());
            }
            self.replace(object, archive).await
        };
        self.log_failure(checked.await);
    }

    fn log_failure(&self, checked: Result<()>) {
        if let Err(error) = checked {
            base::info!(segment = %self.listed.summary().id(), %error, "scrub skipped a search filter until its next pass");
        }
    }

    async fn own_copy(&self) -> Result<Option<Bytes>> {
        let (state, listed) = (self.state.clone(), self.listed.clone());
        behind_others(move || state.sealed().search_filters().copy_with_columns(&listed)).await
    }

    async fn is_archived_same(&self, object: &Arc<Segment>, archive: &Reread) -> Result<bool> {
        match archive.filter_with_columns(self.listed.clone()).await? {
            Some(copy) => self.is_same("archive", object, copy).await,
            None => Ok(true),
        }
    }

    async fn is_same(&self, place: &'static str, records: &Arc<Segment>, copy: Bytes) -> Result<bool> {
        let (state, listed, records) = (self.state.clone(), self.listed.clone(), records.clone());
        let compare = move || state.sealed().search_filters().compare(&listed, &records, &copy);
        let comparison = behind_others(compare).await??;
        if comparison == Comparison::Mismatch {
            base::error!(
                place,
                segment = %self.listed.summary().id(),
                "scrub found a search filter that differs from its segment; replacing it. Earlier counts may have been wrong"
            );
        }
        Ok(comparison == Comparison::Same)
    }

    async fn replace(&self, object: Arc<Segment>, archive: &Reread) -> Result<()> {
        let (state, listed) = (self.state.clone(), self.listed.clone());
        let build = move || Build::in_memory(listed, object, state.stream_settings()?.0);
        archive.replace_filter(self.listed.clone(), behind_others(build).await??.into()).await
    }
}
