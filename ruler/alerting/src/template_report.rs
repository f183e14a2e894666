//! What is wrong with the templates of an `alertmanager.yml`, found when it is read instead of when an alert fires.

use std::collections::BTreeSet;

use crate::config::AlertmanagerConfig;
use crate::payload::templates_of;
use crate::route::RouteTree;
use crate::template::{MistakeKind, Template, TemplateError, TemplateSet};

/// Problems of templates, a line each. None of them affects a receiver that does not use the template.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TemplateReport {
    /// Templates that cannot be read or parsed.
    pub invalid: Vec<String>,
    /// Parts that fail whenever they are executed.
    pub failing: Vec<String>,
    /// What may be harmless.
    pub warnings: Vec<String>,
}

impl TemplateReport {
    /// Checks the templates of receivers and route labels. If `lacks_files`, an undefined template is only a warning:
    /// configurations are often checked on a machine that does not have their template files.
    #[must_use]
    pub fn new(config: &AlertmanagerConfig, templates: &TemplateSet, lacks_files: bool) -> Self {
        let (mut report, routes) = (Self::default(), RouteTree::new(&config.route));
        let fails =
            |kind| kind == MistakeKind::Failure || kind == MistakeKind::Undefined && !lacks_files;
        for receiver in &config.receivers {
            let is_used = routes.nodes().iter().any(|route| *route.receiver == *receiver.name);
            let user = format!("receiver {:?}", receiver.name);
            for parsed in templates_of(receiver, templates) {
                report.add(&user, parsed, |kind| is_used && fails(kind));
            }
        }
        for (label, text) in routes.nodes().iter().flat_map(|route| &route.labels) {
            report.add("label of a route", templates.parse(label, text), fails);
        }
        for lines in [&mut report.invalid, &mut report.failing, &mut report.warnings] {
            let mut seen = BTreeSet::new();
            lines.retain(|line| seen.insert(line.clone()));
        }
        report
    }

    fn add(
        &mut self,
        user: &str,
        parsed: Result<Template, TemplateError>,
        fails: impl Fn(MistakeKind) -> bool,
    ) {
        match parsed {
            Err(error) => self.invalid.push(format!("{user}: {error}")),
            Ok(template) => {
                for mistake in template.notification_mistakes() {
                    let lines =
                        if fails(mistake.kind) { &mut self.failing } else { &mut self.warnings };
                    lines.push(format!("{user}: {}", mistake.error));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::default_templates;

    /// The report for a Slack receiver with a text, where a file has this content and the route leads to `routed`.
    fn report(text: &str, file: &str, routed: &str, lacks_files: bool) -> TemplateReport {
        let slack = format!("slack_configs: [{{api_url: 'http://a', text: '{text}'}}]");
        let config = format!(
            "route: {{receiver: {routed}}}\nreceivers: [{{name: a, {slack}}}, {{name: b}}]"
        );
        let mut templates = default_templates::define();
        templates.define("templates/a.tmpl", file).unwrap();
        TemplateReport::new(
            &AlertmanagerConfig::read("a.yml", &config).unwrap(),
            &templates,
            lacks_files,
        )
    }

    #[test]
    fn mistakes_are_found_in_all_branches() {
        for (text, file, expected) in [
            (r#"{{ template "email.tmpl" . }}"#, "", r#"template "email.tmpl" not defined"#),
            (
                "{{ if .CommonLabels.a }}{{ .Labels.a }}{{ end }}",
                "",
                "field Labels in type *template.Data",
            ),
            (
                "{{ range $i, $a := .Alerts.Resolved }}{{ $a.EndsAt.Local.Nope }}{{ end }}",
                "",
                "Nope in type time.Time",
            ),
            ("{{ (since (index .Alerts 5).StartsAt).Days }}", "", "Days in type time.Duration"),
            (r#"{{ .CommonLabels | join "," }}"#, "", "expected []string; got template.KV"),
            (
                r#"{{ template "a.tmpl" dict "all" .Alerts }}"#,
                "{{ .all.Nope }}",
                "templates/a.tmpl:1:",
            ),
            ("", r#"{{ define "slack.default.title" }}{{ .Nope }}{{ end }}"#, "field Nope"),
        ] {
            let failing = report(text, file, "a", false).failing;
            assert!(failing.len() == 1 && failing[0].contains(expected), "{text}: {failing:?}");
        }
    }

    #[test]
    fn what_can_work_is_not_reported() {
        for (text, file) in [
            ("{{ (index .Alerts 5).Labels.any }}{{ slice .Status 0 99 }}", "{{ .Unused }}"),
            (
                r#"{{ $a := "" }}{{ range .Alerts }}{{ if $a }}{{ $a.Status }}{{ end }}{{ $a = . }}{{ end }}"#,
                "",
            ),
            ("{{ range $a := .Alerts }}{{ else }}{{ $a.Firing }}{{ .Receiver }}{{ end }}", ""),
            (r#"{{ template "a.tmpl" . }}"#, r#"{{ if not . }}{{ template "a.tmpl" . }}{{ end }}"#),
            (
                r#"{{ template "a.tmpl" dict "it" . }}"#,
                "{{ if .isAlert }}{{ .it.Labels }}{{ end }}",
            ),
            (r#"{{ if eq (printf "%T" .) "template.Alert" }}{{ .Labels }}{{ end }}"#, ""),
        ] {
            assert_eq!(report(text, file, "a", false), TemplateReport::default(), "{text}");
        }
    }

    #[test]
    fn missing_files_and_unused_receivers_give_warnings() {
        for (routed, lacks_files) in [("a", true), ("b", false)] {
            let report = report(r#"{{ template "other" . }}"#, "", routed, lacks_files);
            assert_eq!((report.failing.len(), report.warnings.len()), (0, 1));
        }
    }
}
