//! What rules, alerts and notifications mean. Everything here is a function of its inputs and of a time that is passed in:
//! nothing waits, reads a file or looks at a clock, so `varve check rules` and `varve test rules` run what the ruler runs.
//!
//! ```text
//!  rule files ─► rule_file ─► group: when ─► alert: pending, firing, resolved ─► posted_alert
//!                                              ▲ template                          │
//!  alertmanager.yml ─► config ─► route, inhibition, silence, interval ─► batch ◄───┘
//!                                                                          │
//!                                                       notification ─► payload ─► a receiver
//! ```

pub mod alert;
pub mod alert_matcher;
pub mod annotations;
pub mod batch;
pub mod config;
pub mod default_templates;
pub mod evaluation;
pub mod group;
pub mod inhibition;
pub mod interval;
pub mod kubernetes;
pub mod lint;
pub mod notice;
pub mod notification;
pub mod outage;
pub mod payload;
pub mod posted_alert;
pub mod record_key;
pub mod restore;
pub mod route;
pub mod rule_file;
pub mod silence;
pub mod template;
pub mod template_report;
pub mod unit_test;
pub mod zone;

#[cfg(test)]
mod yaml_tests;
