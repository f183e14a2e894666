//! Rulers that are killed, or stand still for a while, with real processes: no alert begins anew, none ends because
//! nobody looked, and people hear of each once.
//!
//! All faults that alerting has to bear, and where each is shown, also with a planted bug that has to be found:
//!
//! | fault | shown by |
//! |---|---|
//! | a ruler is killed | here; `ruler/src/role/tests/faults.rs`, `ruler/src/dispatch/tests/faults.rs` |
//! | … between a receiver's answer and the record of it | here; `ruler/src/dispatch/tests/faults.rs` |
//! | a ruler stands still, and goes on | here; `ruler/src/role/tests/faults.rs`, `ruler/src/dispatch/tests/faults.rs` |
//! | there is no majority | `ruler/src/dispatch/tests/outages.rs` |
//! | partitions cannot be read | `ruler/src/role/tests/faults.rs` |
//! | a silence comes while people are told | `ruler/src/dispatch/tests/faults.rs` |
//! | an alert ends and fires again under a silence | `ruler/src/dispatch/tests.rs`, `ruler/alerting/src/notice/tests.rs` |
//! | a receiver hangs, or refuses | `ruler/src/send/tests.rs`, `ruler/src/dispatch/tests.rs` |

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use loadtest::blast::Blast;
use loadtest::fleet::{Fleet, Shape};
use loadtest::identity::Cadence;
use loadtest::ledger::LoadPlan;
use serde_json::{Value as Json, json};
use testkit::clock::{Stopwatch, now_ms};
use testkit::process::signal;
use testkit::query::{QueryClient, milliseconds};
use testkit::trio::form;
use testkit::varve::Varve;
use testkit::wait::await_for;
use testkit::webhooks::{ReceivedNotification, WebhookSink};

const TIMEOUT: Duration = Duration::from_secs(90);
/// A node that stands still does not answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the rules are evaluated.
const INTERVAL_MS: i64 = 5_000;
/// How long it may take at most until somebody else owns the rules of a ruler that is gone.
const TAKEOVER_MS: i64 = 5_000;
/// How long a ruler stands still.
const FREEZE: Duration = Duration::from_secs(10);

/// Series, and so alerts of each rule.
const SERIES: u32 = 200;
/// So many groups of rules that each node owns some.
const GROUPS: usize = 24;
const NAMESPACE: &str = "faults";

/// The labels of an alert, and since when it is active.
type ActiveAlerts = BTreeMap<String, Json>;

/// The alerts of the rules, as they were when people first heard of them.
struct FirstAlerts {
    firing: ActiveAlerts,
    pending: ActiveAlerts,
    /// How many there are of each rule by now.
    count: u32,
}

/// What happens to a ruler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    Freeze,
}

/// A cluster that tells a webhook of its alerts.
struct Stage {
    nodes: Vec<Varve>,
    sink: WebhookSink,
}

/// Has a sender suffer as soon as it has told of some alert, before it has an answer.
#[derive(Debug, Clone)]
struct Trap {
    alert: &'static str,
    fault: Fault,
    process: u32,
    url: String,
}

impl Fault {
    fn begin(self, process: u32, url: &str) {
        match self {
            Self::Kill => signal(process, "-KILL").expect("it runs"),
            Self::Freeze => {
                signal(process, "-STOP").expect("it runs");
                // Its threads stop a moment after the signal was sent.
                let client = QueryClient::with_timeout(url, Duration::from_millis(500));
                let is_silent = || client.get("/-/ready", &[]).is_err().then_some(());
                await_for("the node to stand still", TIMEOUT, is_silent).expect("it does");
            }
        }
    }

    /// Has the node go on. `begun` runs since the fault.
    fn end(self, node: &mut Varve, begun: Stopwatch) {
        match self {
            Self::Kill => {
                // Its process is gone, and only has to be taken note of.
                node.kill();
                node.start();
            }
            Self::Freeze => {
                begun.wait_until(FREEZE);
                signal(node.pid(), "-CONT").expect("it is there");
            }
        }
    }
}

impl Trap {
    /// Springs if a notification is about its alert.
    fn meet(trap: &Mutex<Option<Self>>, notification: &ReceivedNotification) {
        let mut trap = trap.lock().expect("nobody panics with it");
        if let Some(set) = trap.take_if(|it| notification.is_about("alertname", it.alert)) {
            set.fault.begin(set.process, &set.url);
        }
    }
}

impl Stage {
    fn new(folder: &Path, sink: WebhookSink) -> Self {
        let path = folder.join("alertmanager.yml");
        let config = format!(
            "route: {{receiver: sink, group_by: [alertname], group_wait: 1s, group_interval: 2s}}\n\
             receivers: [{{name: sink, webhook_configs: [{{url: '{}'}}]}}]\n",
            sink.url
        );
        fs::write(&path, config).expect("the folder is writable");
        let config = ("VARVE_ALERTMANAGER_CONFIG_FILE", &*path.display().to_string());
        let stage = Self { nodes: form(folder, &[config]), sink };
        for name in group_names() {
            let rules = "rules: [{record: probe, expr: vector(1)}]";
            set_rules(&stage.nodes[0], &format!("{{name: {name}, interval: 1m, {rules}}}"));
        }
        stage.await_rulers();
        stage
    }

    /// Waits until each node has its share of the rules.
    fn await_rulers(&self) {
        let any = format!("varve_rule_group_rules{{rule_group=\"{NAMESPACE};");
        let all_own = await_for("each node to own rules", TIMEOUT, || {
            (0..self.nodes.len()).all(|node| self.metrics(node).contains(&any)).then_some(())
        });
        all_own.expect("rulers share the rules");
    }

    /// Some other node than this one.
    fn other(&self, node: usize) -> &Varve {
        &self.nodes[(node + 1) % self.nodes.len()]
    }

    /// What a node shows on `/metrics`; nothing if it does not answer.
    fn metrics(&self, node: usize) -> String {
        let client = QueryClient::with_timeout(&self.nodes[node].url(), ANSWER_TIMEOUT);
        client.get("/metrics", &[]).map(|(_, metrics)| metrics).unwrap_or_default()
    }

    /// How many notifications each node has begun to send.
    fn sent(&self) -> Vec<u64> {
        let sent = |node: usize| {
            let metrics = self.metrics(node);
            let name = "varve_notifications_total{integration=\"webhook\"} ";
            metrics.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).unwrap_or(0)
        };
        (0..self.nodes.len()).map(sent).collect()
    }

    /// The node that sends notifications, which it shows by telling of an alert.
    fn notifier(&self) -> usize {
        let (alert, before) = (format!("Canary-{}", now_ms()), self.sent());
        post_alert(&self.nodes[0], &json!({ "alertname": alert }));
        self.await_told(&alert, 1);
        let after = self.sent();
        let grew = before.iter().zip(&after).position(|(before, after)| after > before);
        grew.expect("somebody has sent it")
    }

    /// Waits until there are so many notifications of an alert, and returns all of them.
    fn await_told(&self, alert: &str, count: usize) -> Vec<ReceivedNotification> {
        let told = || {
            let told = self.sink.received().into_iter();
            told.filter(|it| it.is_about("alertname", alert)).collect::<Vec<_>>()
        };
        let enough = await_for("notifications", TIMEOUT, || (told().len() >= count).then_some(()));
        let logs = || self.nodes.iter().map(Varve::log).collect::<Vec<_>>().join("\n");
        assert!(enough.is_some(), "{count} notifications of {alert}, not {:?}\n{}", told(), logs());
        told()
    }

    /// The node that evaluates a group.
    fn owner(&self, group: &str) -> Option<usize> {
        let series = format!("varve_rule_group_rules{{rule_group=\"{NAMESPACE};{group}\"}}");
        (0..self.nodes.len()).find(|node| self.metrics(*node).contains(&series))
    }
}

impl FirstAlerts {
    /// Has one more alert of each rule, whose series `node` stores. People hear of the one that fires, and of nothing
    /// else; all others are active since the same millisecond as before.
    fn add_one(&mut self, stage: &Stage, node: &Varve, run: &str) {
        self.count += 1;
        store(node, run, 1);
        let messages = usize::try_from(self.count - SERIES + 1).expect("there are few");
        let told = stage.await_told("Broken", messages);
        let count = |it: &ReceivedNotification, status| it.alerts(status).count();
        let counts = told.iter().map(|it| (count(it, "firing"), count(it, "resolved")));
        let counts: Vec<_> = counts.collect();
        let expected = (SERIES..=self.count).map(|alerts| (alerts as usize, 0));
        assert_eq!(counts, expected.collect::<Vec<_>>(), "{run}: firing and resolved alerts");
        for (name, state, before) in
            [("Broken", "firing", &self.firing), ("Breaking", "pending", &self.pending)]
        {
            let now = await_alerts(node, name, state, self.count);
            let changed = before.iter().find(|(labels, since)| now.get(*labels) != Some(since));
            assert_eq!(changed, None, "{run}: it is active since another time");
        }
    }
}

fn group_names() -> impl Iterator<Item = String> {
    (0..GROUPS).map(|at| format!("group-{at}"))
}

fn post_alert(node: &Varve, labels: &Json) {
    let body = json!([{ "labels": labels }]).to_string();
    post(node, "/api/v2/alerts", "application/json", &body);
}

/// Writes a group of rules.
fn set_rules(node: &Varve, yaml: &str) {
    post(node, &format!("/config/v1/rules/{NAMESPACE}"), "application/yaml", yaml);
}

/// Posts until it succeeds: for a moment after a fault, nobody takes anything.
fn post(node: &Varve, path: &str, media_type: &str, body: &str) {
    let config = ureq::Agent::config_builder().timeout_global(Some(ANSWER_TIMEOUT * 5));
    let agent: ureq::Agent = config.build().into();
    let posted = await_for(path, TIMEOUT, || {
        let request =
            agent.post(format!("{}{path}", node.url())).header("content-type", media_type);
        request.send(body).ok()
    });
    assert!(posted.is_some(), "{path} takes nothing:\n{}", node.log());
}

/// Stores series of a run of their own, for each of which the rules have an alert.
fn store(node: &Varve, run: &str, series: u32) {
    let fleet =
        Fleet { hosts: 1, series_per_host: series, run: run.to_owned(), shape: Shape::Counters };
    let cadence = Cadence { start_ms: now_ms() - 1_000, step_ms: 1_000 };
    let load = LoadPlan { fleet, cadence, samples_per_request: 500 };
    let stored = Blast::new(node.url(), load, 1).run(&AtomicBool::new(false));
    assert_eq!(stored.expect("the cluster takes them").samples_acked, u64::from(series));
}

/// The alerts of one name and state, once there are so many.
fn await_alerts(node: &Varve, name: &str, state: &str, count: u32) -> ActiveAlerts {
    let client = QueryClient::with_timeout(&node.url(), ANSWER_TIMEOUT * 5);
    let mut seen = 0;
    let alerts = await_for("all alerts", TIMEOUT, || {
        let alerts: Json = client.data("/api/v1/alerts", &[]).ok()?;
        let alerts = alerts["alerts"].as_array()?.iter();
        let own = alerts.filter(|it| it["labels"]["alertname"] == name && it["state"] == state);
        let own = own.map(|it| (it["labels"].to_string(), it["activeAt"].clone()));
        let own: ActiveAlerts = own.collect();
        seen = own.len();
        (seen == count as usize).then_some(own)
    });
    assert!(alerts.is_some(), "{count} {state} alerts {name}, not {seen}\n{}", node.log());
    alerts.expect("it is there")
}

/// Waits for an evaluation at an instant after `after_ms`, and returns that instant.
fn await_evaluation(node: &Varve, after_ms: i64) -> i64 {
    let client = QueryClient::with_timeout(&node.url(), ANSWER_TIMEOUT * 5);
    let query = "ALERTS_FOR_STATE{alertname=\"Broken\",cpu=\"0\",mode=\"idle\",run=\"first\"}[5m]";
    node.await_for("an evaluation", || {
        let series = client.matrix(query, now_ms()).ok()?.pop()?;
        let instants = series.values.iter().map(|(at_s, _)| milliseconds(*at_s));
        instants.filter(|at_ms| *at_ms > after_ms).min()
    })
}

#[test]
#[ignore = "slow"]
fn alerts_outlive_the_ruler_that_has_them_and_people_hear_of_each_once() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut stage = Stage::new(folder.path(), WebhookSink::start().expect("a port is free"));
    let notifier = stage.notifier();
    // Whoever dies has the alerts and sends the notifications.
    let group = group_names().find(|name| stage.owner(name) == Some(notifier));
    let group = group.expect("it owns some of so many groups");
    store(&stage.nodes[0], "first", SERIES);
    let expression = "last_over_time(node_cpu_seconds_total[1h]) >= 0";
    let rules = format!(
        "{{name: {group}, interval: 5s, rules: [{{alert: Broken, expr: '{expression}'}}, \
         {{alert: Breaking, expr: '{expression}', for: 1h}}]}}"
    );
    set_rules(&stage.nodes[0], &rules);
    let mut alerts = FirstAlerts {
        firing: await_alerts(&stage.nodes[0], "Broken", "firing", SERIES),
        pending: await_alerts(&stage.nodes[0], "Breaking", "pending", SERIES),
        count: SERIES,
    };
    stage.await_told("Broken", 1);

    for fault in [Fault::Kill, Fault::Freeze] {
        let victim = stage.owner(&group).expect("somebody evaluates the rules");
        let last_ms = await_evaluation(stage.other(victim), now_ms());
        let begun = Stopwatch::start();
        fault.begin(stage.nodes[victim].pid(), &stage.nodes[victim].url());
        let gap_ms = await_evaluation(stage.other(victim), last_ms) - last_ms;
        assert!(gap_ms <= TAKEOVER_MS + INTERVAL_MS, "{fault:?}: no evaluation for {gap_ms} ms");
        alerts.add_one(&stage, stage.other(victim), &format!("{fault:?}"));
        fault.end(&mut stage.nodes[victim], begun);
        alerts.add_one(&stage, stage.other(victim), &format!("after {fault:?}"));
        stage.await_rulers();
    }
}

#[test]
#[ignore = "slow"]
fn a_message_comes_again_if_its_sender_could_not_write_that_it_arrived() {
    let folder = tempfile::tempdir().expect("there is room");
    let trap = Arc::new(Mutex::new(None));
    let set = Arc::clone(&trap);
    let sink = WebhookSink::start_with(move |notification| {
        Trap::meet(&set, notification);
        "200 OK"
    });
    let mut stage = Stage::new(folder.path(), sink.expect("a port is free"));
    for (fault, alert) in [(Fault::Kill, "Killed"), (Fault::Freeze, "Frozen")] {
        let sender = stage.notifier();
        let (process, url) = (stage.nodes[sender].pid(), stage.nodes[sender].url());
        *trap.lock().expect("nobody panics with it") = Some(Trap { alert, fault, process, url });
        let begun = Stopwatch::start();
        post_alert(stage.other(sender), &json!({ "alertname": alert, "number": "1" }));
        stage.await_told(alert, 2);
        fault.end(&mut stage.nodes[sender], begun);
        post_alert(stage.other(sender), &json!({ "alertname": alert, "number": "2" }));
        let told = stage.await_told(alert, 3);
        let counts: Vec<_> = told.iter().map(|it| it.alerts("firing").count()).collect();
        assert_eq!(counts, [1, 1, 2], "{fault:?}: {told:#?}");
        let keys: Vec<_> = told.iter().map(|it| &*it.key).collect();
        assert!(!keys[0].is_empty() && keys[0] == keys[1] && keys[1] != keys[2], "{keys:?}");
        stage.await_rulers();
    }
}
