//! Varve must translate or explicitly reject each field of the definitions of monitors, Probe and ScrapeConfig.
//!
//! Each field gets an object of its own, because only the first error of an object is reported. Each mapping also gets an
//! invented field. If that is not called unknown, another error hides the result for the mapping's real fields.

use std::fs;

use serde_json::{Map, Value, json};
use testkit::command::run;

use super::manifests;
use crate::{list, text, yaml};

const INVENTED: &str = "inventedField";

/// Valid values for the fields that are needed although a schema does not require them, or whose type is not enough.
const NEEDED: &str = "
{name: a, operator: Exists, url: '127.0.0.1:1', tokenUrl: 'http://127.0.0.1:1', targetLabel: a, secret: {name: a, key: a},
 credentials: {name: a, key: a}, username: {name: a, key: a}, password: {name: a, key: a},
 accessKey: {name: a, key: a}, secretKey: {name: a, key: a},
 prober: {url: '127.0.0.1:1'}, targets: {staticConfig: {static: [a]}}, static: [a]}";

#[test]
#[ignore = "needs the Prometheus Operator"]
fn no_field_of_the_definitions_is_unknown() {
    let mut cases = Vec::new();
    for kind in ["ServiceMonitor", "PodMonitor", "Probe", "ScrapeConfig"] {
        let mut needed = yaml(NEEDED);
        if kind == "ScrapeConfig" {
            needed["targets"] = json!(["a"]);
        }
        let files = manifests("setup", &["CustomResourceDefinition"]);
        let name = format!("name: {}s.monitoring.coreos.com", kind.to_lowercase());
        let definition = yaml(&files.iter().find(|(_, text)| text.contains(&name)).unwrap().1);
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        for (path, spec) in variants(&schema["properties"]["spec"], &needed) {
            let object = json!({"kind": kind, "metadata": {"name": format!("case-{}-", cases.len())}, "spec": spec});
            cases.push((format!("{kind} spec{path}"), object));
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let items = Vec::from_iter(cases.iter().map(|(_, object)| format!("---\n{object}\n")));
    fs::write(&file, items.concat()).unwrap();
    let (_, output) = run(&["check", "manifests", file.path().to_str().unwrap()]);
    let wrong = cases.iter().filter_map(|(path, object)| {
        let line = output.lines().find(|line| line.contains(text(&object["metadata"]["name"])));
        let line = line.unwrap_or_else(|| panic!("no result for {path}: {output}"));
        // An unsupported mechanism is rejected before its fields are read.
        let is_read = !line.contains("this service discovery is not supported");
        (is_read && line.contains("unknown field") != path.ends_with(INVENTED))
            .then(|| format!("{path}: {line}"))
    });
    let wrong = Vec::from_iter(wrong);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let fields = cases.iter().filter(|(path, _)| !path.ends_with(INVENTED));
    println!("\nall {} fields of the definitions are known", fields.count());
}

/// For each field below `schema`, its path and a smallest value that has it.
fn variants(schema: &Value, needed: &Value) -> Vec<(String, Value)> {
    let wrap = |inner: &Value, wrap: fn(Value) -> Value| {
        Vec::from_iter(variants(inner, needed).into_iter().map(|(path, value)| (path, wrap(value))))
    };
    if let Some(items) = schema.get("items") {
        return wrap(items, |value| json!([value]));
    }
    if let Some(values) = schema.get("additionalProperties") {
        return wrap(values, |value| json!({"a": value}));
    }
    let Some(fields) = schema["properties"].as_object() else { return Vec::new() };
    let with = |name: &str, value: Value| {
        let mut object = smallest(schema, needed);
        if name == "configMap" {
            object["secret"].take();
        }
        object[name] = value;
        object
    };
    let mut found = vec![(format!(".{INVENTED}"), with(INVENTED, json!(1)))];
    for (name, field) in fields {
        let own = (String::new(), smallest(field, needed));
        let all = variants(field, needed).into_iter().chain([own]);
        found.extend(all.map(|(path, value)| (format!(".{name}{path}"), with(name, value))));
    }
    found
}

fn smallest(schema: &Value, needed: &Value) -> Value {
    match text(&schema["type"]) {
        "object" => {
            let fields = schema["properties"].as_object().into_iter().flatten();
            let fields = fields.filter_map(|(name, field)| {
                let is_required = list(&schema["required"]).contains(&json!(name));
                let value = needed.get(name).cloned();
                Some((
                    name.clone(),
                    value.or_else(|| is_required.then(|| smallest(field, needed)))?,
                ))
            });
            Map::from_iter(fields).into()
        }
        "array" => json!([smallest(&schema["items"], needed)]),
        "boolean" => json!(true),
        "string" => list(&schema["enum"]).first().cloned().unwrap_or_else(|| json!("a")),
        _ => json!(1),
    }
}
