//! Generated files in varied YAML spellings get the same verdict from Varve as from `promtool` and `amtool`.
//!
//! The tools print no values, but they reject a repeated name. So each valid file is checked again with its second name set to
//! what Varve has read as the first. That is a repetition only if the tool reads the same value.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use config::ConfigFile;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use serde_json::{Value, json};

use crate::config::AlertmanagerConfig;
use crate::rule_file::{RuleFile, RuleFileOptions};

const FILES: usize = 200;

const INTEGERS: &[&str] =
    &["7", "5e+06", "1.5E3", "0x1F", "017", "1_000", "+2.0", "!!int '3'", "many"];
const BOOLEANS: &[&str] = &["true", "False", "yes", "NO", "on", "y", "", "~", "!!bool 'off'", "1"];
const STRINGS: &[&str] = &[
    "1.10",
    "no",
    "007",
    "1e3",
    "2026-01-02",
    "a#b",
    "a:b",
    "Köln",
    "a \t b",
    "!!str 5",
    "!own x",
    "&anchor x",
    "!!binary aGk=",
    "'it''s'",
    r#""it\'s""#,
    r#""\x41\u00e4\t\\""#,
    "'a\nb\n\n c'",
    "\"a\\\n  b\"",
    "\"a\"# why\n",
    r#""\d""#,
    "@a",
    "*unknown",
];

struct Speller(TestRng);

impl Speller {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.0.next_u32()).unwrap() % choices.len()]
    }

    fn file(&mut self, shape: &Value) -> String {
        let start = self.pick(&["", "---", "%YAML 1.1\n---", "# why"]);
        let end = self.pick(&["", "\n", "\n---", "\n...\n", "\n---\nother: document\n"]);
        let text = format!("{start}{}{end}", self.block(shape, 0));
        text.replace('\n', self.pick(&["\n", "\n", "\r\n", "\r", "\u{85}"]))
    }

    fn block(&mut self, shape: &Value, indent: usize) -> String {
        let line = format!("\n{:indent$}", "");
        let is_flow = self.pick(&[false, false, false, true]) && indent > 0;
        let entries: Vec<_> = match shape {
            Value::Object(map) if !is_flow => {
                map.iter().map(|(key, value)| (self.key(key), value)).collect()
            }
            Value::Array(items) if !is_flow => {
                items.iter().map(|it| ("-".to_owned(), it)).collect()
            }
            _ if shape == "STRING" && self.pick(&[false, false, true]) => {
                let header = self.pick(&["|", ">", "|-", ">+", "|#why", ""]);
                return format!(" {header}{line}a{line}b\n{line} c{line}d");
            }
            _ => return format!(" {}", self.flow(shape)),
        };
        let mut text = format!("{line}# x").repeat(self.pick(&[0, 0, 1, 40]));
        for (start, value) in entries {
            let step = self.pick(&[1, 2, 4]);
            text.extend([line.clone(), start, self.block(value, indent + step)]);
        }
        text
    }

    fn key(&mut self, key: &str) -> String {
        self.pick(&["K:", "K:", "K :", "'K':", "\"K\":"])
            .replace('K', key)
            .replace("'<<'", "<<")
            .replace("\"<<\"", "<<")
    }

    fn flow(&mut self, shape: &Value) -> String {
        let comma = self.pick(&[", ", ",", ",\n", ",\n\t", ",# why\n"]);
        let end = self.pick(&["", " ", ",", "\n"]);
        match shape {
            Value::Object(map) => {
                let entry =
                    |(key, value): (&String, _)| format!("{} {}", self.key(key), self.flow(value));
                format!("{{{}{end}}}", map.iter().map(entry).collect::<Vec<_>>().join(comma))
            }
            Value::Array(items) => {
                let items: Vec<_> = items.iter().map(|item| self.flow(item)).collect();
                format!("[{}{end}]", items.join(comma))
            }
            _ => match shape.as_str() {
                Some("INTEGER") => self.pick(INTEGERS),
                Some("BOOLEAN") => self.pick(BOOLEANS),
                Some("STRING") => self.pick(STRINGS),
                Some(text) => text,
                None => self.pick(&["", "~", "null"]),
            }
            .to_owned(),
        }
    }

    fn encode(&mut self, text: &str) -> Vec<u8> {
        let marked = format!("\u{feff}{text}");
        match self.pick(&["UTF-8", "UTF-8", "marked", "UTF-16LE", "UTF-16BE"]) {
            "UTF-8" => text.into(),
            "UTF-16LE" => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            "UTF-16BE" => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => marked.into(),
        }
    }
}

/// `first_name` is `None` for a file that Varve rejects. `repeated` is part of the tool's error for a repeated name.
fn compare(
    tool: &[&str],
    repeated: &str,
    shape: &Value,
    first_name: impl Fn(&Path) -> Option<String>,
) {
    let directory = tempfile::tempdir().unwrap();
    let mut speller = Speller(TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let mut cases = Vec::new();
    for i in 0..FILES {
        let (path, text) = (directory.path().join(format!("{i}.yml")), speller.file(shape));
        fs::write(&path, speller.encode(&text)).unwrap();
        let name = first_name(&path);
        if let Some(name) = &name {
            let (path, text) =
                (path.with_extension("yaml"), text.replace("SECOND", &json!(name).to_string()));
            fs::write(&path, &text).unwrap();
            cases.push((path, text, repeated));
        }
        cases.push((path, text, if name.is_some() { "SUCCESS" } else { "FAILED" }));
    }
    let log = directory.path().join("output");
    let output = File::create(&log).unwrap();
    let mut command = Command::new(tool[0]);
    command.args(&tool[1..]).args(cases.iter().map(|(path, ..)| path));
    command.stdout(output.try_clone().unwrap()).stderr(output).status().unwrap();
    let output = fs::read_to_string(log).unwrap();
    let verdicts: Vec<_> = output.split("Checking ").skip(1).collect();
    assert_eq!(verdicts.len(), cases.len(), "{output}");
    for ((_, text, expected), verdict) in cases.iter().zip(verdicts) {
        assert!(verdict.contains(expected), "expected {expected}: {verdict}\n{text:?}");
    }
    assert!((FILES / 3..FILES).contains(&(cases.len() - FILES)), "both verdicts occur");
}

#[test]
#[ignore = "needs promtool"]
fn prometheus_yml_is_read_as_promtool_reads_it() {
    let first = json!({
        "<<": {"job_name": "STRING", "sample_limit": "INTEGER"},
        "honor_labels": "BOOLEAN",
        "params": {"a": null, "b": ["STRING", "~"]},
        "static_configs": [{"targets": ["a:9100"], "labels": null}],
    });
    let shape = json!({"global": null, "scrape_configs": [first, {"job_name": "SECOND"}]});
    compare(&["promtool", "check", "config"], "found multiple scrape configs", &shape, |path| {
        Some(ConfigFile::reload(path).ok()?.scrape_settings(None).jobs[0].name.clone())
    });
}

#[test]
#[ignore = "needs promtool"]
fn rule_files_are_read_as_promtool_reads_them() {
    let rule = json!({"alert": "A", "expr": "1", "for": null, "labels": {"a": "STRING", "<<": {"b": null}}});
    let first = json!({"limit": "INTEGER", "rules": [rule, "~"], "name": "STRING"});
    let shape = json!({"groups": [{"name": "SECOND", "rules": null}, first]});
    compare(&["promtool", "check", "rules"], "is repeated", &shape, |path| {
        let file =
            RuleFile::read("", &config::read_text(path).unwrap(), &RuleFileOptions::default());
        Some(file.ok()?.groups[1].name.clone())
    });
}

#[test]
#[ignore = "needs amtool"]
fn alertmanager_yml_is_read_as_amtool_reads_it() {
    let telegram = json!({"bot_token": "STRING", "chat_id": "-1.00123456789e+12"});
    let webhook =
        json!({"url": "http://127.0.0.1", "max_alerts": "INTEGER", "send_resolved": "BOOLEAN"});
    let first =
        json!({"name": "STRING", "telegram_configs": [telegram], "webhook_configs": [webhook]});
    let route = json!({"receiver": "SECOND", "routes": null});
    let shape =
        json!({"route": route, "inhibit_rules": ["~"], "receivers": [first, {"name": "SECOND"}]});
    compare(&["amtool", "check-config"], "is not unique", &shape, |path| {
        let config = AlertmanagerConfig::read("", &config::read_text(path).unwrap());
        Some(config.ok()?.receivers[0].name.clone())
    });
}

#[test]
fn the_deepest_routing_tree_fits_the_stack_of_a_thread() {
    let (start, end) = ("{routes: [".repeat(62), "]}".repeat(62));
    let text = format!("receivers: [name: a]\nroute: {{receiver: a, routes: [{start}{{}}{end}]}}");
    let read = std::thread::spawn(move || AlertmanagerConfig::read("", &text).map(drop));
    assert_eq!(read.join().unwrap(), Ok(()));
}

#[test]
fn a_misplaced_list_of_groups_is_not_taken_for_an_empty_one() {
    let errors =
        RuleFile::read("", " groups:\n- name: a", &RuleFileOptions::default()).unwrap_err();
    assert_eq!(errors[0].to_string(), "2:1: this line is indented less than 'groups'");
}
