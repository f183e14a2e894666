//! The current problems of this process.
//!
//! The code that notices a problem owns a [`ProblemHandle`] for it, and a kind is set while any of its handles is. The cluster
//! status and the built-in alerts read the list, so they need no stored sample and know no role.

mod handle;
mod refused_series;
mod tenants;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use model::Failure;
use model::failure::FailureCause;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

pub use self::handle::ProblemHandle;
pub(crate) use self::handle::Slots;
pub use self::refused_series::RefusedSeries;
pub use self::tenants::{restrict_tenants, with_tenants};
use crate::certificates::CertificateReports;

/// A condition that an operator has to know about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// Writes are refused, because disk or memory is short.
    WritesRefused,
    /// A Raft group that this process needs has no quorum.
    QuorumLost,
    /// The cluster has removed this node.
    NodeForgotten,
    /// The archive cannot be read or written.
    ArchiveFailing,
    /// No samples are archived, although the store works.
    ArchivePaused,
    /// The archive lacks something that was handed over to it.
    ArchiveIncomplete,
    /// Another live cluster with the same id uses the archive.
    ArchiveContested,
    /// A table of the archive is near its limit of files.
    ArchiveTableNearlyFull,
    /// What has expired cannot be deleted.
    RetentionStuck,
    /// A shorter retention is pending, or a longer setting of another process overrules it.
    RetentionShortened,
    /// Alerts fire, but notifications reach nobody.
    NotificationsUndelivered,
    /// Replicas disagree about committed log entries, so acknowledged writes were lost.
    WritesLost,
    /// New series of some tenants are refused.
    SeriesRefused,
    /// Scrape jobs have stopped because the configuration is missing or invalid.
    ScrapeJobsLost,
    /// A configuration file is invalid, so it is not in effect, or only in part.
    ConfigInvalid,
    /// The service discovery of a scrape job has failed since it started.
    DiscoveryFailing,
    /// Objects of the Prometheus Operator are invalid, not supported, or cannot be listed.
    KubernetesResourcesFailing,
    /// A certificate of the API port or the cluster port has expired.
    CertificateExpired,
    /// Changed certificates, web settings or logins were rejected.
    AccessFilesInvalid,
    /// The keys of a JWT issuer cannot be downloaded.
    IssuerFailing,
    /// The cluster has rule groups, and no ruler runs.
    RulesUnevaluated,
    /// Another gateway or ruler has the host name and port of this one.
    NameTaken,
    /// The cluster is a copy of another one, and sends no notifications.
    ClusterCopied,
    /// Recent samples of a lost cluster are not restored yet.
    RestoreInProgress,
    /// The cluster was started from older data, and its recovery copies are not merged yet.
    RecoveryInProgress,
    /// The cluster was restored as a drill, and sends no notifications and forwards no samples.
    Drill,
    /// A delete that the cluster had missed waits for an operator to purge or undo it.
    DeleteHeld,
    /// Rules are still evaluated, although no running ruler has their file.
    RulesWithoutFile,
    /// A rule exceeds the limit on the number or the memory of alerts.
    AlertsRefused,
    /// The stored groups of a PrometheusRule differ from the object, and no ruler can update them.
    KubernetesRulesOutdated,
    /// Different OTLP resources write to the same series.
    OtlpResourcesMerged,
    /// Several points of one series have the same millisecond.
    PointsMerged,
    /// Writes have an `X-Scope-OrgID` or `THANOS-TENANT` header that has no effect.
    TenantHeaderIgnored,
    /// Remote write or OTLP requests have an `extra_label` parameter that has no effect.
    ExtraLabelIgnored,
    /// Both replicas of an HA pair are stored.
    HaPairDuplicated,
    /// HA deduplication drops series that are not duplicates.
    HaSeriesDropped,
    /// The writes of this process to a partition fail, for another reason than [`Self::WritesRefused`].
    WritesFailing,
    /// Samples were recently dropped instead of being forwarded to a remote storage.
    ForwardingDropsSamples,
    /// A source that queries require is down.
    SourceDown,
    /// One of three or more zones has a majority of a Raft group.
    ZoneMajority,
    /// Replicas or leaders are not balanced until a split has run.
    BalancingDeferred,
    /// Work has moved because of a wrong clock, a slow disk, a sick node or a broken link.
    NodeUnfit,
    /// This node cannot reach a quorum that another node confirms.
    QuorumUnreachable,
    /// This ruler keeps skipping evaluations.
    EvaluationsSkipped,
}

/// The current problems of one node, shared by its clones.
#[derive(Debug, Clone)]
pub struct Problems {
    slots: Slots,
    /// The problems that the processes of the cluster have reported, with one message for each kind.
    reported: Arc<Mutex<BTreeMap<ProblemKind, String>>>,
    refused_series: RefusedSeries,
    certificates: CertificateReports,
}

impl ProblemKind {
    /// Every kind.
    pub const ALL: &[Self] = &[
        Self::WritesRefused,
        Self::QuorumLost,
        Self::NodeForgotten,
        Self::ArchiveFailing,
        Self::ArchivePaused,
        Self::ArchiveIncomplete,
        Self::ArchiveContested,
        Self::ArchiveTableNearlyFull,
        Self::RetentionStuck,
        Self::RetentionShortened,
        Self::NotificationsUndelivered,
        Self::WritesLost,
        Self::SeriesRefused,
        Self::ScrapeJobsLost,
        Self::ConfigInvalid,
        Self::DiscoveryFailing,
        Self::KubernetesResourcesFailing,
        Self::CertificateExpired,
        Self::AccessFilesInvalid,
        Self::IssuerFailing,
        Self::RulesUnevaluated,
        Self::NameTaken,
        Self::ClusterCopied,
        Self::RestoreInProgress,
        Self::RecoveryInProgress,
        Self::Drill,
        Self::DeleteHeld,
        Self::RulesWithoutFile,
        Self::AlertsRefused,
        Self::KubernetesRulesOutdated,
        Self::OtlpResourcesMerged,
        Self::PointsMerged,
        Self::TenantHeaderIgnored,
        Self::ExtraLabelIgnored,
        Self::HaPairDuplicated,
        Self::HaSeriesDropped,
        Self::WritesFailing,
        Self::ForwardingDropsSamples,
        Self::SourceDown,
        Self::ZoneMajority,
        Self::BalancingDeferred,
        Self::NodeUnfit,
        Self::QuorumUnreachable,
        Self::EvaluationsSkipped,
    ];

    /// Its name in the metric and in the cluster status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::WritesRefused => "writes_refused",
            Self::QuorumLost => "quorum_lost",
            Self::NodeForgotten => "node_forgotten",
            Self::ArchiveFailing => "archive_failing",
            Self::ArchivePaused => "archive_paused",
            Self::ArchiveIncomplete => "archive_incomplete",
            Self::ArchiveContested => "archive_contested",
            Self::ArchiveTableNearlyFull => "archive_table_nearly_full",
            Self::RetentionStuck => "retention_stuck",
            Self::RetentionShortened => "retention_shortened",
            Self::NotificationsUndelivered => "notifications_undelivered",
            Self::WritesLost => "writes_lost",
            Self::SeriesRefused => "series_refused",
            Self::ScrapeJobsLost => "scrape_jobs_lost",
            Self::ConfigInvalid => "config_invalid",
            Self::DiscoveryFailing => "discovery_failing",
            Self::KubernetesResourcesFailing => "kubernetes_resources_failing",
            Self::CertificateExpired => "certificate_expired",
            Self::AccessFilesInvalid => "access_files_invalid",
            Self::IssuerFailing => "issuer_failing",
            Self::RulesUnevaluated => "rules_unevaluated",
            Self::NameTaken => "name_taken",
            Self::ClusterCopied => "cluster_copied",
            Self::RestoreInProgress => "restore_in_progress",
            Self::RecoveryInProgress => "recovery_in_progress",
            Self::Drill => "drill",
            Self::DeleteHeld => "delete_held",
            Self::RulesWithoutFile => "rules_without_file",
            Self::AlertsRefused => "alerts_refused",
            Self::KubernetesRulesOutdated => "kubernetes_rules_outdated",
            Self::OtlpResourcesMerged => "otlp_resources_merged",
            Self::PointsMerged => "points_merged",
            Self::TenantHeaderIgnored => "tenant_header_ignored",
            Self::ExtraLabelIgnored => "extra_label_ignored",
            Self::HaPairDuplicated => "ha_pair_duplicated",
            Self::HaSeriesDropped => "ha_series_dropped",
            Self::WritesFailing => "writes_failing",
            Self::ForwardingDropsSamples => "forwarding_drops_samples",
            Self::SourceDown => "source_down",
            Self::ZoneMajority => "zone_majority",
            Self::BalancingDeferred => "balancing_deferred",
            Self::NodeUnfit => "node_unfit",
            Self::QuorumUnreachable => "quorum_unreachable",
            Self::EvaluationsSkipped => "evaluations_skipped",
        }
    }
}

impl Default for Problems {
    fn default() -> Self {
        let slots = Slots::default();
        let certificates = CertificateReports::new(&slots);
        Self {
            slots,
            reported: Arc::default(),
            refused_series: RefusedSeries::default(),
            certificates,
        }
    }
}

impl Problems {
    /// Exports `varve_problem`, with a series for each kind, and the expiry of certificates.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
        registry.register_collector(Box::new(self.certificates.clone()));
    }

    /// Creates a handle with its own slot.
    pub fn handle(&self, kind: ProblemKind) -> ProblemHandle {
        self.slots.add(kind)
    }

    /// Whether a problem of this kind is set.
    #[must_use]
    pub fn has(&self, kind: ProblemKind) -> bool {
        !self.slots.filter_map(|it, _| (it == kind).then_some(())).is_empty()
    }

    /// The tenants that [`ProblemKind::SeriesRefused`] concerns.
    #[must_use]
    pub const fn refused_series(&self) -> &RefusedSeries {
        &self.refused_series
    }

    pub(crate) const fn certificates(&self) -> &CertificateReports {
        &self.certificates
    }

    /// Each kind that is set, with the message of the newest handle that sets it.
    #[must_use]
    pub fn current(&self) -> BTreeMap<ProblemKind, String> {
        let messages = self.slots.filter_map(|kind, cause| Some((kind, cause.message.clone())));
        messages.into_iter().collect()
    }

    /// Replaces what the processes of the cluster have reported. It does not count as a problem of this process.
    pub fn set_reported(&self, reported: BTreeMap<ProblemKind, String>) {
        *self.reported.lock() = reported;
    }

    /// The problems of this process, and those that only others have. A single ruler sends the built-in alerts of all.
    #[must_use]
    pub fn of_cluster(&self) -> BTreeMap<ProblemKind, String> {
        let mut all = self.current();
        all.extend(self.reported.lock().clone());
        all
    }
}

/// The message of [`ProblemKind::ArchiveFailing`]. Only the failures of an unreachable store do not name the next step themselves.
#[must_use]
pub fn archive_message(effect: &str, failure: &Failure) -> String {
    if failure.is(FailureCause::ArchiveAway) || failure.is(FailureCause::NodeUnreachable) {
        return format!("{effect}: {failure}; check the store, and the network connection to it");
    }
    format!("{effect}: {failure}")
}

impl Collector for Problems {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let help = "1 while the process has a problem of this kind; see `varve cluster status` for details";
        let mut family =
            encoder.encode_descriptor("varve_problem", help, None, MetricType::Gauge)?;
        let current = self.current();
        for kind in ProblemKind::ALL {
            let labels = [("kind", kind.name())];
            let gauge = ConstGauge::new(i64::from(current.contains_key(kind)));
            gauge.encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_series_that_is_1_while_the_problem_is_set() {
        let (problems, mut registry) = (Problems::default(), Registry::default());
        problems.register(&mut registry);
        let series = |value: &str| {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            text.lines().filter(|line| line.ends_with(value)).map(str::to_owned).collect::<Vec<_>>()
        };
        let problem = problems.handle(ProblemKind::QuorumLost);
        problem.report(Some("partition 0 has no quorum".to_owned()));
        assert_eq!(series("} 1"), [r#"varve_problem{kind="quorum_lost"} 1"#]);
        problem.clear();
        assert_eq!(series("} 0").len(), ProblemKind::ALL.len());
    }
}
