//! What the table says of the cluster's archive: where it is, and where it is being copied to.
//!
//! Whoever has been told of a place proposes it, and the first one counts. From then on only a move changes it, in two
//! steps: the table has the new place from the beginning, so any node can go on with the copy, and the archive is there
//! from the second one on.

use archive::restore::first_generation;
use cluster::{ArchiveLocation, ClusterArchive};
use cluster_archive::ABANDONED;
use model::codec::{CodecError, FieldReader};

use super::change::Change;
use super::table::{Duty, Table, put_text, take_text};
use crate::level;

/// Recoveries that are remembered. The store has heard of the last one but a few.
const FORMER_CLUSTERS_MAX: usize = 16;

const NOWHERE: u8 = 0;
const AT_URL: u8 = 1;
const ON_NODE: u8 = 2;
const RELEASED_ON_NODE: u8 = 3;

impl Table {
    /// The cluster has an archive there, unless it has one already.
    pub(super) fn found_archive(&mut self, location: ArchiveLocation) -> Change {
        if self.level < level::ARCHIVE || self.archive.location.is_some() {
            return Change::None;
        }
        self.archive.location = Some(location);
        self.change_archive()
    }

    /// The archive is to be copied to `url`, or to stay where it is.
    pub(super) fn move_archive(&mut self, url: Option<String>) -> Change {
        if self.archive.location.is_none() || self.archive.moves_to == url {
            return Change::None;
        }
        self.archive.moves_to = url;
        self.change_archive()
    }

    /// Everything is copied, by the move that began with this `version`.
    pub(super) fn switch_archive(&mut self, version: u64) -> Change {
        if self.archive.version != version {
            return Change::None;
        }
        let Some(url) = self.archive.moves_to.take() else { return Change::None };
        self.place_archive(Some(ArchiveLocation::Url(url)))
    }

    /// The directory of `node` has the archive as it was at this `version`.
    pub(super) fn return_archive(&mut self, version: u64, node: u64) -> Change {
        if self.level < level::LOCAL_ARCHIVE || self.archive.version != version {
            return Change::None;
        }
        self.place_archive(Some(ArchiveLocation::Node(node)))
    }

    /// Nodes no longer keep expired samples for the archive in the directory of a node. If that node has left, the archive is
    /// abandoned.
    pub(super) fn release_archive(&mut self) -> Change {
        let Some(ArchiveLocation::Node(node)) = self.archive.location else { return Change::None };
        let has_left = self.node(node).is_some_and(|known| known.duty == Duty::Gone);
        if self.level < level::LOCAL_ARCHIVE || (self.archive.is_released && !has_left) {
            return Change::None;
        }
        if has_left {
            let archive = &mut self.archive;
            (archive.location, archive.moves_to, archive.is_restoring) =
                (Some(ABANDONED), None, false);
        }
        self.archive.is_released = true;
        self.change_archive()
    }

    fn place_archive(&mut self, location: Option<ArchiveLocation>) -> Change {
        let archive = &mut self.archive;
        (archive.location, archive.moves_to, archive.is_released) = (location, None, false);
        self.change_archive()
    }

    /// Nothing was ever brought to the archive, which was at its place since this `version`. There is none from now on.
    pub(super) fn give_up_archive(&mut self, version: u64) -> Change {
        if self.archive.version != version || self.archive.location.is_none() {
            return Change::None;
        }
        self.place_archive(None)
    }

    /// The cluster has another id from now on. The archive's store knows the one from `before`.
    pub(super) fn keep_archive_of(&mut self, before: [u8; 16]) {
        let known = &mut self.archive.former_clusters;
        if self.archive.location.is_none() || known.contains(&before) {
            return;
        }
        if known.len() == FORMER_CLUSTERS_MAX {
            known.remove(0);
        }
        known.push(before);
        self.archive.version += 1;
    }

    /// Moves all generations into `lineage`, so that no receipt of the lost cluster counts for this one.
    pub(super) fn begin_restore(&mut self, lineage: u32) -> Change {
        let first = first_generation(lineage);
        if self.level < level::REACH || self.partitions.iter().any(|it| it.generation >= first) {
            return Change::None;
        }
        self.partitions.iter_mut().for_each(|partition| partition.generation = first);
        self.archive.is_restoring = true;
        self.archive.version += 1;
        Change::RoutingTable
    }

    pub(super) fn end_restore(&mut self) -> Change {
        if std::mem::take(&mut self.archive.is_restoring) {
            self.change_archive()
        } else {
            Change::None
        }
    }

    pub(super) const fn set_drill(&mut self, is_drill: bool) -> Change {
        if self.level < level::DRILLS || self.archive.is_drill == is_drill {
            return Change::None;
        }
        self.archive.is_drill = is_drill;
        self.change_archive()
    }

    const fn change_archive(&mut self) -> Change {
        self.archive.version += 1;
        Change::Topology
    }
}

pub(super) fn put_archive(out: &mut Vec<u8>, archive: &ClusterArchive) {
    out.extend_from_slice(&archive.version.to_le_bytes());
    match &archive.location {
        None => out.push(NOWHERE),
        Some(ArchiveLocation::Node(node)) if archive.is_released => {
            out.push(RELEASED_ON_NODE);
            out.extend_from_slice(&node.to_le_bytes());
        }
        Some(location) => put_location(out, location),
    }
    put_text(out, archive.moves_to.as_deref().unwrap_or_default());
    out.extend_from_slice(&super::count16(archive.former_clusters.len()));
    archive.former_clusters.iter().for_each(|cluster| out.extend_from_slice(cluster));
}

pub(super) fn take_archive(fields: &mut FieldReader<'_>) -> Result<ClusterArchive, CodecError> {
    Ok(ClusterArchive {
        version: fields.u64()?,
        is_released: fields.0.first() == Some(&RELEASED_ON_NODE),
        location: take_location(fields)?,
        moves_to: take_url(fields)?,
        former_clusters: (0..fields.u16()?).map(|_| fields.take()).collect::<Result<_, _>>()?,
        is_restoring: false,
        is_drill: false,
    })
}

pub(super) fn put_location(out: &mut Vec<u8>, location: &ArchiveLocation) {
    match location {
        ArchiveLocation::Url(url) => {
            out.push(AT_URL);
            put_text(out, url);
        }
        ArchiveLocation::Node(node) => {
            out.push(ON_NODE);
            out.extend_from_slice(&node.to_le_bytes());
        }
    }
}

pub(super) fn take_location(
    fields: &mut FieldReader<'_>,
) -> Result<Option<ArchiveLocation>, CodecError> {
    let [kind] = fields.take()?;
    Ok(match kind {
        NOWHERE => None,
        AT_URL => Some(ArchiveLocation::Url(take_text(fields)?)),
        ON_NODE | RELEASED_ON_NODE => Some(ArchiveLocation::Node(fields.u64()?)),
        kind => return Err(CodecError::Kind(kind)),
    })
}

/// A URL, which is nowhere empty.
pub(super) fn take_url(fields: &mut FieldReader<'_>) -> Result<Option<String>, CodecError> {
    Ok(Some(take_text(fields)?).filter(|url| !url.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::change::change;
    use crate::meta::{MetaCommand, MetaReply};

    fn url(text: &str) -> ArchiveLocation {
        ArchiveLocation::Url(text.to_owned())
    }

    /// Has the table, and one that was written and read, execute a command.
    fn told(table: &mut Table, command: &MetaCommand) -> bool {
        let read = MetaCommand::decode(&command.encode()).unwrap();
        assert_eq!(read, *command);
        let has_changed = change(table, read) == MetaReply::Changed;
        let key = [0x10; 9];
        assert_eq!(Table::decode(&key, &table.encode(&key)).unwrap(), *table);
        has_changed
    }

    #[test]
    fn the_first_place_counts_and_only_a_move_changes_it() {
        let mut table = Table::default();
        let found = |location| MetaCommand::FoundArchive { location };
        let to = |url: &str| MetaCommand::MoveArchive { url: Some(url.to_owned()) };
        assert!(!told(&mut table, &found(ArchiveLocation::Node(1))), "others may not know it");
        table.level = level::ARCHIVE;
        assert!(!told(&mut table, &to("s3://b")), "there is nothing to move");
        assert!(told(&mut table, &found(ArchiveLocation::Node(1))));
        assert!(!told(&mut table, &found(url("s3://a"))));
        assert!(told(&mut table, &to("s3://b")));
        let first = table.archive.version;
        assert!(told(&mut table, &to("s3://c")), "somebody knows a better place");
        assert!(!told(&mut table, &MetaCommand::SwitchArchive { version: first }));
        assert!(told(&mut table, &MetaCommand::MoveArchive { url: None }));
        let version = table.archive.version;
        assert!(!told(&mut table, &MetaCommand::SwitchArchive { version }), "it was called off");
        assert!(told(&mut table, &to("s3://b")));
        let version = table.archive.version;
        assert!(told(&mut table, &MetaCommand::SwitchArchive { version }));
        assert!(!told(&mut table, &MetaCommand::SwitchArchive { version }));
        assert_eq!(table.archive.location, Some(url("s3://b")));
        assert!(!told(&mut table, &MetaCommand::GiveUpArchive { version }), "it is elsewhere now");
        let version = table.archive.version;
        assert!(told(&mut table, &MetaCommand::GiveUpArchive { version }));
        assert!(told(&mut table, &found(url("s3://a"))));
    }

    #[test]
    fn a_release_ends_when_the_archive_moves_and_a_move_can_return_to_a_node() {
        let mut table = Table { level: level::LOCAL_ARCHIVE, ..Table::default() };
        told(&mut table, &MetaCommand::FoundArchive { location: ArchiveLocation::Node(1) });
        assert!(told(&mut table, &MetaCommand::ReleaseArchive) && table.archive.is_released);
        told(&mut table, &MetaCommand::MoveArchive { url: Some("s3://a".to_owned()) });
        let version = table.archive.version;
        assert!(told(&mut table, &MetaCommand::SwitchArchive { version }));
        assert!(!told(&mut table, &MetaCommand::ReleaseArchive) && !table.archive.is_released);
        assert!(!told(&mut table, &MetaCommand::ReturnArchive { version, node: 1 }));
        assert!(told(&mut table, &MetaCommand::ReturnArchive { version: version + 1, node: 1 }));
        assert_eq!(table.archive.location, Some(ArchiveLocation::Node(1)));
    }

    #[test]
    fn a_restored_cluster_uses_no_generation_again_even_after_a_split() {
        let (mut table, level) = (Table::default(), level::REACH);
        told(
            &mut table,
            &MetaCommand::Bootstrap { cluster: [1; 16], placement: vec![vec![1]], level },
        );
        told(&mut table, &MetaCommand::Raise { level, nodes: vec![1] });
        assert!(told(&mut table, &MetaCommand::BeginRestore { lineage: 2 }));
        assert!(told(&mut table, &MetaCommand::EndRestore));
        assert!(!told(&mut table, &MetaCommand::BeginRestore { lineage: 2 }));
        told(&mut table, &MetaCommand::Split { partition: model::PartitionId(0), nodes: vec![1] });
        let generations: Vec<_> = table.partitions.iter().map(|it| it.generation).collect();
        assert_eq!(generations, [0x2_0000_0001; 2]);
    }

    #[test]
    fn a_drill_is_stored_until_it_is_ended() {
        let mut table = Table { level: level::DRILLS, ..Table::default() };
        let changes = [true, true, false, false]
            .map(|is_drill| told(&mut table, &MetaCommand::SetDrill { is_drill }));
        assert_eq!(changes, [true, false, true, false]);
    }

    #[test]
    fn a_recovered_cluster_knows_under_which_ids_it_had_its_archive() {
        let mut table = Table { cluster: [1; 16], level: level::ARCHIVE, ..Table::default() };
        let survive = |id: u8| MetaCommand::Survive { cluster: [id; 16], node: 1 };
        told(&mut table, &survive(2));
        assert_eq!(table.archive, ClusterArchive::default());
        told(&mut table, &MetaCommand::FoundArchive { location: url("s3://a") });
        for id in 3..30 {
            told(&mut table, &survive(id));
        }
        let former = &table.archive.former_clusters;
        assert_eq!((former.len(), former.last()), (FORMER_CLUSTERS_MAX, Some(&[28; 16])));
    }
}
