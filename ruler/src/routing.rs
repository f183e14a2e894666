//! A tenant's `alertmanager.yml` with all that is made of it: routes, receivers, time intervals, templates.
//!
//! ```text
//!  --alertmanager.config-file ─► AlertmanagerFile ─ proposed ─► unit/notify/TENANT ─► Routing, on every ruler
//! ```
//!
//! Everything is built before anything is replaced. The record has the texts of the templates, too, so only secrets are read
//! from files later, by the ruler that sends.

pub(crate) mod delivery;
pub(crate) mod posted_configuration;
pub(crate) mod templates;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use alerting::config::AlertmanagerConfig;
use alerting::config::receiver::Receiver;
use alerting::interval::TimeIntervals;
use alerting::notification::Notification;
use alerting::route::{RouteNode, RouteTree};
use alerting::template::{NotificationScope, Template, TemplateSet};
use bytes::Bytes;
use chassis::Context;
use cluster::records::UNCONFIGURED_RECORD;
use config::referenced_files::ReferencedFile;
use model::Labels;
use serde::{Deserialize, Serialize};
use tracing::warn;

use self::delivery::{Connect, Deliver, Services};
use self::templates::TemplateFiles;
use crate::records::packed::unpack;
use crate::send::ConfigSource;

/// Begins the keys of what tenants have configured, which are also the units of notifications.
pub(crate) const CONFIGURATION: &str = "unit/notify";

/// What holds for a tenant for whom nobody has configured anything: alerts are shown, and people are not told.
pub(crate) const UNCONFIGURED: &str = "route:\n  receiver: nobody\nreceivers:\n  - name: nobody\n";

/// The longest file that is read, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The node's `alertmanager.yml` with the templates that it names, read and checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlertmanagerFile {
    /// Its path.
    pub path: String,
    /// As it is.
    pub text: String,
    /// Its template files, and what is wrong with its templates.
    pub templates: TemplateFiles,
    /// Settings that are valid, but may not work as intended.
    warnings: Vec<String>,
    /// The files of the receivers that a route uses, each with the name of its receiver.
    pub(crate) secret_files: Vec<(String, ReferencedFile)>,
}

/// The value of a record `unit/notify/TENANT`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoutingRecord {
    /// The file's path, if it is from a file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) path: String,
    pub(crate) text: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) templates: BTreeMap<String, String>,
    /// The order in which `templates` are loaded, unless it is that of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    template_order: Vec<String>,
    /// `global.external_labels` of the node: the alerts of its rules have them, as those have that a Prometheus sends.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    external_labels: BTreeMap<String, String>,
}

/// By what a tenant's alerts go.
#[derive(Debug)]
pub(crate) struct Routing {
    pub(crate) config: AlertmanagerConfig,
    pub(crate) routes: RouteTree,
    pub(crate) intervals: TimeIntervals,
    pub(crate) external_labels: Labels,
    /// Reaches the receivers.
    pub(crate) deliver: Arc<dyn Deliver>,
    /// Those of each route, which notifications carry.
    route_labels: Vec<BTreeMap<String, Template>>,
    /// What it is built from.
    pub(crate) record: RoutingRecord,
    /// For the templates of route labels.
    external_url: String,
}

fn secret_files(config: &AlertmanagerConfig) -> Vec<(String, ReferencedFile)> {
    let routes = RouteTree::new(&config.route);
    let mut files = Vec::new();
    for receiver in &config.receivers {
        if routes.nodes().iter().any(|route| *route.receiver == *receiver.name) {
            let named = ReferencedFile::all_in(&serde_json::to_value(receiver).unwrap_or_default());
            files.extend(named.into_iter().map(|file| (receiver.name.to_string(), file)));
        }
    }
    files
}

impl AlertmanagerFile {
    /// Reads the file at `path`, and what it names. This blocks.
    ///
    /// # Errors
    /// Says with its position what makes the whole file unusable.
    pub fn read(path: &Path) -> Result<Self, String> {
        Self::from_text(path.display().to_string(), read_text(path)?)
    }

    /// The same for a file that has been read already.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub fn from_text(name: String, text: String) -> Result<Self, String> {
        let config = AlertmanagerConfig::read(&name, &text);
        let config = config.map_err(|mistake| mistake.to_string())?;
        let file = Self {
            path: name,
            text,
            templates: TemplateFiles::read(&config),
            warnings: config.warnings().to_vec(),
            secret_files: secret_files(&config),
        };
        Routing::new(file.record(&Labels::empty()), &Services::unreachable(Context::system()))?;
        Ok(file)
    }

    /// Logs the problems that do not fail a reload.
    pub(crate) fn log_warnings(&self) {
        for problem in &self.templates.report.failing {
            warn!(file = self.path, "{problem}; notifications that use this part will fail");
        }
        for problem in self.warnings.iter().chain(&self.templates.report.warnings) {
            warn!(file = self.path, "{problem}");
        }
    }

    pub(crate) fn record(&self, external_labels: &Labels) -> RoutingRecord {
        let posted =
            RoutingRecord::posted(self.text.clone(), self.templates.texts.clone(), external_labels);
        RoutingRecord { path: self.path.clone(), ..posted }
    }
}

/// The record that gives a tenant without a configuration an owner for its alerts and silences.
pub(crate) fn unconfigured_record() -> Bytes {
    Bytes::from_static(UNCONFIGURED_RECORD)
}

/// The labels of a route, without those whose template is invalid.
fn parse_labels(route: &RouteNode, templates: &TemplateSet) -> BTreeMap<String, Template> {
    let labels = route.labels.iter();
    labels
        .filter_map(|(name, text)| Some((name.clone(), templates.parse(name, text).ok()?)))
        .collect()
}

fn read_text(path: &Path) -> Result<String, String> {
    let name = path.display();
    let bytes = fs::metadata(path).map_or(0, |file| file.len());
    if bytes > FILE_BYTES_MAX {
        return Err(format!("{name} has {bytes} bytes, but the limit is {FILE_BYTES_MAX}"));
    }
    config::read_text(path).map_err(|error| error.to_string())
}

impl Routing {
    /// By what the alerts of a tenant go who has no record.
    pub(crate) fn unconfigured(services: &dyn Connect) -> Self {
        let routing = Self::new(RoutingRecord::unconfigured(), services);
        routing.expect("one route and a receiver without settings are always valid")
    }

    /// Reads the value of a record.
    ///
    /// # Errors
    /// When it is not valid, or from a later version.
    pub(crate) fn from_record(value: &[u8], services: &dyn Connect) -> Result<Self, String> {
        Self::new(unpack(value).map_err(|failure| failure.to_string())?, services)
    }

    /// An invalid template is no error here: it must not keep other receivers from being notified.
    pub(crate) fn new(record: RoutingRecord, services: &dyn Connect) -> Result<Self, String> {
        let name = if record.path.is_empty() { "alertmanager.yml" } else { &record.path };
        let config = AlertmanagerConfig::read(name, &record.text);
        let config = config.map_err(|mistake| mistake.to_string())?;
        let templates = record.define_templates().0.with_local_zone(services.local_zone());
        let source = match record.path.is_empty() {
            true => ConfigSource::Http,
            false => ConfigSource::File,
        };
        let deliver = services.connect(&config, &templates, source);
        let routes = RouteTree::new(&config.route);
        let nodes = routes.nodes().iter();
        let route_labels = nodes.map(|it| parse_labels(it, &templates)).collect();
        Ok(Self {
            route_labels,
            intervals: TimeIntervals::new(&config.time_intervals, services.local_zone()),
            external_labels: Labels::from_pairs(&record.external_labels),
            deliver: deliver.map_err(|error| format!("{name}: {error}"))?,
            config,
            routes,
            record,
            external_url: services.external_url().to_owned(),
        })
    }

    /// How long an alert fires whose sender names no end.
    pub(crate) fn resolve_timeout_ms(&self) -> i64 {
        self.config.global.resolve_timeout().ms
    }

    /// A route, and whom it tells.
    pub(crate) fn route(&self, index: usize) -> Option<(&RouteNode, &Receiver)> {
        let route = self.routes.nodes().get(index)?;
        Some((route, self.config.receiver(&route.receiver)?))
    }

    /// The labels of a route for a notification. One whose template fails is left out.
    pub(crate) fn route_labels(&self, route: usize, notification: &Notification) -> Labels {
        let Some(labels) = self.route_labels.get(route).filter(|labels| !labels.is_empty()) else {
            return Labels::empty();
        };
        let data = NotificationScope::new(notification, &self.external_url);
        let (labels, errors) = Template::expand_route_labels(labels, data);
        for (label, error) in errors {
            warn!(label, %error, "skipping a route label");
        }
        labels
    }
}

impl RoutingRecord {
    fn unconfigured() -> Self {
        Self::posted(UNCONFIGURED.to_owned(), Vec::new(), &Labels::empty())
    }

    /// Whether nobody has configured any receiver.
    pub(crate) fn is_unconfigured(&self) -> bool {
        self.path.is_empty() && self.text == UNCONFIGURED
    }

    /// That of a configuration which is from no file.
    pub(crate) fn posted(
        text: String,
        templates: Vec<(String, String)>,
        external_labels: &Labels,
    ) -> Self {
        let labels = external_labels.iter().map(|(n, v)| (n.to_owned(), v.to_owned()));
        let order: Vec<_> = templates.iter().map(|(name, _)| name.clone()).collect();
        Self {
            path: String::new(),
            text,
            templates: templates.into_iter().collect(),
            // Most records stay equal to those of earlier versions, so an upgrade does not count as a changed file.
            template_order: if order.is_sorted() { Vec::new() } else { order },
            external_labels: labels.collect(),
        }
    }

    /// Its templates, and the errors of the files that are left out.
    pub(crate) fn define_templates(&self) -> (TemplateSet, Vec<String>) {
        match self.template_order.as_slice() {
            [] => templates::define(&self.templates),
            order => templates::define(
                order.iter().filter_map(|name| self.templates.get_key_value(name)),
            ),
        }
    }
}
