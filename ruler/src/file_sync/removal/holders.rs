//! Which nodes have had a rule file, and in which folder: the records `holder/TENANT/FILE/NODE`.
//!
//! Only a node that has had a file can miss it. A node is known by its id, which survives a change of host name and port.
//! Rulers without an ingester have none, and replace each other in a rollout, so they count as one node, except for
//! [`ForeignFiles`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerting::record_key::{key, parts, prefix};
use bytes::Bytes;
use chassis::jitter;
use cluster::records::{RecordWrite, RecordWriteError, Records};
use model::{Failure, TenantId};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::debug;

use super::{active_files, names};
use crate::book::RuleBook;
use crate::node_files::RulerSettings;
use crate::records::packed::{pack, unpack};

/// Begins the keys.
const HOLDER: &str = "holder";

/// Stands for all rulers without a node id.
const STATELESS: &str = "stateless";

/// Until records that could not be read or written are tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// The longest time that a ruler is assumed to run beside the one that it replaces.
const ROLLOUT_MAX: Duration = Duration::from_mins(10);

/// The files that this process has never had, with the first and last time that another ruler had them. After longer than a
/// rollout, this process is not that ruler's replacement, so lacking the file is no evidence of its removal.
#[derive(Debug, Default)]
pub(super) struct ForeignFiles(BTreeMap<String, (Instant, Instant)>);

impl ForeignFiles {
    /// Records that another ruler has `file` now.
    pub(super) fn observe(&mut self, file: &str) {
        let now = Instant::now();
        self.0.entry(file.to_owned()).or_insert((now, now)).1 = now;
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|file, _| keeps(file));
    }

    pub(super) fn contains(&self, file: &str) -> bool {
        self.0.get(file).is_some_and(|(first, last)| *last - *first > ROLLOUT_MAX)
    }
}

/// The value of a record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Holding {
    /// The id of the folder in which the node found the file.
    pub(super) folder: Option<String>,
}

/// The active files, each with the value of its record if this node has it.
type Holdings = BTreeMap<String, Option<Bytes>>;

/// This node as a holder of rule files.
#[derive(Debug, Clone)]
pub(crate) struct Holder {
    /// The tenant of its files.
    pub(crate) tenant: TenantId,
    /// Its id in the cluster if it stores samples.
    pub(crate) node: Option<u64>,
    pub(crate) records: Arc<dyn Records>,
}

impl Holder {
    /// Keeps the records of this node up to date. Never completes as long as there are settings.
    pub(crate) async fn record_holdings(
        self,
        mut settings: watch::Receiver<Arc<RulerSettings>>,
        book: RuleBook,
    ) {
        let mut groups = book.subscribe();
        let mut recorded: Option<Holdings> = None;
        loop {
            let wanted = self.holdings(&settings.borrow(), &book);
            if let Some(holdings) = wanted.as_ref().filter(|_| wanted != recorded)
                && let Err(error) = self.write(holdings).await
            {
                debug!(%error, "the rule files of this node are not recorded yet");
                jitter::sleep(RETRY_INTERVAL).await;
                continue;
            }
            recorded = wanted;
            tokio::select! {
                Ok(()) = settings.changed() => {}
                Ok(()) = groups.changed() => {}
                else => return,
            }
        }
    }

    /// What this node had of a file that it lacks; `None` if only other nodes have had it. A file that no node has recorded is from
    /// an earlier version, and counts as every node's.
    pub(super) async fn former_holding(&self, file: &str) -> Result<Option<Holding>, Failure> {
        let found =
            self.records.read(&prefix(HOLDER, &[self.tenant.as_str(), file])).await?.records;
        if found.is_empty() {
            return Ok(Some(Holding::default()));
        }
        let own = self.own_key(file);
        found.iter().find(|record| *record.key == *own).map(|it| unpack(&it.value)).transpose()
    }

    fn own_key(&self, file: &str) -> String {
        let node = self.node.map_or_else(|| STATELESS.to_owned(), |id| id.to_string());
        key(HOLDER, &[self.tenant.as_str(), file, &node])
    }

    /// `None` until the active files are known.
    fn holdings(&self, settings: &RulerSettings, book: &RuleBook) -> Option<Holdings> {
        let active = active_files(book, &self.tenant)?;
        let own = names(settings);
        let holdings = active.into_iter().map(|file| {
            let folder = settings.folder_of(&file).and_then(|folder| folder.id.clone());
            let value = own.contains(&file).then(|| pack(&Holding { folder }));
            (file, value)
        });
        Some(holdings.collect())
    }

    /// Records the files that this node has. Its other records stay until their files have ended.
    async fn write(&self, holdings: &Holdings) -> Result<(), RecordWriteError> {
        let all = prefix(HOLDER, &[self.tenant.as_str()]);
        let own = holdings.iter().filter_map(|(file, it)| Some((self.own_key(file), it.clone()?)));
        let mut puts: BTreeMap<String, Bytes> = own.collect();
        let mut deletes = Vec::new();
        for record in self.records.read(&all).await?.records {
            let file = parts(HOLDER, &record.key).and_then(|parts| parts.into_iter().nth(1));
            let Some(file) = file.filter(|file| *record.key == *self.own_key(file)) else {
                continue;
            };
            if !holdings.contains_key(&file) {
                deletes.push(record.key.to_string());
            } else if puts.get(&*record.key) == Some(&record.value) {
                puts.remove(&*record.key);
            }
        }
        let write =
            RecordWrite { puts: puts.into_iter().collect(), deletes, ..RecordWrite::default() };
        if !write.is_empty() {
            self.records.write(write).await?;
        }
        Ok(())
    }
}
