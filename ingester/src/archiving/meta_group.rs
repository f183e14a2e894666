//! The meta group, as far as the archive's life cycle uses it.

use std::sync::Arc;

use async_trait::async_trait;
use cluster::overview::Overview;
use cluster_archive::{ArchiveCommand, MetaGroup};
use consensus::GroupError;
use model::deletes::DeleteList;
use model::{Failure, FailureKind};
use uuid::Uuid;

use crate::control_plane::membership::ClusterMembership;
use crate::level::{self, NotRaised};
use crate::meta::{MetaCommand, MetaReply};
use crate::status::NodeStatus;

#[derive(Debug)]
pub(crate) struct LocalMetaGroup {
    pub(crate) node: u64,
    pub(crate) status: NodeStatus,
    pub(crate) membership: Option<Arc<ClusterMembership>>,
}

#[async_trait]
impl MetaGroup for LocalMetaGroup {
    fn cluster_id(&self) -> Uuid {
        Uuid::from_bytes(self.status.meta.group.machine().cluster())
    }

    fn deletes(&self) -> Arc<DeleteList> {
        self.status.meta.group.machine().deletes()
    }

    fn leads(&self) -> bool {
        self.status.meta.group.leads() && !self.status.is_lost()
    }

    async fn ensure_leads(&self) -> Result<bool, Failure> {
        if !self.leads() {
            return Ok(false);
        }
        self.status.meta.group.ensure_linearizable().await.map(|()| true).map_err(no_leader)
    }

    async fn confirmed_partitions(&self) -> Result<Vec<u32>, Failure> {
        self.status.meta.confirmed_partitions().await.map_err(|error| {
            let text = format!("cannot confirm the list of partitions: {error}; please retry");
            Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text)
        })
    }

    async fn propose(&self, command: ArchiveCommand) -> Result<bool, Failure> {
        let command = match command {
            ArchiveCommand::Found(location) => {
                begin_level(&self.status, level::ARCHIVE).await?;
                MetaCommand::FoundArchive { location }
            }
            ArchiveCommand::Move { url } => MetaCommand::MoveArchive { url },
            ArchiveCommand::Switch { version } => MetaCommand::SwitchArchive { version },
            ArchiveCommand::Return { version } => {
                MetaCommand::ReturnArchive { version, node: self.node }
            }
            ArchiveCommand::Release => {
                begin_level(&self.status, level::LOCAL_ARCHIVE).await?;
                MetaCommand::ReleaseArchive
            }
            ArchiveCommand::GiveUp { version } => MetaCommand::GiveUpArchive { version },
            ArchiveCommand::EndRestore => MetaCommand::EndRestore,
        };
        Ok(self.status.meta.propose(&command).await? == MetaReply::Changed)
    }

    async fn allow_return(&self) -> Result<(), Failure> {
        begin_level(&self.status, level::LOCAL_ARCHIVE).await
    }

    async fn store_table(&self) -> Result<(), Failure> {
        let group = &self.status.meta.group;
        if group.machine().stored_epoch() >= group.machine().table().epoch {
            return Ok(());
        }
        group.checkpoint().await.map_err(|error| {
            Failure::new(FailureKind::Unavailable, "err-varve-storage", error.to_string())
        })
    }

    async fn overview(&self) -> Overview {
        self.status.overview().await
    }

    async fn address(&self) -> Option<String> {
        self.membership.as_ref()?.address().await
    }
}

pub(super) async fn begin_level(status: &NodeStatus, level: u32) -> Result<(), Failure> {
    Box::pin(status.begin_level(level)).await.map_err(|error| match error {
        NotRaised::Refused(failure) => failure,
        NotRaised::Group(error) => no_leader(error),
    })
}

pub(super) fn no_leader(error: GroupError) -> Failure {
    Failure::new(FailureKind::Unavailable, "err-varve-no-leader", error.to_string())
}
