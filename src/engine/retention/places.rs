//! Clears the places to which this member has archived before.
//!
//! ```text
//! an old object in the data directory ─► its replacement in the current archive: download, verified ─► delete
//! anywhere else, or in doubt          ─► an error that names it
//! ```

use store::archive::name::Name;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::segment::Rewriter;
use crate::archiver::former::Former;

impl Rewriter {
    /// Succeeds once no former archive holds an earlier edition of a segment than this member. One failure holds up nothing else.
    pub async fn clear_former_places(&self) -> Result<()> {
        let mut result = Ok(());
        for former in self.former.look(self.archive.as_deref()).await? {
            result = result.and(async { self.clear_former(&former?).await }.await);
        }
        result
    }

    async fn clear_former(&self, former: &Former) -> Result<()> {
        self.former.begin_to_clear(former, self.archive.is_some()).await?;
        let mut result = Ok(());
        for (id, names) in &former.leftovers {
            result = result.and(self.delete_replaced(former, *id, names).await);
        }
        result
    }

    /// The former archive may hold the last copy of the records that are kept.
    async fn delete_replaced(&self, former: &Former, id: SegmentId, names: &[Name]) -> Result<()> {
        let (archive, listed) = (self.archive()?, self.listed(id)?);
        if self.retainer.restore_notice_until_ms(&*self.retainer.state().await?)?.is_some() {
            return Err(Error::new(
                Code::Unavailable,
                "old objects in a former archive are kept during the notice period after a restore",
            ));
        }
        self.former.check_is_ours(former, &listed, names).await?;
        let check_replacement = async {
            let (entry, edition) = archive.entry(&listed).await?;
            if edition < Some(listed.edition()) {
                return Err(Error::new(Code::Unavailable, "the leader has not uploaded it yet"));
            }
            self.unlawful(&*archive.fetch(&listed, entry.object).await?).await?.map_or(Ok(()), Err)
        };
        check_replacement.await.map_err(|error| {
            let (paths, why) = (Vec::from_iter(names.iter().map(|name| former.path(name))), error.message());
            let what = format!("{} stays until the archive has its replacement: {why}", paths.join(", "));
            Error::new(Code::Unavailable, what)
        })?;
        former.delete(id, names).await
    }
}
