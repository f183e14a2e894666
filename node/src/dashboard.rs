//! Finds dashboard files and their queries. Field types differ between Grafana's versions, so the JSON is read untyped.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::file_tree;

const FILE_BYTES_MAX: u64 = 32 << 20;

/// Parts of the names of data source plugins that use PromQL.
const PROMQL_PLUGINS: [&str; 3] =
    ["prometheus", "victoriametrics-metrics", "victoriametrics-datasource"];

/// A dashboard in Grafana's classic JSON model, or in its schema v2.
#[derive(Debug)]
pub(crate) struct Dashboard(pub(crate) Value);

/// One query of a panel.
#[derive(Debug)]
pub(crate) struct PanelQuery<'a> {
    /// The panel's title and the query's letter.
    pub(crate) place: String,
    /// With variables; or the reason why it is skipped.
    pub(crate) expression: Result<&'a str, String>,
    pub(crate) is_instant: bool,
}

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is larger than {} MB", .0 >> 20)]
    TooLarge(u64),
    #[error("invalid JSON: {0}")]
    Json(serde_json::Error),
    #[error("it is not a regular file")]
    NotAFile,
    #[error("it is not a Grafana dashboard, because it has no list of panels")]
    NotADashboard,
}

/// The dashboards at or below `paths`, each once.
pub(crate) fn read_all(paths: &[PathBuf]) -> anyhow::Result<Vec<(PathBuf, Dashboard)>> {
    let mut dashboards = vec![];
    for (path, found) in find_files(paths) {
        let dashboard = found.and_then(|()| read(&path, FILE_BYTES_MAX));
        let dashboard = dashboard.with_context(|| format!("cannot read {}", path.display()))?;
        dashboards.push((path, dashboard));
    }
    ensure!(!dashboards.is_empty(), "found no dashboard files (*.json)");
    Ok(dashboards)
}

/// The JSON files at or below `paths`, each once. A directory that cannot be listed is returned with its error.
pub(crate) fn find_files(paths: &[PathBuf]) -> Vec<(PathBuf, Result<(), ReadError>)> {
    let files = file_tree::find_files(paths, &["json"]).into_iter();
    files.map(|(path, found)| (path, found.map_err(ReadError::Io))).collect()
}

pub(crate) fn read(path: &Path, bytes_max: u64) -> Result<Dashboard, ReadError> {
    if path.metadata()?.len() > bytes_max {
        return Err(ReadError::TooLarge(bytes_max));
    }
    parse(&fs::read(path)?)
}

pub(crate) fn parse(bytes: &[u8]) -> Result<Dashboard, ReadError> {
    let text = config::decode_text(bytes)?;
    serde_json::from_str(&text).map(Dashboard::new).map_err(ReadError::Json)
}

impl Dashboard {
    /// Grafana's APIs wrap the model in `dashboard` or `spec`.
    pub(crate) fn new(mut json: Value) -> Self {
        let wrapper = ["dashboard", "spec"].into_iter().find(|key| json[key].is_object());
        let Some(wrapper) = wrapper else { return Self(json) };
        let mut model = json[wrapper].take();
        // The resource API has the UID outside the model.
        if model["uid"].is_null() {
            model["uid"] = json["metadata"]["name"].clone();
        }
        Self(model)
    }

    pub(crate) fn variables(&self) -> &[Value] {
        elements(&self.0["templating"]["list"])
    }

    pub(crate) fn queries(&self) -> Vec<PanelQuery<'_>> {
        let mut queries = vec![];
        self.collect(&self.0, &mut queries);
        queries
    }

    /// The JSON parser limits the depth.
    fn collect<'a>(&'a self, parent: &'a Value, queries: &mut Vec<PanelQuery<'a>>) {
        for panel in elements(&parent["rows"]).iter().chain(elements(&parent["panels"])) {
            // Grafana saves an empty query with these.
            if panel["type"] != "row" && panel["type"] != "text" {
                queries.extend(self.panel_queries(panel));
            }
            self.collect(panel, queries);
        }
    }

    fn panel_queries<'a>(&'a self, mut panel: &'a Value) -> Vec<PanelQuery<'a>> {
        let library = &panel["libraryPanel"];
        if library.is_object() && panel["targets"].is_null() {
            panel = &self.0["__elements"][text(&library["uid"])]["model"];
            if panel.is_null() {
                let expression = Err("the library panel is not in the file".to_owned());
                return vec![PanelQuery {
                    place: format!("{:?}", text(&library["name"])),
                    expression,
                    is_instant: false,
                }];
            }
        }
        let query = |target: &'a Value| PanelQuery {
            place: format!("{:?} {}", text(&panel["title"]), text(&target["refId"]))
                .trim_end()
                .to_owned(),
            expression: self.expression(panel, target),
            is_instant: target["instant"] == true && target["range"] != true,
        };
        elements(&panel["targets"]).iter().map(query).collect()
    }

    fn expression<'a>(&self, panel: &Value, target: &'a Value) -> Result<&'a str, String> {
        let owner = if target["datasource"].is_null() { panel } else { target };
        let plugin = self.plugin(&owner["datasource"]);
        if let Some(plugin) = plugin.filter(|it| !is_promql_plugin(it)) {
            return Err(format!("its data source has the type {plugin:?}"));
        }
        match text(&target["expr"]).trim() {
            "" => Err("it has no PromQL expression".to_owned()),
            _ if target["hide"] == true => Err("it is hidden".to_owned()),
            expression => Ok(expression),
        }
    }

    /// The type of a data source, if the file has it. Grafana follows a variable even if the saved type is outdated, so if
    /// the two disagree, the one that uses PromQL counts.
    pub(crate) fn plugin<'a>(&'a self, source: &'a Value) -> Option<&'a str> {
        let saved = source["type"].as_str().filter(|it| !it.is_empty());
        let of_variable = self.variable_plugin(source);
        of_variable.filter(|it| is_promql_plugin(it)).or(saved).or(of_variable)
    }

    /// The type of the variable that a data source refers to, as `$name`, `${name}`, `${name:format}` or `[[name]]`.
    fn variable_plugin(&self, source: &Value) -> Option<&str> {
        let reference =
            [source, &source["uid"], &source["name"]].into_iter().find_map(Value::as_str)?;
        let name = reference.strip_prefix('$').or_else(|| reference.strip_prefix("[["))?;
        let name = name.trim_start_matches('{').split(['}', ']', ':']).next()?;
        let classic = self.variables().iter().chain(elements(&self.0["__inputs"]));
        let classic = classic.filter(|it| it["type"] == "datasource");
        let v2 =
            elements(&self.0["variables"]).iter().filter(|it| it["kind"] == "DatasourceVariable");
        let known = classic.chain(v2.map(|it| &it["spec"])).find(|it| it["name"] == name)?;
        known["query"].as_str().or(known["pluginId"].as_str())
    }
}

pub(crate) fn is_promql_plugin(plugin: &str) -> bool {
    PROMQL_PLUGINS.iter().any(|name| plugin.contains(name))
}

/// Empty unless `value` is an array.
pub(crate) fn elements(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Empty unless `value` is a string.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
