//! Where else a segment is: at the other members, and in the archive.

use std::{path::Path, sync::Arc};

use base::env::{File, Network};
use futures_util::future::BoxFuture;
use store::segment::SegmentSummary;
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::{
    from_archive::FromArchive,
    from_member::{Download, look_up},
    repair::{SegmentSource, Sources},
};
use crate::{cluster::peer::Peer, raft::Consensus};

/// The other members of the cluster, and the archive.
#[must_use]
pub fn members_and_archive(
    consensus: Consensus,
    network: Arc<dyn Network>,
    archive: Option<FromArchive>,
) -> Sources {
    Box::new(move || {
        let others = consensus.positions().members.into_iter().filter(|(id, _)| *id != consensus.id());
        let source = |(id, member): (NodeId, crate::raft::Member)| -> Box<dyn SegmentSource> {
            Box::new(OtherMember { network: network.clone(), id, address: member.raft_addr })
        };
        let archive = archive.clone().map(|archive| Box::new(archive) as Box<dyn SegmentSource>);
        others.map(source).chain(archive).collect()
    })
}

impl SegmentSource for FromArchive {
    fn name(&self) -> String {
        format!("the archive in {}", self.place())
    }

    fn is_archive(&self) -> bool {
        true
    }

    fn fetch<'a>(
        &'a self,
        wanted: &'a SegmentSummary,
        file: &'a Arc<dyn File>,
        _path: &'a Path,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(FromArchive::fetch(self, wanted.id(), &wanted.digest, file.clone()))
    }
}

struct OtherMember {
    network: Arc<dyn Network>,
    id: NodeId,
    address: String,
}

impl SegmentSource for OtherMember {
    fn name(&self) -> String {
        format!("member {} at {:?}", self.id, self.address)
    }

    fn fetch<'a>(
        &'a self,
        wanted: &'a SegmentSummary,
        file: &'a Arc<dyn File>,
        path: &'a Path,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let member = Peer { network: &*self.network, id: self.id, address: &self.address };
            let listed = look_up(member, wanted.id()).await?;
            if listed.digest != wanted.digest {
                return Err(Error::new(Code::Corrupt, "its copy of the segment does not match"));
            }
            Download::urgent(member, wanted.id(), listed.file_bytes).write_to(&**file, path).await
        })
    }
}
