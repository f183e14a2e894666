//! Reads the tables of the configuration reference.
//!
//! A section's ID is the anchor of its heading. The rows `a.b` and `a.c` of the section `s` form the section `s.a`.

use std::collections::BTreeMap;
use std::fs;

const PAGES: [&str; 8] = [
    "alertmanager_yml.md",
    "discovery.md",
    "http_client.md",
    "limits_file.md",
    "prometheus_yml.md",
    "receivers.md",
    "rule_files.md",
    "web_and_logins.md",
];

/// All pages.
#[derive(Default)]
pub(super) struct Reference {
    /// The rows of each section.
    pub(super) sections: BTreeMap<String, Vec<Row>>,
    /// The sections whose keys a section "also accepts".
    pub(super) included: BTreeMap<String, Vec<String>>,
}

/// One key. A line of a table can have several.
pub(super) struct Row {
    section: String,
    pub(super) key: String,
    pub(super) kind: String,
    pub(super) default: String,
    pub(super) description: String,
}

impl Reference {
    pub(super) fn read() -> Self {
        let mut reference = Self::default();
        for page in PAGES {
            let text = fs::read_to_string(format!("../docs/reference/{page}")).expect(page);
            let mut section = String::new();
            for line in text.lines() {
                if line.starts_with("##") {
                    let title = line.trim_start_matches(['#', ' ']);
                    section = title.to_lowercase().replace(' ', "-").replace('.', "");
                } else if line.starts_with("Also accepts") {
                    reference.included.insert(section.clone(), anchors(line).collect());
                } else if line.starts_with("| `") {
                    reference.add(&section, line);
                }
            }
        }
        reference
    }

    fn add(&mut self, section: &str, line: &str) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        assert_eq!(cells.len(), 6, "{line}");
        let keys: Vec<&str> = code_spans(cells[1]).collect();
        // Several keys have one type, or one each.
        let kinds: Vec<&str> = cells[2].split(", ").collect();
        let has_one_each = kinds.len() == keys.len() && !cells[2].contains('`');
        for (index, key) in keys.into_iter().enumerate() {
            let path = format!("{section}.{key}");
            let (section, key) = path.rsplit_once('.').expect("it has a dot");
            self.sections.entry(section.to_owned()).or_default().push(Row {
                section: section.to_owned(),
                key: key.to_owned(),
                kind: if has_one_each { kinds[index] } else { cells[2] }.to_owned(),
                default: cells[3].to_owned(),
                description: cells[4].to_owned(),
            });
        }
    }

    /// The rows of a section, and of those that it includes.
    pub(super) fn rows(&self, section: &str) -> Vec<&Row> {
        let mut rows: Vec<&Row> = self.sections.get(section).expect(section).iter().collect();
        for other in self.included.get(section).into_iter().flatten() {
            rows.extend(self.rows(other));
        }
        rows
    }

    /// The section that describes the value of a row.
    pub(super) fn child(&self, row: &Row) -> Option<String> {
        let nested = format!("{}.{}", row.section, row.key);
        anchors(&row.kind).next().or_else(|| self.sections.contains_key(&nested).then_some(nested))
    }
}

impl Row {
    /// Values of the documented type, as YAML: all of an enumeration, and one of any other type.
    pub(super) fn examples(&self) -> Vec<String> {
        match self.description.split_once("Example: ") {
            Some((_, example)) => code_spans(example).map(str::to_owned).collect(),
            None => examples(&self.kind),
        }
    }
}

fn examples(kind: &str) -> Vec<String> {
    if let Some(item) = kind.strip_prefix("list of ") {
        return examples(item).iter().map(|item| format!("[{item}]")).collect();
    }
    if let Some(item) = kind.strip_prefix("map of ") {
        return examples(item).iter().map(|item| format!("{{a: {item}}}")).collect();
    }
    if kind.starts_with('`') {
        return code_spans(kind).map(str::to_owned).collect();
    }
    let example = match kind {
        "string" | "secret" | "file" | "regex" | "template" | "any" => "a",
        "boolean" => "true",
        "integer" => "8",
        "number" => "1.5",
        "duration" => "1m",
        "size" => "1MB",
        "URL" => "'http://127.0.0.1:1/'",
        "list" => "[]",
        "mapping" => "{}",
        "bcrypt hash" => "'$2b$04$.....................................................'",
        "SHA-256 hash" => "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
        _ => unreachable!("the reference has the unknown type {kind:?}"),
    };
    vec![example.to_owned()]
}

/// What stands between backticks.
pub(super) fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The anchors that links lead to.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    text.split('#').skip(1).filter_map(|rest| Some(rest.split_once(')')?.0.to_owned()))
}
