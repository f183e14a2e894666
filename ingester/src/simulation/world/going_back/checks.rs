//! What must hold once a cluster that has gone back in time is left alone.

use std::collections::BTreeMap;
use std::time::Duration;

use archive::copies::{CopyManifest, RecoveryCopies, lineage};
use archive::merges::Merges;
use archive::store::ArchiveStore;
use bytes::Bytes;
use chassis::problems::ProblemKind;
use model::{PartitionId, TimestampMs};

use super::{HOME, Timeline};
use crate::archiving::copies::recovery::log_history;
use crate::coordination::records::MERGED_PREFIX;
use crate::partitions::LocalPartition;
use crate::simulation::records_model::RecordsModel;
use crate::simulation::world::CONVERGENCE_TIMEOUT;
use crate::simulation::world::archived::outside;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What changes only with a merge of orphans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MergeTraces {
    reach_ms: TimestampMs,
    merged_states: usize,
}

impl Timeline<'_, '_> {
    pub(super) fn store(&self) -> ArchiveStore {
        self.world.archive.clone().expect("the cluster has an archive")
    }

    /// Waits until the orphans are merged, the records are as predicted, and the archive has copies of everything.
    pub(super) fn check(&mut self) -> turmoil::Result {
        self.model.merge();
        let deadline = self.world.after(CONVERGENCE_TIMEOUT);
        let traces = loop {
            self.world.pass(POLL_INTERVAL)?;
            let checked = self.check_records().and_then(|()| self.check_copies());
            match checked {
                Ok(traces) => break traces,
                Err(violation) if self.world.sim.elapsed() >= deadline => return Err(violation),
                Err(_) => {}
            }
        };
        self.world.note(&format!("all is merged and copied: {traces:?}"));
        match self.traces.replace(traces).filter(|before| *before != traces) {
            Some(before) => {
                Err(format!("a needless merge has made {traces:?} of {before:?}").into())
            }
            None => Ok(()),
        }
    }

    /// The leader of a partition, and the place of its node.
    fn leader(&self, id: PartitionId) -> turmoil::Result<(usize, LocalPartition)> {
        let leader = self.world.replicas(id).into_iter().find(|(_, local)| local.group.leads());
        Ok(leader.ok_or("a partition has no leader")?)
    }

    fn check_records(&self) -> turmoil::Result {
        if !self.world.is_whole() {
            return Err("the cluster is not whole".into());
        }
        let (node, home) = self.leader(HOME)?;
        let found: BTreeMap<String, Bytes> = home.group.machine().records(|records, _| {
            let covered = records.below("").filter(|it| RecordsModel::covers(&it.key));
            covered.map(|it| (it.key.to_string(), it.value)).collect()
        });
        let expected = self.model.expected();
        let mut keys = found.keys().chain(expected.keys());
        if let Some(key) = keys.find(|key| found.get(*key) != expected.get(*key)) {
            let [found, expected] = [&found, &expected].map(|records| records.get(key));
            return Err(format!("the record {key} is {found:?} instead of {expected:?}").into());
        }
        let asks = self.ingester(node)?.node().context.problems.has(ProblemKind::ConfigInvalid);
        match (asks, self.model.has_unread()) {
            (false, true) => Err("the status does not ask for the secrets key".into()),
            (true, false) => Err("the status reports an orphan that is merged".into()),
            _ => Ok(()),
        }
    }

    fn check_copies(&self) -> turmoil::Result<MergeTraces> {
        let copies = RecoveryCopies::new(self.store());
        let (_, home) = self.leader(HOME)?;
        let stored = outside(copies.newest_state())?.ok_or("the state has no copy")?.state;
        let term = log_history(&home).end().map(|end| end.term);
        let is_copied = home.group.machine().records(|records, _| {
            let mut current = records.below("").filter(|it| !it.key.starts_with("leader/"));
            let mut copied = stored.revisions.keys();
            current.all(|it| Some(it.revision) <= stored.revision)
                && copied.all(|key| records.get(key).is_some())
        });
        if stored.history.end().map(|end| end.term) != term || !is_copied {
            return Err("the state is not copied".into());
        }
        let inventory = outside(copies.inventory())?;
        let merge = outside(Merges::new(self.store()).newest())?.unwrap_or_default();
        if inventory.orphans().next().is_some() || merge.is_restoring {
            return Err("the orphans of samples are not merged".into());
        }
        let partitions = self.world.table().partitions;
        let own = |it: &&CopyManifest| lineage(it.log.generation) == merge.lineage && it.entry > 0;
        let manifests: BTreeMap<_, _> =
            inventory.manifests.iter().filter(own).map(|it| (it.log.partition, it)).collect();
        if manifests.keys().any(|id| partitions.iter().all(|it| it.id != *id)) {
            return Err("the copies of a lost partition are no orphans".into());
        }
        for id in partitions.iter().map(|partition| partition.id) {
            let (_, leader) = self.leader(id)?;
            let applied = leader.group.machine().applied();
            let is_copied = manifests.get(&id).map_or(applied == 0, |manifest| {
                manifest.position.is_some_and(|it| log_history(&leader).contains(it))
                    && manifest.entry == applied
            });
            if !is_copied {
                return Err(format!("partition {} is not copied", id.0).into());
            }
        }
        let markers = stored.revisions.keys().filter_map(|key| key.strip_prefix(MERGED_PREFIX));
        let merged_states = markers.filter(|name| !name.starts_with("secrets")).count();
        Ok(MergeTraces { reach_ms: merge.reach_ms, merged_states })
    }
}
