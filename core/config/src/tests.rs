//! What a file may hold, what is reported for one that holds something else, and what is shown of it.

use expect_test::{Expect, expect};
use model::Tier;

use super::*;

fn parse(text: &str) -> Result<ConfigFile, Mistake> {
    ConfigFile::parse("prometheus.yml", text, |name| format!("<{name}>"))
}

fn check(text: &str, expected: Expect) {
    let seen = match parse(text) {
        Ok(file) => file.warnings().join("\n"),
        Err(mistake) => mistake.to_string(),
    };
    expected.assert_eq(&seen);
}

/// The mistakes in a file that a node can start with, each in a line.
fn mistakes(text: &str) -> Vec<String> {
    let file =
        parse(text).unwrap_or_else(|mistake| panic!("a node cannot start with it:\n{mistake}"));
    all_mistakes(&file)
}

fn all_mistakes(file: &ConfigFile) -> Vec<String> {
    let lists = [
        &file.scrape_mistakes,
        &file.rule_mistakes,
        &file.forward_mistakes,
        &file.read_mistakes,
        &file.otlp_mistakes,
        &file.mistakes,
    ];
    lists.into_iter().flatten().map(|mistake| mistake.line.clone()).collect()
}

#[test]
fn a_stock_file_is_accepted_as_it_is() {
    let stock = r#"
# my global config
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  external_labels: { cluster: "eu-1" }
alerting:
  alertmanagers:
    - static_configs:
        - targets:
          # - alertmanager:9093
rule_files:
  # - "first_rules.yml"
scrape_configs:
  - job_name: "prometheus"
    static_configs:
      - targets: ["localhost:9090"]
        labels:
          app: "prometheus"
    relabel_configs:
      - { source_labels: [__address__], regex: "(.+):.*", replacement: "${1}", target_label: host }
"#;
    check(stock, expect![""]);
}

#[test]
fn set_ups_that_many_have_are_valid() {
    let shapes = include_str!("tests/usual.yml").split("\n---\n");
    let longer = [include_str!("tests/kubernetes.yml"), include_str!("tests/machines.yml")];
    for text in shapes.chain(longer) {
        assert_eq!(mistakes(text), [""; 0], "{text}");
        let with_windows_ends = text.replace('\n', "\r\n");
        assert_eq!(mistakes(&with_windows_ends), [""; 0]);
        assert!(!parse(text).unwrap().scrape_settings(None).jobs.is_empty(), "{text}");
    }
}

#[test]
fn what_prometheus_refuses_is_refused() {
    let cases = include_str!("tests/refused.txt").lines().filter(|line| line.contains(" => "));
    let mut wrong = Vec::new();
    for (text, told) in cases.filter_map(|line| line.split_once(" => ")) {
        let text = match text.strip_prefix("job: {") {
            Some(settings) => format!("scrape_configs: [{{job_name: a, {settings}]\n"),
            None => format!("{text}\n"),
        };
        let seen = match parse(&text) {
            Ok(file) => all_mistakes(&file),
            Err(mistake) => vec![mistake.line],
        };
        if seen.len() != 1 || !seen[0].contains(told) {
            wrong.push(format!("{text}{seen:#?}\n{told}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn external_labels_are_texts_whatever_they_look_like() {
    let file = r"
global:
  external_labels:
    country: no
    version: 1.10
    account: 012345678901
    pod: ${POD_NAME}
    price: 5$$
    hex: 0x1F
    none:
    when: 2026-12-23
";
    let file = parse(file).unwrap();
    let expected = r#"{account="012345678901", country="no", hex="0x1F", pod="<POD_NAME>", price="5$", version="1.10", when="2026-12-23"}"#;
    assert_eq!(file.external_labels().to_string(), expected);
    expect![[r#"
        global:
          external_labels:
            account: "012345678901"
            country: "no"
            hex: "0x1F"
            pod: <POD_NAME>
            price: 5$
            version: "1.10"
            when: "2026-12-23"
    "#]]
    .assert_eq(file.shown());
    let shown = parse(file.shown()).unwrap();
    assert_eq!(
        shown.external_labels(),
        file.external_labels(),
        "who reads it sees the same labels"
    );
    assert!(parse("global: { scrape_interval: 15s }").unwrap().external_labels().is_empty());
    assert!(parse("").unwrap().external_labels().is_empty());
}

#[test]
fn nothing_is_a_configuration_too() {
    check("", expect![[""]]);
    check("# only a comment\n", expect![[""]]);
    assert_eq!(parse("# nothing\n").unwrap().shown(), "");
}

#[test]
fn a_typing_mistake_is_shown_in_its_place() {
    check(
        "global:\n  scrape_interval: 15s\nscrape_config:\n  - job_name: a\n",
        expect![[r#"
             --> prometheus.yml:3:1
              |
            1 | global:
            2 |   scrape_interval: 15s
            3 | scrape_config:
              | ^ unknown key `scrape_config`; did you mean `scrape_configs`?
            4 |   - job_name: a
              |"#]],
    );
    check(
        "global:\n  scrape_intervall: 15s\n",
        expect![[r#"
             --> prometheus.yml:2:3
              |
            1 | global:
            2 |   scrape_intervall: 15s
              |   ^ unknown key `scrape_intervall`; did you mean `scrape_interval`?"#]],
    );
    check(
        "global: [\n",
        expect![[r#"
             --> prometheus.yml:1:9
              |
            1 | global: [
              |         ^ this bracket is not closed"#]],
    );
    check(
        "global: {}\nglobal: {}\n",
        expect![[r#"
             --> prometheus.yml:2:1
              |
            1 | global: {}
            2 | global: {}
              | ^ duplicate mapping key `global` is not allowed here"#]],
    );
}

/// What is reported for a job with these settings, which begin on the third line.
const MISTAKES_IN_A_JOB: &str = r#"
relabel_configs: [{targetLabel: b}] => 3:22: unknown key `targetLabel`; did you mean `target_label`?
static_config: [] => 3:3: unknown key `static_config`; did you mean `static_configs`?
basic_auht: {} => 3:3: unknown key `basic_auht`; did you mean `basic_auth`?
scrape_interval: 30 => 3:3: not a valid duration string: "30"; write 30s for seconds
body_size_limit: 100 => 3:3: not a size: "100"; write a number and a unit, such as 512MB or 10GB
sample_limit: many => 3:3: not a non-negative integer: "many"
honor_labels: maybe => 3:17
scheme: gopher => unknown value `gopher`, expected one of http, https
static_configs: [{targets: a}] => 3:
static_configs: [{targets: ['http://a/metrics']}] => 2:3: "http://a/metrics" is not a valid hostname; write host:port, and set the scheme and the path in their own keys
relabel_configs: [{regex: 'a(b', target_label: c}] => 3:22: error parsing regexp: missing closing ): `a(b`
relabel_configs: [{source_labels: [a]}] => 3:21: relabel configuration for replace action requires 'target_label' value
relabel_configs: [{action: hashmod, target_label: a}] => requires non-zero modulus
relabel_configs: [{action: squash}] => unknown value `squash`
relabel_configs: [{action: labeldrop, regex: a, target_label: b}] => labeldrop action requires only 'regex', and no other fields
relabel_configs: [{action: lowercase, target_label: a, replacement: b}] => 'replacement' can not be set for lowercase action
scrape_timeout: 2m => 2:3: scrape timeout greater than scrape interval for scrape config with job name "a"
basic_auth: {username: a, password: b}\n  authorization: {credentials: c} => 2:3: at most one of basic_auth, oauth2 & authorization must be configured
basic_auth: {password: b, password_file: c} => at most one of basic_auth password
tls_config: {cert_file: a} => exactly one of key or key_file must be configured
proxy_url: 'proxy:8080' => not a URL: "proxy:8080" has no scheme, such as http://
no_proxy: a => if no_proxy is configured, proxy_url must also be configured
http_headers: {Host: {values: [a]}} => Host is a reserved header
kubernetes_sd_configs: [{role: pods}] => unknown value `pods`; did you mean `pod`?
kubernetes_sd_configs: [{}] => `role`
kubernetes_sd_configs: [{role: pod, basic_auth: {username: a}}] => please provide the 'api_server' URL explicitly
dns_sd_configs: [{names: [a], type: A}] => a port is required
file_sd_configs: [{files: ['*/a.json']}] => path name "*/a.json" is not valid
ec2_sd_configs: [{zone: a}] => unknown key `zone`
"#;

/// What is reported for files with these sections.
const MISTAKES: &str = r#"
scrape_configs:\n- static_configs: [] => 2:3: job_name is empty
scrape_configs:\n- job_name: a\n- job_name: b\n- job_name: a => 4:3: found multiple scrape configs with job name "a"
remote_write:\n- url: example.org/write => 2:3: not a URL
remote_write:\n- name: a => 2:3
remote_write:\n- url: http://a\n  queue_config: {max_shard: 1} => did you mean `max_shards`?
remote_read:\n- url: ftp://a => URL scheme must be 'http' or 'https'
alerting:\n  alertmanagers:\n  - api_version: v1 => unknown value `v1`
alerting:\n  alertmanager: [] => 2:3: unknown key `alertmanager`; did you mean `alertmanagers`?
rule_files: ['*/*.yml'] => wildcards are allowed only in the last segment
storage:\n  tsdb: {retention: {time: 15}} => write 15s for seconds
tracing:\n  sampling_fraction: 1 => `endpoint`
otlp:\n  translation_strategy: none => unknown value `none`
runtime:\n  gogc: high => 2:
global:\n  scrape_timeout: 2m => global scrape timeout greater than scrape interval
"#;

/// A job with these settings.
fn job(settings: &str) -> String {
    format!("scrape_configs:\n- job_name: a\n  {settings}\n")
}

#[test]
fn how_long_the_archive_keeps_samples_is_read() {
    let text = r#"
storage:
  archive:
    retention: { 5m: 30d, 1d: 5y }
    overrides:
      - { tenant: 007, match: '{job="a"}', raw: 3d, 1h: 1w }
      - { 5m: 90d }
    distributions:
      - match: '{__name__=~"latency.*"}'
      - { tenant: a }
"#;
    let file = parse(text).unwrap();
    let day_ms = 86_400_000;
    let ages =
        |ages: &[(Tier, i64)]| ages.iter().map(|(tier, days)| (*tier, days * day_ms)).collect();
    let expected = ArchiveRetention {
        tiers: ages(&[(Tier::FiveMinutes, 30), (Tier::OneDay, 5 * 365)]),
        overrides: vec![
            RetentionOverride {
                tenant: Some("007".to_owned()),
                selector: Some(r#"{job="a"}"#.to_owned()),
                ages_ms: ages(&[(Tier::Raw, 3), (Tier::OneHour, 7)]),
            },
            RetentionOverride { ages_ms: ages(&[(Tier::FiveMinutes, 90)]), ..Default::default() },
        ],
        distributions: vec![
            SeriesSetting { tenant: None, selector: Some(r#"{__name__=~"latency.*"}"#.to_owned()) },
            SeriesSetting { tenant: Some("a".to_owned()), selector: None },
        ],
    };
    assert_eq!(*file.archive_retention(), expected);
    assert_eq!(file.warnings(), [""; 0]);
    assert_eq!(*parse(file.shown()).unwrap().archive_retention(), expected, "{}", file.shown());
    let with_tsdb = parse("storage: {tsdb: {retention: {time: 15d}, chunk_encoding: {}}}").unwrap();
    let warning = "storage.tsdb.chunk_encoding has no effect: it tunes Prometheus' TSDB";
    assert_eq!(with_tsdb.warnings(), [warning]);
}

#[test]
fn the_out_of_order_window_survives_a_mistake_elsewhere_in_its_section() {
    let file = parse("storage: {tsdb: {out_of_order_time_window: 1d, typo: 1}}").unwrap();
    assert_eq!(file.out_of_order_window_ms(), Some(86_400_000));
}

/// A node that took its defaults instead would delete samples.
#[test]
fn no_node_starts_with_a_mistake_in_how_long_the_archive_keeps_samples() {
    for (archive, told) in [
        ("5y", "expected a mapping"),
        ("{retentoin: {}}", "did you mean `retention`?"),
        ("{retention: {raw: 15d}}", "raw samples with storage.tsdb.retention.time"),
        ("{retention: {5m: 60}}", "write 60s for seconds"),
        ("{overrides: [{macth: a}]}", "did you mean `match`?"),
        ("{distribution: []}", "did you mean `distributions`?"),
        ("{distributions: [{macth: a}]}", "did you mean `match`?"),
    ] {
        let mistake = parse(&format!("storage: {{tsbd: {{}}, archive: {archive}}}\n")).unwrap_err();
        assert!(mistake.line.contains(told), "{}\n{told}", mistake.line);
    }
}

/// Nothing read it before there was an archive.
#[test]
fn a_node_starts_with_any_other_mistake_in_its_storage_section() {
    let archive = "archive: {retention: {5m: 90d}}";
    for (storage, told) in [
        ("{tsbd: {}}", "did you mean `tsdb`?"),
        ("{archiv: {}}", "did you mean `archive`?"),
        ("{tsdb: {retention: {tiem: 15d}}}", "did you mean `time`?"),
        ("{tsdb: {retention: {percentage: 200}}}", "must be between 0 and 100"),
        ("{tsdb: 15d}", "expected a mapping"),
        ("{exemplars: {max_exemplars: many}}", "expected an integer"),
        ("/var/lib/varve", "expected a mapping"),
        ("[]", "expected a mapping"),
    ] {
        let seen = mistakes(&format!("storage: {storage}\n"));
        assert_eq!(seen.len(), 1, "{storage}\n{seen:#?}");
        assert!(seen[0].contains(told), "{storage}\n{}\n{told}", seen[0]);
        if let Some(others) = storage.strip_suffix('}') {
            let file = parse(&format!("storage: {others}, {archive}}}\n")).unwrap();
            assert_eq!(file.archive_retention().tiers[&Tier::FiveMinutes], 90 * 86_400_000);
            assert_eq!(file.warnings().len(), 1, "{:#?}", file.warnings());
        }
    }
}

#[test]
fn what_has_no_effect_yet_is_checked_to_its_last_key() {
    let cases =
        |table: &'static str| table.trim().lines().map(|line| line.split_once(" => ").unwrap());
    let jobs = cases(MISTAKES_IN_A_JOB).map(|(settings, told)| (job(settings), told));
    let sections = cases(MISTAKES).map(|(text, told)| (text.to_owned(), told));
    for (text, told) in jobs.chain(sections) {
        let text = text.replace("\\n", "\n");
        let seen = mistakes(&text);
        assert_eq!(seen.len(), 1, "{text}\n{seen:#?}");
        assert!(seen[0].starts_with("prometheus.yml:"), "{}", seen[0]);
        assert!(seen[0].contains(told), "{text}\n{}\n{told}", seen[0]);
    }
}

#[test]
fn a_mistake_hides_none_in_other_sections() {
    let text = "global: {scrape_interval: 30}\nscrape_configs: [{job: a}]\ntracing: {}\n";
    assert_eq!(mistakes(text).len(), 3, "{:#?}", mistakes(text));
}

#[test]
fn rules_are_named_only_if_nothing_about_them_is_wrong() {
    let rules = |text: &str| parse(text).unwrap().rule_files().map(|found| found.files);
    assert_eq!(rules("rule_files: [a.yml]"), Some(vec!["a.yml".into()]));
    assert_eq!(rules(""), Some(vec![]));
    for text in [
        "rule_files: ['*/a.yml']",
        "rule_files: [a.yml]\nalerting: {alertmanager: []}",
        "rule_files: [a.yml]\nglobal: {evaluation_interval: 30}",
    ] {
        assert_eq!(rules(text), None, "{text}");
    }
    let file = parse("rule_files: 7").unwrap();
    let errors: Vec<_> = file.rule_errors().collect();
    assert!(errors.len() == 1 && errors[0].ends_with("rules remain unchanged until it is fixed"));
    assert_eq!(file.warnings(), [""; 0]);
}

#[test]
fn what_is_not_forwarded_is_an_error_and_no_warning() {
    let file = parse("remote_write: [{url: 'http://a', nme: b}]").unwrap();
    let errors: Vec<_> = file.forward_errors().collect();
    let expected = "prometheus.yml:1:34: unknown key `nme`; did you mean `name`?; nothing is forwarded until it is fixed";
    assert_eq!((errors, file.warnings()), (vec![expected.to_owned()], vec![]));
    assert_eq!(parse("remote_write: [{url: 'http://a'}]").unwrap().warnings(), [""; 0]);
}

#[test]
fn a_scrape_interval_of_zero_is_that_of_global() {
    let text = job("scrape_interval: 0s\n  scrape_timeout: 30s");
    assert_eq!(mistakes(&text), [""; 0]);
}

#[test]
fn a_list_of_thousands_of_machines_is_a_valid_expression() {
    let machines: Vec<_> = (0..5_000).map(|i| format!("machine-{i}.example.org")).collect();
    let text =
        job(&format!("relabel_configs: [{{action: keep, regex: '{}'}}]", machines.join("|")));
    assert_eq!(mistakes(&text), [""; 0]);
}

#[test]
fn a_file_is_shown_without_its_secrets() {
    let file = r#"
global: { scrape_interval: 15s } # why
remote_write:
  - url: "https://me:hidden@example.org/write?a=b@c"
    name: 007
    headers: { X-Scope-OrgID: team, X-Api-Key: hidden }
  - url: https://example.org
    oauth2: { client_id: me, client_secret: hidden, token_url: "https://example.org/token", scopes: [a] }
scrape_configs:
  - job_name: a
    proxy_url: "http://a:hidden@b"
    proxy_connect_header: { Authorization: [hidden, hidden] }
    tls_config: { cert: a, key: hidden, insecure_skip_verify: yes }
    sample_limit: 10
    static_configs: [{ targets: [a], labels: { version: 1.10, on: no } }]
alerting: { alertmanagers: [{ pasword: hidden }] }
"#;
    let file = parse(file).unwrap();
    expect![[r#"
        global:
          scrape_interval: 15s
        scrape_configs:
        - job_name: a
          sample_limit: 10
          static_configs:
          - targets:
            - a
            labels:
              "on": "no"
              version: "1.10"
          tls_config:
            cert: a
            key: <secret>
            insecure_skip_verify: true
          proxy_url: http://a:xxxxx@b
          proxy_connect_header:
            Authorization:
            - <secret>
            - <secret>
        remote_write:
        - url: https://me:xxxxx@example.org/write?xxxxx
          name: "007"
          headers:
            X-Api-Key: <secret>
            X-Scope-OrgID: team
        - url: https://example.org
          oauth2:
            client_id: me
            client_secret: <secret>
            scopes:
            - a
            token_url: https://example.org/token
    "#]]
    .assert_eq(file.shown());
    assert!(!file.shown().contains("hidden"));
}

#[test]
fn a_file_is_read_as_windows_editors_save_it() {
    let text = "global: {external_labels: {city: Köln}}\n";
    let wide: Vec<u16> = text.encode_utf16().collect();
    let little = wide.iter().flat_map(|unit| unit.to_le_bytes());
    let big = wide.iter().flat_map(|unit| unit.to_be_bytes());
    for bytes in [
        text.as_bytes().to_vec(),
        [b"\xef\xbb\xbf", text.as_bytes()].concat(),
        [0xff, 0xfe].into_iter().chain(little).collect(),
        [0xfe, 0xff].into_iter().chain(big).collect(),
    ] {
        let file = parse(&decode_text(&bytes).unwrap()).unwrap();
        assert_eq!(file.external_labels().to_string(), r#"{city="Köln"}"#);
    }
}

#[test]
fn the_files_that_a_configuration_names_are_checked_with_it() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    let check = || {
        ConfigFile::check(&folder.path().join("prometheus.yml")).map_err(|error| error.to_string())
    };
    write(
        "prometheus.yml",
        "rule_files: ['[a-z]*.rule?', none-*.yml]\nscrape_config_files: ['job?.yml']\nscrape_configs: [{job_name: a}]\n",
    );
    write("good.rules", "groups: [{name: a, rules: [{record: b, expr: c}]}]\n");
    write("jobs.yml", "scrape_configs: [{job_name: b}]\n");
    assert_eq!(check().unwrap().rule_files().unwrap().files, [folder.path().join("good.rules")]);

    write("jobs.yml", "scrape_configs: [{job_name: a}]\n");
    let error = check().unwrap_err();
    assert!(error.contains("jobs.yml:1:18"), "{error}");
    assert!(error.contains(r#"found multiple scrape configs with job name "a""#), "{error}");

    std::fs::remove_file(folder.path().join("jobs.yml")).unwrap();
    assert!(check().unwrap().warnings()[0].contains("job?.yml: cannot read"));
}

#[test]
fn source_urls_are_shown_without_tokens() {
    let text = "remote_read: [{url: 'http://me:hidden@a/read?p=hidden'}]
query: {sources: [{name: b, type: varve, urls: ['https://hidden@b:1?hidden', 'http://c/@d']}]}";
    let shown = parse(text).unwrap().shown().to_owned();
    let urls = ["http://me:xxxxx@a/read?xxxxx", "https://xxxxx@b:1?xxxxx", "http://c/@d"];
    assert!(urls.iter().all(|url| shown.contains(url)) && !shown.contains("hidden"), "{shown}");
}
