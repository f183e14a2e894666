//! Finds the queries of a dashboard file. The whole document is searched, which covers rows, hidden queries, annotations,
//! variables and exported library panels in any schema version.

use std::path::Path;

use promql::usage::LabelUse;
use serde_json::Value;

use super::variables::variants;
use super::{FileReaders, UNKNOWN};
use crate::dashboard::{Dashboard, elements, is_promql_plugin, text};

struct Search<'a> {
    readers: &'a mut FileReaders,
    dashboard: &'a Dashboard,
    title: String,
    /// The definitions of all variables, in the classic model.
    variables: Vec<Value>,
    /// Labels that ad hoc filters add to each query.
    filters: Vec<&'a str>,
}

pub(crate) fn add(readers: &mut FileReaders, path: &Path, dashboard: &Dashboard) {
    let (model, first) = (&dashboard.0, readers.selectors.len());
    let title = model["title"].as_str().map_or_else(|| path.display().to_string(), str::to_owned);
    let mut variables = dashboard.variables().to_vec();
    collect_v2_variables(model, &mut variables);
    let mut search =
        Search { readers: &mut *readers, dashboard, title, variables, filters: vec![] };
    search.visit(model, "query", true);
    let filters = LabelUse::only(search.filters);
    for (_, selector) in &mut readers.selectors[first..] {
        selector.labels.merge(&filters);
    }
    if readers.selectors.len() == first
        && ["panels", "rows", "elements"].iter().all(|key| model[key].is_null())
    {
        readers.warnings.insert(format!("{} is not a Grafana dashboard", path.display()));
    }
}

/// Schema v2 defines variables in the dashboard, its rows and its tabs. The JSON parser limits the depth.
fn collect_v2_variables(value: &Value, variables: &mut Vec<Value>) {
    let Some(object) = value.as_object() else {
        return elements(value).iter().for_each(|it| collect_v2_variables(it, variables));
    };
    if let Some(kind) = text(&value["kind"]).strip_suffix("Variable")
        && let Some(mut definition) = value["spec"].as_object().cloned()
    {
        let kind = if kind == "Text" { "textbox".to_owned() } else { kind.to_lowercase() };
        definition.insert("type".to_owned(), kind.into());
        variables.push(definition.into());
    }
    object.values().for_each(|it| collect_v2_variables(it, variables));
}

impl<'a> Search<'a> {
    /// The JSON parser limits the depth.
    fn visit(&mut self, value: &'a Value, place: &str, is_promql: bool) {
        let Some(object) = value.as_object() else {
            return elements(value).iter().for_each(|it| self.visit(it, place, is_promql));
        };
        let group = value["group"].as_str().filter(|_| value["kind"] == "DataQuery");
        let plugin = self.dashboard.plugin(&value["datasource"]);
        let is_promql = match group.filter(|it| is_promql_plugin(it)).or(plugin).or(group) {
            // Grafana's mixed data source has the type `datasource`.
            Some(plugin) => plugin == "datasource" || is_promql_plugin(plugin),
            // Panels do not inherit the data source of their row.
            None => is_promql || !value["datasource"].is_null() || value["targets"].is_array(),
        };
        let place = match (value["title"].as_str(), value["name"].as_str()) {
            (Some(title), _) => format!("panel {title:?}"),
            (_, Some(name)) if object.contains_key("enable") => format!("annotation {name:?}"),
            (_, Some(name)) if object.contains_key("query") => format!("variable {name:?}"),
            _ => place.to_owned(),
        };
        let reader = format!("dashboard {:?}, {place}", self.title);
        if is_promql {
            self.add_queries(&reader, value);
        }
        if let Some(uid) = value["libraryPanel"]["uid"].as_str()
            && value["targets"].is_null()
            && self.dashboard.0["__elements"][uid].is_null()
        {
            self.readers.warnings.insert(format!(
                "{reader}: the library panel is not in the file; export the dashboard for use in another instance"
            ));
        }
        object.values().for_each(|it| self.visit(it, &place, is_promql));
    }

    fn add_queries(&mut self, reader: &str, value: &'a Value) {
        let filters = elements(&value["filters"]).iter().chain(elements(&value["baseFilters"]));
        self.filters.extend(filters.filter_map(|it| it["key"].as_str()));
        let definition = if value["kind"] == "GroupByVariable" { &value["spec"] } else { value };
        if value["type"] == "groupby" || value["kind"] == "GroupByVariable" {
            let options = elements(&definition["options"]).iter().map(|it| &it["value"]);
            let saved = elements(&definition["current"]["value"]);
            self.filters.extend(options.chain(saved).filter_map(Value::as_str));
        }
        self.add_query(reader, text(&value["expr"]), None);
        let query = match (text(&value["type"]), text(&value["kind"])) {
            ("query", _) => &value["query"],
            (_, "DataQuery" | "prometheus") => &value["spec"],
            _ => return,
        };
        let forms = [query, &query["query"], &query["__legacyStringValue"]];
        let query = forms.into_iter().find_map(Value::as_str).unwrap_or_default().trim();
        let call = query.strip_suffix(')').and_then(|it| it.split_once('('));
        match call.map(|(function, arguments)| (function.trim(), arguments.trim())) {
            Some(("label_values", arguments)) => match arguments.rsplit_once(',') {
                Some((selector, label)) => {
                    let label = if label.contains(['$', '[']) {
                        UNKNOWN
                    } else {
                        label.trim().trim_matches('"')
                    };
                    self.add_query(reader, selector, Some(label));
                }
                None => {
                    let labels = variants(&self.readers.token, arguments, &self.variables);
                    self.readers.add(reader, vec![], LabelUse::only(labels));
                }
            },
            Some(("query_result" | "label_names", inner)) => self.add_query(reader, inner, None),
            Some(("metrics", "" | ".*" | ".+")) => self.readers.add(reader, vec![], LabelUse::NONE),
            // Panels go on to read the metrics that this offers.
            Some(("metrics", pattern)) => {
                self.add_query(reader, &format!("{{__name__=~`.*(?:{pattern}).*`}}"), None);
            }
            _ => self.add_query(reader, query, None),
        }
    }

    fn add_query(&mut self, reader: &str, query: &str, label: Option<&str>) {
        if query.trim().is_empty() {
            return;
        }
        for query in variants(&self.readers.token, query, &self.variables) {
            self.readers.add_query(reader, &query, label);
        }
    }
}
