//! Compares a new generation with the earlier ones, and decides which of these stay.
//!
//! Scheduled runs continue after a mistake, so the last generation before a large loss does not expire. Each of these has
//! twice the samples of all later ones, or is the last complete one, which bounds their number.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Clock;
use model::deletes::DeleteList;
use object_store::path::Path;

use super::Backup;
use super::census::{Census, SampleCounter};
use super::destination::Destination;
use crate::deletes::ArchiveDeletes;

/// The generations that stay, and what the operator should know.
#[derive(Debug)]
pub(super) struct Rotation<'a> {
    counter: Option<SampleCounter>,
    clock: &'a Arc<dyn Clock>,
    /// Newest first.
    pub(super) kept: Vec<Backup>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Rotation<'a> {
    pub(super) const fn new(counter: Option<SampleCounter>, clock: &'a Arc<dyn Clock>) -> Self {
        Self { counter, clock, kept: Vec::new(), warnings: Vec::new() }
    }

    /// Keeps `keep` generations, of `new` and the `earlier` ones, which ascend.
    pub(super) async fn rotate(&mut self, new: &Backup, earlier: &[Backup], keep: usize) {
        self.kept.push(new.clone());
        if earlier.is_empty() {
            return;
        }
        let mut later = vec![self.census(new).await];
        for (age, backup) in earlier.iter().rev().enumerate() {
            let (number, census) = (backup.generation(), self.census(backup).await);
            if age == 0 {
                Box::pin(self.compare((new, later[0]), (backup, census))).await;
            }
            if self.kept.len() >= keep {
                if later.iter().any(|it| it.supersedes(&census)) {
                    continue;
                }
                self.warnings.push(format!(
                    "generation {number} is kept in addition, because the later ones lack much of it or are partial; \
                     when you no longer need it, remove it with varve backup rm"
                ));
            }
            self.kept.push(backup.clone());
            later.push(census);
        }
    }

    /// A generation that cannot be counted expires as usual.
    async fn census(&self, backup: &Backup) -> Census {
        let census = Box::pin(backup.census(self.counter, self.clock)).await;
        census.unwrap_or(Census { missing: 1, ..Census::default() })
    }

    async fn compare(
        &mut self,
        (new, now): (&Backup, Census),
        (previous, before): (&Backup, Census),
    ) {
        let (number, mut losses) = (previous.generation(), Vec::new());
        if now.has_far_fewer_samples_than(&before) && !before.is_purging {
            losses.push(format!(
                "it has about {} samples instead of {}",
                now.samples, before.samples
            ));
        }
        let (merge, earlier) = (new.manifest.merge, previous.manifest.merge);
        if merge < earlier {
            losses.push(format!("its archive has gone back from compaction {earlier} to {merge}"));
        }
        let (deletes, known) = (deletes_of(new).await, deletes_of(previous).await);
        for delete in deletes.deletes.iter().filter(|it| it.state.is_irreversible()) {
            let was_open = match known.get(delete.id) {
                Some(it) => !it.state.is_irreversible(),
                None => delete.id > known.last_id,
            };
            losses.extend(was_open.then(|| format!("delete {} has been purged", delete.id)));
        }
        if !losses.is_empty() {
            self.warnings.push(format!(
                "this backup has less than generation {number}: {}; if that is not intended, pass --generation={number} \
                 to varve import backup or varve archive restore",
                losses.join(", ")
            ));
        }
    }

    /// Reports what something else has done to the location. `present` has the sizes of its objects after the run.
    pub(super) fn report_damage(&mut self, to: &Destination, present: &BTreeMap<Path, u64>) {
        for number in &to.generations.unreadable {
            self.warnings
                .push(format!("the manifest of generation {number} is damaged; it is removed"));
        }
        let destroyed = to.destroyed();
        if let Some(example) = destroyed.first() {
            self.warnings.push(format!(
                "{} objects of earlier generations, such as {example}, were deleted or damaged in the destination; those \
                 that the cluster still has were copied again; remove any lifecycle rule that expires objects there",
                destroyed.len()
            ));
        }
        for backup in &self.kept {
            let absent: Vec<&Path> = backup.absent(present).collect();
            self.warnings.extend(absent.first().map(|example| {
                format!(
                    "generation {} cannot be repaired: it lacks {} of its {} objects, such as {example}",
                    backup.generation(),
                    absent.len(),
                    backup.objects()
                )
            }));
        }
    }
}

async fn deletes_of(backup: &Backup) -> Arc<DeleteList> {
    ArchiveDeletes::new(backup.archive()).newest().await.unwrap_or_default()
}
