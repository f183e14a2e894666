//! Whether a backup has everything that its own records name.
//!
//! The manifest only says what was listed, so it cannot show that a listing was incomplete. These checks read the backup as
//! a restore would. Each result completes the sentence "the backup lacks …".

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use model::{Clock, Failure};
use object_store::path::Path;

use super::Backup;
use crate::copies::RecoveryCopies;
use crate::delta::DeltaTable;
use crate::gaps::ArchiveGaps;
use crate::merges::{MergePlan, Merges};
use crate::restore::RestoreSurvey;
use crate::tables::{SampleTables, merge_of};

/// What a backup lacks.
#[derive(Debug, Default)]
pub(super) struct Shortfall {
    /// What every cluster can provide. No manifest is written without it.
    pub(super) required: BTreeSet<String>,
    /// Samples that a damaged cluster may have lost. The rest is still worth a backup.
    pub(super) lost: BTreeSet<String>,
}

impl Backup {
    /// What it should have, and its manifest does not list. Empty if it is complete.
    ///
    /// # Errors
    /// When a record or a table's log cannot be read.
    #[chassis::boxed]
    pub async fn missing(&self, clock: &Arc<dyn Clock>) -> Result<Vec<String>, Failure> {
        let Shortfall { required, lost } = self.shortfall(clock).await?;
        Ok(required.into_iter().chain(lost).collect())
    }

    pub(super) async fn shortfall(&self, clock: &Arc<dyn Clock>) -> Result<Shortfall, Failure> {
        let (archive, merge) = (self.archive(), self.manifest.merge);
        let survey = Box::pin(RestoreSurvey::read(&archive)).await?;
        let plan = Merges::new(archive.clone()).open(merge + 1).await?;
        let begun = merge + u64::from(plan.is_some());
        let Shortfall { mut required, mut lost } =
            Box::pin(self.missing_for_tables(begun, clock)).await?;
        let damaged = self.manifest.objects.iter().filter(|entry| entry.is_damaged);
        lost.extend(damaged.map(|entry| format!("an intact copy of {}", entry.path)));
        if survey.newest.number != merge {
            required.insert(format!("the record of compaction {merge}"));
        }
        if !self.manifest.skips_head {
            if survey.copied_until_ms.is_none() {
                required.insert("the recent samples of some or all partitions".to_owned());
            }
            if RecoveryCopies::new(archive.clone()).newest_state().await?.is_none() {
                required.insert("the rules, alerts and silences".to_owned());
            }
        }
        let gaps = Box::pin(ArchiveGaps::new(archive, Arc::clone(clock)).find()).await?;
        lost.extend(gaps.iter().map(|gap| format!("samples of {gap}")));
        lost.extend(survey.missing.iter().map(|gap| format!("samples of {gap}")));
        if let Some(MergePlan::Day(plan)) = plan {
            let absent = plan.paths().filter(|path| self.manifest.get(path).is_none());
            lost.extend(absent.map(|path| format!("{path}, an input of compaction {begun}")));
        }
        Ok(Shortfall { required, lost })
    }

    /// The files and merge records that the tables' logs name. The backup has the merges up to `begun`.
    async fn missing_for_tables(
        &self,
        begun: u64,
        clock: &Arc<dyn Clock>,
    ) -> Result<Shortfall, Failure> {
        let all = SampleTables::new(self.archive(), Arc::clone(clock));
        let (mut missing, mut logged) = (Shortfall::default(), BTreeSet::new());
        for tenant in all.tenants().await? {
            let tables = all.of_tenant(&tenant);
            let snapshots = try_join_all(tables.iter().map(DeltaTable::snapshot)).await?;
            for (table, snapshot) in tables.iter().zip(snapshots) {
                logged.extend(snapshot.is_some().then(|| table.path().clone()));
                let merge = merge_of(snapshot.as_deref());
                if merge > begun {
                    missing.required.insert(format!("the record of compaction {merge}"));
                }
                let files = snapshot.iter().flat_map(|snapshot| snapshot.files());
                let absent = files.map(|file| (table.locate(&file.path), file.bytes)).filter(
                    |(path, bytes)| {
                        self.manifest.get(path).is_none_or(|entry| entry.bytes != *bytes)
                    },
                );
                missing.lost.extend(absent.map(|(path, _)| path.to_string()));
            }
        }
        // Table files are taken from a log, so each must be in a table that has one.
        for entry in self.manifest.objects.iter().filter(|entry| entry.is_table_file()) {
            let table: Path = entry.path.parts().take(3).collect();
            if !logged.contains(&table) {
                missing.required.insert(format!("the log of {table}"));
            }
        }
        Ok(missing)
    }
}
