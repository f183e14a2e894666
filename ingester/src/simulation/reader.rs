//! Who reads from a simulated cluster, by a majority's word and by the leader's lease in turn. With key ranges, a second
//! reader asks for single metrics, which prunes partitions, and has stale routes after each split.
//!
//! With an archive it does as queriers do: it asks the partitions first, and after all of them have answered it looks at
//! the archive for what has left them. Each answer has to have what was acked before the question.

#![expect(clippy::future_not_send, reason = "a simulation runs on one thread")]

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use archive::select::{ArchiveReader, ArchiveSnapshot, ReadCost};
use archive::store::ArchiveStore;
use cluster::client::reads::{Consistency, ReadOptions};
use cluster::client::{IngesterReader, SeriesRequest, SourceId, fragment_keys};
use cluster::{ClusterClient, FragmentMessage};
use consensus::simulation::SimulatedRng;
use futures::StreamExt;
use head::testing::SamplesBySeries;
use model::matcher::satisfies;
use model::{Day, Failure, Labels, Matcher, TenantId, TimeRange};
use promql::fragment::{Fragment, Selector, SeriesPage, StoredPart, Window};
use promql::grid::Grid;
use promql::tile::SamplesView;
use rand::RngExt;

use super::clients::{READS, Shared, Traffic, connect, connect_late};
use super::history::{Expected, History};
use super::site::SimulatedClock;
use super::workload::{METRICS, TENANTS, tenant, tenant_of};

/// The ways to read.
pub(super) const CONSISTENCIES: [Consistency; READS] = [Consistency::Strong, Consistency::Lease];
/// Between two questions.
const PAUSE: Duration = Duration::from_millis(150);
/// The same for single metrics. All are read while the late reader has one version of the routes.
const METRIC_PAUSE: Duration = Duration::from_millis(60);
/// What the archive's reader keeps in memory.
const CACHE_BYTES: usize = 64 << 20;
/// The longest range that is asked for.
const RANGE_MS_MAX: i64 = 60 * 3_600_000;

struct Reader {
    /// How partitions are asked.
    partitions: [Arc<dyn IngesterReader>; READS],
    archive: Option<ArchiveReader>,
    history: Rc<RefCell<History>>,
    tenants: Vec<TenantId>,
    /// The newest day that the archive had at the last look.
    archived: Day,
}

/// Reads until it is over.
pub(super) async fn read(shared: Shared) -> turmoil::Result {
    let (client, _) = connect(&shared.peers).await;
    let mut reader = Reader::new(&client, &shared);
    for way in (0..READS).cycle() {
        if shared.is_over.get() {
            break;
        }
        if shared.traffic.get() == Traffic::Idle {
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        // Whatever fails is asked again.
        reader.look_for_series(way).await.ok();
        if reader.archive.is_some() {
            for tenant in &reader.tenants {
                reader.look_for_samples(way, tenant, &[]).await.ok();
            }
            reader.look_at_new_day().await.ok();
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Reads one metric after the other, until it is over.
pub(super) async fn read_metrics(shared: Shared) -> turmoil::Result {
    let reader = Reader::new(&connect_late(&shared.peers).await, &shared);
    for (count, (name, metric)) in METRICS.into_iter().cycle().enumerate() {
        if shared.is_over.get() {
            break;
        }
        if shared.traffic.get() != Traffic::Idle {
            let matchers = [Matcher::equal("__name__", metric)];
            let way = count / METRICS.len() % READS;
            reader.look_for_samples(way, &tenant(name), &matchers).await.ok();
        }
        tokio::time::sleep(METRIC_PAUSE).await;
    }
    Ok(())
}

/// Reads the archive in `store`.
pub(super) fn open(store: ArchiveStore) -> ArchiveReader {
    ArchiveReader::new(store, Arc::new(SimulatedClock::default()), CACHE_BYTES)
}

/// Adds the archive's samples, whose values count.
pub(super) async fn add_archived(
    archive: &ArchiveSnapshot,
    tenant: &TenantId,
    matchers: &[Matcher],
    range: TimeRange,
    found: &mut SamplesBySeries,
) -> Result<(), Failure> {
    let selected = archive.select(tenant, matchers, range).await?;
    let series = selected.series();
    let mut reader = selected.reader(iter::once(0..series.len()));
    let samples = reader.next(series.len(), &mut ReadCost::default()).await?;
    for (labels, samples) in series.iter().zip(samples) {
        let values = samples.numbers.values.iter().map(|value| value.to_bits());
        let samples = samples.numbers.timestamps_ms.iter().copied().zip(values);
        found.entry(labels.clone()).or_default().extend(samples);
    }
    Ok(())
}

impl Reader {
    fn new(client: &ClusterClient, shared: &Shared) -> Self {
        let partitions = CONSISTENCIES.map(|consistency| {
            client.reading(ReadOptions { consistency, ..ReadOptions::default() }).unwrap()
        });
        let tenants =
            if shared.scales { TENANTS.map(tenant).to_vec() } else { vec![TenantId::anonymous()] };
        let (archive, history) = (shared.archive.clone().map(open), Rc::clone(&shared.history));
        Self { partitions, archive, history, tenants, archived: Day::NONE }
    }

    async fn look_for_series(&self, way: usize) -> Result<(), Failure> {
        let seen = self.history.borrow().seen();
        let mut found = Vec::new();
        for tenant in &self.tenants {
            let request = SeriesRequest {
                tenant: tenant.clone(),
                matcher_sets: Vec::new(),
                range: TimeRange::ALL,
                limit: 0,
            };
            found.extend(self.partitions[way].label_values("seq", request.clone()).await?);
            if let Some(archive) = &self.archive {
                found.extend(archive.snapshot().await?.label_values("seq", &request).await?);
            }
        }
        found.sort_unstable();
        self.history.borrow_mut().read(way, seen, &found);
        Ok(())
    }

    /// Asks for the samples of some time.
    async fn look_for_samples(
        &self,
        way: usize,
        tenant: &TenantId,
        matchers: &[Matcher],
    ) -> Result<(), Failure> {
        let (acks, Some(written)) = self.history.borrow().extent() else { return Ok(()) };
        let start_ms = SimulatedRng.random_range(written.start_ms..=written.end_ms);
        let range = TimeRange::new(start_ms, start_ms + SimulatedRng.random_range(0..RANGE_MS_MAX));
        let fragment = stored_samples(tenant, matchers, range);
        let (mut found, is_complete) = self.ask_partitions(way, fragment, range).await?;
        if let Some(archive) = self.archive.as_ref().filter(|_| !is_complete) {
            add_archived(&archive.snapshot().await?, tenant, matchers, range, &mut found).await?;
        }
        let expected = Expected { range, acks, latecomers: true };
        let is_asked =
            |labels: &Labels| satisfies(labels, matchers) && tenant_of(labels) == *tenant;
        self.history.borrow_mut().compare("a read", &found, expected, is_asked);
        Ok(())
    }

    /// The samples that partitions have, and whether that is all of them.
    async fn ask_partitions(
        &self,
        way: usize,
        fragment: Fragment,
        range: TimeRange,
    ) -> Result<(SamplesBySeries, bool), Failure> {
        let partitions = &self.partitions[way];
        let keys = fragment_keys(&fragment);
        let mut silent: BTreeSet<SourceId> =
            partitions.partitions(&keys).into_iter().map(SourceId::from).collect();
        let (mut rosters, mut found) = (BTreeMap::new(), SamplesBySeries::new());
        let mut is_complete = true;
        let mut messages = partitions.run(fragment).await?;
        while let Some(message) = messages.next().await {
            match message? {
                FragmentMessage::Roster { source, roster, complete, .. } => {
                    is_complete &= complete.start_ms <= range.start_ms;
                    rosters.insert(source, roster);
                }
                FragmentMessage::Tile { source, tile } => {
                    let view = SamplesView::new(&tile).unwrap();
                    for (row, series) in view.series().iter().enumerate() {
                        let (timestamps_ms, values) = view.samples(row);
                        let values = values.iter().map(|value| value.to_bits());
                        let labels = rosters[&source].series[*series as usize].clone();
                        let samples = timestamps_ms.iter().copied().zip(values);
                        found.entry(labels).or_default().extend(samples);
                    }
                }
                FragmentMessage::End { source, .. } => _ = silent.remove(&source),
            }
        }
        if silent.is_empty() { Ok((found, is_complete)) } else { Err(cut_off()) }
    }

    /// A day that has just been archived has everything that came in time.
    async fn look_at_new_day(&mut self) -> Result<(), Failure> {
        let Some(archive) = &self.archive else { return Ok(()) };
        let acks = self.history.borrow().extent().0;
        let archive = archive.snapshot().await?;
        let day = archive.archived();
        if day <= self.archived {
            return Ok(());
        }
        let range = TimeRange::new(day.previous().end_ms() + 1, day.end_ms());
        let mut found = SamplesBySeries::new();
        for tenant in &self.tenants {
            add_archived(&archive, tenant, &[], range, &mut found).await?;
        }
        self.archived = day;
        let expected = Expected { range, acks, latecomers: false };
        let mut history = self.history.borrow_mut();
        history.note(&format!("{day} is archived"));
        history.compare("a day that was just archived", &found, expected, |_| true);
        Ok(())
    }
}

/// Asks for all samples of a range, as they are stored.
fn stored_samples(tenant: &TenantId, matchers: &[Matcher], range: TimeRange) -> Fragment {
    // Windows are open on their left.
    let range_ms = range.end_ms - range.start_ms + 1;
    let window = Window::Stored { range_ms, part: StoredPart::Page(SeriesPage::default()) };
    let selector = Selector::new(matchers.to_vec());
    Fragment::new(tenant.clone(), Grid::instant(range.end_ms), selector, window)
}

fn cut_off() -> Failure {
    let text = "a partition has not said everything";
    Failure::new(model::FailureKind::Unavailable, "err-varve-fragment-cut-off", text)
}
