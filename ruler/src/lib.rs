//! The ruler: evaluates recording and alerting rules, and notifies people.
//!
//! ```text
//!  node_files ─► file_sync ─► records: groups ─► book ─► rules ─► samples
//!  /config/v1/rules, kubernetes ───┘                       │
//!                              records: alerts ◄───────────┤
//!                                     │                    ▼
//!                   receivers ◄── dispatch       alertmanagers: those that `alerting` names
//! ```
//!
//! All that must not be forgotten is in the [records](cluster::records), which are replicated as samples are: groups, alerts,
//! silences, what people were told. Rulers share the groups of the cluster ([`cluster::records::RulerLease`]); each group has
//! one owner at a time, and whoever takes it over goes on where the former one stopped.
//!
//! # Guarantees
//! - Rules of a group see what the rules before them have stored at the same instant.
//! - Alerts fire as in Prometheus. Those that were firing when Varve stopped or could not store samples keep firing until it has
//!   worked for one lookback delta, and for at most an hour without a result ([`outages`]).
//! - Scrape jobs that a restart has lost are reported ([`file_sync::lost_jobs`]). A copy of a cluster notifies nobody of its rules.
//! - Varve's own failures are reported by alerts that need neither samples nor records ([`builtin`]).
//! - A missing file removes no rules ([`file_sync::removal`]). Neither does an incomplete list of PrometheusRules ([`kubernetes`]).
//! - Rules whose alerts do not change write no records.
//! - A group is evaluated at fixed instants. One that is missed is counted, and never made up.
//!
//! # Limits
//! `--rules.max-concurrent-evals` slow rules are evaluated at a time. Fast ones [pass them](rules::turns), and none waits for dashboards.
//! Alerts have a [memory budget](dispatch::alert_memory).
//! Rules with small results do not count while they wait for their writes.
//! A group's record has 64 KiB when it is compressed.

mod alertmanagers;
mod book;
mod builtin;
mod cluster_view;
mod config;
mod copies;
mod dispatch;
mod file_sync;
mod http;
mod kubernetes;
mod metrics;
mod node_files;
mod offload;
mod outages;
mod question;
mod records;
mod role;
mod routing;
mod rules;
mod send;
#[cfg(test)]
mod testing;

pub use self::config::{Config, NotificationConfig, QueueConfig};
pub use alertmanagers::{AlertmanagerClient, AlertmanagerEntry, Alertmanagers};
pub use kubernetes::check_rule_object;
pub use node_files::{RulerSettings, SettingsSource};
pub use role::{Error, Ruler, RulerParts};
pub use routing::AlertmanagerFile;
pub use routing::templates::{TemplateFiles, local_zone};
