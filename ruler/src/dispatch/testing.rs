//! A dispatcher with records in memory, a clock that follows the runtime's, and receivers that only remember their notifications.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerting::alert_matcher::MatcherFields;
use alerting::config::AlertmanagerConfig;
use alerting::notification::Notification;
use alerting::posted_alert::PostedAlert;
use alerting::silence::PostedSilence;
use alerting::template::TemplateSet;
use alerting::zone::TimeZone;
use async_trait::async_trait;
use chassis::Context;
use cluster::records::{MemoryRecords, RecordWrite, Records};
use cluster::{Topology, TopologyWatch};
use model::clock::ManualClock;
use model::{Clock, TenantId, TimestampMs};
use parking_lot::{Condvar, Mutex};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Dispatcher;
use super::posted::PostedRecord;
use super::store::{AlertStore, RecordKind};
use crate::cluster_view::ClusterView;
use crate::records::packed::pack;
use crate::routing::delivery::{Connect, Deliver, Kept};
use crate::send::ConfigSource;
use crate::testing::flaws::{Flaw, FlawedRecords};
use crate::testing::{START_MS, TestClock, settings_of};

/// How long an alert fires whose sender names no end.
const RESOLVE_TIMEOUT_MS: i64 = 300_000;

/// Until a receiver that fails is tried again.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(500);

/// How long a busy integration waits for another one, if that waits for it, too.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);

/// A ruler that notifies.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) records: MemoryRecords,
    pub(crate) receivers: Arc<Receivers>,
    pub(crate) clock: TestClock,
    /// How far the ruler's own clock is ahead of `clock`.
    pub(crate) ahead: Arc<ManualClock>,
    flaws: Vec<Flaw>,
}

/// The sum of the right time and an offset.
#[derive(Debug)]
struct SkewedClock(TestClock, Arc<ManualClock>);

impl Clock for SkewedClock {
    fn now_ms(&self) -> TimestampMs {
        self.0.now_ms() + self.1.now_ms()
    }
}

/// What receivers were told, and when they do not listen.
#[derive(Debug, Default)]
pub(crate) struct Receivers {
    pub(crate) told: Mutex<Vec<Told>>,
    /// Seconds from the start until which an integration fails, by its number.
    pub(crate) failing: Mutex<BTreeMap<usize, f64>>,
    /// Whether they take a message and never say so.
    pub(crate) are_mute: Mutex<bool>,
    /// The integration that keeps its thread busy until another one has been told.
    pub(crate) busy: Mutex<Option<usize>>,
    has_told: Condvar,
    /// Serializes deliveries, if the receiver accepts only one at a time.
    line: tokio::sync::Mutex<()>,
}

/// One message.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Told {
    pub(crate) at_s: f64,
    pub(crate) integration: usize,
    pub(crate) notification: Notification,
}

#[derive(Debug, Clone)]
struct Receiving {
    receivers: Arc<Receivers>,
    clock: TestClock,
    /// Whether one is notified at a time.
    is_in_line: bool,
}

impl Site {
    /// A ruler alone, with this `alertmanager.yml`.
    pub(crate) async fn start(config: &str) -> Self {
        Self::start_with(config, &[]).await
    }

    /// The same with something that goes wrong.
    pub(crate) async fn start_with(config: &str, flaws: &[Flaw]) -> Self {
        let (records, clock) = (MemoryRecords::default(), TestClock(Instant::now()));
        let site = Self::join(records, Arc::default(), clock, flaws);
        site.configure(config).await;
        site
    }

    /// Another process with the same records, receivers and time. The first one has to be [stopped](Self::stop).
    pub(crate) fn restart(&self) -> Self {
        Self::join(self.records.clone(), Arc::clone(&self.receivers), self.clock, &self.flaws)
    }

    /// Another ruler of the same cluster, which takes requests and notifies nobody.
    pub(crate) fn beside(&self) -> Self {
        let flaws = [Flaw::OwnsNothing];
        Self::join(self.records.clone(), Arc::clone(&self.receivers), self.clock, &flaws)
    }

    fn join(
        records: MemoryRecords,
        receivers: Arc<Receivers>,
        clock: TestClock,
        flaws: &[Flaw],
    ) -> Self {
        let is_in_line = flaws.contains(&Flaw::OneAtATime);
        let services = Receiving { receivers: Arc::clone(&receivers), clock, is_in_line };
        let flawed = FlawedRecords::new(&records, flaws);
        let ahead = Arc::new(ManualClock::new(0));
        let context = Context::new(Arc::new(SkewedClock(clock, Arc::clone(&ahead))));
        let stored = Arc::<FlawedRecords>::clone(&flawed);
        let store =
            AlertStore::new(Arc::default(), stored, Arc::clone(&context.clock), Arc::new(services));
        let settings = watch::channel(Arc::new(settings_of("groups: []", 0))).1;
        let cluster =
            ClusterView { lease: flawed, topology: TopologyWatch::new(Topology::default()) };
        let dispatcher =
            Dispatcher::start(store, &context, "ruler:9009".into(), cluster, settings, None);
        Self { dispatcher, records, receivers, clock, ahead, flaws: flaws.to_vec() }
    }

    /// Ends the process as a crash would.
    pub(crate) fn stop(&self) {
        self.dispatcher.context.tasks.stop();
    }

    /// Has another configuration hold.
    pub(crate) async fn configure(&self, config: &str) {
        let key = RecordKind::Notify.key(&TenantId::anonymous(), &[]);
        let record = pack(&json!({ "path": "/etc/alertmanager.yml", "text": config }));
        let write = RecordWrite { puts: vec![(key, record)], ..RecordWrite::default() };
        self.records.write(write).await.unwrap();
    }

    /// Has no configuration hold any more.
    pub(crate) async fn unconfigure(&self) {
        let deletes = vec![RecordKind::Notify.key(&TenantId::anonymous(), &[])];
        self.records.write(RecordWrite { deletes, ..RecordWrite::default() }).await.unwrap();
    }

    /// Waits until so many seconds after the start.
    pub(crate) async fn at(&self, seconds: f64) {
        tokio::time::sleep_until(self.clock.0 + Duration::from_secs_f64(seconds)).await;
    }

    /// Posts an alert with these labels, which began and perhaps ended so many seconds after the start.
    pub(crate) async fn post(&self, labels: &str, starts_at_s: f64, ends_at_s: Option<f64>) {
        self.post_with(labels, starts_at_s, ends_at_s, |_| ()).await;
    }

    pub(crate) async fn post_with(
        &self,
        labels: &str,
        starts_at_s: f64,
        ends_at_s: Option<f64>,
        change: impl FnOnce(&mut PostedRecord),
    ) {
        let mut record = self.alert(labels, starts_at_s, ends_at_s);
        change(&mut record);
        self.dispatcher.post(&TenantId::anonymous(), &[record]).await.unwrap();
    }

    /// The alert that [`Self::post`] would post now.
    pub(crate) fn alert(
        &self,
        labels: &str,
        starts_at_s: f64,
        ends_at_s: Option<f64>,
    ) -> PostedRecord {
        let now_ms = self.clock.now_ms();
        let labels =
            labels.split(' ').map(|label| label.split_once('=').unwrap_or(("alertname", label)));
        PostedRecord {
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            annotations: BTreeMap::new(),
            starts_at_ms: at_ms(starts_at_s),
            ends_at_ms: ends_at_s.map_or(now_ms + RESOLVE_TIMEOUT_MS, at_ms),
            times_out: ends_at_s.is_none(),
            updated_at_ms: now_ms,
            generator_url: String::new(),
        }
    }

    /// What was told so far, a line each: when, to which integration, why, and the alerts. Those that have ended have their
    /// times.
    pub(crate) fn told(&self) -> Vec<String> {
        self.receivers.told.lock().iter().map(Told::line).collect()
    }
}

/// A silence of the alerts whose names match `names`, between two times in seconds after the start.
pub(crate) fn posted_silence(names: &str, from_s: f64, to_s: f64) -> PostedSilence {
    let (name, value) = ("alertname".to_owned(), names.to_owned());
    PostedSilence {
        id: String::new(),
        matchers: vec![MatcherFields { name, value, is_regex: true, is_equal: true }],
        starts_at_ms: Some(at_ms(from_s)),
        ends_at_ms: at_ms(to_s),
        created_by: "me".to_owned(),
        comment: "because".to_owned(),
        annotations: BTreeMap::new(),
    }
}

/// So many seconds after the start.
#[expect(clippy::cast_possible_truncation, reason = "tests take less than a day")]
pub(crate) fn at_ms(seconds: f64) -> TimestampMs {
    START_MS + (seconds * 1e3).round() as i64
}

impl Told {
    fn line(&self) -> String {
        let Self { at_s, integration, notification } = self;
        let alerts = notification.alerts.iter().map(shown).collect::<Vec<_>>().join(", ");
        format!("{at_s:.1} [{integration}] {}: {alerts}", notification.reason.text())
    }
}

fn shown(alert: &PostedAlert) -> String {
    let values: Vec<_> = alert.labels.iter().map(|(_, value)| value).collect();
    let seconds = |at_ms: TimestampMs| (at_ms - START_MS) as f64 / 1e3;
    match alert.ends_at_ms {
        None => values.join("/"),
        Some(ends_at_ms) => {
            format!(
                "{} ({}-{})",
                values.join("/"),
                seconds(alert.starts_at_ms),
                seconds(ends_at_ms)
            )
        }
    }
}

impl Connect for Receiving {
    fn external_url(&self) -> &str {
        ""
    }

    fn local_zone(&self) -> TimeZone {
        TimeZone::UTC
    }

    fn connect(
        &self,
        _config: &AlertmanagerConfig,
        _templates: &TemplateSet,
        _source: ConfigSource,
    ) -> Result<Arc<dyn Deliver>, String> {
        Ok(Arc::new(self.clone()))
    }
}

#[async_trait]
impl Deliver for Receiving {
    async fn deliver(
        &self,
        integration: usize,
        notification: &Notification,
        kept: &Kept,
        deadline: Instant,
    ) -> Result<Kept, String> {
        let fails = || {
            let until_s = self.receivers.failing.lock().get(&integration).copied();
            until_s.is_some_and(|until_s| self.clock.0.elapsed().as_secs_f64() < until_s)
        };
        let _turn = match self.is_in_line {
            true => Some(self.receivers.line.lock().await),
            false => None,
        };
        if *self.receivers.busy.lock() == Some(integration) {
            let mut told = self.receivers.told.lock();
            let is_nobody = |told: &mut Vec<Told>| told.is_empty();
            self.receivers.has_told.wait_while_for(&mut told, is_nobody, BUSY_TIMEOUT);
        }
        while fails() {
            if Instant::now() + ATTEMPT_INTERVAL >= deadline {
                return Err("it does not listen".to_owned());
            }
            tokio::time::sleep(ATTEMPT_INTERVAL).await;
        }
        let told = Told {
            at_s: self.clock.0.elapsed().as_secs_f64(),
            integration,
            notification: notification.clone(),
        };
        self.receivers.told.lock().push(told);
        self.receivers.has_told.notify_all();
        if *self.receivers.are_mute.lock() {
            std::future::pending::<()>().await;
        }
        Ok(kept.clone())
    }
}
