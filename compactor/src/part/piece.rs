//! Merges an imported day into a tenant's tables.
//!
//! ```text
//!  raw, 5m, 1h, 1d ─┐
//!  the piece ───────┴► per series: fill the gaps of its finest tier ─► derive the coarser ones ─► new files ─► commits
//! ```
//!
//! Unlike shipments, a piece may have only rollups, and its day may have any age. A new series starts at the finest tier that
//! the piece, the retention and the day all have, and finer tiers record that they lack it ([`absent`]). Nothing that
//! retention keeps is removed or coarsened.
//!
//! Tables are committed finest first, and read coarsest first. Filling is idempotent, so an attempt that finds some of the
//! commits derives the same coarser tiers as the interrupted one.

mod absent;
mod day_tables;
mod idle;
mod range;
mod series;

use std::collections::BTreeSet;
use std::sync::Arc;

use archive::day_files::{MetricRange, MetricRanges};
use archive::hand_over::FinishedMerge;
use archive::imports::{ImportCounts, PieceManifest, PieceName, incomplete};
use archive::raw::{DetailedRollups, Floats, HistogramRollups, Histograms, LabelColumns};
use archive::tables::merge_of;
use model::deletes::DeleteFilter;
use model::{Day, Failure, Labels, Tier};
use parking_lot::Mutex;

use self::day_tables::{DayTables, Rewritten};
pub(super) use self::series::Kind;
use super::record_gaps;
use super::survey::Survey;
use super::tables::TableState;
use crate::archive::Archive;
use crate::error::rejected;
use crate::history::History;
use crate::progress::PartProgress;
use crate::resources::MergeResources;
use crate::retention::Retention;

/// The inputs and settings of a piece's merge, for any thread.
#[derive(Debug)]
pub(crate) struct PieceMerge {
    archive: Archive,
    progress: PartProgress,
    number: u64,
    name: PieceName,
    manifest: PieceManifest,
    retention: Retention,
    /// The tenant's open deletes.
    deletes: DeleteFilter,
    /// The day from which retention counts.
    newest: Day,
    columns: LabelColumns,
    numbers: DayTables,
    histograms: DayTables,
}

impl PieceMerge {
    /// Reads the tables for the merge that follows `history`.
    pub(crate) async fn open(
        resources: &MergeResources,
        history: &History,
        name: PieceName,
        manifest: PieceManifest,
        retention: Retention,
        progress: PartProgress,
    ) -> Result<Self, Failure> {
        let (archive, tenant) = (resources.archive.clone(), &name.tenant);
        let tables = Tier::ALL.map(|tier| archive.tables.tier(tenant, tier));
        let mut numbers =
            DayTables::read::<DetailedRollups>(&archive, tables, &manifest, &manifest.numbers)
                .await?;
        numbers.choose_distributions(resources.retention.distributions.of_tenant(tenant));
        let tables = Tier::ALL.map(|tier| archive.tables.histogram_tier(tenant, tier));
        let histograms =
            DayTables::read::<HistogramRollups>(&archive, tables, &manifest, &manifest.histograms)
                .await?;
        let states: Vec<_> =
            numbers.tiers.iter().chain(&histograms.tiers).map(|tier| &tier.state).collect();
        let found = states.iter().map(|state| merge_of(state.snapshot.as_deref())).collect();
        record_gaps(&archive, history, tenant, found).await?;
        let names: BTreeSet<_> = states.into_iter().flat_map(TableState::columns).collect();
        let mut columns = LabelColumns::of_table(names);
        columns.grow([(model::labels::METRIC_NAME, 1)]);
        columns.grow(manifest.labels.iter().map(|(name, series)| (name.as_str(), *series)));
        let newest = history.newest().map_or(Day::NONE, FinishedMerge::newest_whole_day);
        let deletes = archive.deletes.newest().await?.hidden(tenant);
        let piece = Self {
            deletes,
            newest: newest.min(Day::of(archive.clock.now_ms())).max(name.day),
            progress,
            number: history.next_number(),
            archive,
            name,
            manifest,
            retention,
            columns,
            numbers,
            histograms,
        };
        piece.check_day(history).await?;
        Ok(piece)
    }

    /// Rejects the piece if the day has samples outside of the tables that it would displace.
    async fn check_day(&self, history: &History) -> Result<(), Failure> {
        let PieceName { tenant, day, .. } = &self.name;
        if history.set_aside().contains(&(tenant.clone(), *day)) {
            return Err(rejected("the day is quarantined; run varve archive retry first"));
        }
        let is_new = self.numbers.is_empty() && self.histograms.is_empty();
        let is_raw = self.numbers.has_all_samples() || self.histograms.has_all_samples();
        let keeps_raw = *day >= self.retention.of_tenant(tenant).first_day(Tier::Raw, self.newest);
        let has_rollups = self.manifest.tier > Tier::Raw && self.manifest.series() > 0;
        if has_rollups && (is_new || is_raw) && keeps_raw && *day > history.archived() {
            let yesterday = Day::of(self.archive.clock.now_ms()).previous();
            if *day >= yesterday || !self.archive.inbox.list_day(*day).await?.is_empty() {
                return Err(rejected(&format!(
                    "the source has {day} only at {} resolution, and Varve has not archived its own raw samples of that \
                     day yet; import it again when varve archive ls shows a later day",
                    self.manifest.tier.name()
                )));
            }
        }
        Ok(())
    }

    fn coarser_than(&self, labels: &Labels, stored: Tier) -> Failure {
        rejected(&format!(
            "Varve has a part of {labels} on {} at {} resolution, but the source only at {}; exclude that series with \
             --match, delete it on that day first, or import it after that tier has expired",
            self.name.day,
            stored.name(),
            self.manifest.tier.name()
        ))
    }

    /// Writes and verifies all files, then commits them.
    pub(crate) async fn run(self, resources: &MergeResources) -> Result<ImportCounts, Failure> {
        self.progress.set_total(self.manifest.series());
        let (mut ranges, piece) = (self.ranges(resources.range_bytes), Arc::new(self));
        let merged = Box::pin(piece.merge_when_idle(resources, &mut ranges)).await?;
        let (count, queue) = (ranges.len(), Arc::new(Mutex::new(ranges)));
        let shared = Arc::clone(&piece);
        let work = move || Box::pin(Arc::clone(&shared).drain(Arc::clone(&queue)));
        let (mut numbers, mut histograms) = (Rewritten::default(), Rewritten::default());
        for ranges in
            resources.archive.workers.run(count, work).await.into_iter().chain([Ok(merged)])
        {
            for [of_numbers, of_histograms] in ranges? {
                numbers.extend(of_numbers);
                histograms.extend(of_histograms);
            }
        }
        let manifest = &piece.manifest;
        if (numbers.read, histograms.read) != (manifest.numbers.digest, manifest.histograms.digest)
        {
            return Err(incomplete("its samples do not match the digest in its manifest"));
        }
        Box::pin(piece.exclude_absent(&mut numbers, &mut histograms)).await?;
        let mut counts = numbers.counts;
        counts += histograms.counts;
        let counts = piece.archive.imports.first_counts(&piece.name, counts).await?;
        let is_estimated = manifest.is_estimated && counts.added > 0;
        Box::pin(piece.histograms.commit::<Histograms, HistogramRollups>(
            &piece,
            histograms,
            is_estimated,
        ))
        .await?;
        Box::pin(piece.numbers.commit::<Floats, DetailedRollups>(&piece, numbers, is_estimated))
            .await?;
        Ok(counts)
    }

    /// Divides all metrics into ranges; none for an empty piece.
    fn ranges(&self, range_bytes: u64) -> Vec<MetricRange> {
        let mut survey = Survey::default();
        survey.touched.extend(self.manifest.files().next().map(|_| 0));
        for kind in [&self.numbers, &self.histograms] {
            let old = kind.tiers.iter().filter(|tier| tier.is_read).flat_map(|tier| &tier.files);
            old.chain(&kind.piece).for_each(|file| survey.add_file(file));
        }
        survey.ranges(&MetricRanges::default(), range_bytes)
    }

    /// The work of one thread. After an error, the other threads finish their ranges and stop.
    async fn drain(
        self: Arc<Self>,
        queue: Arc<Mutex<Vec<MetricRange>>>,
    ) -> Result<Vec<[Rewritten; 2]>, Failure> {
        let mut merged = Vec::new();
        loop {
            let Some(metrics) = queue.lock().pop() else { return Ok(merged) };
            let range = Box::pin(range::merge(&self, &metrics)).await;
            merged.push(range.inspect_err(|_| queue.lock().clear())?);
        }
    }
}
