//! The generations in a backup's location: lists and removes them.
//!
//! A manifest is deleted before its objects, so an interrupted removal leaves only garbage, which the next run deletes.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{Failure, TimestampMs};
use object_store::path::Path;
use serde::Serialize;

use super::manifest::{Entry, Manifest, number_in, path_of};
use super::{Backup, OWNER, no_generation, rejected, sizes};
use crate::error::ArchiveError;
use crate::store::ArchiveStore;

/// All generations in a location.
#[derive(Debug, Clone)]
pub struct BackupGenerations {
    pub(super) store: ArchiveStore,
    /// Oldest first.
    pub(super) readable: Vec<Backup>,
    /// The numbers of those whose manifests are damaged.
    pub(super) unreadable: Vec<u64>,
}

/// A row of `varve backup ls`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct GenerationSummary {
    /// Its number.
    pub generation: u64,
    /// As [`Backup::taken_ms`]; `None` if its manifest is damaged.
    pub taken_ms: Option<TimestampMs>,
    /// `complete`; `partial` if the cluster could not provide everything; `damaged` if objects have disappeared since;
    /// `frozen` if it is complete, but objects have to be thawed.
    pub state: &'static str,
    /// An estimate, if the run has made one.
    pub samples: Option<u64>,
    /// The size of its objects.
    pub bytes: u64,
    /// The size of those that no other generation has.
    pub own_bytes: u64,
}

impl BackupGenerations {
    /// Reads all manifests in `store`.
    ///
    /// # Errors
    /// When the store fails, or a manifest has a newer format.
    #[chassis::boxed]
    pub async fn read(store: &ArchiveStore) -> Result<Self, Failure> {
        let (mut readable, mut unreadable) = (Vec::new(), Vec::new());
        for number in Manifest::numbers(store).await? {
            match Manifest::read(store, number).await {
                Ok(it) => readable.push(Backup { store: store.clone(), manifest: Arc::new(it) }),
                Err(error) if error.is_damage() => unreadable.push(number),
                Err(error) if error.is_missing() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Self { store: store.clone(), readable, unreadable })
    }

    /// Their numbers, ascending.
    #[must_use]
    pub fn numbers(&self) -> Vec<u64> {
        let mut numbers: Vec<u64> = self.readable.iter().map(Backup::generation).collect();
        numbers.extend(&self.unreadable);
        numbers.sort_unstable();
        numbers
    }

    /// Describes each, oldest first. Compares the sizes of objects, and reads one byte of a few.
    ///
    /// # Errors
    /// When there is no generation, or the store fails.
    #[chassis::boxed]
    pub async fn summaries(&self) -> Result<Vec<GenerationSummary>, Failure> {
        self.check_exists()?;
        let present = sizes(&self.store).await?;
        let summary = |backup: &Backup| {
            let Manifest { number, taken_ms, census, objects, .. } = &*backup.manifest;
            let is_own = |entry: &&Entry| {
                let mut others = self.readable.iter().filter(|it| it.generation() != *number);
                !others.any(|it| it.manifest.shares(entry))
            };
            let state = match census {
                _ if backup.absent(&present).next().is_some() => "damaged",
                Some(census) if census.missing > 0 => "partial",
                _ => "complete",
            };
            GenerationSummary {
                generation: *number,
                taken_ms: Some(*taken_ms),
                state,
                samples: census.map(|it| it.samples),
                bytes: objects.iter().map(|entry| entry.bytes).sum(),
                own_bytes: objects.iter().filter(is_own).map(|entry| entry.bytes).sum(),
            }
        };
        let mut all = Vec::new();
        for backup in &self.readable {
            let mut row = summary(backup);
            if row.state == "complete" && backup.frozen_object().await.is_some() {
                row.state = "frozen";
            }
            all.push(row);
        }
        all.extend(self.unreadable.iter().map(|number| GenerationSummary {
            generation: *number,
            state: "damaged",
            ..GenerationSummary::default()
        }));
        all.sort_by_key(|summary| summary.generation);
        Ok(all)
    }

    /// Removes generations, and the objects that no other one has.
    ///
    /// # Errors
    /// When one of them does not exist, in which case nothing is removed, or the store fails.
    #[chassis::boxed]
    pub async fn remove(&self, numbers: &[u64]) -> Result<(), Failure> {
        self.check_exists()?;
        let known = self.numbers();
        if let Some(unknown) = numbers.iter().find(|number| !known.contains(number)) {
            return Err(no_generation(&self.store, *unknown, &known));
        }
        let (removed, kept): (Vec<Backup>, Vec<Backup>) =
            self.readable.iter().cloned().partition(|it| numbers.contains(&it.generation()));
        let mut candidates: BTreeSet<Path> = numbers.iter().copied().map(path_of).collect();
        for backup in &removed {
            candidates.extend(backup.manifest.objects.iter().map(|it| it.location().clone()));
        }
        // Without its owner, the location accepts the backups of any cluster.
        if known.iter().any(|number| !numbers.contains(number)) {
            candidates.remove(&Path::from(OWNER));
        }
        Ok(prune(&self.store, candidates, &kept).await?)
    }

    fn check_exists(&self) -> Result<(), Failure> {
        if self.numbers().is_empty() {
            return Err(rejected(format!("there is no backup at {}", self.store)));
        }
        Ok(())
    }
}

/// Deletes those of `candidates` that no generation in `kept` needs.
pub(super) async fn prune(
    store: &ArchiveStore,
    mut candidates: BTreeSet<Path>,
    kept: &[Backup],
) -> Result<(), ArchiveError> {
    for backup in kept {
        candidates.remove(&path_of(backup.generation()));
        for entry in &backup.manifest.objects {
            candidates.remove(entry.location());
        }
    }
    let mut paths = Vec::from_iter(candidates);
    paths.sort_by_key(|path| number_in(path).is_none());
    for path in paths {
        store.delete(&path).await?;
    }
    Ok(())
}
