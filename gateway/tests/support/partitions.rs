//! Partitions in memory: they keep what they are sent, give out refs as a real partition does, and
//! fail or reject on demand.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::client::node::{IndexAnswer, IndexQuery, IngesterNode, NodeError, ReadScope};
use cluster::client::{CachedSteps, FamilyMetadata, FragmentStream};
use cluster::{
    AppendAck, ClusterClient, Destination, FrameRef, FrameView, PartitionRoute, RejectReason,
    RoutingTable, RoutingTableWatch, Written,
};
use model::chunk::histogram::{Columns, decode};
use model::{Failure, FailureKind, Histogram, Labels, PartitionId, RegionMap, SeriesRef};
use parking_lot::Mutex;
use promql::fragment::Fragment;

/// Bytes of a frame that a log entry has room for.
const ENTRY_BYTES_MAX: usize = 14 << 20;

/// A stored sample: tenant and labels, timestamp, bits of the value.
pub(crate) type Stored = (String, i64, u64);

#[derive(Debug)]
pub(crate) struct Partitions {
    routes: RoutingTableWatch,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    heads: HashMap<PartitionId, Head>,
    metadata: BTreeMap<String, FamilyMetadata>,
    failures: HashMap<PartitionId, Failure>,
    /// Frames that have got one of these.
    failed: usize,
    /// Take the place of the routes at the next append.
    next_routes: Option<RoutingTable>,
    appends: usize,
    new_series_sent: usize,
    /// Records of metadata that came.
    metadata_records: usize,
    /// Of each append what it told of the newest sample of its request.
    newest_ms: Vec<Option<i64>>,
    /// Of each append up to when another sender has brought the same series.
    covered_ms: Vec<Option<i64>>,
    /// Of each append its round.
    rounds_ms: Vec<Option<u32>>,
}

#[derive(Debug, Default)]
struct Head {
    refs: HashMap<String, u32>,
    series: Vec<String>,
    samples: BTreeMap<(String, i64), u64>,
    /// Since when samples and histograms are counted, of those that say it.
    starts: BTreeMap<(String, i64), i64>,
    histograms: BTreeMap<(String, i64), Histogram>,
    exemplars: Vec<(String, i64, String)>,
}

impl Partitions {
    pub(crate) fn new(partitions: u32) -> Arc<Self> {
        let routes = RoutingTableWatch::new(Self::routes_of(1, 1, partitions));
        Arc::new(Self { routes, state: Mutex::default() })
    }

    /// The client of the node that has them.
    pub(crate) fn client(self: &Arc<Self>) -> Arc<ClusterClient> {
        Arc::new(ClusterClient::of_one(self.routes.clone(), Arc::<Self>::clone(self)))
    }

    fn routes_of(epoch: u64, generation: u64, partitions: u32) -> RoutingTable {
        let ids = (0..partitions).map(|id| PartitionRoute { id: PartitionId(id), generation });
        RoutingTable { regions: RegionMap::even(epoch, partitions), partitions: ids.collect() }
    }

    /// Moves all slots, as if the cluster had grown to `partitions`.
    pub(crate) fn reroute(&self, epoch: u64, partitions: u32) {
        self.routes.publish(Self::routes_of(epoch, 1, partitions));
    }

    /// As [`Partitions::reroute`], but while the next request is on its way.
    pub(crate) fn reroute_on_the_way(&self, epoch: u64, partitions: u32) {
        self.state.lock().next_routes = Some(Self::routes_of(epoch, 1, partitions));
    }

    /// Forgets which refs were given out, without telling anybody.
    pub(crate) fn lose_refs(&self) {
        for head in self.state.lock().heads.values_mut() {
            head.refs.clear();
            head.series.clear();
        }
    }

    /// Lets a partition fail all appends from now on.
    pub(crate) fn fail(&self, partition: u32, kind: FailureKind, text: &'static str) {
        self.fail_with(partition, Failure::new(kind, "err-varve-test", text));
    }

    /// As [`Partitions::fail`], with an id.
    pub(crate) fn fail_with(&self, partition: u32, failure: Failure) {
        self.state.lock().failures.insert(PartitionId(partition), failure);
    }

    /// How many frames were sent to failing partitions.
    pub(crate) fn failed(&self) -> usize {
        self.state.lock().failed
    }

    /// Lets no partition fail any more.
    pub(crate) fn heal(&self) {
        self.state.lock().failures.clear();
    }

    /// Everything that is stored, sorted.
    pub(crate) fn stored(&self) -> Vec<Stored> {
        let state = self.state.lock();
        let samples = state.heads.values().flat_map(|head| &head.samples);
        let mut all: Vec<_> =
            samples.map(|((series, t), bits)| (series.clone(), *t, *bits)).collect();
        all.sort();
        all
    }

    /// Each series that a partition has been sent, with the partition.
    pub(crate) fn homes(&self) -> Vec<(PartitionId, String)> {
        let state = self.state.lock();
        let homes = state.heads.iter().flat_map(|(partition, head)| {
            head.series.iter().map(|series| (*partition, series.clone()))
        });
        homes.collect()
    }

    /// Since when samples and histograms are counted: series, timestamp, start.
    pub(crate) fn stored_starts(&self) -> Vec<(String, i64, i64)> {
        let state = self.state.lock();
        let all = state.heads.values().flat_map(|head| &head.starts);
        let mut all: Vec<_> =
            all.map(|((series, t), start)| (series.clone(), *t, *start)).collect();
        all.sort();
        all
    }

    /// The histograms that are stored, as text.
    pub(crate) fn stored_histograms(&self) -> Vec<(String, i64, String)> {
        let state = self.state.lock();
        let all = state.heads.values().flat_map(|head| &head.histograms);
        let mut all: Vec<_> =
            all.map(|((series, t), value)| (series.clone(), *t, value.to_string())).collect();
        all.sort();
        all
    }

    /// The exemplars that are stored: series, timestamp, labels.
    pub(crate) fn stored_exemplars(&self) -> Vec<(String, i64, String)> {
        let state = self.state.lock();
        let mut all: Vec<_> =
            state.heads.values().flat_map(|head| head.exemplars.iter().cloned()).collect();
        // Those of a series stay in the order of their arrival.
        all.sort_by(|a, b| a.0.cmp(&b.0));
        all
    }

    /// The metadata that is stored.
    pub(crate) fn stored_metadata(&self) -> Vec<FamilyMetadata> {
        self.state.lock().metadata.values().cloned().collect()
    }

    /// How many records of metadata came since this was last asked.
    pub(crate) fn take_metadata_records(&self) -> usize {
        std::mem::take(&mut self.state.lock().metadata_records)
    }

    /// How many frames came, and how many series came with labels.
    pub(crate) fn traffic(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.appends, state.new_series_sent)
    }

    /// Of each append since this was last asked the newest sample of its request.
    pub(crate) fn take_newest_ms(&self) -> Vec<Option<i64>> {
        std::mem::take(&mut self.state.lock().newest_ms)
    }

    /// Of each append since this was last asked up to when another sender has brought the same series.
    pub(crate) fn take_covered_ms(&self) -> Vec<Option<i64>> {
        std::mem::take(&mut self.state.lock().covered_ms)
    }

    /// Of each append since this was last asked its round.
    pub(crate) fn take_rounds_ms(&self) -> Vec<Option<u32>> {
        std::mem::take(&mut self.state.lock().rounds_ms)
    }
}

impl Head {
    fn apply(&mut self, frame: FrameView<'_>) -> AppendAck {
        let mut ack = AppendAck::default();
        for labels in frame.series() {
            let labels = Labels::from_encoded(labels).expect("labels are sorted UTF-8");
            let series = format!("{} {labels}", frame.tenant());
            let next = u32::try_from(self.series.len()).expect("few series");
            let known = *self.refs.entry(series.clone()).or_insert(next);
            if known == next {
                self.series.push(series);
            }
            ack.new_refs.push(SeriesRef(known));
        }
        let mut written = Written::default();
        let times = frame.runs().flat_map(|(t, n)| std::iter::repeat_n(t, n as usize));
        let starts = frame.starts().flat_map(|(start, n)| std::iter::repeat_n(start, n as usize));
        let starts = starts.chain(std::iter::repeat(0));
        for (((raw, t), value), start) in frame.refs().zip(times).zip(frame.values()).zip(starts) {
            let known = match FrameRef::decode(raw) {
                FrameRef::Known(known) => known,
                FrameRef::New(i) => ack.new_refs[i as usize],
            };
            let Some(series) = self.series.get(known.index()).cloned() else {
                ack.rejected.push((RejectReason::UnknownRef, 1));
                continue;
            };
            let bits = *self.samples.entry((series.clone(), t)).or_insert(value.to_bits());
            if bits != value.to_bits() {
                let text = format!("duplicate sample for timestamp for series {series}");
                ack.first_rejection.get_or_insert(text);
                ack.rejected.push((RejectReason::DuplicateTimestamp, 1));
            } else {
                ack.accepted += 1;
                written.samples += 1;
                if start != 0 {
                    self.starts.insert((series, t), start);
                }
            }
        }
        self.apply_others(&frame, &mut ack, &mut written);
        AppendAck { written: Some(written), ..ack }
    }

    fn apply_others(&mut self, frame: &FrameView<'_>, ack: &mut AppendAck, written: &mut Written) {
        let series_of = |raw| match FrameRef::decode(raw) {
            FrameRef::Known(known) => self.series.get(known.index()).cloned(),
            FrameRef::New(i) => self.series.get(ack.new_refs[i as usize].index()).cloned(),
        };
        let (mut unknown, mut columns, mut value) = (0, Columns::default(), Histogram::default());
        for run in frame.histograms() {
            columns.clear();
            decode(run.chunk, &mut columns).expect("the gateway sends chunks");
            let Some(series) = series_of(run.series) else {
                unknown += 1;
                continue;
            };
            for i in 0..columns.len() {
                columns.get(i, &mut value);
                if let Some(start) = columns.starts_ms[i] {
                    self.starts.insert((series.clone(), columns.timestamps_ms[i]), start);
                }
                self.histograms.insert((series.clone(), columns.timestamps_ms[i]), value.clone());
                ack.accepted += 1;
                written.histograms += 1;
            }
        }
        for record in frame.exemplars() {
            let Some(series) = series_of(record.series) else {
                unknown += 1;
                continue;
            };
            let labels = Labels::from_encoded(record.labels).expect("labels are sorted UTF-8");
            self.exemplars.push((series, record.timestamp_ms, labels.to_string()));
            written.exemplars += 1;
        }
        if unknown > 0 {
            ack.rejected.push((RejectReason::UnknownRef, unknown));
        }
    }
}

#[async_trait]
impl IngesterNode for Partitions {
    async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, NodeError> {
        tokio::task::yield_now().await;
        let mut state = self.state.lock();
        if let Some(routes) = state.next_routes.take() {
            self.routes.publish(routes);
        }
        if to.epoch < self.routes.current().regions.epoch() {
            let text = "the frame was made by older routes";
            let stale = Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", text);
            return Err(stale.into());
        }
        if let Some(failure) = state.failures.get(&to.partition).cloned() {
            state.failed += 1;
            return Err(failure.into());
        }
        if frame.len() > ENTRY_BYTES_MAX {
            let text = "no log entry has room for the frame";
            let large = Failure::new(FailureKind::TooLarge, "err-varve-message-too-large", text);
            return Err(large.into());
        }
        let frame = FrameView::parse(&frame).expect("the gateway sends frames");
        state.appends += 1;
        state.newest_ms.push(to.newest_ms);
        state.covered_ms.push(to.covered_ms);
        state.rounds_ms.push(to.round_ms);
        state.new_series_sent += frame.new_series();
        for record in frame.metadata() {
            state.metadata_records += 1;
            let metadata = FamilyMetadata {
                family: record.family.to_owned(),
                kind: ["unknown", "counter", "gauge"].get(usize::from(record.kind)).unwrap_or(&"?"),
                help: record.help.to_owned(),
                unit: record.unit.to_owned(),
            };
            state.metadata.insert(metadata.family.clone(), metadata);
        }
        Ok(state.heads.entry(to.partition).or_default().apply(frame))
    }

    async fn run(
        &self,
        _: Fragment,
        _: Option<Vec<CachedSteps>>,
        _: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        Err(not_asked())
    }

    async fn ask(&self, _: IndexQuery, _: ReadScope) -> Result<IndexAnswer, NodeError> {
        Err(not_asked())
    }
}

fn not_asked() -> NodeError {
    let text = "the gateway asks nothing";
    NodeError::Final(Failure::new(FailureKind::Internal, "err-varve-test", text))
}
