//! What a gateway tells of its targets, in the form of `/api/v1/targets`.

use std::collections::BTreeMap;

use chassis::access::Scope;
use model::TenantId;
use model::calendar::rfc3339;
use model::relabel::LabelMap;
use serde::{Deserialize, Serialize};

use super::Shared;
use super::global_url::global_url;
use super::pool::ActiveTarget;
use super::target_labels::{INTERVAL, TIMEOUT, label, public_labels};

/// `lastScrape` of a target that was not scraped yet, as Go writes its zero.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// Which targets are asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TargetFilter {
    /// Of this job alone; of all if empty.
    pub(crate) pool: String,
    pub(crate) active: bool,
    pub(crate) dropped: bool,
    /// Whose they are. One that was dropped has never been anybody's.
    #[serde(default)]
    pub(crate) tenants: TenantFilter,
}

/// Whose targets somebody may see; `None` for everybody's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TenantFilter(Option<Vec<String>>);

/// The targets of all jobs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TargetsReport {
    pub(crate) active_targets: Vec<TargetReport>,
    pub(crate) dropped_targets: Vec<DroppedTarget>,
    /// Of all jobs, whichever was asked for; `null` where only active ones are.
    pub(crate) dropped_target_counts: Option<BTreeMap<String, usize>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TargetReport {
    pub(crate) discovered_labels: LabelMap,
    pub(crate) labels: LabelMap,
    pub(crate) scrape_pool: String,
    pub(crate) scrape_url: String,
    pub(crate) global_url: String,
    pub(crate) last_error: String,
    pub(crate) last_scrape: String,
    /// In seconds.
    pub(crate) last_scrape_duration: f64,
    pub(crate) health: TargetHealth,
    pub(crate) scrape_interval: String,
    pub(crate) scrape_timeout: String,
    /// The gateway that scrapes it now.
    #[serde(skip)]
    pub(crate) owner: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TargetHealth {
    Unknown,
    Up,
    Down,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DroppedTarget {
    pub(crate) discovered_labels: LabelMap,
    pub(crate) scrape_pool: String,
}

impl TenantFilter {
    /// Whether the targets of `tenant` are shown.
    pub(super) fn shows(&self, tenant: &TenantId) -> bool {
        self.0.as_ref().is_none_or(|tenants| tenants.iter().any(|id| id == tenant.as_str()))
    }

    /// Whether those of everybody are.
    pub(crate) const fn shows_all(&self) -> bool {
        self.0.is_none()
    }
}

impl From<Scope> for TenantFilter {
    fn from(scope: Scope) -> Self {
        match scope {
            Scope::All => Self(None),
            Scope::Listed(tenants) => Self(Some(tenants.iter().map(ToString::to_string).collect())),
        }
    }
}

impl TargetsReport {
    /// What this gateway knows. Each gateway finds all targets, and knows the health of its own.
    pub(super) fn new(shared: &Shared, filter: &TargetFilter) -> Self {
        let (mut report, mut counts) = (Self::default(), BTreeMap::new());
        let now_ms = shared.context.clock.now_ms();
        for (name, pool) in shared.pools() {
            if pool.job().is_none() {
                continue;
            }
            let targets = pool.targets();
            counts.insert(name.clone(), targets.dropped_count());
            if !filter.pool.is_empty() && filter.pool != name {
                continue;
            }
            if filter.active {
                let active = targets.active.values();
                let active = active.filter(|it| filter.tenants.shows(it.target.tenant()));
                report
                    .active_targets
                    .extend(active.map(|it| TargetReport::new(shared, it, now_ms)));
            }
            if filter.dropped {
                let dropped = targets.dropped().map(|discovered_labels| DroppedTarget {
                    discovered_labels,
                    scrape_pool: name.clone(),
                });
                report.dropped_targets.extend(dropped);
            }
        }
        report.dropped_target_counts = filter.dropped.then_some(counts);
        report
    }

    /// Joins what gateways know: of each target, what its owner says. `silent` names the gateways that have not
    /// answered, with the reason.
    pub(crate) fn merged(reports: Vec<Self>, silent: &BTreeMap<String, String>) -> Self {
        let (mut active, mut dropped) = (BTreeMap::new(), Vec::new());
        let mut counts: Option<BTreeMap<String, usize>> = None;
        for report in reports {
            for target in report.active_targets {
                let key =
                    (target.scrape_pool.clone(), target.scrape_url.clone(), target.labels.clone());
                let known = active.entry(key).or_insert_with(|| target.clone());
                // Who has scraped it last knows best: a target may just have moved.
                if target.last_scrape > known.last_scrape {
                    *known = target;
                }
            }
            dropped.extend(report.dropped_targets);
            // Gateways whose files differ for a while know other jobs.
            if let Some(more) = report.dropped_target_counts {
                let counts = counts.get_or_insert_default();
                for (pool, count) in more {
                    let known = counts.entry(pool).or_default();
                    *known = count.max(*known);
                }
            }
        }
        dropped.sort_by(|a: &DroppedTarget, b| a.scrape_pool.cmp(&b.scrape_pool).then(a.cmp(b)));
        dropped.dedup();
        let mut active_targets: Vec<_> = active.into_values().collect();
        for target in &mut active_targets {
            target.explain(silent);
        }
        Self { active_targets, dropped_targets: dropped, dropped_target_counts: counts }
    }
}

impl TargetReport {
    fn new(shared: &Shared, active: &ActiveTarget, now_ms: i64) -> Self {
        let (target, health) = (&active.target, active.target.health());
        let state = match (&health.scraped_ms, &health.error) {
            (None, _) => TargetHealth::Unknown,
            (Some(_), None) => TargetHealth::Up,
            (Some(_), Some(_)) => TargetHealth::Down,
        };
        Self {
            discovered_labels: active.discovered_labels(),
            labels: public_labels(&target.labels),
            scrape_pool: target.job.settings.name.clone(),
            scrape_url: target.url().to_owned(),
            global_url: global_url(target.url(), &shared.external_url(), shared.port),
            last_error: health
                .error
                .or_else(|| health.scraped_ms.and_then(|_| target.loss.get()))
                .unwrap_or_default(),
            last_scrape: health.scraped_ms.map_or_else(|| NEVER.to_owned(), rfc3339),
            last_scrape_duration: health.duration.as_secs_f64(),
            health: state,
            scrape_interval: label(&target.labels, INTERVAL).to_owned(),
            scrape_timeout: label(&target.labels, TIMEOUT).to_owned(),
            owner: shared.owner(target, now_ms),
        }
    }

    /// Says why nobody knows how the target is.
    fn explain(&mut self, silent: &BTreeMap<String, String>) {
        let Some(owner) = self.owner.as_ref().filter(|_| self.health == TargetHealth::Unknown)
        else {
            return;
        };
        if let Some(reason) = silent.get(owner) {
            self.last_error =
                format!("gateway {owner} scrapes this target, but does not respond: {reason}");
        }
    }
}
