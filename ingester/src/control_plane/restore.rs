//! The first start of a restored cluster, and whether its restore is still in progress.
//!
//! `varve archive restore` leaves a [`PreparedRestore`] in an empty data directory. The node founds the cluster with its own
//! settings, and applies that file before it serves a request or admits another node. Every step can be repeated, and the
//! file is deleted last.
//!
//! The meta group's table says that the restore is in progress, so rulers know it without access to the store. It also says
//! whether the cluster is a drill, so every process knows that before it can evaluate a rule.

mod other_peers;
mod prepared;

use std::sync::Arc;

use archive::restore::first_generation;
use bytes::Bytes;
use cluster::ArchiveLocation;
use cluster::client::records::RECORDS_PARTITION;
use consensus::{FIRST_NODE, NodeIdentity, Storage};
use head::command::{encode_deletes, encode_receipt, encode_record_write};
use model::closed_days::Receipt;
use model::records::RecordWrite;
use model::records::limits::WRITE_BYTES_MAX;
use tracing::info;

use crate::control_plane::opening::{Opened, run_blocking};
use crate::coordination::records::MERGED_PREFIX;
use crate::error::Error;
use crate::level;
use crate::meta::MetaCommand;
use crate::meta::scrapers::ClusterFeature;

pub use self::other_peers::OtherPeers;
pub use self::prepared::PreparedRestore;

impl PreparedRestore {
    /// Gives an empty node the id that the archive expects.
    pub(crate) async fn set_identity(&self, storage: &Storage) -> Result<(), Error> {
        match storage.identity()? {
            None => {
                storage.bootstrap(NodeIdentity { cluster: self.cluster, node: FIRST_NODE }).await?;
            }
            Some(known) if known.cluster == self.cluster => {}
            Some(known) => {
                return Err(
                    self.error(format!("the directory has data of cluster {}", known.cluster))
                );
            }
        }
        Ok(())
    }

    /// Writes everything into the logs, of which this node is still the only voter.
    pub(crate) async fn apply(self, opened: &Opened) -> Result<(), Error> {
        let Opened { meta, partitions, membership, .. } = opened;
        let location =
            self.url.clone().map_or(ArchiveLocation::Node(FIRST_NODE), ArchiveLocation::Url);
        let has_deletes = self.deletes.version > 0;
        let is_drill = self.features.iter().any(|name| name == Self::DRILL);
        let level = match (is_drill, has_deletes) {
            (true, _) => level::DRILLS,
            (false, true) => level::DELETES,
            (false, false) => level::REACH,
        };
        let features = self.features.iter().filter_map(|name| ClusterFeature::named(name));
        let features: Vec<ClusterFeature> = features.collect();
        let level = features.iter().map(|feature| feature.level()).fold(level, u32::max);
        let mut commands = vec![
            MetaCommand::Raise { level, nodes: vec![FIRST_NODE] },
            MetaCommand::BeginRestore { lineage: self.lineage },
            MetaCommand::FoundArchive { location },
        ];
        commands.extend(is_drill.then_some(MetaCommand::SetDrill { is_drill }));
        // A node without peers can have only one replica.
        let replication = self.replication().filter(|_| membership.is_some());
        commands.extend(replication.map(|replication| MetaCommand::Replicate { replication }));
        commands.extend(features.into_iter().map(|feature| MetaCommand::Enable { feature }));
        for command in commands {
            meta.group.execute(command.encode()).await?;
        }
        if has_deletes {
            let (basis, list) =
                (meta.group.machine().table().delete_basis(), Arc::clone(&self.deletes));
            meta.group.execute(MetaCommand::SetDeletes { basis, list }.encode()).await?;
        }
        meta.group.checkpoint().await?;
        // Without it, an empty partition would claim to have all samples.
        let receipt = Receipt {
            merge: self.merge,
            generation: first_generation(self.lineage),
            leaves: self.archived,
            reach_ms: self.reach_ms,
            ..Receipt::default()
        };
        for (id, group) in partitions {
            group.execute(encode_receipt(&receipt).into()).await?;
            // Before the first write, which could otherwise be taken for a deleted sample.
            if has_deletes {
                group.execute(encode_deletes(&self.deletes).into()).await?;
            }
            if *id == RECORDS_PARTITION {
                for write in writes_of(&self.records, self.lineage) {
                    group.execute(encode_record_write(&write).into()).await?;
                }
            }
        }
        info!(cluster = %self.cluster, records = self.records.len(), "started a restored cluster");
        run_blocking(move || self.remove()).await
    }
}

/// Divides records into log entries of the usual size.
fn writes_of(records: &[(String, Bytes)], lineage: u32) -> Vec<RecordWrite> {
    let (mut writes, mut room) = (Vec::<RecordWrite>::new(), 0);
    for record in records {
        let bytes = record.0.len() + record.1.len();
        if bytes >= room {
            writes.push(RecordWrite::default());
            room = WRITE_BYTES_MAX / 2;
        }
        room = room.saturating_sub(bytes);
        if let Some(write) = writes.last_mut() {
            write.puts.push(record.clone());
        }
    }
    // An earlier merge may have left a newer configuration in the archive, which only a user's change may discard.
    if records.iter().any(|(key, _)| key.starts_with(MERGED_PREFIX)) {
        for (number, write) in writes.iter_mut().enumerate() {
            write.puts.push((format!("{MERGED_PREFIX}restore_{lineage}_{number}"), Bytes::new()));
        }
    }
    writes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_records_are_written_in_entries_within_the_limit() {
        let value = Bytes::from(vec![0; 60_000]);
        let records: Vec<_> =
            (0..100).map(|at| (format!("silence/a/{at}"), value.clone())).collect();
        let writes = writes_of(&records, 1);
        assert!(writes.iter().all(|write| write.check_size().is_ok()));
        assert_eq!(writes.into_iter().flat_map(|write| write.puts).collect::<Vec<_>>(), records);
    }
}
