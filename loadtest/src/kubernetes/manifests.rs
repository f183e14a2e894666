//! Reads rules and dashboards from a directory: `PrometheusRule` objects, dashboards in config maps, and dashboards as JSON.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use serde_json::Value as Json;

#[derive(Debug, Default)]
pub(super) struct Manifests {
    pub(super) rules: Vec<Rule>,
    pub(super) dashboards: Vec<Dashboard>,
}

#[derive(Debug)]
pub(super) struct Rule {
    /// `record NAME` or `alert NAME`.
    pub(super) name: String,
    pub(super) expression: String,
}

#[derive(Debug)]
pub(super) struct Dashboard {
    pub(super) name: String,
    /// A variable may refer to earlier ones.
    pub(super) variables: Vec<Variable>,
    pub(super) panels: Vec<PanelQuery>,
}

#[derive(Debug)]
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) source: VariableSource,
    pub(super) offers_all: bool,
    /// What "All" stands for, instead of the list of values.
    pub(super) all_value: Option<String>,
}

#[derive(Debug)]
pub(super) enum VariableSource {
    /// The selector may be empty.
    LabelValues { selector: String, label: String },
    /// The selection that was saved with the dashboard.
    Saved(String),
}

#[derive(Debug)]
pub(super) struct PanelQuery {
    pub(super) expression: String,
    pub(super) is_instant: bool,
}

impl Manifests {
    /// Reads the files of `directory` in the order of their names, without its subdirectories.
    pub(super) fn read(directory: &Path) -> anyhow::Result<Self> {
        let entries =
            fs::read_dir(directory).with_context(|| format!("read {}", directory.display()))?;
        let mut paths =
            entries.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
        paths.sort();
        let mut manifests = Self::default();
        for path in paths {
            manifests.add_file(&path).with_context(|| format!("read {}", path.display()))?;
        }
        let is_empty = manifests.rules.is_empty() && manifests.dashboards.is_empty();
        ensure!(!is_empty, "{} has no PrometheusRule and no dashboard", directory.display());
        Ok(manifests)
    }

    fn add_file(&mut self, path: &Path) -> anyhow::Result<()> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        match name.rsplit_once('.') {
            Some((name, "json")) => self.add_dashboard(name, &fs::read_to_string(path)?),
            Some((_, "yaml" | "yml")) => self.add_yaml(&fs::read_to_string(path)?),
            _ => Ok(()),
        }
    }

    pub(super) fn add_yaml(&mut self, text: &str) -> anyhow::Result<()> {
        let objects: Vec<Json> = serde_saphyr::from_multiple(text)?;
        objects.iter().try_for_each(|object| self.add_object(object))
    }

    fn add_object(&mut self, object: &Json) -> anyhow::Result<()> {
        for rule in list(&object["spec"]["groups"]).flat_map(|group| list(&group["rules"])) {
            let kind = if rule["record"].is_string() { "record" } else { "alert" };
            let name = format!("{kind} {}", text(&rule[kind]));
            self.rules.push(Rule { name, expression: text(&rule["expr"]) });
        }
        if object["kind"] == "ConfigMap" {
            for (file, content) in object["data"].as_object().into_iter().flatten() {
                if let Some(name) = file.strip_suffix(".json") {
                    self.add_dashboard(name, &text(content)).with_context(|| file.clone())?;
                }
            }
        }
        list(&object["items"]).try_for_each(|item| self.add_object(item))
    }

    fn add_dashboard(&mut self, name: &str, json: &str) -> anyhow::Result<()> {
        let (dashboard, mut panels): (Json, _) = (serde_json::from_str(json)?, Vec::new());
        collect_queries(&dashboard, &mut panels);
        let variables = list(&dashboard["templating"]["list"]).map(Variable::new).collect();
        if !panels.is_empty() {
            self.dashboards.push(Dashboard { name: name.to_owned(), variables, panels });
        }
        Ok(())
    }
}

impl Variable {
    fn new(json: &Json) -> Self {
        let query = text(json["query"].get("query").unwrap_or(&json["query"]));
        let arguments = query.strip_prefix("label_values(").and_then(|it| it.strip_suffix(')'));
        let source = match arguments {
            Some(arguments) => {
                let (selector, label) = arguments.rsplit_once(',').unwrap_or(("", arguments));
                VariableSource::LabelValues {
                    selector: selector.trim().into(),
                    label: label.trim().into(),
                }
            }
            None => VariableSource::Saved(text(&json["current"]["value"])),
        };
        Self {
            name: text(&json["name"]),
            source,
            offers_all: json["includeAll"] == true,
            all_value: Some(text(&json["allValue"])).filter(|value| !value.is_empty()),
        }
    }
}

fn collect_queries(panel: &Json, queries: &mut Vec<PanelQuery>) {
    for target in list(&panel["targets"]).filter(|target| target["hide"] != true) {
        let expression = text(&target["expr"]);
        if !expression.is_empty() {
            queries.push(PanelQuery { expression, is_instant: target["instant"] == true });
        }
    }
    for child in list(&panel["rows"]).chain(list(&panel["panels"])) {
        collect_queries(child, queries);
    }
}

fn list(json: &Json) -> impl Iterator<Item = &Json> {
    json.as_array().into_iter().flatten()
}

fn text(json: &Json) -> String {
    match json {
        Json::Number(number) => number.to_string(),
        _ => json.as_str().unwrap_or_default().trim().to_owned(),
    }
}
