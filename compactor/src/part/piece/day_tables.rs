//! The four tables of one kind of samples as an import finds them, and its commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::day_files::{mark_as, replace_rollups};
use archive::delta::{DataFile, DeltaTable};
use archive::digest::{Bits, SeriesDigest};
use archive::imports::{ImportCounts, PieceManifest, PieceTable};
use archive::raw::Table;
use archive::tables::Partition;
use archive::tables::days::{DayVersion, TableDay, days_of};
use model::matcher::satisfies_any;
use model::{Failure, Labels, Matcher, Tier};

use super::PieceMerge;
use super::absent::AbsentSeries;
use crate::archive::Archive;
use crate::backlog::days_in;
use crate::new_files::NewFiles;
use crate::part::tables::TableState;
use crate::retention::intersection;

/// The usual level of rollups would take over a third of the merge. `1h` and `1d`, which are kept longest, get it when upkeep
/// joins their days.
const ZSTD_LEVEL_MAX: i32 = 5;

/// A day in the tables of numbers, or of histograms.
#[derive(Debug)]
pub(super) struct DayTables {
    /// As [`Tier::ALL`].
    pub(super) tiers: Vec<DayTier>,
    /// The piece's files of this kind.
    pub(super) piece: Vec<Arc<DataFile>>,
    /// Series that satisfy all matchers of one of these sets have distributions.
    pub(super) distributions: Vec<Vec<Matcher>>,
}

/// A day in one table.
#[derive(Debug)]
pub(super) struct DayTier {
    pub(super) tier: Tier,
    pub(super) state: TableState,
    pub(super) files: Vec<Arc<DataFile>>,
    /// `None` if the table does not have the day, or its rollups are computed again from all samples.
    pub(super) day: Option<TableDay>,
    pub(super) is_read: bool,
    pub(super) is_written: bool,
}

/// The result of merging some ranges of one kind of samples. Arrays are as [`Tier::ALL`].
#[derive(Debug, Default)]
pub(super) struct Rewritten {
    pub(super) files: [Vec<Arc<DataFile>>; 4],
    /// Whether retention has kept an imported series out of a tier in which queries would expect it.
    pub(super) lacks_series: [bool; 4],
    pub(super) lacks_distributions: bool,
    pub(super) absent: AbsentSeries,
    /// The kept sets of the tiers that exclude the absent series.
    pub(super) narrowed: [Option<Vec<Vec<Matcher>>>; 4],
    /// Of what was read from the piece.
    pub(super) read: SeriesDigest,
    pub(super) counts: ImportCounts,
}

impl Rewritten {
    pub(super) fn extend(&mut self, other: Self) {
        for (at, files) in other.files.into_iter().enumerate() {
            self.files[at].extend(files);
            self.lacks_series[at] |= other.lacks_series[at];
        }
        self.lacks_distributions |= other.lacks_distributions;
        self.absent.extend(other.absent);
        self.read.extend(other.read);
        self.counts += other.counts;
    }
}

impl DayTables {
    /// Reads `tables`, and splits joined files that the piece changes.
    pub(super) async fn read<R: Table<Value: Bits>>(
        archive: &Archive,
        tables: [DeltaTable; 4],
        manifest: &PieceManifest,
        piece: &PieceTable,
    ) -> Result<Self, Failure> {
        let (mut is_changed, mut tiers) = (!piece.files.is_empty(), Vec::new());
        // A finer tier may have to exclude imported series of the other kind.
        for table in &tables[..manifest.tier as usize] {
            if !is_changed && manifest.series() > 0 {
                is_changed = Box::pin(days_in(table)).await?.contains_key(&manifest.day);
            }
        }
        let mut has_coarser = false;
        for (tier, table) in Tier::ALL.into_iter().zip(tables).rev() {
            let mut state = Box::pin(TableState::read(table)).await?;
            if is_changed && tier > Tier::FiveMinutes {
                Box::pin(state.split::<R>(archive, tier, manifest.day)).await?;
            }
            let files = state.files(manifest.day);
            let day = days_of(files.iter().map(Arc::as_ref)).remove(&manifest.day);
            // A tier that the day has left would lack its other series.
            let is_written =
                is_changed && (day.is_some() || (tier >= manifest.tier && !has_coarser));
            // Samples of both kinds decide where a series has gaps.
            let is_read = is_changed || (tier == Tier::Raw && manifest.tier == Tier::Raw);
            has_coarser |= day.is_some();
            tiers.insert(0, DayTier { tier, state, files, day, is_read, is_written });
        }
        let piece = piece.data_files(manifest.day);
        let mut tables = Self { tiers, piece, distributions: Vec::new() };
        if tables.has_all_samples() {
            let is_written = tables.tiers[0].is_written;
            for tier in &mut tables.tiers[1..] {
                (tier.day, tier.is_read, tier.is_written) = (None, false, is_written);
            }
        }
        Ok(tables)
    }

    /// Uses the distributions of the rollups that stay, or else the `configured` ones.
    pub(super) fn choose_distributions(&mut self, configured: Vec<Vec<Matcher>>) {
        let rolled = self.tiers[1..].iter().find_map(|tier| tier.day.as_ref());
        self.distributions = rolled.map_or(configured, |day| day.distributions.clone());
    }

    fn days(&self) -> impl Iterator<Item = &TableDay> {
        self.tiers.iter().filter_map(|tier| tier.day.as_ref())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.days().next().is_none()
    }

    pub(super) fn has_all_samples(&self) -> bool {
        self.tiers[0].day.as_ref().is_some_and(|day| day.kept.is_none())
    }

    /// Whether the day has all raw samples, or had them before an earlier attempt committed a new version of them.
    pub(super) fn had_all_samples(&self, merge: u64) -> bool {
        let version = self.tiers[0].day.as_ref().map(|day| day.version);
        self.has_all_samples() || version == Some(DayVersion::of_merge(merge))
    }

    /// Commits the new files, finest tier first.
    pub(super) async fn commit<S: Table<Value: Bits>, R: Table<Value: Bits>>(
        &self,
        piece: &PieceMerge,
        new: Rewritten,
        is_estimated: bool,
    ) -> Result<(), Failure> {
        if new.files.iter().all(Vec::is_empty) && new.narrowed.iter().all(Option::is_none) {
            return Ok(());
        }
        // Queries ignore rollups whose version is not that of raw, which is safe only if raw has all samples.
        let finest = self.days().next().filter(|_| !self.has_all_samples());
        let version = finest.map_or(DayVersion::of_merge(piece.number), |day| day.version);
        let is_estimated = is_estimated || self.days().any(|day| day.is_estimated);
        let distributions = if new.lacks_distributions { &[][..] } else { &self.distributions };
        let retention = piece.retention.of_tenant(&piece.name.tenant);
        for (at, (tier, files)) in self.tiers.iter().zip(new.files).enumerate() {
            let mut kept = new.narrowed[at].as_ref().or_else(|| tier.kept()).cloned();
            if new.lacks_series[at] {
                let sets = retention.kept(tier.tier, piece.name.day, piece.newest).sets();
                kept = Some(intersection(kept.as_deref(), sets));
            }
            let day = TableDay { version, kept, import: Some(piece.number), ..TableDay::default() };
            match tier.tier {
                _ if !tier.is_written => {}
                Tier::Raw => Box::pin(tier.commit::<S>(piece, files, day)).await?,
                _ => {
                    let day =
                        TableDay { distributions: distributions.to_vec(), is_estimated, ..day };
                    Box::pin(tier.commit::<R>(piece, files, day)).await?;
                }
            }
        }
        Ok(())
    }
}

impl DayTier {
    pub(super) fn kept(&self) -> Option<&Vec<Vec<Matcher>>> {
        self.day.as_ref()?.kept.as_ref()
    }

    /// Whether queries expect a series here, provided that the table has the day.
    pub(super) fn covers(&self, labels: &Labels) -> bool {
        self.kept().is_none_or(|sets| satisfies_any(labels, sets))
    }

    pub(super) fn new_files<T: Table<Value: Bits>>(&self, piece: &PieceMerge) -> NewFiles<T> {
        let partition = Partition::of(self.tier, piece.name.day);
        NewFiles::new(&piece.archive, self.state.table.clone(), partition, &piece.columns)
            .with_zstd_level_max(ZSTD_LEVEL_MAX)
    }

    async fn commit<T: Table<Value: Bits>>(
        &self,
        piece: &PieceMerge,
        mut files: Vec<Arc<DataFile>>,
        day: TableDay,
    ) -> Result<(), Failure> {
        if files.is_empty() {
            if self.files.is_empty() && day.kept.as_ref().is_none_or(Vec::is_empty) {
                return Ok(());
            }
            // A later import may bring the series that this tier keeps.
            files = Box::pin(self.new_files::<T>(piece).into_version_file(&piece.archive)).await?;
        }
        let versions = BTreeMap::from([(piece.name.day, day.version)]);
        let files = mark_as(&files, &BTreeMap::from([(piece.name.day, day)]));
        let change =
            replace_rollups::<T>(self.tier, &piece.columns, &versions, &self.files, &files);
        self.state.commit(piece.number.cast_signed(), change).await
    }
}
