//! What `/metrics` shows of remote storages, under Prometheus' names: its dashboards and alerts ask for them.

use std::fmt;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use model::forwarded::{ForwardedSample, ForwardedValue};
use model::{TimeRange, TimestampMs};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use crate::settings::RemoteStorageSettings;

/// What all names begin with.
const PREFIX: &str = "prometheus_remote_storage_";

/// Upper bounds of how long requests take, in seconds.
const REQUEST_BUCKETS_S: [f64; 12] =
    [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 25.0];

/// Counters of each storage.
const COUNTERS: [Shows<u64>; 3] = [
    ("enqueue_retries", "Times a sample had to wait because its shard was full", |it| {
        it.waits.get()
    }),
    ("bytes", "Compressed size of all requests with samples", |it| it.bytes.get()),
    ("metadata_bytes", "Compressed size of all metadata-only requests", |it| {
        it.metadata_bytes.get()
    }),
];

/// Gauges of each storage.
const GAUGES: [Shows<f64>; 8] = [
    ("queue_highest_timestamp_seconds", "Timestamp of the newest enqueued sample", |it| {
        it.newest_queued_ms.load(Ordering::Relaxed) as f64 / 1e3
    }),
    ("queue_highest_sent_timestamp_seconds", "Timestamp up to which samples were sent", |it| {
        it.newest_sent_ms.load(Ordering::Relaxed) as f64 / 1e3
    }),
    ("shards", "Number of shards, which limits concurrent requests", |it| it.shards.get() as f64),
    ("shards_desired", "Desired number of shards, based on the recent sample rate", |it| {
        it.shards_desired.get()
    }),
    ("shards_max", "Maximum number of shards", |it| it.settings.queue.shards_max as f64),
    ("shards_min", "Minimum number of shards", |it| it.settings.queue.shards_min as f64),
    ("shard_capacity", "Capacity of each shard, in samples", |it| {
        it.settings.queue.capacity as f64
    }),
    ("max_samples_per_send", "Maximum number of samples per request", |it| {
        it.settings.queue.batch_max as f64
    }),
];

/// Each kind with its part of the names.
const KINDS: [(Kind, &str); 4] = [
    (Kind::Samples, "samples"),
    (Kind::Exemplars, "exemplars"),
    (Kind::Histograms, "histograms"),
    (Kind::Metadata, "metadata"),
];

/// Each reason with its label.
const REASONS: [(DropReason, &str); 4] = [
    (DropReason::TooOld, "too_old"),
    (DropReason::DroppedSeries, "dropped_series"),
    (DropReason::LostSeries, "unintentionally_dropped_series"),
    (DropReason::CustomBuckets, "nhcb_in_rw1_not_supported"),
];

/// Shows all storages of a process. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct ForwardMetrics(Arc<Shown>);

#[derive(Debug, Default)]
struct Shown {
    storages: Mutex<Vec<Weak<StorageMetrics>>>,
    newest_stored_ms: AtomicI64,
}

/// Why a sample is not sent, in Prometheus' words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DropReason {
    /// It is older than `sample_age_limit`.
    TooOld,
    /// A rule drops its series.
    DroppedSeries,
    /// Its series is not there any more.
    LostSeries,
    /// It is a histogram with custom buckets, which 1.0 has not.
    CustomBuckets,
}

/// What is counted of one storage.
#[derive(Debug)]
pub(crate) struct StorageMetrics {
    settings: Arc<RemoteStorageSettings>,
    all: ForwardMetrics,
    /// By [`Kind`].
    kinds: [KindMetrics; 4],
    /// Samples that were read for it, whatever has become of them.
    pub(crate) read: Counter,
    /// How often a sample had to wait because its shard was full.
    pub(crate) waits: Counter,
    pub(crate) bytes: Counter,
    pub(crate) metadata_bytes: Counter,
    pub(crate) shards: Gauge,
    pub(crate) shards_desired: Gauge<f64, AtomicU64>,
    newest_queued_ms: AtomicI64,
    /// 0 until there is a sample.
    newest_sent_ms: AtomicI64,
    pub(crate) requests: Histogram,
}

/// What is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Samples = 0,
    Exemplars = 1,
    Histograms = 2,
    Metadata = 3,
}

/// The counters of one kind.
#[derive(Debug, Default)]
pub(crate) struct KindMetrics {
    /// Each try counts.
    pub(crate) sent: Counter,
    pub(crate) failed: Counter,
    pub(crate) retried: Counter,
    pub(crate) pending: Gauge,
    /// By [`DropReason`].
    dropped: [Counter; 4],
}

/// How many there are of each kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Counts(pub(crate) [u64; 3]);

/// One of the counters of a kind.
type CounterOf = fn(&KindMetrics) -> &Counter;

/// A metric of each storage: its name behind the prefix, what it tells, its value.
type Shows<T> = (&'static str, &'static str, fn(&StorageMetrics) -> T);

impl ForwardMetrics {
    /// Has `registry` show them; once a process.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register_collector(Box::new(metrics.clone()));
        metrics
    }

    fn newest_stored_ms(&self) -> TimestampMs {
        self.0.newest_stored_ms.load(Ordering::Relaxed)
    }

    /// Shows a storage for as long as its metrics are kept.
    pub(crate) fn add(&self, settings: &Arc<RemoteStorageSettings>) -> Arc<StorageMetrics> {
        let storage = Arc::new(StorageMetrics::new(settings, self.clone()));
        let mut storages = self.0.storages.lock();
        storages.retain(|storage| storage.strong_count() > 0);
        storages.push(Arc::downgrade(&storage));
        storage
    }
}

impl Collector for ForwardMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let storages: Vec<_> = self.0.storages.lock().iter().filter_map(Weak::upgrade).collect();
        let newest = ConstGauge::new(self.newest_stored_ms() as f64 / 1e3);
        let help = "Timestamp of the newest locally stored sample, if forwarding is enabled";
        let name = format!("{PREFIX}highest_timestamp_in_seconds");
        newest.encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?;
        // Each storage reads them all.
        let read = storages.iter().map(|storage| storage.read.get()).max().unwrap_or_default();
        let help = "Samples read for forwarding";
        let name = format!("{PREFIX}samples_in");
        let read = ConstCounter::new(read);
        read.encode(encoder.encode_descriptor(&name, help, None, MetricType::Counter)?)?;
        for (name, help, value) in COUNTERS {
            let values = storages.iter().map(|it| (it.labels(), ConstCounter::new(value(it))));
            put(&mut encoder, name, help, MetricType::Counter, values)?;
        }
        for (name, help, value) in GAUGES {
            let values = storages.iter().map(|it| (it.labels(), ConstGauge::new(value(it))));
            put(&mut encoder, name, help, MetricType::Gauge, values)?;
        }
        for (kind, name) in KINDS {
            put_kind(&mut encoder, kind, name, &storages)?;
        }
        let (help, unit) = ("Duration of requests with samples", Some(&Unit::Seconds));
        let name = format!("{PREFIX}sent_batch_duration");
        let mut family = encoder.encode_descriptor(&name, help, unit, MetricType::Histogram)?;
        for storage in &storages {
            storage.requests.encode(family.encode_family(&storage.labels())?)?;
        }
        Ok(())
    }
}

fn put_kind(
    encoder: &mut DescriptorEncoder<'_>,
    kind: Kind,
    name: &str,
    storages: &[Arc<StorageMetrics>],
) -> fmt::Result {
    let counters: [(&str, &str, CounterOf); 3] = [
        ("", "sent to remote storage, including retries", |it| &it.sent),
        ("_failed", "lost because remote storage rejected them", |it| &it.failed),
        ("_retried", "that failed with a retryable error and were retried", |it| &it.retried),
    ];
    for (suffix, what, counter) in counters {
        let value = |it: &StorageMetrics| ConstCounter::new(counter(it.kind(kind)).get());
        let values = storages.iter().map(|it| (it.labels(), value(it)));
        let (name, help) = (format!("{name}{suffix}"), format!("{} {what}", capital(name)));
        put(encoder, &name, &help, MetricType::Counter, values)?;
    }
    if kind == Kind::Metadata {
        return Ok(());
    }
    let pending = |it: &StorageMetrics| ConstGauge::new(it.kind(kind).pending.get());
    let values = storages.iter().map(|it| (it.labels(), pending(it)));
    let help = format!("{} waiting to be sent", capital(name));
    put(encoder, &format!("{name}_pending"), &help, MetricType::Gauge, values)?;
    let dropped = storages.iter().flat_map(|it| {
        REASONS.iter().map(move |(reason, text)| {
            let labels = (it.labels(), [("reason", *text)]);
            (labels, ConstCounter::new(it.kind(kind).dropped[*reason as usize].get()))
        })
    });
    let help = format!("{} dropped without being sent, by reason", capital(name));
    put(encoder, &format!("{name}_dropped"), &help, MetricType::Counter, dropped)
}

fn put<L: EncodeLabelSet>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    metric_type: MetricType,
    values: impl Iterator<Item = (L, impl EncodeMetric)>,
) -> fmt::Result {
    let name = format!("{PREFIX}{name}");
    let mut family = encoder.encode_descriptor(&name, help, None, metric_type)?;
    for (labels, value) in values {
        value.encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn capital(name: &str) -> String {
    name[..1].to_uppercase() + &name[1..]
}

impl StorageMetrics {
    fn new(settings: &Arc<RemoteStorageSettings>, all: ForwardMetrics) -> Self {
        Self {
            settings: Arc::clone(settings),
            all,
            kinds: <[KindMetrics; 4]>::default(),
            read: Counter::default(),
            waits: Counter::default(),
            bytes: Counter::default(),
            metadata_bytes: Counter::default(),
            shards: Gauge::default(),
            shards_desired: Gauge::default(),
            newest_queued_ms: AtomicI64::default(),
            newest_sent_ms: AtomicI64::default(),
            requests: Histogram::new(REQUEST_BUCKETS_S),
        }
    }

    fn labels(&self) -> [(&'static str, &str); 2] {
        [("remote_name", &self.settings.name), ("url", &self.settings.shown_url)]
    }

    pub(crate) fn kind(&self, kind: Kind) -> &KindMetrics {
        &self.kinds[kind as usize]
    }

    /// Adds `counts` to one of the counters of each kind.
    pub(crate) fn count(&self, counter: CounterOf, counts: Counts) {
        for (kind, count) in self.kinds.iter().zip(counts.0) {
            counter(kind).inc_by(count);
        }
    }

    /// Notes that so many samples wait, which were taken within this time.
    pub(crate) fn queued(&self, counts: Counts, time: TimeRange) {
        self.newest_queued_ms.fetch_max(time.end_ms, Ordering::Relaxed);
        // What is older has left before, from here or from another node.
        let first = self.newest_sent_ms.compare_exchange(
            0,
            time.start_ms,
            Ordering::Relaxed,
            Ordering::Relaxed,
        );
        first.ok();
        for (kind, count) in self.kinds.iter().zip(counts.0) {
            kind.pending.inc_by(count.cast_signed());
        }
    }

    /// Notes that they do so no more.
    pub(crate) fn left(&self, counts: Counts) {
        for (kind, count) in self.kinds.iter().zip(counts.0) {
            kind.pending.dec_by(count.cast_signed());
        }
    }

    /// Notes that a sample is there.
    pub(crate) fn sent(&self, timestamp_ms: TimestampMs) {
        self.newest_sent_ms.fetch_max(timestamp_ms, Ordering::Relaxed);
    }

    /// Notes the newest sample that is stored, which all storages have in common.
    pub(crate) fn note_stored(&self, newest_ms: TimestampMs) {
        self.all.0.newest_stored_ms.fetch_max(newest_ms, Ordering::Relaxed);
    }

    /// How much older the newest sample that was sent is than the newest one that is stored.
    pub(crate) fn delay_ms(&self) -> i64 {
        match self.newest_sent_ms.load(Ordering::Relaxed) {
            0 => 0,
            sent_ms => self.all.newest_stored_ms().saturating_sub(sent_ms).max(0),
        }
    }

    /// Counts a sample that is not sent.
    pub(crate) fn dropped<S>(&self, sample: &ForwardedSample<S>, reason: DropReason) {
        for (kind, count) in self.kinds.iter().zip(Counts::of(sample).0) {
            kind.dropped[reason as usize].inc_by(count);
        }
    }
}

impl Counts {
    /// A sample with its exemplars.
    pub(crate) fn of<S>(sample: &ForwardedSample<S>) -> Self {
        let exemplars = sample.exemplars.len() as u64;
        match sample.value {
            ForwardedValue::Float(_) => Self([1, exemplars, 0]),
            ForwardedValue::Histogram(_) => Self([0, exemplars, 1]),
        }
    }

    /// All of them.
    pub(crate) fn of_all<'a, S: 'a>(
        samples: impl IntoIterator<Item = &'a ForwardedSample<S>>,
    ) -> Self {
        samples.into_iter().fold(Self::default(), |mut sum, sample| {
            sum.0.iter_mut().zip(Self::of(sample).0).for_each(|(sum, count)| *sum += count);
            sum
        })
    }

    /// What is left of them without `others`.
    pub(crate) fn without(self, others: Self) -> Self {
        let [samples, exemplars, histograms] = self.0;
        let [their_samples, their_exemplars, their_histograms] = others.0;
        Self([
            samples.saturating_sub(their_samples),
            exemplars.saturating_sub(their_exemplars),
            histograms.saturating_sub(their_histograms),
        ])
    }
}
