//! One fault in one cluster: an incident begins with it, and the cluster must keep its promise.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use model::calendar::rfc3339;
use serde_json::{Value, json};
use testkit::clock::{now_ms, pause};
use testkit::query::QueryClient;
use testkit::wait::await_true;
use testkit::webhooks::WebhookSink;

use super::cluster::{Cluster, Layout};
use super::fault::{self, Fault};
use super::traffic::{LARGE, SMALL, Switches};
use crate::overview::Overview;

/// Enough for every ruler to have some.
const GROUPS: usize = 12;
const INTERVAL_S: i64 = 5;
/// The promised times, from the start of the fault.
const OUTAGE_MS_MAX: i64 = 30_000;
const PAGE_MS_MAX: i64 = 60_000 + 2 * INTERVAL_S * 1_000;
const REPORT_MS_MAX: i64 = 120_000;
const RETURN_TIMEOUT: Duration = Duration::from_mins(15);
/// The fault lasts at least this long.
const FAULT_MS_MIN: i64 = 75_000;
const START_TIMEOUT: Duration = Duration::from_secs(120);
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

struct Trial {
    cluster: Cluster,
    fault: Fault,
    webhook: WebhookSink,
}

/// The times of a trial's steps, in milliseconds since the Unix epoch.
struct Times {
    began: i64,
    named: i64,
    repaired: i64,
    returned: i64,
}

/// Returns the figures of a trial that has passed.
pub(super) fn run(
    varve: &Path,
    folder: &Path,
    fault: Fault,
    layout: Layout,
) -> anyhow::Result<String> {
    fault::prepare_network()?;
    let webhook = WebhookSink::start()?;
    configure(folder, &webhook.url)?;
    let cluster = Cluster::start(varve, folder, layout, fault.step_s())?;
    let mut trial = Trial { cluster, fault, webhook };
    ensure!(
        await_true(START_TIMEOUT, || trial.have_all_paged("Constant")),
        "the constant alerts were not sent"
    );
    if fault.step_s() != 0 {
        trial.cluster.choose_notifier()?;
    }
    let trial = &trial;
    let members = trial.cluster.members.iter().enumerate();
    let healthy =
        members.filter(|(at, it)| it.serves && (fault.is_of_link() || *at != trial.cluster.victim));
    let urls: Vec<&str> = healthy.map(|(_, member)| &*member.url).collect();
    silence(urls[0])?;
    let switches = &Switches::default();
    let (times, failures) = thread::scope(|scope| {
        let requests = urls.iter().map(|url| (SMALL, url)).chain([(LARGE, &urls[0])]);
        let senders: Vec<_> =
            requests.map(|(it, url)| scope.spawn(move || it.send(url, switches))).collect();
        let times = trial.inject(switches);
        switches.is_over.store(true, Ordering::Relaxed);
        let failures: Result<Vec<_>, _> =
            senders.into_iter().map(thread::ScopedJoinHandle::join).collect();
        (times, failures.map_err(|_| anyhow!("a sender has panicked")))
    });
    let failures = failures?.concat();
    fs::write(folder.join("failures"), format!("{failures:#?}"))?;
    fs::write(folder.join("notifications"), format!("{:#?}", trial.webhook.received()))?;
    let times = times?;
    let silences = QueryClient::new(urls[0]).get("/api/v2/silences", &[])?.1;
    ensure!(silences.contains(r#""active""#), "the silence is lost: {silences}");
    trial.judge(&times, &failures)
}

impl Trial {
    fn inject(&self, switches: &Switches) -> anyhow::Result<Times> {
        ensure!(
            await_true(START_TIMEOUT, || self.have_all_paged("Standing")),
            "the standing alerts were not sent"
        );
        let evaluating = self.cluster.evaluating();
        let began = now_ms();
        self.fault.begin(&self.cluster)?;
        switches.incidents.store(1, Ordering::Relaxed);
        let named = thread::scope(|scope| {
            // The status can take seconds, which must not change the rhythm of the fault.
            let named = scope.spawn(|| self.await_report(began));
            while !named.is_finished() || now_ms() < began + FAULT_MS_MIN {
                self.fault
                    .sustain(&self.cluster, Duration::from_millis(now_ms().abs_diff(began)))?;
                pause(Duration::from_millis(500));
            }
            named.join().map_err(|_| anyhow!("the observer has panicked"))?
        });
        self.fault.end(&self.cluster)?;
        let named = named?;
        let repaired = now_ms();
        let client = QueryClient::with_timeout(&self.cluster.observer().url, STATUS_TIMEOUT);
        let has_returned = || {
            pause(Duration::from_secs(1));
            Overview::ask(&client).is_ok_and(|it| it.is_balanced())
                && self.problems().is_ok_and(|it| it.is_empty())
                && self.cluster.evaluating().is_superset(&evaluating)
        };
        ensure!(await_true(RETURN_TIMEOUT, has_returned), "the work has not returned");
        let returned = now_ms();
        switches.incidents.store(2, Ordering::Relaxed);
        let has_paged = await_true(Duration::from_millis(PAGE_MS_MAX.unsigned_abs()), || {
            self.have_all_paged("Later")
        });
        ensure!(has_paged, "an incident after the repair has not paged");
        Ok(Times { began, named, repaired, returned })
    }

    /// Returns when the status has named the victim, and the built-in alert was sent.
    fn await_report(&self, began_ms: i64) -> anyhow::Result<i64> {
        loop {
            let problems = self.problems().unwrap_or_default();
            let is_sent = !self.sent("VarveNodeUnfit").is_empty();
            if is_sent && problems.iter().any(|problem| self.names_victim(problem)) {
                return Ok(now_ms());
            }
            ensure!(
                now_ms() < began_ms + REPORT_MS_MAX,
                "the victim is not reported in {problems:?}; alert sent: {is_sent}"
            );
            pause(Duration::from_secs(2));
        }
    }

    /// Whether `problem` is about the victim, and of the right kind.
    fn names_victim(&self, problem: &Value) -> bool {
        let name = &self.cluster.members[self.cluster.victim].name;
        let message = problem["message"].as_str().unwrap_or_default();
        if self.fault.is_of_link() {
            return message.starts_with("the link") && message.contains(name);
        }
        let is_own = problem["process"].as_str().is_some_and(|process| process.ends_with(name));
        message.starts_with(name)
            || is_own && ["its ", "this process "].iter().any(|it| message.starts_with(it))
    }

    /// The problems of the kind `node_unfit`.
    fn problems(&self) -> anyhow::Result<Vec<Value>> {
        let client = QueryClient::with_timeout(&self.cluster.observer().url, STATUS_TIMEOUT);
        let status: Value = client.data("/api/v1/status/cluster", &[])?;
        let problems = status["problems"].as_array().into_iter().flatten();
        Ok(problems.filter(|it| it["kind"] == "node_unfit").cloned().collect())
    }

    /// Whether the alert `name` of each group was sent.
    fn have_all_paged(&self, name: &str) -> bool {
        (0..GROUPS).all(|group| !self.sent(&format!("{name}{group}")).is_empty())
    }

    /// The times of the notifications about `alert`.
    fn sent(&self, alert: &str) -> Vec<i64> {
        let received = self.webhook.received();
        received.iter().filter(|it| it.is_about("alertname", alert)).map(|it| it.at_ms).collect()
    }

    fn judge(&self, times: &Times, failures: &[(i64, String)]) -> anyhow::Result<String> {
        let during = failures.iter().filter(|(at_ms, _)| *at_ms >= times.began);
        // Senders do not retry such a write.
        let refused = failures.iter().find(|(_, error)| error.contains("the write gets 4"));
        ensure!(refused.is_none(), "samples were dropped: {refused:?}");
        let mut outage_ms = 0;
        if let Some((at_ms, error)) = during.max() {
            outage_ms = at_ms - times.began;
            ensure!(outage_ms < OUTAGE_MS_MAX, "{outage_ms} ms into the fault: {error}");
        }
        let mut page_ms = 0;
        for group in 0..GROUPS {
            let paged = self.sent(&format!("Incident{group}"));
            page_ms = page_ms.max(
                paged.first().with_context(|| format!("group {group} has not paged"))?
                    - times.began,
            );
            let standing = self.sent(&format!("Standing{group}"));
            // The work is handed over twice.
            ensure!(
                paged.len().max(standing.len()) <= 3,
                "group {group} has paged at {paged:?} and {standing:?}"
            );
        }
        ensure!(page_ms <= PAGE_MS_MAX, "a page came after {page_ms} ms");
        for notification in self.webhook.received() {
            let name = notification.body["groupLabels"]["alertname"].as_str().unwrap_or_default();
            let is_resolved = notification.alerts("resolved").next().is_some();
            ensure!(!is_resolved || name.starts_with("Varve"), "{name} was resolved");
            let is_false =
                name == "Silenced" || name.starts_with("Varve") && name != "VarveNodeUnfit";
            ensure!(!is_false, "{name} was sent");
        }
        let seconds = |ms: i64| (ms + 999) / 1_000;
        Ok(format!(
            "last failure {:>2} s, latest page {:>2} s, reported {:>3} s, returned {:>3} s after the repair",
            seconds(outage_ms),
            seconds(page_ms),
            seconds(times.named - times.began),
            seconds(times.returned - times.repaired)
        ))
    }
}

/// Writes the rules, and a route to `webhook`.
pub(super) fn configure(folder: &Path, webhook: &str) -> anyhow::Result<()> {
    let mut rules = "groups:\n".to_owned();
    for group in 0..GROUPS {
        writeln!(rules, "- name: group{group}\n  rules:")?;
        writeln!(rules, "  - {{alert: Incident{group}, expr: max(small) > 0}}")?;
        writeln!(rules, "  - {{alert: Later{group}, expr: max(small) > 1}}")?;
        writeln!(rules, "  - {{alert: Constant{group}, expr: vector(1)}}")?;
        writeln!(rules, "  - {{alert: Standing{group}, expr: count(small) > 0}}")?;
        writeln!(
            rules,
            "  - {{alert: Silenced, expr: count(small) > 0, labels: {{group: '{group}'}}}}"
        )?;
    }
    fs::write(folder.join("rules.yml"), rules)?;
    let prometheus =
        format!("global: {{evaluation_interval: {INTERVAL_S}s}}\nrule_files: [rules.yml]\n");
    fs::write(folder.join("prometheus.yml"), prometheus)?;
    let routes = format!(
        "route: {{receiver: webhook, group_by: [alertname], group_wait: 0s, group_interval: 2s}}\n\
         receivers: [{{name: webhook, webhook_configs: [{{url: '{webhook}'}}]}}]\n"
    );
    Ok(fs::write(folder.join("alertmanager.yml"), routes)?)
}

/// Adds a silence that ends in an hour, so that it has long expired by a clock that is a week ahead.
pub(super) fn silence(url: &str) -> anyhow::Result<()> {
    let silence = json!({
        "matchers": [{"name": "alertname", "value": "Silenced", "isRegex": false}],
        "startsAt": rfc3339(now_ms()),
        "endsAt": rfc3339(now_ms() + 3_600_000),
        "createdBy": "campaign",
        "comment": "must outlast the fault",
    });
    let client = QueryClient::new(url);
    let is_added = || client.post_json("/api/v2/silences", &silence).is_ok_and(|it| it.0 == 200);
    ensure!(await_true(START_TIMEOUT, is_added), "the silence was not accepted");
    Ok(())
}
