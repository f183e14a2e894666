//! All groups of rules of the cluster, by the records that everybody follows. What is written there is what holds, whatever the
//! files of this node say.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alerting::group::{RuleGroup, RuleGroupId};
use alerting::record_key;
use alerting::rule_file::RuleFileOptions;
use cluster::records::{Record, RecordEvent, Records};
use futures::StreamExt;
use model::time::millis;
use model::{Failure, FailureKind, TenantId};
use promql::parse::ParseOptions;
use tokio::sync::watch;
use tracing::error;

use crate::node_files::rule_files::{GroupRecord, ObjectPolicy, RULES};
use crate::records::packed::unpack;

/// Groups that are read before others get a turn.
const GROUPS_A_TURN: usize = 16;

/// The groups by the keys of their records, which are also the units that rulers own.
pub(crate) type HeldGroups = BTreeMap<Arc<str>, Arc<HeldGroup>>;

/// Follows the records of all groups. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct RuleBook {
    /// `None` until they are known.
    groups: watch::Receiver<Option<Arc<HeldGroups>>>,
}

/// A group of rules as it holds.
#[derive(Debug)]
pub(crate) struct HeldGroup {
    pub(crate) id: RuleGroupId,
    /// The key of its record.
    pub(crate) unit: Arc<str>,
    pub(crate) rules: RuleGroup,
    /// A key for each rule.
    pub(crate) rule_keys: Vec<String>,
    /// Which rules may be evaluated at the same time.
    pub(crate) batches: Vec<Range<usize>>,
    pub(crate) interval: Duration,
    /// How far before its instants it reads and writes.
    pub(crate) query_offset_ms: i64,
    /// The global evaluation interval: as in Prometheus, the group's own does not apply to subqueries.
    pub(crate) subquery_step_ms: i64,
    pub(crate) is_from_file: bool,
    /// Set if it is from a PrometheusRule.
    pub(crate) kubernetes: Option<ObjectPolicy>,
}

impl RuleBook {
    /// Begins to follow the groups. The second part does it, and never completes.
    pub(crate) fn new(
        records: &Arc<dyn Records>,
        options: RuleFileOptions,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (sender, groups) = watch::channel(None);
        let events = records.follow(&format!("{RULES}/"));
        (Self { groups }, follow(events, options, sender))
    }

    /// The groups and their changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<HeldGroups>>> {
        self.groups.clone()
    }

    /// All groups as of now; `None` if nothing is known yet.
    pub(crate) fn groups(&self) -> Option<Arc<HeldGroups>> {
        self.groups.borrow().clone()
    }

    /// The groups of a tenant by file and name, as Prometheus lists them; `None` if nothing is known yet.
    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> Option<Vec<Arc<HeldGroup>>> {
        let groups = self.groups()?;
        let mut own: Vec<_> =
            groups.values().filter(|group| group.id.tenant == *tenant).cloned().collect();
        own.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        Some(own)
    }
}

/// Reads the groups of `tenant` once.
pub(crate) async fn read_groups(
    records: &dyn Records,
    tenant: &TenantId,
) -> Result<Vec<RuleGroup>, Failure> {
    let found = records.read(&record_key::prefix(RULES, &[tenant.as_str()])).await?;
    let options = RuleFileOptions { promql: ParseOptions::all(), ignores_unknown_keys: true };
    let read = |record: &Record| {
        HeldGroup::read(record, &options).map(|group| group.rules).map_err(|error| {
            let text = format!("cannot read the rule group {}: {error}", record.key);
            Failure::new(FailureKind::Internal, "err-varve-internal", text)
        })
    };
    found.records.iter().map(read).collect()
}

async fn follow(
    mut events: impl futures::Stream<Item = RecordEvent> + Send + Unpin,
    options: RuleFileOptions,
    sender: watch::Sender<Option<Arc<HeldGroups>>>,
) {
    while let Some(event) = events.next().await {
        let before = sender.borrow().clone().unwrap_or_default();
        let (records, mut groups) = match event {
            RecordEvent::All(set) => (set.records, HeldGroups::new()),
            RecordEvent::Changed { puts, deletes, .. } => {
                let mut groups = HeldGroups::clone(&before);
                deletes.iter().for_each(|key| drop(groups.remove(key)));
                (puts, groups)
            }
        };
        for (i, record) in records.iter().enumerate() {
            match HeldGroup::read(record, &options) {
                Ok(group) => drop(groups.insert(Arc::clone(&record.key), Arc::new(group))),
                Err(error) => {
                    let key = &*record.key;
                    error!(key, error, "failed to read rule group; keeping its previous version");
                    groups.extend(
                        before.get(&record.key).map(|it| (Arc::clone(&record.key), Arc::clone(it))),
                    );
                }
            }
            if i % GROUPS_A_TURN == GROUPS_A_TURN - 1 {
                tokio::task::yield_now().await;
            }
        }
        sender.send_replace(Some(Arc::new(groups)));
    }
}

impl HeldGroup {
    fn read(record: &Record, options: &RuleFileOptions) -> Result<Self, String> {
        let id = RuleGroupId::from_unit(&record.key).ok_or("its key does not identify a group")?;
        let value: GroupRecord = unpack(&record.value).map_err(|failure| failure.to_string())?;
        let rules = RuleGroup::read(value.yaml(), options).map_err(|errors| {
            errors.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        })?;
        Ok(Self::new(id, rules, &value))
    }

    pub(crate) fn new(id: RuleGroupId, rules: RuleGroup, record: &GroupRecord) -> Self {
        let query_offset = record.defaults.query_offset(&rules);
        Self {
            unit: id.unit().into(),
            id,
            rule_keys: rules.rule_keys(),
            batches: rules.batches(),
            interval: record.defaults.interval(&rules),
            query_offset_ms: millis(query_offset),
            subquery_step_ms: millis(Duration::from_millis(record.defaults.interval_ms)),
            is_from_file: record.is_from_file,
            kubernetes: record.kubernetes.clone(),
            rules,
        }
    }

    pub(crate) fn interval_ms(&self) -> i64 {
        millis(self.interval).max(1)
    }
}
