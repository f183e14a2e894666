//! Settings of the ruler. Flags that Prometheus or Alertmanager has, too, have their names, and their defaults where these
//! are limits.

use std::path::PathBuf;
use std::sync::Arc;

use chassis::limits::{LimitsWatch, TenantLimits};
use chassis::server::CorsOrigin;
use chassis::sizing::MachineDefaults;
use config::{RangeError, check_durations_ms, check_numbers, parse_bytes, parse_count};
use model::TenantId;
use model::records::limits::RECORDS_MAX;
use model::tenant::ANONYMOUS;
use model::time::parse_duration_ms;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const LOOKBACK_MS: i64 = 5 * MINUTE_MS;

/// The longest time that a setting may name: a year. Sums of a few of them cannot overflow.
const DURATION_MS_MAX: i64 = 366 * 24 * HOUR_MS;

/// The most alerts of a tenant, and the default: so many records does a cluster have.
const ALERTS_MAX: usize = RECORDS_MAX;

/// Settings of the ruler. Times are in milliseconds (flags take `1m`).
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "ruler")]
pub struct Config {
    /// Maximum number of slow rules that are evaluated at the same time. Twice as many slots are reserved for short
    /// evaluations. Rules do not wait for other queries. By default half of the cores, and at least 4.
    #[arg(long = "rules.max-concurrent-evals", value_parser = parse_count)]
    pub evaluations_max: Option<usize>,

    /// Minimum time to wait before resending a firing alert to the Alertmanagers in `alerting`.
    #[arg(
        long = "rules.alert.resend-delay",
        value_name = "DURATION",
        value_parser = parse_duration_ms,
        default_value = "1m"
    )]
    pub resend_delay_ms: i64,

    /// Minimum time from the restoration of an alert's `for` state to its first notification. Only alerts whose
    /// `for` is at least as long are restored from the series ALERTS_FOR_STATE.
    #[arg(
        long = "rules.alert.for-grace-period",
        value_name = "DURATION",
        value_parser = parse_duration_ms,
        default_value = "10m"
    )]
    pub for_grace_ms: i64,

    /// Maximum outage after which the `for` state of alerts is restored from the series ALERTS_FOR_STATE. Also
    /// the longest time that an outage keeps an alert firing without a result.
    #[arg(
        long = "rules.alert.for-outage-tolerance",
        value_name = "DURATION",
        value_parser = parse_duration_ms,
        default_value = "1h"
    )]
    pub outage_tolerance_ms: i64,

    /// The tenant of the rules in `rule_files` and of the file in `--alertmanager.config-file`, if tenancy is enabled.
    #[arg(
        long = "rules.tenant",
        value_name = "NAME",
        value_parser = TenantId::new,
        default_value = ANONYMOUS
    )]
    pub tenant: TenantId,

    /// How alerts are sent to other Alertmanagers.
    #[command(flatten)]
    pub queue: QueueConfig,

    /// How people are notified.
    #[command(flatten)]
    pub notifications: NotificationConfig,

    /// Whether requests name their tenant in `X-Scope-OrgID`. Without it all is one tenant's, `anonymous`. Set by the
    /// node from `--tenancy.enabled`, which all roles share.
    #[arg(skip)]
    pub tenancy_enabled: bool,

    /// How long alerts are kept after an outage. Set by the node from `--query.lookback-delta`.
    #[arg(skip = LOOKBACK_MS)]
    pub lookback_ms: i64,

    /// The memory budget of all alerts. Set by the node from its memory limit, unless `--limits.alerts-max` is given.
    #[arg(skip)]
    pub alert_bytes_max: Option<usize>,

    /// Which pages of other sites may change rules and silences. Set by the node from `--web.cors.origin`.
    #[arg(skip)]
    pub cors_origin: Option<CorsOrigin>,

    /// What each tenant may do. Set by the node; without it, the flags hold for all tenants.
    #[arg(skip)]
    pub limits: Option<LimitsWatch>,
}

/// Settings of the queues to the Alertmanagers that `alerting` names.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "alertmanagers")]
pub struct QueueConfig {
    /// Maximum number of alerts queued for an Alertmanager in `alerting`. The oldest are dropped first.
    #[arg(
        long = "alertmanager.notification-queue-capacity",
        value_parser = parse_count,
        default_value_t = 10_000
    )]
    pub alerts_max: usize,

    /// Maximum number of alerts in one request to an Alertmanager of `alerting`.
    #[arg(
        long = "alertmanager.notification-batch-size",
        value_name = "COUNT",
        value_parser = parse_count,
        default_value_t = 256
    )]
    pub batch_alerts_max: usize,
}

/// Settings of Alertmanager's part: who is notified of alerts.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "notifications")]
pub struct NotificationConfig {
    /// Path of an alertmanager.yml that configures notifications. Without it, alerts are only displayed, and sent to
    /// the Alertmanagers listed in `alerting`.
    #[arg(long = "alertmanager.config-file", value_name = "FILE")]
    pub alertmanager_config_file: Option<PathBuf>,

    /// Maximum number of alerts per tenant, from rules and from other senders. A rule that would exceed it fails, and
    /// a sender gets 429. Unless this flag is set, alerts are also limited by the ruler's memory.
    #[arg(
        id = "limits_alerts_max",
        long = "limits.alerts-max",
        value_parser = parse_count,
        default_value_t = ALERTS_MAX
    )]
    pub alerts_max: usize,

    /// Maximum number of silences per tenant, including expired ones that are still retained. 0 for no limit.
    #[arg(long = "silences.max-silences", value_parser = parse_count, default_value_t = 10_000)]
    pub silences_max: usize,

    /// Maximum size of a silence.
    #[arg(
        long = "silences.max-silence-size-bytes",
        value_parser = parse_bytes::<usize>,
        default_value_t = 16 << 10
    )]
    pub silence_bytes_max: usize,
}

impl Config {
    /// Whose the rules and the configuration of this node's files are.
    #[must_use]
    pub fn tenant_of_files(&self) -> TenantId {
        if self.tenancy_enabled { self.tenant.clone() } else { TenantId::anonymous() }
    }

    /// The queries that the querier has to admit at a time: one for each regular and reserved turn, and some for queries
    /// that are being canceled, or that load the state of a group.
    #[must_use]
    pub fn queries_max(&self) -> usize {
        self.evaluations().saturating_mul(5)
    }

    /// The number of slow rules that are evaluated at the same time.
    pub(crate) fn evaluations(&self) -> usize {
        self.evaluations_max.unwrap_or_else(|| MachineDefaults::current().rule_evaluations)
    }

    /// Has `limits` say what the flags do.
    pub fn set_limits(&self, limits: &mut TenantLimits) {
        limits.alertmanager_max_alerts_count = self.notifications.alerts_max;
        limits.alertmanager_max_silences_count = self.notifications.silences_max;
        limits.alertmanager_max_silence_size_bytes = self.notifications.silence_bytes_max;
    }

    /// What `tenant` may do.
    pub(crate) fn limits_of(&self, tenant: &TenantId) -> Arc<TenantLimits> {
        match &self.limits {
            Some(limits) => limits.of(tenant),
            None => LimitsWatch::of_flags(|limits| self.set_limits(limits)).of(tenant),
        }
    }

    /// Checks that the settings can work.
    ///
    /// # Errors
    /// Names the first flag that cannot.
    pub fn validate(&self) -> Result<(), RangeError> {
        check_durations_ms([
            ("rules.alert.resend-delay", self.resend_delay_ms, 0, DURATION_MS_MAX),
            ("rules.alert.for-grace-period", self.for_grace_ms, 0, DURATION_MS_MAX),
            ("rules.alert.for-outage-tolerance", self.outage_tolerance_ms, 0, DURATION_MS_MAX),
        ])?;
        check_numbers([
            ("rules.max-concurrent-evals", self.evaluations(), 1, 1 << 10),
            ("alertmanager.notification-queue-capacity", self.queue.alerts_max, 1, 1 << 24),
            ("alertmanager.notification-batch-size", self.queue.batch_alerts_max, 1, 1 << 16),
            ("limits.alerts-max", self.notifications.alerts_max, 1, ALERTS_MAX),
            ("silences.max-silences", self.notifications.silences_max, 0, 1 << 17),
            // A record has 64 KiB.
            (
                "silences.max-silence-size-bytes",
                self.notifications.silence_bytes_max,
                1 << 10,
                48 << 10,
            ),
        ])
    }
}

impl Default for Config {
    fn default() -> Self {
        chassis::flag_defaults()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        config: Config,
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
        let config = Flags::parse_from(["varve", "--rules.alert.resend-delay=90s"]).config;
        assert_eq!(config.resend_delay_ms, 90_000);
    }

    #[test]
    fn a_setting_that_cannot_work_is_named() {
        let config = Config { evaluations_max: Some(0), ..Config::default() };
        let text = "--rules.max-concurrent-evals is 0, it must be between 1 and 1024";
        assert_eq!(config.validate().unwrap_err().to_string(), text);
    }

    #[test]
    fn files_belong_to_a_tenant_only_if_there_are_several() {
        let config = Config { tenant: TenantId::new("team-a").unwrap(), ..Config::default() };
        assert_eq!(config.tenant_of_files(), TenantId::anonymous());
        let config = Config { tenancy_enabled: true, ..config };
        assert_eq!(config.tenant_of_files().as_str(), "team-a");
    }
}
