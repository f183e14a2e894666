//! The entries of a tenant: one for each combination of metric, used labels and reader.
//!
//! Entries of named metrics have no label values. Dashboard variables would multiply them, and can take any value later.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use axum::http::HeaderMap;
use model::labels::METRIC_NAME;
use model::tenant::TENANT_LABEL;
use model::{MatchOp, Matcher, TimestampMs};
use promql::ast::AggregateOp;
use promql::usage::{LabelUse, SelectorUse};
use serde::{Deserialize, Serialize};

use crate::activity::Origin;

/// The most entries of a tenant.
pub(super) const ENTRIES_MAX: usize = 10_000;

/// The most memory of a tenant's entries, by [`EntryKey::bytes`].
pub(super) const TENANT_BYTES_MAX: usize = 8 << 20;

/// How long an entry is kept after its last read.
pub(super) const RETENTION_MS: i64 = 90 * 86_400_000;

/// What a regular expression counts for, because each report compiles it.
const REGEX_BYTES: usize = 8 << 10;

/// A matcher that compiles to more matches every value in reports.
const REGEX_BYTES_MAX: usize = 64 << 10;

/// The interface through which series were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReaderKind {
    Rule,
    List,
    Sql,
    RemoteRead,
    Federate,
    /// Another cluster that has this one as a source.
    Cluster,
    /// PromQL over HTTP, and the kinds of newer versions.
    #[serde(other)]
    Query,
}

/// Who has read series.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct UsageReader {
    pub(crate) kind: ReaderKind,
    pub(crate) dashboard: Option<String>,
    pub(crate) panel: Option<String>,
}

/// An entry as reports use it.
#[derive(Debug, Clone)]
pub(crate) struct UsageEntry {
    pub(crate) selector: SelectorUse<'static>,
    pub(crate) reader: UsageReader,
    /// Since the entry was created.
    pub(crate) reads: u64,
    pub(crate) last_read_ms: TimestampMs,
}

/// What distinguishes an entry.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct EntryKey {
    /// Label name, operator and value.
    matchers: Vec<(Cow<'static, str>, Cow<'static, str>, String)>,
    /// Whether `labels` are the unused ones.
    without: bool,
    labels: Vec<String>,
    aggregation: Option<Cow<'static, str>>,
    reader: UsageReader,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReadCount {
    pub(super) reads: u64,
    pub(super) last_ms: TimestampMs,
}

/// The stored usage of a tenant, or an addition to it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct TenantEntries {
    pub(super) entries: Vec<(EntryKey, ReadCount)>,
    /// When they were first stored. The tenant may be younger than the cluster, or may have been deleted.
    pub(super) since_ms: Option<TimestampMs>,
    /// The last read that was discarded because of a limit.
    pub(super) lost_ms: Option<TimestampMs>,
}

impl UsageReader {
    pub(crate) fn of(kind: ReaderKind, headers: &HeaderMap) -> Self {
        let Origin { dashboard, panel } = Origin::of(headers);
        Self { kind, dashboard, panel }
    }
}

impl From<ReaderKind> for UsageReader {
    fn from(kind: ReaderKind) -> Self {
        Self { kind, dashboard: None, panel: None }
    }
}

impl fmt::Display for UsageReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.dashboard, &self.panel) {
            (Some(dashboard), Some(panel)) => write!(f, "dashboard {dashboard}, panel {panel}"),
            (Some(dashboard), None) => write!(f, "dashboard {dashboard}"),
            (None, _) => f.write_str(match self.kind {
                ReaderKind::Query => "queries",
                ReaderKind::Rule => "rules",
                ReaderKind::List => "label and series lists",
                ReaderKind::Sql => "SQL",
                ReaderKind::RemoteRead => "remote read",
                ReaderKind::Federate => "federation",
                ReaderKind::Cluster => "other clusters",
            }),
        }
    }
}

impl EntryKey {
    pub(super) fn new(selector: SelectorUse<'_>, reader: &UsageReader) -> Self {
        let SelectorUse { matchers, labels, aggregation } = selector;
        let lists_metrics =
            |it: &Matcher| it.name() == METRIC_NAME && it.is_positive() && it.listed().is_some();
        let is_named = matchers.iter().any(lists_metrics);
        let kept = matchers.iter().filter_map(|matcher| {
            let name = match matcher.name() {
                METRIC_NAME => Cow::Borrowed(METRIC_NAME),
                // Stored series lack the tenant label, so it would exclude all of them.
                name if is_named || name == TENANT_LABEL => return None,
                name => Cow::Owned(name.to_owned()),
            };
            Some((name, Cow::Borrowed(matcher.op().symbol()), matcher.value().to_owned()))
        });
        let (without, labels) = match labels {
            LabelUse::Only(names) => (false, names),
            LabelUse::AllExcept(names) => (true, names),
        };
        Self {
            matchers: kept.collect(),
            without,
            labels: labels.into_iter().collect(),
            aggregation: aggregation.map(|op| Cow::Borrowed(op.as_str())),
            reader: reader.clone(),
        }
    }

    /// Its approximate memory.
    pub(super) fn bytes(&self) -> usize {
        let text = |text: &str| size_of::<String>() + text.len();
        let matchers = self.matchers.iter().map(|(name, op, value)| {
            text(name) + text(op) + text(value) + if op.ends_with('~') { REGEX_BYTES } else { 0 }
        });
        let others = self.labels.iter().chain(&self.reader.dashboard).chain(&self.reader.panel);
        size_of::<(Self, ReadCount)>() + matchers.chain(others.map(|it| text(it))).sum::<usize>()
    }

    fn into_entry(self, count: ReadCount) -> UsageEntry {
        let matchers = self.matchers.iter().filter_map(|(name, symbol, value)| {
            let op = MatchOp::ALL.into_iter().find(|op| *symbol == op.symbol())?;
            let matcher = Matcher::with_size_limit(name, op, value, REGEX_BYTES_MAX);
            // With a plain `.*`, the entry would pass for an export, which reports do not count.
            matcher.or_else(|_| Matcher::new(name, MatchOp::Regex, "(.*)")).ok()
        });
        let matchers: Vec<Matcher> = matchers.collect();
        let aggregation = self.aggregation.and_then(|name| AggregateOp::named(name.as_bytes()));
        let names = BTreeSet::from_iter(self.labels);
        let labels = if self.without { LabelUse::AllExcept(names) } else { LabelUse::Only(names) };
        let selector = SelectorUse { matchers: Cow::Owned(matchers), labels, aggregation };
        UsageEntry {
            selector,
            reader: self.reader,
            reads: count.reads,
            last_read_ms: count.last_ms,
        }
    }
}

impl ReadCount {
    pub(super) fn add(&mut self, other: Self) {
        self.reads = self.reads.saturating_add(other.reads);
        self.last_ms = self.last_ms.max(other.last_ms);
    }
}

impl TenantEntries {
    pub(super) fn merge(&mut self, other: &Self) {
        let mut merged = BTreeMap::from_iter(std::mem::take(&mut self.entries));
        for (key, count) in &other.entries {
            merged.entry(key.clone()).and_modify(|known| known.add(*count)).or_insert(*count);
        }
        self.entries = merged.into_iter().collect();
        self.lost_ms = self.lost_ms.max(other.lost_ms);
    }

    /// Removes expired entries, and the least recently read ones that exceed the limits.
    pub(super) fn trim(&mut self, now_ms: TimestampMs) {
        self.entries.retain(|(_, count)| count.last_ms >= now_ms - RETENTION_MS);
        self.entries.sort_by_key(|(_, count)| Reverse(count.last_ms));
        let mut bytes = 0;
        let fitting = self.entries.iter().take(ENTRIES_MAX).take_while(|(key, _)| {
            bytes += key.bytes();
            bytes <= TENANT_BYTES_MAX
        });
        let count = fitting.count();
        self.truncate(count);
    }

    /// Keeps the first `count` entries, and records the loss of the others.
    pub(super) fn truncate(&mut self, count: usize) {
        let lost_ms = self.entries.drain(count..).map(|(_, count)| count.last_ms).max();
        self.lost_ms = self.lost_ms.max(lost_ms);
    }

    pub(super) fn read_since(self, since_ms: TimestampMs) -> Vec<UsageEntry> {
        let recent = self.entries.into_iter().filter(|(_, count)| count.last_ms >= since_ms);
        recent.map(|(key, count)| key.into_entry(count)).collect()
    }
}
