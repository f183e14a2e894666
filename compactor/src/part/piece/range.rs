//! Merges one range of metrics of an imported day into new files, which are not committed yet.

use archive::day_files::{MetricRange, MetricRanges};
use archive::imports::{PieceManifest, check_labels, invalid};
use archive::raw::{Floats, Histograms, compare_series};
use model::matcher::satisfies_any;
use model::rollup::SampleRollup as _;
use model::{Failure, Labels, Tier, TimeRange, TimestampMs};

use super::PieceMerge;
use super::day_tables::{DayTables, DayTier, Rewritten};
use super::series::{Kind, SeriesTiers};
use crate::day_rollups::RollUp;
use crate::error::{of_upload, rejected};
use crate::new_files::NewFiles;
use crate::part::series_reader::{DayInTable, SeriesReader};
use crate::retention::KeptSeries;

/// Series after which other tasks run, such as the renewal of the claim.
const SERIES_AT_ONCE: u64 = 256;

/// The readers and writers of one kind of samples.
struct KindMerge<'a, K: Kind> {
    piece: &'a PieceMerge,
    tables: &'a DayTables,
    /// What retention keeps of the day, as [`Tier::ALL`].
    kept: &'a [KeptSeries<'a>; 4],
    had_all_samples: bool,
    old_samples: SeriesReader<K>,
    old_rollups: Vec<SeriesReader<K::Rollups>>,
    imported_samples: SeriesReader<K>,
    imported_rollups: SeriesReader<K::Rollups>,
    new_samples: NewFiles<K>,
    new_rollups: Vec<NewFiles<K::Rollups>>,
    series: SeriesTiers<K>,
    result: Rewritten,
}

/// Returns the results for numbers and for histograms.
pub(super) async fn merge(
    piece: &PieceMerge,
    metrics: &MetricRange,
) -> Result<[Rewritten; 2], Failure> {
    let retention = piece.retention.of_tenant(&piece.name.tenant);
    let kept = Tier::ALL.map(|tier| retention.kept(tier, piece.name.day, piece.newest));
    let mut numbers =
        Box::pin(KindMerge::<Floats>::open(piece, &piece.numbers, &kept, metrics)).await?;
    let mut histograms =
        Box::pin(KindMerge::<Histograms>::open(piece, &piece.histograms, &kept, metrics)).await?;
    let mut previous: Option<Labels> = None;
    for count in 1_u64.. {
        let next = numbers.next().chain(histograms.next()).min_by(|a, b| compare_series(a, b));
        let Some(labels) = next.cloned() else { break };
        if previous.is_some_and(|previous| compare_series(&previous, &labels).is_ge()) {
            return Err(invalid(format!("series {labels} is out of order")));
        }
        numbers.read(&labels).await?;
        histograms.read(&labels).await?;
        let beside_numbers = histograms.times_for(&numbers);
        let beside_histograms = numbers.times_for(&histograms);
        numbers.merge(&labels, beside_numbers)?;
        histograms.merge(&labels, beside_histograms)?;
        numbers.write(&labels).await?;
        histograms.write(&labels).await?;
        previous = Some(labels);
        if count.is_multiple_of(SERIES_AT_ONCE) {
            tokio::task::yield_now().await;
        }
    }
    Ok([Box::pin(numbers.finish()).await?, Box::pin(histograms.finish()).await?])
}

fn files_to_read(tier: &DayTier) -> DayInTable<'_> {
    (&tier.state.table, if tier.is_read { &tier.files[..] } else { &[] })
}

impl<'a, K: Kind> KindMerge<'a, K> {
    async fn open(
        piece: &'a PieceMerge,
        tables: &'a DayTables,
        kept: &'a [KeptSeries<'a>; 4],
        metrics: &MetricRange,
    ) -> Result<Self, Failure> {
        let (archive, ranges) = (&piece.archive, MetricRanges::of_range(metrics));
        let (mut old_rollups, mut new_rollups) = (Vec::new(), Vec::new());
        for tier in &tables.tiers[1..] {
            old_rollups
                .push(SeriesReader::open_range(archive, files_to_read(tier), metrics).await?);
            new_rollups.push(tier.new_files(piece).with_ranges(ranges.clone()));
        }
        let uploads =
            archive.imports.table(&piece.name.tenant, std::sync::Arc::clone(&archive.clock));
        let (samples, rollups) = match piece.manifest.tier {
            Tier::Raw => (&tables.piece[..], &[][..]),
            _ => (&[][..], &tables.piece[..]),
        };
        let samples = SeriesReader::open_range(archive, (&uploads, samples), metrics).await;
        let rollups = SeriesReader::open_range(archive, (&uploads, rollups), metrics).await;
        let raw = &tables.tiers[0];
        Ok(Self {
            old_samples: SeriesReader::open_range(archive, files_to_read(raw), metrics).await?,
            imported_samples: samples.map_err(of_upload)?,
            imported_rollups: rollups.map_err(of_upload)?,
            new_samples: raw.new_files(piece).with_ranges(ranges),
            had_all_samples: tables.had_all_samples(piece.number),
            series: SeriesTiers::new(),
            result: Rewritten::default(),
            piece,
            tables,
            kept,
            old_rollups,
            new_rollups,
        })
    }

    /// The next series of each reader.
    fn next(&self) -> impl Iterator<Item = &Labels> {
        let rollups = self.old_rollups.iter().chain([&self.imported_rollups]).map(|it| &it.labels);
        rollups.chain([&self.old_samples.labels, &self.imported_samples.labels]).flatten()
    }

    async fn read(&mut self, labels: &Labels) -> Result<(), Failure> {
        let series = &mut self.series;
        self.old_samples.take(labels, &mut series.samples).await?;
        for (reader, rollups) in self.old_rollups.iter_mut().zip(&mut series.rollups) {
            reader.take(labels, rollups).await?;
        }
        self.imported_samples
            .take(labels, &mut series.imported_samples)
            .await
            .map_err(of_upload)?;
        self.imported_rollups.take(labels, &mut series.imported_rollups).await.map_err(of_upload)
    }

    /// The timestamps of this kind that are preferred to imported samples of the `other` kind. The piece's own do not
    /// count, since an earlier attempt may have committed them.
    fn times_for<O: Kind>(&self, other: &KindMerge<'_, O>) -> Vec<TimestampMs> {
        if !other.series.is_imported() {
            return Vec::new();
        }
        let imported = &self.series.imported_samples.timestamps_ms;
        let old = self.series.samples.timestamps_ms.iter().copied();
        old.filter(|t| imported.binary_search(t).is_err()).collect()
    }

    /// Adds the imported values of the current series. `preferred_ms` has its samples of the other kind.
    fn merge(
        &mut self,
        labels: &Labels,
        mut preferred_ms: Vec<TimestampMs>,
    ) -> Result<(), Failure> {
        let of: RollUp<K::Rollup, K::Value> =
            if self.is_detailed(labels) { K::Rollup::of_samples } else { K::PLAIN };
        if !self.series.is_imported() {
            if self.had_all_samples && self.tables.tiers[0].is_written {
                self.series.derive(Tier::Raw, of);
            }
            return Ok(());
        }
        let samples = self.accept(labels)?;
        let PieceManifest { tier: source, overlap, .. } = self.piece.manifest;
        let finer = self.stored_tier(labels).filter(|stored| *stored < source);
        let Some(tier) = finer.map(|_| source).or_else(|| self.choose_tier(labels)) else {
            self.result.counts.expired += samples;
            return Ok(());
        };
        self.check_deletes(labels, tier)?;
        if finer == Some(Tier::Raw) {
            self.series.derive(Tier::Raw, of);
        }
        let dropped = if tier == Tier::Raw {
            preferred_ms.extend_from_slice(&self.series.samples.timestamps_ms);
            preferred_ms.sort_unstable();
            self.series.fill_samples(overlap, &preferred_ms)
        } else {
            self.series.fill_rollups(overlap, tier, of)
        };
        self.result.counts.added += samples - dropped;
        self.result.counts.dropped += dropped;
        if let Some(finer) = finer {
            if dropped == samples {
                self.series.derive(finer, of);
                return Ok(());
            }
            if self.kept[finer as usize..tier as usize].iter().any(|kept| kept.has(labels)) {
                return Err(self.piece.coarser_than(labels, finer));
            }
            // They have expired, and would lack the imported samples.
            for rollups in &mut self.series.rollups[..tier as usize - 1] {
                rollups.clear();
            }
        }
        self.series.derive(tier, of);
        if self.piece.is_expected_in_finer_tier(labels) {
            self.result.absent.add(labels);
        }
        Ok(())
    }

    fn is_detailed(&self, labels: &Labels) -> bool {
        satisfies_any(labels, &self.tables.distributions)
    }

    /// Validates the imported series, and returns how many samples it has.
    fn accept(&mut self, labels: &Labels) -> Result<u64, Failure> {
        let PieceMerge { manifest, progress, .. } = self.piece;
        let checked = check_labels(labels).and_then(|()| self.series.check(manifest));
        checked.map_err(|what| invalid(format!("series {labels}: {what}")))?;
        let before = self.result.read.live;
        self.result.read.add(labels, self.series.imported_samples.samples());
        self.result.read.add(labels, self.series.imported_rollups.samples());
        progress.add_done(1);
        Ok(self.result.read.live - before)
    }

    /// Rejects samples in the windows of `tier` that an open delete overlaps. The purge could not divide their rollups.
    fn check_deletes(&self, labels: &Labels, tier: Tier) -> Result<(), Failure> {
        let width_ms = tier.resolution_ms().unwrap_or(1);
        let widen = |TimeRange { start_ms, end_ms }| {
            TimeRange::new(
                start_ms.saturating_sub(start_ms.saturating_sub(1).rem_euclid(width_ms)),
                end_ms.saturating_add(end_ms.saturating_neg().rem_euclid(width_ms)),
            )
        };
        let mut deletes = self.piece.deletes.deletes().iter();
        if let Some(delete) =
            deletes.find(|it| it.matches(labels) && self.series.imports_into(widen(it.range)))
        {
            return Err(rejected(&format!(
                "it has samples that delete {0} covers; run varve delete purge {0} or varve delete undo {0}, and import again \
                 when that has finished",
                delete.id
            )));
        }
        Ok(())
    }

    /// The finest tier that has all that is stored of the series.
    fn stored_tier(&self, labels: &Labels) -> Option<Tier> {
        // Of a series that has expired, raw has only late samples.
        let is_complete = self.had_all_samples || self.tables.tiers[0].covers(labels);
        if is_complete && !self.series.samples.values.is_empty() {
            return Some(Tier::Raw);
        }
        self.series.finest_rollups()
    }

    /// The tier whose gaps are filled; `None` if the series is past retention.
    fn choose_tier(&mut self, labels: &Labels) -> Option<Tier> {
        let (tiers, stored) = (&self.tables.tiers, self.stored_tier(labels));
        if stored == Some(Tier::Raw) {
            return stored;
        }
        let possible = tiers.iter().enumerate().skip(self.piece.manifest.tier as usize);
        for (at, tier) in possible.filter(|(_, tier)| tier.is_written) {
            if stored == Some(tier.tier) {
                break;
            }
            // If no tier covers a series, queries read those that keep the same series as the coarsest one.
            if !tier.covers(labels) && tier.kept() != tiers[Tier::OneDay as usize].kept() {
                continue;
            }
            // Upkeep deletes an expired day as a whole, but does not revisit single series.
            let is_kept =
                self.kept[at].has(labels) || (tier.day.is_some() && self.kept[at].is_none());
            if is_kept && stored.is_none() {
                return Some(tier.tier);
            }
            self.result.lacks_series[at] |= !is_kept;
        }
        stored
    }

    async fn write(&mut self, labels: &Labels) -> Result<(), Failure> {
        let (tiers, is_detailed) = (&self.tables.tiers, self.is_detailed(labels));
        if tiers[0].is_written && !self.series.samples.values.is_empty() {
            self.new_samples.push(labels, self.series.samples.samples()).await?;
        }
        for (at, rollups) in self.series.rollups.iter().enumerate() {
            if tiers[at + 1].is_written && !rollups.values.is_empty() {
                self.result.lacks_distributions |=
                    is_detailed && rollups.values.iter().any(K::lacks_distribution);
                self.new_rollups[at].push(labels, rollups.samples()).await?;
            }
        }
        Ok(())
    }

    async fn finish(self) -> Result<Rewritten, Failure> {
        let Self { piece, new_samples, new_rollups, mut result, .. } = self;
        result.files[0] = Box::pin(new_samples.finish(&piece.archive)).await?.0;
        for (files, new) in result.files[1..].iter_mut().zip(new_rollups) {
            *files = Box::pin(new.finish(&piece.archive)).await?.0;
        }
        Ok(result)
    }
}
