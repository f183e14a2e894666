//! For tests: nodes in memory that run fragments as real ones do, and misbehave on demand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arrow_array::RecordBatch;
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use futures::stream::StreamExt;
use model::machine::GroupId;
use model::{
    Failure, FailureKind, Histogram, Labels, Matcher, PartitionId, SeriesRef, TenantId, TimeRange,
};
use parking_lot::Mutex;
use promql::annotation::{Annotation, AnnotationSet};
use promql::fragment::{CounterSign, Fragment};
use promql::grid::Grid;
use promql::memory::{MemorySeries, MemorySource};
use promql::observe::StepMapping;
use promql::op::{OpError, OperatorRuntime};
use promql::parse::{ParseOptions, parse};
use promql::plan::{PlanContext, Program, Pushdown, ResultPlan, Stage};
use promql::roster::{NameRemoval, SharedRoster};
use promql::run::{FragmentEnd, FragmentSink, run_fragment};
use promql::tile::to_dense;

use crate::client::node::{
    AppendOutcome, IndexAnswer, IndexQuery, IndexQueryKind, IngesterNode, NodeError, ReadScope,
};
use crate::client::read_proof::{ReadProof, SavedVote, UnconfirmedLeader};
use crate::client::{
    AppendAck, CachedSteps, Destination, FragmentMessage, FragmentStream, PartitionVersion,
    ResumePoint,
};

/// Every kind of window, step, aggregation and choice.
const QUERIES: [&str; 24] = [
    "requests_total",
    "requests_total{instance=~\"host-.*\", job!=\"web\", job!~\"x|y\"} offset 1m @ 500",
    "requests_total[5m]",
    "latency[5m]",
    "rate(requests_total[5m])",
    "increase(requests_total[3m] smoothed)",
    "delta(requests_total[3m] anchored)",
    "quantile_over_time(0.9, requests_total[5m])",
    "predict_linear(requests_total[5m], time())",
    "rate(latency[5m])",
    "histogram_count(latency)",
    "histogram_quantile(0.9, sum(rate(latency[5m])))",
    "-clamp(requests_total, 3, time() / 100) ^ 2",
    "10 > bool (requests_total % 7)",
    "timestamp(requests_total)",
    "start_timestamp(requests_total)",
    "sum by (job) (requests_total)",
    "avg without (instance) (latency)",
    "stddev(requests_total * 2)",
    "topk by (job) (1, requests_total)",
    "limit_ratio(0.5, requests_total)",
    "max_over_time(rate(requests_total[2m])[5m:30s])",
    "count_values(\"v\", requests_total)",
    "absent_over_time(nothing[5m])",
];

/// Memory that a fragment may use in a test.
const BYTES_MAX: usize = 64 << 20;

/// Gathers what one partition says.
pub(crate) struct Outbox {
    pub(crate) partition: PartitionId,
    pub(crate) resume_point: Option<ResumePoint>,
    pub(crate) messages: Vec<FragmentMessage>,
}

/// What a fragment may use.
#[derive(Debug, Default)]
pub(crate) struct Limited {
    bytes: AtomicUsize,
    annotations: AnnotationSet,
}

/// What a node does when it is called.
#[derive(Debug, Clone, Default)]
pub(crate) enum Mood {
    /// What it is asked for.
    #[default]
    Good,
    /// Refuses.
    Refusing(NodeError),
    /// Never answers.
    Hanging,
    /// Says one message of a stream, then fails.
    BreakingOff,
    /// Says one message of a stream, then nothing.
    FallingSilent,
}

/// A node with all of its partitions in memory.
#[derive(Debug, Default)]
pub(crate) struct MemoryNode {
    pub(crate) partitions: Mutex<BTreeMap<PartitionId, MemorySource>>,
    pub(crate) mood: Mutex<Mood>,
    /// Overrides `mood` for calls that begin with one of these partitions.
    pub(crate) partition_moods: Mutex<BTreeMap<PartitionId, Mood>>,
    /// The sizes of the batches of frames that it has received.
    pub(crate) batches: Mutex<Vec<usize>>,
    /// The round of each frame that it has received; 0 for none.
    pub(crate) rounds_ms: Mutex<Vec<u32>>,
    /// What it was called for, in order.
    pub(crate) calls: Mutex<Vec<Vec<u32>>>,
    /// Calls and streams that somebody still waits for.
    pub(crate) waiting: Arc<AtomicUsize>,
    /// The id of the node and of its replicas, and their votes. Without them it is of an older version.
    pub(crate) votes: Mutex<Option<(u64, BTreeMap<PartitionId, SavedVote>)>>,
    /// Partitions that were read without a claim.
    pub(crate) read_indexes: AtomicUsize,
}

/// Counts a call for as long as somebody waits for it.
struct Waiting(Arc<AtomicUsize>);

impl FragmentSink for Outbox {
    fn roster(&mut self, roster: SharedRoster) -> Result<(), OpError> {
        let (source, complete) = (self.partition.into(), TimeRange::ALL);
        let resume_point = self.resume_point.take();
        self.messages.push(FragmentMessage::Roster {
            source,
            roster,
            complete,
            resume_point,
            catalog: None,
        });
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        self.messages.push(FragmentMessage::Tile { source: self.partition.into(), tile });
        Ok(())
    }
}

impl OperatorRuntime for Limited {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        if self.bytes.fetch_add(bytes, Ordering::SeqCst).saturating_add(bytes) <= BYTES_MAX {
            return Ok(());
        }
        Err(OpError::new(FailureKind::Execution, "err-varve-test", "too much memory"))
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::SeqCst);
    }

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _samples: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn annotate(&self, annotation: Annotation) {
        self.annotations.add(annotation);
    }
}

/// The state in which all partitions are.
pub(crate) const VERSION: PartitionVersion =
    PartitionVersion { incarnation: u64::MAX, applied: 812 };

/// Everything that a partition says to a fragment.
pub(crate) fn answer_of(
    id: PartitionId,
    partition: &MemorySource,
    fragment: &Fragment,
) -> Result<Vec<FragmentMessage>, OpError> {
    answer_since(id, partition, fragment, None)
}

/// The same to a caller that has `known`, if it keeps answers. Nothing ever changes.
pub(crate) fn answer_since(
    id: PartitionId,
    partition: &MemorySource,
    fragment: &Fragment,
    known: Option<&[CachedSteps]>,
) -> Result<Vec<FragmentMessage>, OpError> {
    let is_right = |known: &&CachedSteps| known.source == id.into() && known.version == VERSION;
    let skipped = known.and_then(|known| known.iter().find(is_right)).map_or(0, |it| it.steps);
    let resume_point = known.map(|_| {
        let has_series = fragment.aggregate.is_none() && skipped < fragment.grid.steps;
        let is_selected = |(_, series): &(u32, &MemorySeries)| {
            has_series && is_selected(series, &fragment.selector.matchers)
        };
        let refs = (0..).zip(&partition.0).filter(is_selected);
        ResumePoint { version: VERSION, skipped, refs: refs.map(|(at, _)| SeriesRef(at)).collect() }
    });
    let (rt, mut outbox) =
        (Limited::default(), Outbox { partition: id, resume_point, messages: vec![] });
    let end = if skipped == fragment.grid.steps {
        outbox.roster(SharedRoster::default())?;
        FragmentEnd::default()
    } else {
        run_fragment(&fragment.after(skipped), partition, &rt, &mut outbox)?
    };
    let FragmentEnd { samples_read, counts } = end;
    let (took, annotations) = (Duration::from_nanos(7), rt.annotations.take());
    let source = id.into();
    let end =
        FragmentMessage::End { source, samples_read, counts, took, annotations, store_reads: None };
    outbox.messages.push(end);
    Ok(outbox.messages)
}

fn is_selected(series: &MemorySeries, matchers: &[Matcher]) -> bool {
    let value = |name| series.labels.get(name).unwrap_or_default();
    matchers.iter().all(|matcher| matcher.matches(value(matcher.name())))
}

impl MemoryNode {
    /// Claims to lead the partitions of `scope`, whose voters are nodes 1 to 3, if the caller accepts that.
    fn prove(&self, scope: &ReadScope) {
        let Some((slot, (replica, saved))) = scope.proof.as_ref().zip(self.votes.lock().clone())
        else {
            self.read_indexes.fetch_add(scope.partitions.len(), Ordering::SeqCst);
            return;
        };
        let votes = saved.iter().map(|(id, vote)| (GroupId { partition: id.0, replica }, *vote));
        let claims = scope.partitions.iter().map(|id| UnconfirmedLeader {
            partition: id.0,
            vote: saved[id],
            voters: (1..=3).map(|node| (node, node)).collect(),
        });
        slot.set(ReadProof { votes: votes.collect(), claims: claims.collect() }).unwrap();
    }

    /// Notes a call, and misbehaves if it is to.
    async fn called(&self, partitions: &[PartitionId]) -> Result<Mood, NodeError> {
        self.calls.lock().push(partitions.iter().map(|id| id.0).collect());
        let own = partitions.first().and_then(|id| self.partition_moods.lock().get(id).cloned());
        let mood = own.unwrap_or_else(|| self.mood.lock().clone());
        match mood {
            Mood::Refusing(refusal) => Err(refusal),
            Mood::Hanging => {
                let _waiting = Waiting::new(&self.waiting);
                std::future::pending().await
            }
            mood => Ok(mood),
        }
    }
}

#[async_trait]
impl IngesterNode for MemoryNode {
    async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, NodeError> {
        self.rounds_ms.lock().push(to.round_ms.unwrap_or(0));
        self.called(&[to.partition]).await?;
        let accepted = u32::try_from(frame.len()).unwrap();
        Ok(AppendAck { accepted, ..AppendAck::default() })
    }

    async fn append_all(&self, frames: Vec<(Destination, Bytes)>) -> Vec<AppendOutcome> {
        self.batches.lock().push(frames.len());
        join_all(frames.into_iter().map(|(to, frame)| self.append(to, frame))).await
    }

    async fn run(
        &self,
        fragment: Fragment,
        known: Option<Vec<CachedSteps>>,
        scope: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        let mood = self.called(&scope.partitions).await?;
        self.prove(&scope);
        let mut messages = vec![];
        for id in &scope.partitions {
            let partition = self.partitions.lock().get(id).cloned().unwrap_or_default();
            let answer = answer_since(*id, &partition, &fragment, known.as_deref());
            messages.extend(answer.map_err(|error| NodeError::Final(error.failure))?);
        }
        let waiting = Waiting::new(&self.waiting);
        let messages = futures::stream::iter(messages.into_iter().map(Ok));
        let messages = match mood {
            Mood::BreakingOff => {
                let text = "the disk has gone";
                let failure = Failure::new(FailureKind::Unavailable, "err-varve-test", text);
                messages.take(1).chain(futures::stream::iter([Err(failure)])).boxed()
            }
            Mood::FallingSilent => messages.take(1).chain(futures::stream::pending()).boxed(),
            _ => messages.boxed(),
        };
        let messages = messages.map(move |message| {
            let _waiting = &waiting;
            message
        });
        Ok(messages.boxed())
    }

    async fn ask(&self, question: IndexQuery, scope: ReadScope) -> Result<IndexAnswer, NodeError> {
        self.called(&scope.partitions).await?;
        self.prove(&scope);
        let partitions = self.partitions.lock();
        let all = scope.partitions.iter().filter_map(|id| partitions.get(id));
        let all = all.flat_map(|partition| partition.0.iter().map(|series| series.labels.clone()));
        Ok(match question.subject {
            IndexQueryKind::Series => {
                IndexAnswer { series: all.collect(), ..IndexAnswer::default() }
            }
            IndexQueryKind::LabelValues(name) => {
                let texts = all.filter_map(|labels| labels.get(&name).map(str::to_owned)).collect();
                IndexAnswer { texts, ..IndexAnswer::default() }
            }
            _ => IndexAnswer::default(),
        })
    }
}

impl Waiting {
    fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(count))
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// All fragments that `query` needs over ten minutes.
pub(crate) fn fragments_of(query: &str, removal: NameRemoval) -> Vec<Fragment> {
    let expr = parse(query, &ParseOptions::all()).unwrap();
    let (tenant, is_range) = (TenantId::anonymous(), !query.ends_with(']'));
    let grid = if is_range { Grid::range(60_000, 600_000, 60_000) } else { Grid::instant(600_000) };
    let context = PlanContext {
        tenant: &tenant,
        grid,
        is_range,
        end_ms: grid.end_ms(),
        lookback_ms: 300_000,
        subquery_step_ms: 60_000,
        removal,
        uses_starts: true,
        counters: CounterSign::Type,
        pushdown: Pushdown::All,
        counted: Some(StepMapping::of_query(grid)),
        rt: &Limited::default(),
    };
    let Program { stages, result, .. } = Program::plan(query, &expr, &context).unwrap();
    let bodies = stages.into_iter().filter_map(|stage| match stage {
        Stage::Scalar(body) | Stage::Set(body) | Stage::Derive { body, .. } => Some(body),
        Stage::Compute { .. } => None,
    });
    let mut fragments: Vec<Fragment> = bodies.flat_map(|body| body.fragments).collect();
    match result {
        ResultPlan::Samples(fragment) => fragments.push(*fragment),
        ResultPlan::Vector { body, .. } | ResultPlan::Matrix(body) => {
            fragments.extend(body.fragments);
        }
        ResultPlan::Scalar { .. } | ResultPlan::Text(_) => {}
    }
    fragments
}

/// The fragments of all of these queries.
pub(crate) fn planned_fragments() -> Vec<Fragment> {
    let removals = [NameRemoval::Immediate, NameRemoval::Delayed];
    let all = QUERIES.into_iter().flat_map(|query| removals.map(|removal| (query, removal)));
    all.flat_map(|(query, removal)| fragments_of(query, removal)).collect()
}

/// A partition with numbers, gaps, stale markers and histograms.
pub(crate) fn partition(id: u32) -> MemorySource {
    let series = |name: &str, i: u32| {
        let labels = Labels::from_pairs([
            ("__name__", name),
            ("instance", &format!("host-{id}-{i}")),
            ("job", if i.is_multiple_of(2) { "api" } else { "web" }),
        ]);
        MemorySeries { labels, ..MemorySeries::default() }
    };
    let numbers = |i: u32| {
        let value = move |minute: i64| match minute {
            4 if i == 1 => model::sample::stale_nan(),
            minute => (minute * i64::from(i + id + 1)) as f64 + 0.25,
        };
        let is_there = move |minute: &i64| minute % (i64::from(i) + 2) != 1;
        (0..10).filter(is_there).map(move |minute| (minute * 60_000, value(minute)))
    };
    let histogram = |minute: i64| {
        let count = minute as f64 + f64::from(id);
        let positive = model::histogram::Side::consecutive(1, vec![count, 1.0]);
        Arc::new(Histogram { count: count + 1.0, sum: count, positive, ..Histogram::default() })
    };
    let mut all: Vec<MemorySeries> = (0..3)
        .map(|i| MemorySeries { numbers: numbers(i).collect(), ..series("requests_total", i) })
        .collect();
    let histograms = (1..8).map(|minute| (minute * 60_000 + 30_000, histogram(minute))).collect();
    all.push(MemorySeries { histograms, ..series("latency", 0) });
    MemorySource(all)
}

/// The messages as text, with dense tiles: sender and receiver may trim a tile differently.
pub(crate) fn dense_text(messages: &[FragmentMessage]) -> String {
    let mut messages = messages.to_vec();
    for message in &mut messages {
        if let FragmentMessage::Tile { tile, .. } = message {
            *tile = to_dense(tile).unwrap();
        }
    }
    format!("{messages:?}")
}
