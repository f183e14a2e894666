//! What a gateway tells of its targets, in the form of `/api/v1/targets`.

use std::collections::BTreeMap;

use chassis::access::Scope;
use model::calendar::rfc3339;
use model::relabel::LabelMap;
use model::{Failure, TenantId};
use serde::{Deserialize, Serialize};

use super::Shared;
use super::global_url::global_url;
use super::paging::{Cursor, PageRequest};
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
    /// Asks for one page, of either active or dropped targets. Older gateways ignore it, and send all.
    #[serde(default)]
    pub(crate) after: Option<Cursor>,
}

/// Whose targets somebody may see; `None` for everybody's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TenantFilter(Option<Vec<String>>);

/// A page of targets.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TargetsReport {
    pub(crate) active_targets: Vec<TargetReport>,
    pub(crate) dropped_targets: Vec<DroppedTarget>,
    /// Of all jobs, whichever was asked for; `null` for active targets, and in a page.
    pub(crate) dropped_target_counts: Option<BTreeMap<String, usize>>,
    /// Why jobs may lack targets. It comes with the counts.
    #[serde(default)]
    pub(crate) discovery_errors: BTreeMap<String, String>,
    /// Where the page ends, unless it is the last.
    #[serde(default)]
    pub(crate) end: Option<Cursor>,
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

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
        let (mut report, now_ms) = (Self::default(), shared.context.clock.now_ms());
        let request = PageRequest::new(shared, &filter.pool, filter.after.as_ref());
        if filter.active {
            let (active, end) = request.active(&filter.tenants);
            report.active_targets =
                active.iter().map(|it| TargetReport::new(shared, it, now_ms)).collect();
            report.end = end;
        }
        if filter.dropped {
            let (dropped, end) = request.dropped();
            (report.dropped_targets, report.end) = (dropped, report.end.take().or(end));
        }
        if filter.dropped && filter.after.is_none() {
            let pools = shared.pools().into_iter().filter(|(_, pool)| pool.job().is_some());
            let counts = pools.map(|(name, pool)| (name, pool.targets().dropped_count()));
            report.dropped_target_counts = Some(counts.collect());
            let errors = shared.pools().into_iter().filter_map(|(name, pool)| {
                let failure = shared.discovery.failure(&pool.job()?.targets);
                Some((name, failure.or_else(|| pool.targets().invalid_target())?))
            });
            report.discovery_errors = errors.collect();
        }
        report
    }

    /// Joins the pages of active targets that gateways have sent for one cursor, as far as all of them reach. `silent` names
    /// the gateways that have not answered, with the reason.
    pub(crate) fn merged(
        reports: Vec<Self>,
        after: &Cursor,
        silent: &BTreeMap<String, Failure>,
    ) -> Self {
        let end = reports.iter().filter_map(|report| report.end.clone()).min();
        let mut active = BTreeMap::<(Cursor, LabelMap), TargetReport>::new();
        for target in reports.into_iter().flat_map(|report| report.active_targets) {
            let position = Cursor::of_active(&target.scrape_pool, &target.scrape_url);
            if position <= *after || end.as_ref().is_some_and(|end| position > *end) {
                continue;
            }
            let key = (position, target.labels.clone());
            // The latest scrape counts, because a target may just have moved.
            if active.get(&key).is_none_or(|known| target.last_scrape > known.last_scrape) {
                active.insert(key, target);
            }
        }
        let mut active_targets: Vec<_> = active.into_values().collect();
        for target in &mut active_targets {
            target.explain(silent);
        }
        Self { active_targets, end, ..Self::default() }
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
    fn explain(&mut self, silent: &BTreeMap<String, Failure>) {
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
