//! A tenant's configuration as it comes over HTTP, in Mimir's form: an `alertmanager.yml` with the texts of its templates.
//!
//! Whoever sends it may not be who runs this machine. So it may name no files, and its receivers reach public addresses alone
//! ([`ConfigSource::Http`](crate::send::ConfigSource)). The text of a file is shown without its secrets.

use std::collections::BTreeMap;

use alerting::config::AlertmanagerConfig;
use alerting::template_report::TemplateReport;
use bytes::Bytes;
use chassis::Context;
use config::glob_matches;
use model::records::limits::VALUE_BYTES_MAX;
use model::{Failure, Labels};
use serde::{Deserialize, Serialize};

use super::delivery::Services;
use super::{Routing, RoutingRecord, UNCONFIGURED};
use crate::records::packed::{pack, unpack};

/// What stands for a secret in a configuration that was read from here or from a file.
const COVER: &str = "<secret>";

/// The total length of the globs in `templates`. It bounds the time that matching them takes.
const GLOBS_BYTES_MAX: usize = 256;

/// A configuration, as it is posted and shown.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostedConfiguration {
    /// The texts of templates, by the names that `templates` has.
    #[serde(default)]
    pub(crate) template_files: BTreeMap<String, String>,
    /// An `alertmanager.yml`.
    #[serde(default)]
    pub(crate) alertmanager_config: String,
}

/// The configuration that a tenant has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HeldConfiguration {
    /// Where it is from; empty if it was posted.
    pub(crate) file: String,
    pub(crate) shown: PostedConfiguration,
}

impl PostedConfiguration {
    /// Checks everything, and returns the value of the record that has it hold. Alerts of the tenant's rules get
    /// `external_labels`. This may take a while.
    ///
    /// # Errors
    /// Says what is wrong, with its place.
    pub(crate) fn record(self, external_labels: &Labels) -> Result<Bytes, String> {
        let Self { template_files, alertmanager_config } = self;
        if alertmanager_config.trim().is_empty() {
            return Err(
                "alertmanager_config is empty; use DELETE to remove the configuration".to_owned()
            );
        }
        if alertmanager_config.contains(COVER) {
            return Err(format!(
                "alertmanager_config has {COVER} in place of a secret: provide the actual secret"
            ));
        }
        let config = AlertmanagerConfig::read("alertmanager.yml", &alertmanager_config);
        let config = config.map_err(|mistake| mistake.to_string())?;
        let files = in_order(template_files, &config.templates)?;
        let record = RoutingRecord::posted(alertmanager_config, files, external_labels);
        let value = pack(&record);
        if value.len() > VALUE_BYTES_MAX {
            let bytes = value.len();
            return Err(format!(
                "compressed size of {bytes} bytes exceeds the limit of {VALUE_BYTES_MAX}"
            ));
        }
        let (templates, mut errors) = record.define_templates();
        errors.extend(TemplateReport::new(&config, &templates, false).invalid);
        Routing::new(record, &Services::unreachable(Context::system()))?;
        errors.into_iter().next().map_or(Ok(value), Err)
    }
}

/// Sorts files by the last of `entries` that matches them. Those that none matches come first: Grafana does not list all.
fn in_order(
    files: BTreeMap<String, String>,
    entries: &[String],
) -> Result<Vec<(String, String)>, String> {
    let (mut positions, mut globs_bytes) = (BTreeMap::new(), 0);
    for (position, entry) in entries.iter().enumerate() {
        if files.contains_key(entry) {
            positions.insert(entry.clone(), position);
            continue;
        }
        globs_bytes += entry.len();
        if globs_bytes > GLOBS_BYTES_MAX {
            return Err(format!(
                "the globs in templates exceed {GLOBS_BYTES_MAX} bytes; list the files by name"
            ));
        }
        let mut names = files.keys().filter(|name| glob_matches(entry, name)).peekable();
        if names.peek().is_none() {
            return Err(format!(
                "templates lists {entry:?}, which is missing from template_files: a configuration uploaded over HTTP \
                 must not reference files"
            ));
        }
        positions.extend(names.map(|name| (name.clone(), position)));
    }
    let mut files = Vec::from_iter(files);
    files.sort_by_key(|(name, _)| positions.get(name).copied());
    Ok(files)
}

impl HeldConfiguration {
    /// What applies to a tenant without a configuration.
    pub(crate) fn unconfigured() -> Self {
        let alertmanager_config = UNCONFIGURED.to_owned();
        let shown = PostedConfiguration { template_files: BTreeMap::new(), alertmanager_config };
        Self { file: String::new(), shown }
    }

    /// Reads the value of a record. `None` if nobody has configured anything.
    ///
    /// # Errors
    /// When it is from a later version.
    pub(crate) fn read(record: &[u8]) -> Result<Option<Self>, Failure> {
        let RoutingRecord { path: file, text, templates, .. } = unpack(record)?;
        if file.is_empty() && text == UNCONFIGURED {
            return Ok(None);
        }
        let alertmanager_config = if file.is_empty() {
            text
        } else {
            // It was checked before it was written.
            let config = AlertmanagerConfig::read(&file, &text);
            config.map_or_else(|_| String::new(), |config| config.redacted().to_owned())
        };
        let shown = PostedConfiguration { template_files: templates, alertmanager_config };
        Ok(Some(Self { file, shown }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str =
        "route: {receiver: a}\nreceivers: [{name: a, webhook_configs: [{url: 'http://a/S'}]}]\n";

    fn posted(config: &str) -> PostedConfiguration {
        PostedConfiguration {
            template_files: BTreeMap::from([(
                "a.tmpl".to_owned(),
                "{{ define \"a\" }}b{{ end }}".to_owned(),
            )]),
            alertmanager_config: config.to_owned(),
        }
    }

    #[test]
    fn what_was_posted_is_shown_as_it_came() {
        let posted = posted(&format!("{CONFIG}templates: [a.tmpl]\n"));
        let record = posted.clone().record(&Labels::empty()).unwrap();
        let held = HeldConfiguration::read(&record).unwrap();
        assert_eq!(held, Some(HeldConfiguration { file: String::new(), shown: posted }));
        let unconfigured = crate::routing::unconfigured_record();
        assert_eq!(unconfigured, pack(&RoutingRecord::unconfigured()));
        assert_eq!(HeldConfiguration::read(&unconfigured).unwrap(), None);
    }

    #[test]
    fn a_record_has_the_order_of_templates_unless_that_is_alphabetical() {
        for (entries, expected) in
            [("a.tmpl, b.tmpl", "null"), ("'*.tmpl', a.tmpl", r#"["b.tmpl","a.tmpl"]"#)]
        {
            let mut posted = posted(&format!("{CONFIG}templates: [{entries}]\n"));
            posted.template_files.insert("b.tmpl".to_owned(), String::new());
            let record: serde_json::Value =
                unpack(&posted.record(&Labels::empty()).unwrap()).unwrap();
            assert_eq!(record["templateOrder"].to_string(), expected);
        }
    }

    #[test]
    fn a_files_secrets_are_not_shown() {
        let record = serde_json::json!({ "path": "/etc/alertmanager.yml", "text": CONFIG });
        let held = HeldConfiguration::read(&pack(&record)).unwrap().unwrap();
        assert_eq!(held.file, "/etc/alertmanager.yml");
        let text = held.shown.alertmanager_config;
        assert!(text.contains(COVER) && !text.contains("http://a/S"), "{text}");
    }

    #[test]
    fn what_a_stranger_may_not_ask_for_is_refused_by_name() {
        let file = CONFIG.replace("url: 'http://a/S'", "url_file: /etc/passwd");
        for (config, why) in [
            ("", "alertmanager_config is empty"),
            ("route: {receiver: b}\nreceivers: []", "alertmanager.yml:1:"),
            (&file, "/etc/passwd: a configuration uploaded over HTTP must not reference files"),
            (&format!("{CONFIG}templates: ['/etc/*.tmpl']"), "templates lists \"/etc/*.tmpl\""),
            (&CONFIG.replace("http://a/S", "<secret>"), "provide the actual secret"),
        ] {
            let error = posted(config).record(&Labels::empty()).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
