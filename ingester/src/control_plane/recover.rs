//! `varve recover`: says what of a folder is damaged, and cuts it off when told to.
//!
//! A cut loses what it says and nothing else. What lost entries have stored or promised beside the log is void: the
//! next start deletes the chunks that they sealed, and raises the partition's generation before it takes a write.
//!
//! [`survive`] has the node go on without the others, when most of them are lost for good.

mod alone;
mod gone;
mod losses;
mod records;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use consensus::repair::{
    self, Damage, LogCut, OfflineLog, OfflineStorage, ReplicaHealth, SalvagedLog,
};
use consensus::storage::log::{LogStore, Mark};
use consensus::{FIRST_NODE, GroupId, NodeIdentity};
use head::{Head, HeadError, delete_sealed_after};
use model::PartitionId;
use model::storage::{Column, StateStore, StorageError};

use crate::error::Error;
use crate::meta::read_table;
use crate::status::removal_marker::RemovalMarker;

pub(crate) use gone::lacks_nothing;

/// Cuts of one replica before giving up; each repairs one damage, and there are few kinds.
const CUTS_MAX: usize = 8;

/// What was found, and what was done about it.
#[derive(Debug)]
pub struct Recovery {
    lines: Vec<String>,
    damaged: usize,
    cut: bool,
    /// Something is damaged that no cut repairs.
    is_beyond: bool,
    /// Why a file with samples cannot be read. That does not prevent a start.
    unreadable_samples: Option<String>,
    /// If the raft log lacks writes that were damaged: the groups of which there are later ones.
    gone_on: Option<BTreeSet<GroupId>>,
    remedy: Remedy,
}

/// What is to be done with a folder, besides cutting off what is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    /// Nothing.
    Cut,
    /// The node is to go on without the others.
    GoAlone,
}

/// Looks through the folder of a node that is not running. Changes something only if `apply`.
///
/// # Errors
/// When the folder is in use or cannot be read at all, and when `apply` would have a cluster of several
/// nodes lose what it has acknowledged.
pub fn recover(storage_path: &Path, apply: bool) -> Result<Recovery, Error> {
    look_through(storage_path, apply, Remedy::Cut)
}

/// As [`recover`], for what is left of a cluster whose other nodes are lost for good: the node keeps what
/// its folder has, and others may join it. Changes something only if `apply`.
///
/// # Errors
/// When the folder is in use or cannot be read at all.
pub fn survive(storage_path: &Path, apply: bool) -> Result<Recovery, Error> {
    look_through(storage_path, apply, Remedy::GoAlone)
}

fn look_through(storage_path: &Path, apply: bool, remedy: Remedy) -> Result<Recovery, Error> {
    let Some(storage) = OfflineStorage::find(storage_path) else {
        return Err(Error::NoStorage { path: storage_path.to_owned() });
    };
    // Damage that hides the answer also prevents every truncation. Other errors may be transient.
    let unless_damage =
        |error: StorageError| if error.is_damage() { Ok(false) } else { Err(error) };
    if apply && remedy == Remedy::Cut && has_others(&storage).or_else(unless_damage)? {
        let place = storage_path.display();
        return Err(Error::Cluster(format!(
            "the node of {place} shares its partitions with other nodes: truncating its log would discard what it \
             has acknowledged to them. Nothing was changed; move the directory away and start the node again, which \
             then joins as a new node and replicates all data from the others"
        )));
    }
    let mut recovery = Recovery {
        lines: Vec::new(),
        damaged: 0,
        cut: apply,
        is_beyond: false,
        unreadable_samples: None,
        gone_on: None,
        remedy,
    };
    match recovery.examine(&storage, storage_path) {
        Err(error) if error.is_damage() => recovery.give_up(&what_is_wrong(&error)),
        examined => examined?,
    }
    if apply && recovery.damaged > 0 && !recovery.is_beyond {
        // Nobody is told that the node can be started before it has been seen.
        let again = look_through(storage_path, false, Remedy::Cut)?;
        if again.damaged > 0 {
            recovery.lines.extend(again.lines);
            recovery.give_up("truncation did not remove all damage");
        }
    }
    Ok(recovery)
}

impl Recovery {
    fn examine(&mut self, storage: &OfflineStorage, path: &Path) -> Result<(), StorageError> {
        // Before anything is cut from the log: without its checkpoints it leads nowhere.
        let state = storage.open_state()?;
        let log = self.open_log(storage, &*state)?;
        if repair::log_is_lost(&*log, &*state)? {
            self.give_up("the raft log has no replicas, although the state store has checkpoints");
            return Ok(());
        }
        let identity = NodeIdentity::load(&*log)?;
        let removal = identity.map(|it| RemovalMarker::new(path, it.cluster));
        for group in log.groups()? {
            if group != GroupId::NODE {
                self.look(&*log, &state, group)?;
            }
        }
        self.look_for_gone(&*log, &*state)?;
        self.verify_samples(&*state)?;
        let may_go_on = !self.is_beyond && (self.cut || self.damaged == 0);
        if self.remedy == Remedy::GoAlone && may_go_on {
            alone::go_on(&*log, &*state, self.cut, removal.as_ref(), &mut self.lines)?;
        }
        if self.cut {
            log.flush()?;
        }
        Ok(())
    }

    /// The raft log without the writes that are damaged in its files.
    fn open_log(
        &mut self,
        storage: &OfflineStorage,
        state: &dyn StateStore,
    ) -> Result<Arc<dyn LogStore>, StorageError> {
        let SalvagedLog { log, reason, gone_on } = match storage.open_log(self.cut)? {
            OfflineLog::Whole { log, dropped } => {
                let dropped = dropped.map(|torn| format!("never acknowledged, dropped: {torn}"));
                self.lines.extend(dropped);
                return Ok(log);
            }
            OfflineLog::Salvaged(salvaged) => salvaged,
        };
        self.damaged += 1;
        self.gone_on = Some(gone_on);
        self.lines.push(format!("a part of the raft log cannot be read: {reason}"));
        records::restore(&*log, state)?;
        // What was lost of whom is not known, unless others follow it.
        repair::mark_all_cut(&*log)?;
        Ok(log)
    }

    fn look(
        &mut self,
        log: &dyn LogStore,
        state: &Arc<dyn StateStore>,
        group: GroupId,
    ) -> Result<(), StorageError> {
        for cuts in 0..CUTS_MAX {
            let mut health = repair::inspect(log, &**state, group)?;
            if health.damage.is_none() {
                health.damage = restore_fault(&health, state)?;
            }
            self.lines.push(health.to_string());
            let Some(damage) = health.damage.clone() else {
                let may_lack_more = |gone_on: &BTreeSet<_>| cuts == 0 && !gone_on.contains(&group);
                if self.gone_on.as_ref().is_some_and(may_lack_more) {
                    let next = health.last_index().map_or(0, |last| last + 1);
                    let lost =
                        format!("entries of {group} from {next} on, if there were any, are lost");
                    self.lines.push(format!("  {}: {lost}", will_cut(self.cut)));
                }
                if self.cut && log.mark(group, Mark::Cut)?.is_some() {
                    // The next start does so, too. But should a file be unreadable, this is the place to say so.
                    delete_sealed_after(&**state, health.state_id, health.last_index())?;
                }
                return Ok(());
            };
            let cut = LogCut::of(&health, &damage);
            if cut.is_reset && group.partition == GroupId::META_PARTITION {
                self.give_up("  the meta group cannot be truncated there");
                return Ok(());
            }
            self.damaged += 1;
            self.lines.push(format!("  {}: {}", will_cut(self.cut), cut.lost));
            if !self.cut {
                return Ok(());
            }
            cut.make(&health, log, &**state)?;
        }
        Ok(())
    }

    /// Has replicas begin anew of which nothing is left.
    fn look_for_gone(
        &mut self,
        log: &dyn LogStore,
        state: &dyn StateStore,
    ) -> Result<(), StorageError> {
        for group in gone::gone(log, state)? {
            self.damaged += 1;
            self.lines.push(format!("{group}: it is missing"));
            self.lines.push(format!("  {}: all of {group}", will_cut(self.cut)));
            if self.cut {
                repair::begin_anew(log, group)?;
            }
        }
        Ok(())
    }

    /// Reads all chunks and blocks, which a start does not.
    fn verify_samples(&mut self, state: &dyn StateStore) -> Result<(), StorageError> {
        match state.scan(Column::Chunks, &[], &[u8::MAX], &mut |_, _| ControlFlow::Continue(())) {
            Err(error) if error.is_damage() => {
                self.unreadable_samples = Some(what_is_wrong(&error));
                Ok(())
            }
            scanned => scanned,
        }
    }

    /// There is a damage that no cut repairs.
    fn give_up(&mut self, what: &str) {
        self.damaged += 1;
        self.is_beyond = true;
        self.lines.push(format!("{what}: restore the directory from a backup"));
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in self.lines.iter().chain(&self.unreadable_samples) {
            writeln!(f, "{line}")?;
        }
        if self.is_beyond {
            return write!(
                f,
                "the node cannot be started from this directory; when other nodes lead every partition without it \
                 (`varve cluster status`), move the directory away and start the node again, which then joins as a \
                 new node and replicates all data from them"
            );
        }
        if self.remedy == Remedy::GoAlone {
            return match self.cut {
                true => {
                    write!(
                        f,
                        "the node can be started, and others can join it with empty directories; move their old \
                         directories aside, because these may have samples that this node lacks"
                    )
                }
                false => write!(f, "nothing was changed; --apply makes the node continue alone"),
            };
        }
        match (self.damaged, self.cut) {
            (0, _) if self.unreadable_samples.is_some() => write!(
                f,
                "the node can be started, but queries of the corrupted samples fail, and --apply cannot repair \
                 them: restore the directory from a backup, or let a cluster rebuild the node"
            ),
            (0, _) => write!(f, "nothing is damaged"),
            (_, true) => write!(f, "the damaged data was removed; the node can be started"),
            (_, false) => write!(f, "nothing was changed; --apply removes the damaged data"),
        }
    }
}

/// Whether the node has, or had, a cluster with others, as far as its folder tells.
fn has_others(storage: &OfflineStorage) -> Result<bool, StorageError> {
    let log = storage.peek_log()?;
    // What is damaged tells nothing, and is reported later.
    let identity = NodeIdentity::load(&*log).ok().flatten();
    if identity.is_some_and(|identity| identity.node != FIRST_NODE) {
        return Ok(true);
    }
    let state = storage.open_state()?;
    if identity.is_none() && repair::had_others(&*state)? {
        return Ok(true);
    }
    let table = gone::stored_table(&*log, &*state)?;
    Ok(table.is_some_and(|table| table.members().count() > 1))
}

const fn will_cut(apply: bool) -> &'static str {
    if apply { "cut" } else { "--apply would cut" }
}

/// An error's text without the advice to do what is being done.
fn what_is_wrong(error: &StorageError) -> String {
    match error {
        StorageError::Unreadable { path, reason, .. } => {
            format!("{} has a damaged file: {reason}", path.display())
        }
        StorageError::Damaged { what, reason } => format!("{what} is damaged: {reason}"),
        other => other.to_string(),
    }
}

/// Whether the machine can be read back, beyond what the checkpoint's own record says.
fn restore_fault(
    health: &ReplicaHealth,
    state: &Arc<dyn StateStore>,
) -> Result<Option<Damage>, StorageError> {
    let damaged = |reason| Ok(Some(Damage::Checkpoint { reason }));
    if health.group.partition == GroupId::META_PARTITION {
        return match read_table(health.state_id, &**state) {
            Ok(_) => Ok(None),
            Err(StorageError::Damaged { reason, .. }) => damaged(reason),
            Err(error) => Err(error),
        };
    }
    match Head::restore(PartitionId(health.group.partition), health.state_id, Arc::clone(state)) {
        Ok(_) => Ok(None),
        Err(HeadError::Storage(error)) => Err(error),
        Err(error @ HeadError::Damaged { .. }) => damaged(error.to_string()),
    }
}
