//! Generated templates get the same verdict and text as from `amtool` and `promtool`, in a zone with daylight saving time.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use super::*;

const GRAMMAR: &str = include_str!("grammar.txt");
const ZONE: &str = "Europe/Berlin";
const SEPARATOR: &str = "\n=====\n";

/// 2024-03-30 01:30:15.678 UTC: a day later, this local time does not exist.
const START_MS: TimestampMs = 1_711_762_215_678;

fn generate(symbol: &str, seed: &mut u64) -> String {
    let lines = GRAMMAR.lines().filter_map(|line| line.strip_prefix(symbol)?.strip_prefix(' '));
    let choices: Vec<_> = lines.flat_map(|line| line.split('¦')).collect();
    *seed = xxh3_64(&seed.to_le_bytes());
    let parts = choices[usize::try_from(*seed >> 32).unwrap() % choices.len()].split(['«', '»']);
    parts
        .enumerate()
        .map(|(i, part)| if i % 2 == 0 { part.to_owned() } else { generate(part, seed) })
        .collect()
}

/// Templates in which `$t` is `time`, and `$u` a later time.
fn cases(symbol: &str, count: u64, time: &str) -> Vec<String> {
    let start = format!("{{{{ $t := {time} }}}}{{{{ $u := $t.Add 98765432101234 }}}}");
    (0..count).map(|mut seed| format!("{start}[{}]", generate(symbol, &mut seed))).collect()
}

fn zone() -> TimeZone {
    TimeZone::local(Some(ZONE), |path| fs::read(path).ok())
}

/// Runs a program in a new directory with these files.
fn run(program: &str, args: &[&str], files: &[(&str, String)]) -> Result<String, String> {
    assert!(Path::new("/usr/share/zoneinfo").join(ZONE).exists(), "tzdata is installed");
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let output = Command::new(program).args(args).env("TZ", ZONE).current_dir(&directory).output();
    let output = output.expect("`cargo xtask test --full --install` installs it");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn amtool(kind: &str, text: &str) -> Result<String, String> {
    let labels = json!({ "a": "<1>", "alertname": "Down" });
    let alert =
        json!({ "status": "firing", "labels": labels, "startsAt": "2024-03-30T01:30:15.678Z" });
    let data = json!({ "alerts": [alert], "commonLabels": labels });
    let args = [
        "template",
        "render",
        "--template.glob=./a.tmpl",
        "--template.data=data.json",
        r#"--template.text={{ template "a.tmpl" . }}"#,
        "--template.type",
        kind,
    ];
    run("amtool", &args, &[("a.tmpl", text.to_owned()), ("data.json", data.to_string())])
}

fn varve(kind: &str, text: &str) -> (Result<String, TemplateError>, Vec<TemplateMistake>) {
    let mut notification = Notification::example(None);
    notification.alerts[0].labels = Labels::from_pairs([("a", "<1>"), ("alertname", "Down")]);
    notification.alerts[0].starts_at_ms = START_MS;
    let mut templates = TemplateSet::notifications().with_local_zone(zone());
    templates.define("./a.tmpl", text).unwrap();
    let template = templates.parse_as("", r#"{{ template "a.tmpl" . }}"#, kind == "html").unwrap();
    (template.expand(&NotificationScope::new(&notification, "")), template.notification_mistakes())
}

#[test]
#[ignore = "needs amtool"]
fn notifications_have_the_text_of_amtool_and_no_false_alarms() {
    for (kind, symbol) in [("text", "Notification"), ("html", "Html")] {
        let cases = cases(symbol, 800, "(index .Alerts 0).StartsAt");
        let expected = amtool(kind, &cases.join(SEPARATOR)).unwrap();
        assert_eq!(expected.split(SEPARATOR).count(), cases.len());
        for (case, expected) in cases.iter().zip(expected.split(SEPARATOR)) {
            assert_eq!(varve(kind, case), (Ok(expected.to_owned()), vec![]), "{case}");
        }
    }
}

#[test]
#[ignore = "needs amtool"]
fn what_fails_in_amtool_is_reported() {
    for (kind, symbol) in [("text", "Wrong"), ("html", "WrongHtml")] {
        for case in cases(symbol, 20, "(index .Alerts 0).StartsAt") {
            assert!(amtool(kind, &case).unwrap_err().contains("template:"), "{case}");
            let (text, mistakes) = varve(kind, &case);
            let mistake = mistakes.first().expect(&case);
            assert_eq!(text.is_ok(), mistake.kind == MistakeKind::Html, "{case}");
        }
    }
}

#[test]
#[ignore = "needs promtool"]
fn rules_have_the_verdict_and_text_of_promtool() {
    let (labels, zone) = (Labels::from_pairs([("job", "a")]), zone());
    let scope = RuleScope {
        labels: &labels,
        value: 1_234.5,
        external_labels: &labels,
        external_url: "",
        local_zone: &zone,
        at_ms: 0,
    };
    let cases = cases("Rule", 500, "toTime 1711762215.5");
    let annotations: BTreeMap<_, _> = (0..).map(|i| format!("a{i}")).zip(&cases).collect();
    let expr = r#"label_replace(vector(1234.5), "job", "a", "", "")"#;
    let rules = json!({ "groups": [{ "name": "a", "rules": [{ "alert": "A", "expr": expr, "annotations": annotations }] }] });
    // A test that expects no alert prints the one that fires.
    let test =
        "{rule_files: [rules.yml], tests: [{interval: 1m, alert_rule_test: [{alertname: A}]}]}";
    let files = [("rules.yml", rules.to_string()), ("test.yml", test.to_owned())];
    let printed = run("promtool", &["test", "rules", "test.yml"], &files).unwrap_err();
    for (name, case) in annotations {
        let template = Template::parse_rule("", case).unwrap();
        let text = template.expand_rule(&scope, &QueryAnswers::default());
        assert_eq!(template.rule_mistakes().is_empty(), text.is_ok(), "{case}");
        let ours = match text {
            Ok(Expansion::Text(text)) => promql::quote(&text),
            _ => "\"<error expanding template".to_owned(),
        };
        let (_, theirs) = printed.split_once(&format!("{name}=")).expect(&printed);
        assert!(theirs.starts_with(&ours), "{case}\n{ours}\n{theirs:.300}");
    }
}
