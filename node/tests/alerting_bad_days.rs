//! Bad days of rules and notifications, with real processes: Varve's own failure resolves no alert and is reported, and a
//! missing file removes nothing.

use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use loadtest::blast::Blast;
use loadtest::fleet::{Fleet, Shape};
use loadtest::identity::Cadence;
use loadtest::ledger::LoadPlan;
use loadtest::shim;
use model::calendar::rfc3339;
use serde_json::Value as Json;
use testkit::clock::{Stopwatch, now_ms};
use testkit::command::copy_directory;
use testkit::ports::free_address;
use testkit::trio;
use testkit::varve::Varve;
use testkit::webhooks::WebhookSink;

/// How long a node is down.
const OUTAGE: Duration = Duration::from_secs(9);

/// `Down` fires for a scraped series, `Sent` for a received one.
const RULES: &str = "
groups:
- name: g
  rules:
  - {alert: Watchdog, expr: vector(1)}
  - {alert: Down, expr: up == 0}
  - {alert: Sent, expr: count(node_cpu_seconds_total) > 0}
  - {alert: Absent, expr: absent(node_cpu_seconds_total)}
";

const PROMETHEUS: &str = "
global: {evaluation_interval: 1s}
rule_files: [rules/*.yml]
scrape_configs: [{job_name: gone, scrape_interval: 1s, static_configs: [{targets: ['127.0.0.1:1']}]}]
";

/// The files of a node, and the webhook that they name.
struct Site {
    folder: tempfile::TempDir,
    sink: WebhookSink,
    /// Stands for an external Alertmanager, after [`Site::with_external_alertmanager`].
    external: WebhookSink,
}

impl Site {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("there is room");
        let sink = || WebhookSink::start().expect("a port is free");
        let site = Self { folder, sink: sink(), external: sink() };
        fs::create_dir(site.path("rules")).expect("there is room");
        site.write("prometheus.yml", PROMETHEUS);
        site.write_alertmanager("", "");
        site
    }

    fn with_external_alertmanager(self) -> Self {
        let address = self.external.url.trim_start_matches("http://").trim_end_matches('/');
        let alerting = format!("alertmanagers: [{{static_configs: [{{targets: ['{address}']}}]}}]");
        let config = PROMETHEUS.replace("global: {", "global: {external_labels: {site: a}, ");
        self.write("prometheus.yml", &format!("{config}alerting: {{{alerting}}}\n"));
        self
    }

    /// The end of each copy of an alert that the external Alertmanager has received.
    fn ends(&self, name: &str) -> Vec<String> {
        let received = self.external.received();
        let alerts = received.iter().filter_map(|it| it.body.as_array()).flatten();
        let own =
            alerts.filter(|it| it["labels"]["alertname"] == name && it["labels"]["site"] == "a");
        own.filter_map(|it| it["endsAt"].as_str().map(str::to_owned)).collect()
    }

    /// How often it has received each of these alerts, at least.
    fn renewals(&self, names: &[&str]) -> usize {
        names.iter().map(|name| self.ends(name).len()).min().unwrap_or_default()
    }

    fn root(&self) -> &Path {
        self.folder.path()
    }

    fn path(&self, name: &str) -> String {
        self.root().join(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("the folder is writable");
    }

    /// A rule file with one alert of its name, which always fires.
    fn write_alert(&self, name: &str) {
        let rules = format!("groups: [{{name: g, rules: [{{alert: {name}, expr: vector(1)}}]}}]");
        self.write(&format!("rules/{name}.yml"), &rules);
    }

    /// Alerts go to the webhook, every second, except those that `routes` sends to further `receivers`.
    fn write_alertmanager(&self, routes: &str, receivers: &str) {
        let url = &self.sink.url;
        let times = "group_wait: 0s, group_interval: 1s, repeat_interval: 1s";
        let config = format!(
            "route: {{receiver: sink, group_by: [alertname], {times}, routes: [{routes}]}}\n\
             receivers: [{{name: sink, webhook_configs: [{{url: '{url}'}}]}}, {receivers}]\n"
        );
        self.write("alertmanager.yml", &config);
    }

    fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("VARVE_CONFIG_FILE", self.path("prometheus.yml")),
            ("VARVE_ALERTMANAGER_CONFIG_FILE", self.path("alertmanager.yml")),
            ("VARVE_QUERY_LOOKBACK_DELTA", "7s".to_owned()),
            ("VARVE_RULES_ALERT_RESEND_DELAY", "1s".to_owned()),
        ]
    }

    /// A node with these files. Each has another port, and all have the same data.
    fn node(&self) -> Varve {
        let variables = self.variables();
        variables
            .iter()
            .fold(Varve::new(self.root()), |it, (name, value)| it.with_variable(name, value))
    }

    fn trio(&self) -> Vec<Varve> {
        let variables = self.variables();
        let variables: Vec<_> =
            variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
        trio::form(self.root(), &variables)
    }

    /// How many notifications of an alert with a status have arrived since they were last taken.
    fn count(&self, alert: &str, status: &str) -> usize {
        let received = self.sink.received();
        let own = received.iter().filter(|it| it.is_about("alertname", alert));
        own.filter(|it| it.body["status"] == status).count()
    }

    fn await_count(&self, node: &Varve, alert: &str, status: &str, count: usize) {
        let what = format!("{count} notifications that {alert} is {status}");
        node.await_that(&what, || self.count(alert, status) >= count);
    }

    /// Starts a node, and leaves it running with `Down` and `Sent` firing.
    fn start_with_alerts(&self, mut node: Varve) -> Varve {
        self.write("rules/a.yml", RULES);
        node.start();
        let mut sent_ms = 0;
        node.await_that("the alerts", || {
            if now_ms() - sent_ms > 1_000 {
                sent_ms = now_ms();
                send_sample(&node);
            }
            ["Watchdog", "Down", "Sent"].iter().all(|alert| self.count(alert, "firing") > 0)
        });
        node
    }

    /// Kills the node while its alerts fire.
    fn kill(&self, mut node: Varve) {
        send_sample(&node);
        node.kill();
        drop(self.sink.take());
    }

    /// Waits until the samples are beyond the lookback, which resolves nothing and delays no alert.
    fn assert_kept(&self, node: &Varve) {
        node.await_that("the kept alerts", || {
            let alerts = node.json("/api/v1/alerts");
            let alerts = alerts["alerts"].as_array().into_iter().flatten();
            alerts.filter(|it| it["keepFiringSince"].is_string()).count() == 2
        });
        for alert in ["Absent", "Sent"] {
            self.await_count(node, alert, "firing", self.count(alert, "firing") + 3);
        }
        assert_eq!(["Down", "Sent"].map(|alert| self.count(alert, "resolved")), [0; 2]);
    }
}

fn send_sample(node: &Varve) {
    let fleet = Fleet {
        hosts: 1,
        series_per_host: 1,
        run: format!("at-{}", now_ms()),
        shape: Shape::Counters,
    };
    let cadence = Cadence { start_ms: now_ms(), step_ms: 1_000 };
    let load = LoadPlan { fleet, cadence, samples_per_request: 1 };
    let stored = Blast::new(node.url(), load, 1).run(&AtomicBool::new(false));
    assert_eq!(stored.expect("the node takes it").samples_acked, 1);
}

/// The names of the cluster's rules; `None` while the node does not know them.
fn rules(node: &Varve) -> Option<Vec<String>> {
    let rules: Json = node.client().data("/api/v1/rules", &[]).ok()?;
    let names = rules["groups"].as_array()?.iter().map(|group| &group["rules"][0]["name"]);
    names.map(|name| name.as_str().map(str::to_owned)).collect()
}

fn await_rules(node: &Varve, expected: &[&str]) {
    node.await_that(&format!("{expected:?}"), || rules(node).is_some_and(|it| it == expected));
}

fn await_problem(node: &Varve, text: &str) {
    let metrics = || node.client().get("/metrics", &[]).map(|(_, it)| it).unwrap_or_default();
    let problem = "varve_problem{kind=\"notifications_undelivered\"} 1";
    node.await_that(problem, || metrics().contains(problem));
    node.await_status(text);
}

#[test]
#[ignore = "slow"]
fn refused_writes_resolve_no_alert_and_are_reported() {
    let site = Site::new();
    site.kill(site.start_with_alerts(site.node()));
    let mut node = site.node().with_variable("VARVE_INGESTER_MEMORY_LIMIT", "1048576");
    node.start();
    site.await_count(&node, "VarveWritesRefused", "firing", 1);
    site.assert_kept(&node);
    assert_eq!(site.count("Watchdog", "firing") + site.count("Watchdog", "resolved"), 0);
}

#[test]
#[ignore = "slow"]
fn a_full_disk_resolves_no_alert_in_any_alertmanager_and_is_reported() {
    let site = Site::new().with_external_alertmanager();
    let library = shim::build(site.root()).expect("the shim compiles");
    let node = site
        .node()
        .with_variable(shim::PRELOAD, &library.display().to_string())
        .with_variable(shim::FAULTS, &site.path(""))
        .with_variable(shim::STATFS, "1")
        .with_variable("VARVE_QUERY_LOOKBACK_DELTA", "15s");
    let node = site.start_with_alerts(node);
    send_sample(&node);
    drop(site.sink.take());
    site.write("low", "");
    site.await_count(&node, "VarveWritesRefused", "firing", 3);
    node.await_that("the built-in alert", || site.renewals(&["VarveWritesRefused"]) >= 3);
    let watchdogs = || (site.count("Watchdog", "firing"), site.renewals(&["Watchdog"]));
    drop(site.external.take());
    let before = watchdogs();
    site.assert_kept(&node);
    node.await_that("renewals", || site.renewals(&["Sent", "Down", "Absent"]) >= 3);
    // They would outlast a stop, too.
    let later = rfc3339(now_ms() + 30 * 60_000);
    assert!([site.ends("Sent"), site.ends("Down")].concat().iter().all(|end| *end > later));
    assert_eq!(watchdogs(), before);
}

#[test]
#[ignore = "slow"]
fn a_node_without_configuration_sends_its_alerts_through_the_others() {
    let site = Site::new().with_external_alertmanager();
    let names: Vec<String> = (0..36).map(|i| format!("Always{i}")).collect();
    for name in &names {
        let rule = format!("{{alert: {name}, expr: vector(1)}}");
        let rules = format!("groups: [{{name: g, interval: 4s, rules: [{rule}]}}]");
        site.write(&format!("rules/{name}.yml"), &rules);
    }
    site.write("alertmanager.yml", "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n");
    let mut nodes = site.trio();
    let mut bare = nodes.remove(0);
    bare.stop();
    let mut bare = bare
        .without_variable("VARVE_CONFIG_FILE")
        .without_variable("VARVE_ALERTMANAGER_CONFIG_FILE");
    bare.start();
    let metrics = || bare.client().get("/metrics", &[]).map(|(_, it)| it).unwrap_or_default();
    bare.await_that("groups of its own", || metrics().contains("varve_rule_group_rules{"));
    drop(site.external.take());
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    bare.await_that("all alerts", || site.renewals(&names) >= 3);
}

#[test]
#[ignore = "slow"]
fn after_downtime_alerts_are_kept_for_one_lookback() {
    let site = Site::new();
    let node = || site.node().with_variable("VARVE_QUERY_LOOKBACK_DELTA", "15s");
    site.kill(site.start_with_alerts(node()));
    Stopwatch::start().wait_until(OUTAGE);
    let (mut node, started_ms) = (node(), now_ms());
    node.start();
    // The sender never returns.
    site.await_count(&node, "Sent", "resolved", 1);
    assert!(now_ms() - started_ms >= 15_000, "{}", node.log());
    site.await_count(&node, "Absent", "firing", 1);
    assert_eq!(site.count("Down", "resolved"), 0);
}

#[test]
#[ignore = "slow"]
fn a_node_without_files_removes_nothing_and_reports_a_lost_quorum() {
    let site = Site::new();
    site.write_alert("Kept");
    let mut nodes = site.trio();
    site.await_count(&nodes[0], "Kept", "firing", 1);
    let mut bare = nodes.remove(0);
    bare.stop();
    site.write("bare.yml", "rule_files: [unmounted/*.yml]\n");
    let mut bare = bare
        .with_variable("VARVE_CONFIG_FILE", &site.path("bare.yml"))
        .without_variable("VARVE_ALERTMANAGER_CONFIG_FILE");
    bare.start();
    await_rules(&bare, &["Kept"]);
    drop(site.sink.take());
    site.await_count(&bare, "Kept", "firing", 10);
    assert_eq!(rules(&bare), Some(vec!["Kept".to_owned()]));

    nodes.iter_mut().for_each(Varve::kill);
    site.await_count(&bare, "VarveQuorumLost", "firing", 1);
    for (ends_at, status) in
        [("2100-01-01T00:00:00Z", "firing"), ("2020-01-02T00:00:00Z", "resolved")]
    {
        let (labels, starts_at) =
            (serde_json::json!({"alertname": "Posted"}), "2020-01-01T00:00:00Z");
        let alerts =
            serde_json::json!([{"labels": labels, "startsAt": starts_at, "endsAt": ends_at}]);
        assert_eq!(bare.client().post_json("/api/v2/alerts", &alerts).expect("a response").0, 200);
        site.await_count(&bare, "Posted", status, 1);
    }
    assert_eq!(site.count("Kept", "resolved"), 0);
}

#[test]
#[ignore = "slow"]
fn a_removed_file_ends_although_the_port_has_changed() {
    let site = Site::new();
    site.write_alert("Kept");
    site.write_alert("Removed");
    let mut node = site.node();
    node.start();
    await_rules(&node, &["Kept", "Removed"]);
    node.stop();
    fs::remove_file(site.path("rules/Removed.yml")).expect("it is there");
    node.address = free_address();
    node.start();
    await_rules(&node, &["Kept"]);
    node.stop();
    fs::remove_file(site.path("rules/Kept.yml")).expect("it is there");
    node.address = free_address();
    node.start();
    await_rules(&node, &[]);
}

#[test]
#[ignore = "slow"]
fn an_invalid_alertmanager_file_stops_the_start_unless_the_cluster_has_a_valid_one() {
    let site = Site::new();
    site.write_alert("Always");
    let invalid = "route: {receiver: missing}\nreceivers: []\n";
    site.write("alertmanager.yml", invalid);
    let mut node = site.node();
    let exit = node.try_start().expect_err("nobody would be notified");
    assert!(!exit.status.success() && exit.log.contains("no valid configuration"), "{exit:?}");

    site.write_alertmanager("", "");
    node.start();
    site.await_count(&node, "Always", "firing", 1);
    node.stop();
    drop(site.sink.take());
    site.write("alertmanager.yml", invalid);
    node.start();
    site.await_count(&node, "Always", "firing", 1);
}

#[test]
#[ignore = "slow"]
fn a_missing_secret_file_is_a_problem_before_any_alert_and_until_it_is_provided() {
    let site = Site::new();
    site.write_alertmanager(
        "{receiver: chat, matchers: [team=a]}",
        "{name: unused, webhook_configs: [{url_file: other-url}]}, {name: chat, webhook_configs: [{url_file: chat-url}]}",
    );
    let mut node = site.node();
    node.start();
    await_problem(&node, r#"receiver "chat" cannot send notifications: webhook_configs.url_file"#);
    site.write("chat-url", &site.sink.url);
    node.await_status("all is well");
}

#[test]
fn a_bad_template_costs_only_its_receiver_and_shows_in_the_status() {
    let site = Site::new();
    site.write_alert("Always");
    site.write_alertmanager(
        "{receiver: chat, continue: true}, {receiver: sink}",
        "{name: chat, slack_configs: [{api_url: 'http://127.0.0.1:1/', channel: a, text: '{{ oops }}'}]}",
    );
    let mut node = site.node();
    node.start();
    site.await_count(&node, "Always", "firing", 1);
    await_problem(&node, "notifications to chat/slack[0] fail");
}

#[test]
#[ignore = "slow"]
fn a_restart_that_loses_targets_series_or_the_ruler_is_reported() {
    let site = Site::new();
    let mut node = site.start_with_alerts(site.node());
    node.await_that("a survey of the jobs", || site.count("Down", "firing") >= 5);
    node.stop();
    let mut node = node.without_variable("VARVE_CONFIG_FILE");
    node.start();
    site.await_count(&node, "VarveScrapeJobsLost", "firing", 1);
    // A lost job keeps no alert.
    site.await_count(&node, "Down", "resolved", 1);
    node.stop();

    site.write("targets.json", "[{\"targ");
    let job = "{job_name: cut, file_sd_configs: [{files: [targets.json]}]}";
    let own = format!("static_configs: [{{targets: ['{}']}}]", node.address);
    let jobs = format!("scrape_configs: [{job}, {{job_name: own, scrape_interval: 1s, {own}}}, ");
    site.write("prometheus.yml", &PROMETHEUS.replace("scrape_configs: [", &jobs));
    let mut node = node
        .with_variable("VARVE_CONFIG_FILE", &site.path("prometheus.yml"))
        .with_variable("VARVE_LIMITS_SERIES_MAX", "1");
    node.start();
    site.await_count(&node, "VarveDiscoveryFailing", "firing", 1);
    site.await_count(&node, "VarveSeriesRefused", "firing", 1);
    node.await_status("for tenant anonymous: the tenant may have 1 series");
    node.stop();

    let mut node = node.with_variable("VARVE_TARGET", "gateway,ingester,querier");
    node.start();
    node.await_status("no ruler runs");
}

#[test]
#[ignore = "slow"]
fn a_copy_of_a_node_sends_no_notifications_of_rules_and_the_original_does() {
    let (site, other) = (Site::new(), Site::new());
    site.write_alert("Always");
    fs::create_dir(site.path("archive")).expect("there is room");
    let start =
        |node: Varve| node.with_variable("VARVE_ARCHIVE_URL", &site.path("archive")).started();
    let mut original = start(site.node());
    site.await_count(&original, "Always", "firing", 1);
    original.await_that("the lease", || original.data.join("archive-lease.json").exists());
    original.stop();
    copy_directory(&original.data, other.root());
    original.start();

    // Its own webhook shows what it sends.
    let copy = start(other.node());
    copy.await_status("so it sends no notifications");
    await_rules(&copy, &["Always"]);
    other.await_count(&copy, "VarveArchiveContested", "firing", 3);
    drop(other.sink.take());
    other.await_count(&copy, "VarveArchiveContested", "firing", 3);
    assert_eq!(other.count("Always", "firing"), 0);
    site.await_count(&original, "VarveArchiveContested", "firing", 1);
    drop(site.sink.take());
    site.await_count(&original, "Always", "firing", 2);
}
