//! The typed client of the ingesters. What it calls on each node is a [`node::IngesterNode`].

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use arrow_array::RecordBatch;
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{BoxStream, StreamExt};
use model::labels::METRIC_NAME;
use model::{
    Failure, KeyRange, Labels, Matcher, PartitionId, TenantId, Tenants, TimeRange, TimestampMs,
};
use promql::annotation::Annotation;
use promql::fragment::{Fragment, Selector, Window};
use promql::observe::StepCounts;
use promql::roster::SharedRoster;

use crate::routing_table::RoutingTableWatch;
use reads::ReadOptions;

mod append_stream;
mod catalog_version;
mod cluster_client;
mod enlist;
mod fan_out;
mod follow;
mod ha_pairs;
mod keys;
mod leader_discovery;
mod meta_leader;
mod name_clash;
pub mod node;
mod nodes;
pub(crate) mod questions;
mod read_barrier;
pub mod read_proof;
pub mod reads;
pub mod records;
mod remote;
mod remote_append;
mod remote_records;
mod retry;
mod router;
mod ruler_membership;
mod rulers;
mod scraper_registry;
mod session;

pub use catalog_version::CatalogVersion;
pub use cluster_client::ClusterClient;
pub use enlist::Registration;
pub use fan_out::{CallTarget, FanOut, NodeCall};
pub use follow::follow;
pub use ha_pairs::{HaPairsClient, HaPairsError, HaPairsNode};
pub use keys::{fragment_keys, selected_keys};
pub use meta_leader::not_leader;
// What requests and answers are made of: state machines speak it as well.
pub use model::append::{AppendAck, RejectReason, Written};
pub use model::cardinality::{
    Cardinality, CardinalityMerger, Count, CountedLabel, LabelCardinality, LabelCardinalityMerger,
    LabelCardinalityQuery, PartialCardinality, SelectedCardinality,
};
pub use model::exemplar::{Exemplar, SeriesExemplars};
pub use model::metadata::{FAMILY_KINDS, FamilyMetadata};
pub use model::resume_point::{CachedSteps, PartitionVersion, ResumePoint};
pub use model::series::SeriesRequest;
pub use model::source::SourceId;
pub use records::RecordsClient;
pub use remote::RemoteNode;
pub use ruler_membership::RulerMembership;
pub use scraper_registry::{ScraperRegistry, ScrapersClient};

/// Decides how the answers of several nodes to one fragment are received.
pub trait FanIn: Debug + Send + Sync {
    /// All messages of `nodes`, those of each node in their order.
    fn merge(&self, nodes: Vec<FragmentStream>) -> FragmentStream;
}

/// Reads and writes the partitions, on whichever nodes hold them.
#[async_trait]
pub trait IngesterClient: IngesterReader {
    /// Who owns what, always current.
    fn routes(&self) -> RoutingTableWatch;

    /// Appends one frame to its partition. `Ok` means: committed, fsynced by a majority, and
    /// visible to every read that starts afterwards; the ack tells what became of each sample.
    ///
    /// # Errors
    /// Retryable failures (no leader, overload, gates, stale routes) leave the outcome unknown.
    async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, Failure>;

    /// As [`IngesterClient::append`], for at most one frame per partition. Returns one outcome per frame, in their order.
    async fn append_all(
        &self,
        frames: Vec<(Destination, Bytes)>,
    ) -> Vec<Result<AppendAck, Failure>> {
        join_all(frames.into_iter().map(|(to, frame)| self.append(to, frame))).await
    }
}

/// Reads the partitions, on whichever nodes hold them.
#[async_trait]
pub trait IngesterReader: Debug + Send + Sync + 'static {
    /// The partitions that answer a read of `keys` now, such as [`fragment_keys`]; ascending.
    fn partitions(&self, keys: &[KeyRange]) -> Vec<PartitionId>;

    /// The same reader, with `options` for all of its reads. `None` when they change nothing: a single
    /// node is always fresh and whole.
    fn reading(&self, _options: ReadOptions) -> Option<Arc<dyn IngesterReader>> {
        None
    }

    /// Uses `fan_in` from now on, in all clones. Without one, all nodes are read in the caller's task.
    fn set_fan_in(&self, _fan_in: Arc<dyn FanIn>) {}

    /// Uses `fan_out` for reads from now on, in all clones. Without one, all nodes are called in the caller's task.
    fn set_fan_out(&self, _fan_out: Arc<dyn FanOut>) {}

    /// Runs one fragment on every partition that can have its series. Each partition sends its roster first,
    /// then tiles, then its end.
    ///
    /// # Errors
    /// When a partition cannot be read at the default (strong) consistency.
    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure>;

    /// As [`IngesterReader::run`], for a caller that keeps answers to continue them: of a partition in
    /// `known` the tiles begin after those first steps that the caller has and that would be the same
    /// today. Rosters tell how many that are, and what the answer rests on.
    ///
    /// Unless a client can do that, it sends everything and says nothing of the kind.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn run_since(
        &self,
        fragment: Fragment,
        _known: Vec<CachedSteps>,
    ) -> Result<FragmentStream, Failure> {
        self.run(fragment).await
    }

    /// The state of each partition of `keys` for the times of `fragment`, without reading any series. `known` is as in
    /// [`IngesterReader::run_since`].
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn partition_states(
        &self,
        fragment: &Fragment,
        _keys: &[KeyRange],
        known: Option<Vec<CachedSteps>>,
    ) -> Result<Vec<PartitionState>, Failure> {
        let messages = match known {
            Some(known) => self.run_since(without_series(fragment), known).await?,
            None => self.run(without_series(fragment)).await?,
        };
        states_of(messages).await
    }

    /// Labels of the series that satisfy any of the matcher sets and have samples in `range`.
    /// Sorted, each once. If there are more than `limit` (0 for no limit), they are any `limit` of these.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn series(&self, request: SeriesRequest) -> Result<Vec<Labels>, Failure>;

    /// Label names of such series; an empty list of matcher sets stands for all series.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn label_names(&self, request: SeriesRequest) -> Result<Vec<String>, Failure>;

    /// Values of one label of such series.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn label_values(
        &self,
        name: &str,
        request: SeriesRequest,
    ) -> Result<Vec<String>, Failure>;

    /// Metadata of metric families, by family name; all of them when `family` is `None`.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn metadata(
        &self,
        tenant: &TenantId,
        family: Option<&str>,
    ) -> Result<Vec<FamilyMetadata>, Failure>;

    /// Exemplars within `range` of the series that satisfy all matchers of any set; sorted by the
    /// series' labels, each series once, its exemplars in ascending order of time.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn exemplars(
        &self,
        tenant: &TenantId,
        matcher_sets: Vec<Vec<Matcher>>,
        range: TimeRange,
    ) -> Result<Vec<SeriesExemplars>, Failure>;

    /// How many series tenants have, and what makes them so many: each list has the `top` largest. Exact; of
    /// each partition one replica is counted. Of several tenants, the label that says whose a series is counts, too.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    async fn cardinality(&self, tenants: &Tenants, top: usize) -> Result<Cardinality, Failure>;

    /// How many values the labels of chosen series have, and which ones most series have. Exact; of each partition one
    /// replica is counted.
    ///
    /// # Errors
    /// As [`IngesterReader::run`], and when names and values take more memory than the request allows.
    async fn label_cardinality(
        &self,
        request: LabelCardinalityRequest,
    ) -> Result<SelectedCardinality, Failure>;
}

/// What a partition reports about itself.
#[derive(Debug, Clone)]
pub struct PartitionState {
    /// The partition.
    pub source: SourceId,
    /// It has every sample of its series at these times.
    pub complete: TimeRange,
    /// Its version, and how many cached steps are still valid, if the caller keeps answers.
    pub resume_point: Option<ResumePoint>,
    /// The catalog version in its [roster](FragmentMessage::Roster).
    pub catalog: Option<CatalogVersion>,
}

/// What the rosters in `messages` report.
async fn states_of(mut messages: FragmentStream) -> Result<Vec<PartitionState>, Failure> {
    let mut states = vec![];
    while let Some(message) = messages.next().await {
        if let FragmentMessage::Roster { source, complete, resume_point, catalog, .. } = message? {
            states.push(PartitionState { source, complete, resume_point, catalog });
        }
    }
    Ok(states)
}

/// The times of `fragment` with matchers that contradict each other. Nodes report their state in rosters, so it needs no
/// call of its own.
fn without_series(fragment: &Fragment) -> Fragment {
    let matchers = ["__a__", "__b__"].map(|name| Matcher::equal(METRIC_NAME, name)).to_vec();
    let selector = Selector { matchers, ..fragment.selector.clone() };
    let window = Window::Instant { lookback_ms: fragment.window.width_ms() };
    let empty = Fragment::new(fragment.tenant.clone(), fragment.grid, selector, window);
    Fragment { reads_samples: false, ..empty }
}

/// Which labels are counted, and of which series.
#[derive(Debug, Clone)]
pub struct LabelCardinalityRequest {
    /// The series. Its limit has no effect.
    pub series: SeriesRequest,
    /// The label names; all if there are none.
    pub names: Vec<String>,
    /// How many values are returned for each name: the largest.
    pub top: usize,
    /// The most memory that the names and values of an answer may take, in bytes.
    pub bytes_max: u64,
}

/// Where a frame goes, by the routes with which it was made: refs and slots hold only under these. And the newest
/// sample of its request, which may be in another partition's frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Destination {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's generation.
    pub generation: u64,
    /// Epoch of the routes.
    pub epoch: u64,
    /// The newest sample of the whole request: retention counts back from it. `None` when the frame is all of the
    /// request.
    pub newest_ms: Option<TimestampMs>,
    /// After an HA failover, the newest reported sample of the previous replica. Each series continues a few seconds after
    /// its last sample of that replica, and earlier samples count as written. `None` without a failover.
    pub covered_ms: Option<TimestampMs>,
    /// The leader may hold the frame until the next multiple of this on its clock. `Some(0)` does not wait anywhere, and `None`
    /// leaves the choice to a [paced](ClusterClient::paced) client.
    pub round_ms: Option<u32>,
    /// The frame comes from rules or scrapes, and its new series are only rule results or `up`. These may exceed the series
    /// limits, and the frame is accepted while a query takes the memory beyond the limit of writes.
    pub uses_reserve: bool,
    /// This process has encoded the frame's histograms, so it need not check that they can be decoded. Never sent to another.
    pub is_own: bool,
}

impl Destination {
    /// A frame whose only sample has this timestamp is a *probe*, which no version stores. It asks whether its series has a
    /// sample at or after `covered_ms`. If so, it counts as a duplicate, and otherwise it is rejected as too old. It is rejected
    /// as too far in the future by an older ingester, and if a series limit may explain the missing sample.
    pub const PROBE_MS: TimestampMs = TimestampMs::MAX;

    /// How far the previous replica's samples may exceed `covered_ms`, if a gateway has failed before its next report.
    pub const UNREPORTED_MS_MAX: i64 = 15_000;
}

/// The messages of all sources, interleaved; one stream per node.
pub type FragmentStream = BoxStream<'static, Result<FragmentMessage, Failure>>;

/// One message of a running fragment.
#[derive(Debug, Clone)]
pub enum FragmentMessage {
    /// The series (or groups) that the source's tiles will number. Comes first, once.
    Roster {
        /// Which source answers.
        source: SourceId,
        /// Its series.
        roster: SharedRoster,
        /// The source has every sample of its series at these times. At others some may be missing, because they were
        /// deleted, or are in another source.
        complete: TimeRange,
        /// What its answer rests on; only after [`IngesterReader::run_since`].
        resume_point: Option<ResumePoint>,
        /// The oldest catalog of the archive that completes this answer: the newest receipt and the list of deletes that
        /// the partition had applied when it selected the samples. `None` if unknown.
        catalog: Option<CatalogVersion>,
    },
    /// One tile; columns as in [`promql::fragment`].
    Tile {
        /// Which source answers.
        source: SourceId,
        /// The rows.
        tile: RecordBatch,
    },
    /// The source has sent everything.
    End {
        /// Which source answers.
        source: SourceId,
        /// Samples that were read for it.
        samples_read: u64,
        /// The same step by step, if the fragment wants to know.
        counts: Option<StepCounts>,
        /// How long it worked.
        took: Duration,
        /// What came up on the way, for the query's answer.
        annotations: Vec<Annotation>,
        /// What was read from the archive's store for it. Only [`SourceId::Archive`] has one, in the process that asks.
        store_reads: Option<StoreReads>,
    },
}

impl FragmentMessage {
    /// The roster of a source that has all samples of its series, without a resume point or a catalog version.
    #[must_use]
    pub const fn complete_roster(source: SourceId, roster: SharedRoster) -> Self {
        Self::Roster { source, roster, complete: TimeRange::ALL, resume_point: None, catalog: None }
    }
}

/// Reads of object storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreReads {
    /// Files that were opened or read.
    pub files: u64,
    /// Requests to the store.
    pub requests: u64,
    /// Bytes that these have returned.
    pub bytes: u64,
}

#[cfg(test)]
mod tests;
