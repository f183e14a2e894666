//! One condition on one cluster: starts everything, performs the steps, and waits for their notifications.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use promql_oracle::{LabelSet, Point, SampleValue, Series};
use serde_json::{Value, json};
use testkit::clock::{now_ms, pause};
use testkit::ports::free_socket_address;
use testkit::query::{Protocol, QueryClient};
use testkit::wait::await_true;
use testkit::webhooks::WebhookSink;

use super::conditions::{Condition, Layout, Step};
use super::files::{self, INCIDENT_ALERTS, INTERVAL, STANDING_ALERTS, WATCHDOG};
use super::judge::{self, Differences, RESOLUTION_DELAY_MAX, Timeline};
use super::reference::Reference;
use super::targets::Targets;
use crate::procedures::site::{ArchivePlace, MACHINES, Settings, Site};
use crate::server::ServerProcess;
use crate::{shim, write_request};

/// The longest wait for what is not timed: the reference, a built-in alert, a recovery.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The longest wait for Varve after the reference. It exceeds every limit, so that a violation is measured.
const PATIENCE: Duration = RESOLUTION_DELAY_MAX.saturating_mul(2);
/// More than the limits of the conditions allow, in each partition.
const FLOOD_SERIES: u32 = 300;
/// While this file exists, the shim reports that disks are full.
const DISK_FAULT: &str = "low";
/// Less than any process uses.
const MEMORY_LIMIT: &str = "--ingester.memory-limit=1MiB";

#[derive(Debug)]
pub(super) struct Trial {
    site: Site,
    settings: Settings,
    standalone_ruler: Option<ServerProcess>,
    /// The part of `prometheus.yml` that only Varve gets.
    own_sections: String,
    reference: Reference,
    targets: Targets,
    webhook: WebhookSink,
    jobs: Vec<String>,
    /// The machines whose node does not run.
    down: Vec<usize>,
    /// The alerts that have to fire between incidents.
    standing: Vec<&'static str>,
    /// Notifications are compared from this time on.
    since_ms: i64,
}

impl Trial {
    pub(super) fn new(
        varve: &Path,
        folder: &Path,
        condition: &Condition,
        nodes: usize,
    ) -> anyhow::Result<Self> {
        let (mut site, webhook) = (Site::new(varve, folder, None)?, WebhookSink::start()?);
        files::write_rules_and_routes(folder, &webhook.url)?;
        if condition.steps.contains(&Step::FillDisks) {
            site.set_variable(shim::PRELOAD, &shim::build(folder)?.display().to_string());
            site.set_variable(shim::FAULTS, &folder.display().to_string());
            site.set_variable(shim::STATFS, "1");
        }
        let mut flags = vec![
            format!("--config.file={}/prometheus.yml", folder.display()),
            format!("--alertmanager.config-file={}/alertmanager.yml", folder.display()),
        ];
        flags.extend(files::flags());
        flags.extend(condition.flags.iter().map(ToString::to_string));
        let (mut standalone_ruler, mut own_sections) = (None, String::new());
        match condition.layout {
            Layout::Plain => {}
            Layout::StandaloneRuler => {
                standalone_ruler = Some(site.standalone_ruler(&flags)?);
                flags.push("--target=gateway,ingester,querier,compactor".to_owned());
            }
            Layout::DeadSource => {
                own_sections = files::write_global_rules(folder, free_socket_address()?)?;
            }
        }
        let archive = if condition.needs_archive() {
            ArchivePlace::Shared(site.new_location())
        } else {
            ArchivePlace::Nowhere
        };
        let targets = Targets::start()?;
        Ok(Self {
            site,
            settings: Settings { nodes, archive, retentions: ["15d"; MACHINES], flags },
            standalone_ruler,
            own_sections,
            reference: Reference::new(folder)?,
            jobs: targets.jobs(),
            targets,
            webhook,
            down: (0..nodes).collect(),
            standing: STANDING_ALERTS.to_vec(),
            since_ms: 0,
        })
    }

    /// Also writes the times of all pages and resolutions to the file `timelines`.
    pub(super) fn run(mut self, condition: &Condition) -> anyhow::Result<Differences> {
        self.start().context("start")?;
        self.since_ms = now_ms();
        let clients = self.clients();
        let is_over = AtomicBool::new(false);
        let performed = thread::scope(|scope| {
            let (clients, is_over) = (&clients, &is_over);
            let send = |status| scope.spawn(move || flood(clients, status, is_over));
            let sender = condition.flood_status.map(send);
            let performed = condition.steps.iter().zip(1..).try_for_each(|(step, number)| {
                self.perform(*step).with_context(|| format!("step {number}, {step:?}"))
            });
            is_over.store(true, Ordering::Relaxed);
            let Some(sender) = sender else { return performed };
            performed.and(sender.join().map_err(|_| anyhow!("the sender has panicked"))?)
        });
        let (prometheus, varve) = (self.reference_timeline(), self.timeline());
        let text = format!("Prometheus: {prometheus:#?}\nVarve: {varve:#?}\n");
        fs::write(self.path("timelines"), text)?;
        performed.and_then(|()| judge::compare(&prometheus, &varve, self.since_ms))
    }

    fn start(&mut self) -> anyhow::Result<()> {
        self.configure()?;
        self.start_nodes()?;
        self.await_health()?;
        self.standalone_ruler.iter_mut().try_for_each(|ruler| ruler.start().map(drop))?;
        self.reference.start()?;
        self.await_firing(&[])
    }

    fn perform(&mut self, step: Step) -> anyhow::Result<()> {
        match step {
            Step::Incident => self.incident(),
            Step::Resolve => {
                // Otherwise, a false resolution could pass for the real one.
                self.await_firing(&INCIDENT_ALERTS)?;
                self.targets.set_failing(false);
                self.await_firing(&[])
            }
            Step::Stop => self.stop_nodes(),
            Step::RestartInTurn => (0..MACHINES).try_for_each(|machine| {
                self.site.kill(&[machine])?;
                self.site.start(&[machine], &self.settings)?;
                self.await_health()
            }),
            Step::KillMajority => {
                self.down = (1..MACHINES).collect();
                self.site.kill(&self.down)
            }
            Step::FillDisks => Ok(fs::write(self.path(DISK_FAULT), "")?),
            Step::LimitMemory => {
                self.stop_nodes()?;
                self.settings.flags.push(MEMORY_LIMIT.to_owned());
                self.start_nodes()
            }
            Step::Reported(alert) => {
                ensure!(await_true(TIMEOUT, || self.has_sent(alert, 0)), "the alert was not sent");
                Ok(())
            }
            Step::Recover(seconds) => self.recover(Duration::from_secs(seconds)),
            Step::PostAlert => self.post_alert(),
            Step::MoveDirectories => self.move_directories(),
            Step::SaveDirectories => self.site.save(&self.down),
            Step::GoBack => self.go_back(),
            Step::Restore => self.restore(),
            Step::Healthy => self.await_health(),
            Step::LoseRules => {
                fs::rename(self.path("rules"), self.path("rules.lost"))?;
                Ok(fs::create_dir(self.path("rules"))?)
            }
            Step::RemoveJobs => self.remove_jobs(),
            Step::AddFailingDiscovery => {
                let discovery =
                    format!("http_sd_configs: [{{url: 'http://{}/'}}]", free_socket_address()?);
                self.jobs.push(format!("{{job_name: undiscovered, {discovery}}}"));
                self.reload()
            }
            Step::AddDeadTarget => {
                self.jobs.push(files::job("new", free_socket_address()?));
                self.standing.push("NewTargetDown");
                self.reload()
            }
            Step::DeleteSeries => {
                let (path, form) = ("/api/v1/admin/tsdb/delete_series", [("match[]", "unrelated")]);
                succeed(self.clients()[0].post_form(path, &form))
            }
        }
    }

    fn incident(&self) -> anyhow::Result<()> {
        let begun_ms = now_ms();
        self.targets.set_failing(true);
        self.targets.spike_twice();
        ensure!(self.has_sent(WATCHDOG, begun_ms), "{WATCHDOG} is not sent");
        self.await_firing(&INCIDENT_ALERTS)
    }

    fn recover(&mut self, outage: Duration) -> anyhow::Result<()> {
        // A notification may still be on its way.
        let silent_ms = now_ms() + 2 * i64::try_from(INTERVAL.as_millis())?;
        self.reference.stop()?;
        pause(outage);
        ensure!(!self.has_sent(WATCHDOG, silent_ms), "{WATCHDOG} is sent during the outage");
        // `absent()` may fire during an outage. No healthy scrape resolves it before the incident.
        self.targets.set_failing(true);
        if self.path(DISK_FAULT).exists() {
            fs::remove_file(self.path(DISK_FAULT))?;
        }
        if self.settings.flags.pop_if(|flag| *flag == MEMORY_LIMIT).is_some() {
            self.stop_nodes()?;
        }
        self.start_nodes()?;
        let clients = self.clients();
        ensure!(await_true(TIMEOUT, || succeed(write(&clients[0])).is_ok()), "writes still fail");
        self.reference.start()
    }

    fn post_alert(&mut self) -> anyhow::Result<()> {
        let alerts = json!([{"labels": {"alertname": "Posted"}}]);
        for url in [&self.reference.alertmanager.url, &self.site.urls()[0]] {
            succeed(QueryClient::new(url).post_json("/api/v2/alerts", &alerts))?;
        }
        self.standing.push("Posted");
        let is_sent = || self.reference_timeline().firing().contains("Posted");
        ensure!(await_true(TIMEOUT, is_sent), "Alertmanager has not sent the alert");
        ensure!(
            await_true(PATIENCE, || self.has_sent("Posted", 0)),
            "Varve has not sent the alert"
        );
        Ok(())
    }

    fn move_directories(&self) -> anyhow::Result<()> {
        self.site.save(&self.down)?;
        self.site.put_back(&self.down)?;
        // On the same machine, a node sees that its original is gone. On another one, it has to ask the archive.
        for machine in &self.down {
            let path = self.site.data(*machine).join("archive-lease.json");
            let mut lease: Value = serde_json::from_slice(&fs::read(&path)?)?;
            *lease.get_mut("machine").context("the lease names no machine")? = json!("another");
            fs::write(path, lease.to_string())?;
        }
        Ok(())
    }

    fn go_back(&mut self) -> anyhow::Result<()> {
        self.site.put_back(&self.down)?;
        self.targets.set_failing(false);
        self.start_nodes()?;
        self.site.run("archive take-over", [self.archive_flag()?])?;
        self.await_health()?;
        self.await_firing(&[])?;
        // The resolutions have waited for the operator.
        self.since_ms = now_ms();
        Ok(())
    }

    fn restore(&self) -> anyhow::Result<()> {
        self.site.wipe(&self.down)?;
        self.site.run("archive restore --apply", [self.archive_flag()?, self.site.storage_flag(0)])
    }

    fn archive_flag(&self) -> anyhow::Result<String> {
        match &self.settings.archive {
            ArchivePlace::Shared(url) => Ok(format!("--archive.url={url}")),
            _ => Err(anyhow!("there is no archive")),
        }
    }

    fn remove_jobs(&mut self) -> anyhow::Result<()> {
        self.stop_nodes()?;
        self.jobs.clear();
        self.configure()?;
        self.start_nodes()?;
        succeed(QueryClient::new(&self.reference.prometheus.url).post("/-/reload"))?;
        self.standing = vec![WATCHDOG, "Absent"];
        self.await_firing(&[])
    }

    fn await_health(&self) -> anyhow::Result<()> {
        self.site.run("cluster status --wait=2m", [format!("--url={}", self.site.urls()[0])])
    }

    /// Waits until exactly the standing alerts and `others` are firing, by the notifications of both.
    fn await_firing(&self, others: &[&'static str]) -> anyhow::Result<()> {
        let names = self.standing.iter().chain(others);
        let expected: BTreeSet<String> = names.map(ToString::to_string).collect();
        let reach = |timeout, timeline: fn(&Self) -> Timeline| {
            await_true(timeout, || timeline(self).firing() == expected);
            let firing = timeline(self).firing();
            let (missing, extra) = (&expected - &firing, &firing - &expected);
            ensure!(firing == expected, "no page for {missing:?}, no resolution for {extra:?}");
            anyhow::Ok(())
        };
        reach(TIMEOUT, Self::reference_timeline).context("Prometheus")?;
        reach(PATIENCE, Self::timeline).context("Varve")
    }

    fn timeline(&self) -> Timeline {
        Timeline::new(&self.webhook.received())
    }

    /// Leaves out the false resolutions of a Prometheus that has restarted, and not yet scraped. Varve must not send those.
    fn reference_timeline(&self) -> Timeline {
        let mut received = self.reference.webhook.received();
        received.retain(|it| {
            let is_standing = STANDING_ALERTS.iter().any(|name| it.is_about("alertname", name));
            !is_standing || it.body["status"] == "firing" || self.jobs.is_empty()
        });
        Timeline::new(&received)
    }

    fn has_sent(&self, alert: &str, since_ms: i64) -> bool {
        let received = self.webhook.received();
        received.iter().any(|it| it.at_ms >= since_ms && it.is_about("alertname", alert))
    }

    fn configure(&mut self) -> anyhow::Result<()> {
        let configuration = files::prometheus_yml(&self.jobs);
        fs::write(self.path("prometheus.yml"), format!("{configuration}{}", self.own_sections))?;
        self.reference.configure(&configuration)
    }

    fn reload(&mut self) -> anyhow::Result<()> {
        self.configure()?;
        let mut clients = self.clients();
        clients.push(QueryClient::new(&self.reference.prometheus.url));
        clients.iter().try_for_each(|client| succeed(client.post("/-/reload")))
    }

    fn start_nodes(&mut self) -> anyhow::Result<()> {
        self.site.start(&std::mem::take(&mut self.down), &self.settings)
    }

    fn stop_nodes(&mut self) -> anyhow::Result<()> {
        self.down = (0..self.settings.nodes).collect();
        self.site.stop(&self.down)
    }

    fn clients(&self) -> Vec<QueryClient> {
        self.site.urls().iter().take(self.settings.nodes).map(|url| QueryClient::new(url)).collect()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.site.folder().join(name)
    }
}

fn succeed(response: anyhow::Result<(u16, String)>) -> anyhow::Result<()> {
    let (status, text) = response?;
    ensure!((200..300).contains(&status), "{status} {text}");
    Ok(())
}

/// Writes to all nodes until `is_over`. Fails unless a write was refused with `status`, since the limit had no effect then.
fn flood(clients: &[QueryClient], status: u16, is_over: &AtomicBool) -> anyhow::Result<()> {
    let mut was_refused = false;
    while !is_over.load(Ordering::Relaxed) {
        for client in clients {
            was_refused |= write(client).is_ok_and(|response| response.0 == status);
        }
        pause(INTERVAL / 4);
    }
    ensure!(was_refused, "no write was refused with {status}");
    Ok(())
}

/// Writes a sample of series that no rule reads, to all partitions.
fn write(client: &QueryClient) -> anyhow::Result<(u16, String)> {
    let timestamp_ms = now_ms();
    let series = |number: u32| {
        let labels = [("__name__", "sent".to_owned()), ("number", number.to_string())];
        let point = Point { timestamp_ms, value: SampleValue::Float(1.0), start_ms: 0 };
        Series { labels: LabelSet::from_pairs(labels), points: vec![point] }
    };
    let request = write_request::v1(&(0..FLOOD_SERIES).map(series).collect::<Vec<_>>());
    client.write(Protocol::V1, &request)
}
