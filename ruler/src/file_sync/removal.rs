//! Ends the groups of rule files that were removed. That takes evidence of three kinds:
//!
//! - No running ruler has the file. All are asked, so their names do not matter; one that does not answer may have it.
//! - This node has had the file ([`holders`]). One that never had it knows nothing of it, and the others may only be down.
//! - This node could have found the file, and did not. A node that finds no rule files where it is configured to look, or is not
//!   told to look at all, has a missing input: it removes nothing, unless it looks into the very folder that had the file.
//!
//! An empty file counts as one that the node could have found, and did not.
//!
//! A file that nobody has, and for whose removal there is no evidence, stays active and is reported as a problem, until it
//! returns or is deleted over HTTP.

mod holders;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::record_key::{key, prefix};
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use cluster::records::{Condition, RecordWrite, RecordWriteError};
use model::TenantId;
use tracing::{debug, info};

pub(crate) use self::holders::Holder;
use self::holders::{ForeignFiles, Holding};
use super::{FileInventory, report_missing};
use crate::book::RuleBook;
use crate::node_files::rule_files::{GroupRecord, RULES};
use crate::node_files::{RuleFolder, RulerSettings};
use crate::records::packed::unpack;

/// Between two surveys. A file must be missing in two of them: a new leader knows all rulers only after three seconds.
const INTERVAL: Duration = Duration::from_secs(4);

/// The surveys after which a missing file is reported. A node with evidence of its removal has ended it by then.
const REPORTED_AFTER: u32 = 4;

type TenantFile = (TenantId, String);

/// Looks for removed rule files.
#[derive(Debug)]
pub(crate) struct FileRemoval {
    files: FileInventory,
    holder: Holder,
    problem: ProblemHandle,
    book: RuleBook,
    tenant: TenantId,
    /// The active files that this process has had since its start.
    seen: BTreeSet<String>,
    /// The files that nobody had in the last survey, with the number of such surveys in a row.
    missing: BTreeMap<TenantFile, u32>,
    /// Those that are reported. A survey that fails does not change them.
    reported: BTreeSet<TenantFile>,
    foreign: ForeignFiles,
}

impl FileRemoval {
    pub(crate) fn new(
        files: FileInventory,
        holder: Holder,
        problems: &Problems,
        book: &RuleBook,
    ) -> Self {
        let (tenant, seen) = (holder.tenant.clone(), names(&files.settings.borrow()));
        let problem = problems.handle(ProblemKind::RulesWithoutFile).logged();
        Self {
            files,
            holder,
            problem,
            book: book.clone(),
            tenant,
            seen,
            missing: BTreeMap::new(),
            reported: BTreeSet::new(),
            foreign: ForeignFiles::default(),
        }
    }

    /// Never completes.
    pub(crate) async fn run(mut self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if let Err(error) = self.survey().await {
                debug!(%error, "failed to clean up removed rule files; will retry");
                self.missing.clear();
            }
            self.report();
        }
    }

    async fn survey(&mut self) -> Result<(), RecordWriteError> {
        let Some(active) = active_files(&self.book, &self.tenant) else { return Ok(()) };
        let settings = Arc::clone(&self.files.settings.borrow());
        let own = names(&settings);
        self.seen.retain(|name| active.contains(name));
        self.seen.extend(own.iter().cloned());
        self.foreign.retain(|name| active.contains(name) && !self.seen.contains(name));
        // Other tenants have files after a change of `--rules.tenant`. These are only reported.
        let groups = self.book.groups().unwrap_or_default();
        let ids = groups.values().filter(|it| it.is_from_file).map(|it| &it.id);
        let files = ids.map(|id| (id.tenant.clone(), id.namespace.clone()));
        let lacking: BTreeSet<TenantFile> =
            files.filter(|(tenant, name)| *tenant != self.tenant || !own.contains(name)).collect();
        self.reported.retain(|file| lacking.contains(file));
        let before = std::mem::take(&mut self.missing);
        if lacking.is_empty() || !self.files.lease.is_fresh() {
            return Ok(());
        }
        let loaded = self.files.of_cluster().await?;
        for file in &lacking {
            let (tenant, name) = file;
            let is_own = *tenant == self.tenant;
            if is_own
                && self.holder.node.is_none()
                && loaded.0.contains(&key(RULES, &[tenant.as_str(), name]))
            {
                self.foreign.observe(name);
            }
            if loaded.has_rule_file(tenant, name) {
                self.reported.remove(file);
                continue;
            }
            let surveys = before.get(file).map_or(1, |surveys| surveys.saturating_add(1));
            self.missing.insert(file.clone(), surveys);
            if surveys < 2 {
                continue;
            }
            let held = self.holder.former_holding(name).await?;
            let held = held.filter(|_| is_own && !self.foreign.contains(name));
            if held.is_some_and(|it| is_removed(&settings, name, &it, self.seen.contains(name))) {
                self.end(name).await?;
            } else if surveys >= REPORTED_AFTER {
                self.reported.insert(file.clone());
            }
        }
        Ok(())
    }

    fn report(&self) {
        let files: Vec<&str> = self.reported.iter().map(|(_, name)| name.as_str()).collect();
        report_missing(&self.problem, &files, |files| {
            format!(
                "rules stay active although no running node has their file: {files}; restore the file, start a node that \
                 has it, or delete its rules with DELETE /config/v1/rules/FILE"
            )
        });
    }

    async fn end(&self, name: &str) -> Result<(), RecordWriteError> {
        let records = &self.holder.records;
        let groups = records.read(&prefix(RULES, &[self.tenant.as_str(), name])).await?.records;
        let mut write = RecordWrite::default();
        for record in groups {
            if unpack::<GroupRecord>(&record.value).is_ok_and(|group| group.is_from_file) {
                let key = record.key.to_string();
                write.conditions.push(Condition { key: key.clone(), revision: record.revision });
                write.deletes.push(key);
            }
        }
        if !write.is_empty() {
            records.write(write).await?;
            info!(file = name, "the rule file was removed from all nodes; deleting its groups");
        }
        Ok(())
    }
}

/// The files whose groups are evaluated; `None` if that is not known yet.
fn active_files(book: &RuleBook, tenant: &TenantId) -> Option<BTreeSet<String>> {
    let groups = book.of_tenant(tenant)?;
    let from_files = groups.iter().filter(|group| group.is_from_file);
    Some(from_files.map(|group| group.id.namespace.clone()).collect())
}

fn names(settings: &RulerSettings) -> BTreeSet<String> {
    settings.rule_files.iter().map(|file| file.name.clone()).collect()
}

/// Whether the settings of a node that has `held` a file and lacks it are evidence of its removal. `was_seen` if this process had
/// it earlier.
fn is_removed(settings: &RulerSettings, name: &str, held: &Holding, was_seen: bool) -> bool {
    match settings.folder_of(name) {
        _ if !settings.is_complete => false,
        _ if settings.empty_rule_files.contains(name) => true,
        Some(RuleFolder { id: None, .. }) => false,
        // Another empty folder is what a mount point without its volume looks like.
        Some(RuleFolder { id, has_files: false, .. }) => was_seen || *id == held.folder,
        _ => was_seen || !settings.rule_files.is_empty() || settings.rule_patterns == Some(0),
    }
}

#[cfg(test)]
mod tests;
