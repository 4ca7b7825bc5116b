//! Tells which segment an object holds, without an entry.

use types::error::{Code, Result};

use super::Manifest;
use crate::archive::{Cold, ObjectRef, layout, name::Name};

impl Manifest {
    /// Whether the object's own footer says that it is an edition of the segment with this digest.
    #[doc(hidden)]
    pub async fn is_object_of(&self, name: &Name, digest: &[u8; 32]) -> Result<bool> {
        let Some((segment, hash)) = layout::parse_segment_and_hash(name) else { return Ok(false) };
        let epoch = self.epoch.and_earlier().find(|epoch| layout::segments(*epoch) == name.dir());
        let Some(epoch) = epoch else { return Ok(false) };
        let object = ObjectRef { epoch, segment, bytes: self.store.head(name).await?, hash };
        match Cold::open(self.store.clone(), &object, digest).await {
            Err(error) if error.code() == Code::Corrupt => Ok(false),
            opened => opened.map(|_| true),
        }
    }
}
