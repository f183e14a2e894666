//! Reports that a restore is in progress or a drill, as the meta group's table says, and ends it once everything is merged.

use archive::merges::Merges;
use archive::store::ArchiveStore;
use chassis::Context;
use chassis::problems::ProblemKind;
use cluster::{ClusterArchive, Topology, TopologyWatch};
use model::Failure;

use crate::{ArchiveCommand, ArchiveNode};

const IN_PROGRESS: &str = "a restore is in progress: until a compactor has merged the lost cluster's recent samples, \
                           queries may lack them, and firing alerts are kept for up to an hour; check that a compactor runs, \
                           and wait";

const DRILL: &str = "this cluster was restored as a drill, so it sends no notifications and forwards no samples; if it \
                     replaces the original cluster, run `varve cluster end-drill`";

/// Keeps [`ProblemKind::RestoreInProgress`] and [`ProblemKind::Drill`], and the conditions of the process, equal to the table, from this call on.
pub fn report_restore(topology: &TopologyWatch, context: &Context) {
    let mut topology = topology.subscribe();
    let drill = context.problems.handle(ProblemKind::Drill).logged();
    let restore = context.problems.handle(ProblemKind::RestoreInProgress);
    let conditions = context.conditions.clone();
    let set = move |topology: &Topology| {
        let ClusterArchive { is_restoring, is_drill, .. } = topology.archive;
        conditions.update(|conditions| {
            conditions.is_restoring = is_restoring;
            conditions.has_recovered_partition = topology.has_recovered_partition;
        });
        drill.report(is_drill.then(|| DRILL.to_owned()));
        restore.report(is_restoring.then(|| IN_PROGRESS.to_owned()));
    };
    set(&topology.borrow_and_update());
    let following = async move {
        while topology.changed().await.is_ok() {
            set(&topology.borrow_and_update());
        }
    };
    context.tasks.spawn_until_stopping("report-restore", following);
}

impl ArchiveNode {
    /// Whether this node is the one to notice the end of a restore.
    pub(crate) fn awaits_restore(&self) -> bool {
        self.topology.current().archive.is_restoring && self.meta.leads()
    }

    /// Ends the restore in the table if `store` says that everything is merged.
    pub(crate) async fn end_restore(&self, store: &ArchiveStore) -> Result<(), Failure> {
        let newest = Merges::new(store.clone()).newest().await?;
        if newest.is_some_and(|merge| !merge.is_restoring && merge.lineage == self.writer.lineage())
        {
            self.meta.propose(ArchiveCommand::EndRestore).await?;
        }
        Ok(())
    }
}
