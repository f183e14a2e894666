//! For tests: ingesters in memory, partition by partition, that run fragments as real ones do.

mod counted;
mod delays;
mod outbox;
mod splits;
mod tenant_ingesters;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use cluster::client::reads::ReadOptions;
use cluster::client::{
    CachedSteps, Cardinality, CatalogVersion, FamilyMetadata, FragmentStream, IngesterReader,
    LabelCardinalityRequest, PartitionVersion, ResumePoint, SelectedCardinality, SeriesExemplars,
    SeriesRequest,
};
use cluster::routing_table::PartitionRoute;
use cluster::{FragmentMessage, RoutingTable, RoutingTableWatch};
use futures::stream::StreamExt;
use model::matcher::satisfies;
use model::shard::position_of;
use model::{
    Cut, Failure, FailureKind, KeyRange, Labels, Matcher, PartitionId, RegionMap, SeriesRef,
    TenantId, Tenants, TimeRange, TimestampMs,
};
use parking_lot::Mutex;
use promql::annotation::{Annotation, AnnotationSet};
use promql::fragment::{Fragment, Window};
use promql::memory::{MemorySeries, MemorySource};
use promql::op::{OpError, OperatorRuntime};
use promql::roster::SharedRoster;
use promql::run::{FragmentEnd, FragmentSink, run_fragment};

pub(crate) use delays::JOINS;
use outbox::Outbox;
pub(crate) use tenant_ingesters::TenantIngesters;

/// Every kind of fragment, and of operators over them.
pub(crate) const QUERIES: &[&str] = &[
    "up",
    "up > 3",
    "-http_total",
    "rate(http_total[1m])",
    "increase(up[1m])",
    "up offset 1m",
    "up offset -45s",
    "up @ 1767225900",
    "up - up @ end()",
    "rate(http_total[1m] smoothed)",
    "increase(http_total[1m] anchored)",
    "sum by (code) (rate(http_total[1m]))",
    "avg by (instance) ({__name__=~\"up|http_total\"})",
    "stddev(up) + max(up offset 30s)",
    "topk(2, up)",
    "limitk(3, http_total)",
    "topk(scalar(count(up)) / 2, http_total)",
    "bottomk by (code) (1, http_total) * 2",
    "max_over_time(rate(http_total[45s])[2m:30s])",
    "sum_over_time(sum(up)[1m:])",
    "absent(up{instance=\"d\"})",
    "absent_over_time(up{instance=\"d\"}[1m])",
    "time() - up",
    "up * scalar(sum(up))",
    "quantile_over_time(scalar(up{instance=\"a\"}) / 4, up[1m])",
    "count_values(\"v\", up)",
    "http_total / on (instance) group_left () up",
    "up unless on (instance) http_total > 10",
    "rate({__name__=~\"up|http_total\"}[1m])",
    "info(up)",
    "label_replace(up, \"code\", \"$1\", \"instance\", \"(.)\")",
    "histogram_quantile(0.5, sum by (le) (label_replace(up, \"le\", \"1\", \"\", \"\")))",
];

/// How many series [`series()`] has.
pub(crate) const SERIES: usize = 10;

/// The series that [`QUERIES`] ask for.
pub(crate) fn series(number: usize) -> Labels {
    let instance = ["a", "b", "c", "d"][number % 4];
    match number / 4 {
        0 => labels(&[("__name__", "up"), ("instance", instance)]),
        1 => labels(&[("__name__", "http_total"), ("instance", instance), ("code", "200")]),
        _ => labels(&[("__name__", "http_total"), ("instance", instance), ("code", "500")]),
    }
}

/// One series.
pub(crate) type Series = (Labels, Vec<(TimestampMs, f64)>);

/// Ingesters of one node.
#[derive(Debug)]
pub(crate) struct MemoryIngesters {
    pub(crate) routes: RoutingTableWatch,
    partitions: Mutex<Vec<Partition>>,
    metadata: Vec<FamilyMetadata>,
    exemplars: Vec<SeriesExemplars>,
    /// Rows of tiles that were sent.
    pub(crate) rows_sent: AtomicUsize,
    /// Steps that partitions have computed, all together.
    pub(crate) steps_run: AtomicUsize,
    /// The end of the latest range of which samples were asked for as they are stored.
    pub(crate) stored_until_ms: AtomicI64,
    /// Streams of fragments that are alive.
    pub(crate) streams: Arc<AtomicUsize>,
    /// Fragments for the cache wait while a test holds this.
    pub(crate) gate: tokio::sync::RwLock<()>,
    /// The split that happens just before the next fragment for the cache arrives.
    pub(crate) next_split: Mutex<Option<Cut>>,
    /// Unless it is 0, messages are delayed randomly.
    pub(crate) delay_seed: AtomicU64,
    /// The ingesters that serve stale and partial reads. Without them, read options are ignored, as on a single node.
    pub(crate) replicas: OnceLock<Weak<Self>>,
    after_rosters: AfterRosters,
    /// Since when partitions have every sample.
    complete_since_ms: AtomicI64,
}

/// What fragments send after their rosters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterRosters {
    /// Everything.
    Tiles,
    /// Nothing, for ever.
    Silence,
    /// A failure.
    Failure,
}

#[derive(Debug, Default)]
struct Partition {
    source: MemorySource,
    /// Timestamps of the samples that came later, one after the other.
    written_ms: Vec<TimestampMs>,
    catalog: Option<CatalogVersion>,
}

/// A query without limits, with what is remarked on it.
#[derive(Debug, Default)]
pub(crate) struct Unlimited(AnnotationSet);

/// Counts a stream for as long as it lives.
struct Alive(Arc<AtomicUsize>);

/// Labels from pairs.
pub(crate) fn labels(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_pairs(pairs.iter().copied())
}

impl MemoryIngesters {
    /// Spreads `series` over so many partitions.
    pub(crate) fn new(n: u32, series: impl IntoIterator<Item = Series>) -> Self {
        let of = |(labels, numbers)| MemorySeries::of_numbers(labels, numbers);
        Self::of_series(n, series.into_iter().map(of))
    }

    /// The same of series that may have histograms, too.
    pub(crate) fn of_series(n: u32, series: impl IntoIterator<Item = MemorySeries>) -> Self {
        let slots = RegionMap::even(1, n);
        let mut partitions: Vec<Partition> = (0..n).map(|_| Partition::default()).collect();
        for series in series {
            let owner = slots.owner(position_of(&TenantId::anonymous(), series.labels.iter()));
            partitions[owner.0 as usize].source.0.push(series);
        }
        let ids = (0..n).map(|id| PartitionRoute { id: PartitionId(id), generation: 1 });
        Self {
            routes: RoutingTableWatch::new(RoutingTable {
                regions: slots,
                partitions: ids.collect(),
            }),
            partitions: Mutex::new(partitions),
            metadata: vec![],
            exemplars: vec![],
            rows_sent: AtomicUsize::new(0),
            steps_run: AtomicUsize::new(0),
            stored_until_ms: AtomicI64::new(TimestampMs::MIN),
            streams: Arc::default(),
            gate: ().into(),
            next_split: Mutex::default(),
            delay_seed: AtomicU64::new(0),
            replicas: OnceLock::new(),
            after_rosters: AfterRosters::Tiles,
            complete_since_ms: AtomicI64::new(TimestampMs::MIN),
        }
    }

    /// All samples until `until_ms` leave the partitions, but for `latecomers`, which the archive does not have yet.
    pub(crate) fn give_up(
        &self,
        until_ms: TimestampMs,
        latecomers: impl Fn(&Labels, TimestampMs) -> bool,
    ) {
        let mut partitions = self.partitions.lock();
        for series in partitions.iter_mut().flat_map(|partition| &mut partition.source.0) {
            let MemorySeries { labels, numbers, histograms, .. } = series;
            let stays = |t: TimestampMs| t > until_ms || latecomers(labels, t);
            numbers.retain(|(t, _)| stays(*t));
            histograms.retain(|(t, _)| stays(*t));
        }
        self.complete_since_ms.store(until_ms + 1, Ordering::SeqCst);
    }

    /// Sets the catalog version in the rosters of one partition.
    pub(crate) fn require_catalog(&self, partition: usize, version: Option<CatalogVersion>) {
        self.partitions.lock()[partition].catalog = version;
    }

    /// Everything that the partitions have.
    pub(crate) fn held(&self) -> Vec<MemorySeries> {
        let partitions = self.partitions.lock();
        partitions.iter().flat_map(|partition| partition.source.0.iter().cloned()).collect()
    }

    pub(crate) fn with_metadata(mut self, metadata: Vec<FamilyMetadata>) -> Self {
        self.metadata = metadata;
        self
    }

    pub(crate) fn with_exemplars(mut self, exemplars: Vec<SeriesExemplars>) -> Self {
        self.exemplars = exemplars;
        self
    }

    pub(crate) fn with(mut self, after_rosters: AfterRosters) -> Self {
        self.after_rosters = after_rosters;
        self
    }

    /// Adds a sample, if there is none at its time.
    pub(crate) fn write(&self, labels: &Labels, t: TimestampMs, value: f64) {
        let written = self.put(labels, t, value);
        self.partitions.lock()[written].written_ms.push(t);
    }

    /// As [`MemoryIngesters::write`], but the partition keeps no record of it. Nothing real does that.
    pub(crate) fn write_unnoticed(&self, labels: &Labels, t: TimestampMs, value: f64) {
        self.put(labels, t, value);
    }

    fn put(&self, labels: &Labels, t: TimestampMs, value: f64) -> usize {
        let slots = self.routes.current();
        let owner =
            slots.regions.owner(position_of(&TenantId::anonymous(), labels.iter())).0 as usize;
        let series = &mut self.partitions.lock()[owner].source.0;
        let known = series.iter().position(|known| known.labels == *labels);
        let at = known.unwrap_or_else(|| {
            series.push(MemorySeries::of_numbers(labels.clone(), vec![]));
            series.len() - 1
        });
        let samples = &mut series[at].numbers;
        if let Err(place) = samples.binary_search_by_key(&t, |(t, _)| *t) {
            samples.insert(place, (t, value));
        }
        owner
    }

    fn matching(&self, request: &SeriesRequest) -> BTreeSet<Labels> {
        let partitions = self.partitions.lock();
        let all = partitions.iter().flat_map(|partition| &partition.source.0);
        let wanted = all.filter(|series| {
            let sets = &request.matcher_sets;
            let numbers = series.numbers.iter().map(|(t, _)| *t);
            let mut times = numbers.chain(series.histograms.iter().map(|(t, _)| *t));
            times.any(|t| request.range.contains(t))
                && (sets.is_empty() || sets.iter().any(|set| satisfies(&series.labels, set)))
        });
        wanted.map(|series| series.labels.clone()).collect()
    }

    /// What all partitions say, to a caller that has `known` if it keeps answers.
    fn answer(
        &self,
        fragment: &Fragment,
        known: Option<&[CachedSteps]>,
    ) -> Result<FragmentStream, Failure> {
        if matches!(fragment.window, Window::Stored { .. }) {
            self.stored_until_ms.fetch_max(fragment.needs().end_ms, Ordering::SeqCst);
        }
        let mut rosters = vec![];
        let mut rest = vec![];
        // Rosters of all but the first partition come last, and the last partition's tiles first.
        for (at, partition) in self.partitions.lock().iter().enumerate().rev() {
            let id = u32::try_from(at).unwrap();
            let resume_point =
                known.map(|known| partition.resume_point(PartitionId(id), fragment, known));
            let skipped = resume_point.as_ref().map_or(0, |resume_point| resume_point.skipped);
            let steps = if fragment.reads_samples { fragment.grid.steps - skipped } else { 0 };
            self.steps_run.fetch_add(steps, Ordering::SeqCst);
            let since_ms = self.complete_since_ms.load(Ordering::SeqCst);
            let complete = TimeRange::new(since_ms, TimestampMs::MAX);
            let mut outbox = Outbox {
                partition: PartitionId(id),
                complete,
                messages: vec![],
                resume_point,
                catalog: partition.catalog,
            };
            let rt = Unlimited::default();
            let end = if skipped == fragment.grid.steps {
                outbox.roster(SharedRoster::default()).map(|()| FragmentEnd::default())
            } else {
                run_fragment(&fragment.after(skipped), &partition.source, &rt, &mut outbox)
            };
            let end = end.map_err(|error| error.failure)?;
            for message in outbox.messages {
                if let FragmentMessage::Tile { tile, .. } = &message {
                    self.rows_sent.fetch_add(tile.num_rows(), Ordering::SeqCst);
                }
                let is_roster = matches!(message, FragmentMessage::Roster { .. });
                if is_roster { &mut rosters } else { &mut rest }.push(Ok(message));
            }
            rest.push(Ok(FragmentMessage::End {
                source: PartitionId(id).into(),
                samples_read: end.samples_read,
                counts: end.counts,
                took: Duration::ZERO,
                annotations: rt.0.take(),
                store_reads: None,
            }));
        }
        if self.after_rosters != AfterRosters::Tiles {
            rest.clear();
        }
        if self.after_rosters == AfterRosters::Failure {
            let text = "partition 0 has no leader";
            rest.push(Err(Failure::new(FailureKind::Unavailable, "err-varve-test", text)));
        }
        self.streams.fetch_add(1, Ordering::SeqCst);
        let alive = Alive(Arc::clone(&self.streams));
        let messages = futures::stream::iter(rosters.into_iter().chain(rest));
        let messages = if self.after_rosters == AfterRosters::Silence {
            messages.chain(futures::stream::pending()).boxed()
        } else {
            messages.boxed()
        };
        let messages = messages.map(move |message| {
            let _alive = &alive;
            message
        });
        Ok(delays::delayed(messages.boxed(), self.delay_seed.load(Ordering::SeqCst), fragment))
    }
}

fn limited<T>(entries: BTreeSet<T>, limit: usize) -> Vec<T> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    entries.into_iter().take(limit).collect()
}

#[async_trait]
impl IngesterReader for MemoryIngesters {
    fn partitions(&self, _: &[KeyRange]) -> Vec<PartitionId> {
        self.routes.current().partitions.iter().map(|route| route.id).collect()
    }

    fn reading(&self, _: ReadOptions) -> Option<Arc<dyn IngesterReader>> {
        let replicas: Arc<Self> = self.replicas.get()?.upgrade()?;
        Some(replicas)
    }

    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure> {
        self.answer(&fragment, None)
    }

    async fn run_since(
        &self,
        fragment: Fragment,
        known: Vec<CachedSteps>,
    ) -> Result<FragmentStream, Failure> {
        drop(self.gate.read().await);
        let cut = self.next_split.lock().take();
        if let Some(cut) = cut {
            self.split(cut);
        }
        self.answer(&fragment, Some(&known))
    }

    async fn series(&self, request: SeriesRequest) -> Result<Vec<Labels>, Failure> {
        Ok(limited(self.matching(&request), request.limit))
    }

    async fn label_names(&self, request: SeriesRequest) -> Result<Vec<String>, Failure> {
        let series = self.matching(&request);
        let names = series.iter().flat_map(|labels| labels.iter().map(|(n, _)| n.to_owned()));
        Ok(limited(names.collect(), request.limit))
    }

    async fn label_values(
        &self,
        name: &str,
        request: SeriesRequest,
    ) -> Result<Vec<String>, Failure> {
        let series = self.matching(&request);
        let values = series.iter().filter_map(|labels| labels.get(name).map(str::to_owned));
        Ok(limited(values.collect(), request.limit))
    }

    async fn metadata(
        &self,
        _tenant: &TenantId,
        family: Option<&str>,
    ) -> Result<Vec<FamilyMetadata>, Failure> {
        let wanted = |record: &&FamilyMetadata| family.is_none_or(|name| name == record.family);
        Ok(self.metadata.iter().filter(wanted).cloned().collect())
    }

    async fn exemplars(
        &self,
        _: &TenantId,
        matcher_sets: Vec<Vec<Matcher>>,
        range: TimeRange,
    ) -> Result<Vec<SeriesExemplars>, Failure> {
        let mut wanted = self.exemplars.clone();
        wanted.retain(|series| matcher_sets.iter().any(|set| satisfies(&series.labels, set)));
        for series in &mut wanted {
            series.exemplars.retain(|exemplar| range.contains(exemplar.timestamp_ms));
        }
        wanted.retain(|series| !series.exemplars.is_empty());
        Ok(wanted)
    }

    async fn cardinality(&self, _: &Tenants, _: usize) -> Result<Cardinality, Failure> {
        let series = self.partitions.lock().iter().map(|held| held.source.0.len() as u64).sum();
        Ok(Cardinality { series, ..Cardinality::default() })
    }

    async fn label_cardinality(
        &self,
        request: LabelCardinalityRequest,
    ) -> Result<SelectedCardinality, Failure> {
        let everything = SeriesRequest { matcher_sets: vec![], ..request.series.clone() };
        let all = self.matching(&everything).len() as u64;
        Ok(counted::labels(&self.matching(&request.series), &request, all))
    }
}

impl Partition {
    /// What an answer rests on, for a caller that has `known`.
    fn resume_point(
        &self,
        id: PartitionId,
        fragment: &Fragment,
        known: &[CachedSteps],
    ) -> ResumePoint {
        let known = known.iter().find(|known| known.source == id.into());
        let skipped = known.map_or(0, |known| {
            let since = usize::try_from(known.version.applied).unwrap();
            let changed_ms = self.written_ms[since..].iter().min().copied();
            fragment.steps_before(changed_ms.unwrap_or(TimestampMs::MAX)).min(known.steps)
        });
        let is_selected = |(_, series): &(u32, &MemorySeries)| {
            satisfies(&series.labels, &fragment.selector.matchers)
        };
        let has_series = fragment.aggregate.is_none() && skipped < fragment.grid.steps;
        let refs = (0..).zip(&self.source.0).filter(|_| has_series).filter(is_selected);
        let applied = self.written_ms.len() as u64;
        ResumePoint {
            version: PartitionVersion { incarnation: 1, applied },
            skipped,
            refs: refs.map(|(place, _)| SeriesRef(place)).collect(),
        }
    }
}

impl OperatorRuntime for Unlimited {
    fn annotate(&self, annotation: Annotation) {
        self.0.add(annotation);
    }

    fn reserve(&self, _bytes: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn release(&self, _bytes: usize) {}

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _samples: usize) -> Result<(), OpError> {
        Ok(())
    }
}

impl Drop for Alive {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
