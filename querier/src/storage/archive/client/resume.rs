//! Answers over both sides for a caller that keeps them, and asks again when little has changed.
//!
//! ```text
//!  steps of the caller ─┬─► partitions   from when on have samples come since? ─┐
//!                       └─► archive      which days have other samples by now? ─┴─► so many steps stand
//!  all others ────────────► as for everybody: partitions compute what they have every sample for
//! ```
//!
//! **A step stands while every sample that it looks at does.** Partitions tell of each sample that has come, also of
//! latecomers for days that have left. A day that leaves is no change, since the archive has the same samples: of two
//! values for one timestamp the first one stays on both sides. What partitions cannot know is indicated by the version of a
//! day: that it was merged again, or is in no tier any more. A day that has joined the archive since is no change, either.
//!
//! Both are asked before anything is computed. What comes in between may be in the answer already, and then counts as a
//! change all the same.
//!
//! Steps that the partitions have computed are computed anew when their samples have left. The values would be the same,
//! but this process adds them up in another order.

use std::sync::Arc;

use ::archive::select::ArchiveVersion;
use cluster::FragmentMessage;
use cluster::client::reads::{Omissions, ReadOptions};
use cluster::client::{
    CachedSteps, CatalogVersion, FragmentStream, IngesterReader, PartitionState, PartitionVersion,
    ResumePoint, SourceId, fragment_keys,
};
use futures::stream::StreamExt;
use model::{Failure, TimeRange, TimestampMs};
use promql::fragment::Fragment;

use super::super::partition_answers::PartitionAnswers;
use super::super::read_basis::{ReadBasis, annotated};
use super::super::tiers;
use super::{ArchiveClient, or_empty};

/// Takes the place of the archive's version where sources have one number each: its own is in [`ArchiveBasis`].
const ARCHIVE_VERSION: PartitionVersion = PartitionVersion { incarnation: 0, applied: 0 };

/// An answer that can be continued later.
pub(crate) struct ResumableAnswer {
    /// As [`IngesterReader::run_since`] sends them.
    pub(crate) messages: FragmentStream,
    /// What it rests on beside the versions of partitions; `None` if these have computed it alone. With it, series still
    /// have their names, see [`crate::storage::archive::without_names`].
    pub(crate) basis: Option<ArchiveBasis>,
}

/// What an answer over both sides rests on, beside the versions of partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ArchiveBasis {
    /// The times of which the partitions had every sample.
    complete: TimeRange,
    /// What the archive had of the others.
    archive: ArchiveVersion,
}

/// The state of this cluster's samples, for a caller that computes from them and caches the result.
#[derive(Debug)]
pub(crate) struct ClusterVersion {
    partitions: Vec<(SourceId, PartitionVersion)>,
    /// `None` if the partitions had all samples.
    basis: Option<ArchiveBasis>,
}

/// What the partitions say to a caller that has some steps.
struct PartitionStates {
    /// What they have now, beginning with [`ARCHIVE_VERSION`].
    versions: Vec<(SourceId, PartitionVersion)>,
    /// How many of the caller's first steps look at no sample that has changed.
    standing: usize,
    /// The catalog that all of them require.
    catalog: Option<CatalogVersion>,
}

impl ArchiveClient {
    /// The same client, which records unavailable partitions in `omissions` instead of failing.
    pub(crate) fn omitting(&self, omissions: &Arc<Omissions>) -> Self {
        let options =
            ReadOptions { omissions: Some(Arc::clone(omissions)), ..ReadOptions::default() };
        self.with_options(options).unwrap_or_else(|| self.clone())
    }

    /// As [`IngesterReader::run_since`], also of what the archive has a part in. `earlier` came with the answer
    /// that the caller has.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    pub(crate) async fn resume(
        &self,
        fragment: Fragment,
        known: Vec<CachedSteps>,
        earlier: Option<&ArchiveBasis>,
    ) -> Result<ResumableAnswer, Failure> {
        if self.ingesters.is_none() {
            // Not cached, because no partition reports that days have joined the archive.
            return Ok(ResumableAnswer { messages: self.run(fragment).await?, basis: None });
        }
        if self.needs_archive(&fragment) {
            // Boxed, so that other fragments do not take the memory of all that this may need.
            return Box::pin(self.resume_with_archive(fragment, known, earlier)).await;
        }
        // Partitions continue only what they have computed alone.
        let known = if earlier.is_none() { known } else { vec![] };
        let messages = self.run_on_partitions(fragment, Some(known)).await?;
        Ok(ResumableAnswer { messages, basis: None })
    }

    /// The version of the samples that `fragment` reads, and how many of its first steps read none that has changed since
    /// `earlier`. Reads no series. `None` without ingesters, which are needed to detect changes.
    ///
    /// # Errors
    /// As [`IngesterReader::run`].
    pub(crate) async fn version(
        &self,
        fragment: &Fragment,
        earlier: Option<&ClusterVersion>,
    ) -> Result<Option<(ClusterVersion, usize)>, Failure> {
        if self.ingesters.is_none() {
            return Ok(None);
        }
        let steps = fragment.grid.steps;
        let known = earlier.into_iter().flat_map(|earlier| &earlier.partitions);
        let known = known.map(|&(source, version)| CachedSteps { source, version, steps });
        let known: Vec<CachedSteps> = known.collect();
        let PartitionStates { versions, standing, catalog } =
            self.standing(fragment, known).await?;
        let mut basis = None;
        if self.needs_archive(fragment) {
            let read = self.decide(&fragment.tenant, fragment.needs(), catalog, None).await?;
            basis = Some(ArchiveBasis::of(&read, fragment).await?);
        }
        let unchanged = match (&basis, earlier.map(|earlier| &earlier.basis)) {
            (None, Some(None)) => steps,
            (Some(basis), Some(Some(earlier))) => basis.standing_steps(fragment, earlier),
            _ => 0,
        };
        Ok(Some((ClusterVersion { partitions: versions, basis }, unchanged.min(standing))))
    }

    async fn resume_with_archive(
        &self,
        fragment: Fragment,
        known: Vec<CachedSteps>,
        earlier: Option<&ArchiveBasis>,
    ) -> Result<ResumableAnswer, Failure> {
        let partitions = self.standing(&fragment, known).await?;
        let read =
            self.decide(&fragment.tenant, fragment.needs(), partitions.catalog, None).await?;
        // They also concern the steps that the caller has.
        let older = archived_steps(&fragment, read.boundary.complete());
        let annotations = tiers::annotations(&read, &older, self.resolution).await?;
        let basis = ArchiveBasis::of(&read, &fragment).await?;
        let standing = earlier.map_or(0, |earlier| basis.standing_steps(&fragment, earlier));
        let standing = standing.min(partitions.standing);
        let messages = if standing == fragment.grid.steps {
            let sources = partitions.versions.iter().map(|(source, _)| *source);
            PartitionAnswers::empty(sources).without_series()
        } else {
            let rest =
                self.run_with_archive(&fragment.after(standing), read.boundary, Some(read)).await?;
            annotated(rest, annotations)
        };
        let messages = partitions.with_resume_points(messages, standing);
        Ok(ResumableAnswer { messages, basis: Some(basis) })
    }

    async fn standing(
        &self,
        fragment: &Fragment,
        known: Vec<CachedSteps>,
    ) -> Result<PartitionStates, Failure> {
        let keys = fragment_keys(fragment);
        let states =
            self.ingesters.as_ref().map(|it| it.partition_states(fragment, &keys, Some(known)));
        let states = or_empty(states).await?;
        let catalog = CatalogVersion::covering(states.iter().map(|state| state.catalog));
        let mut versions = vec![(SourceId::Archive, ARCHIVE_VERSION)];
        let mut standing = usize::MAX;
        for PartitionState { source, complete, resume_point, .. } in states {
            self.completeness.observe(complete.start_ms, TimestampMs::MAX);
            standing = standing.min(resume_point.as_ref().map_or(0, |it| it.skipped));
            versions.extend(resume_point.map(|it| (source, it.version)));
        }
        Ok(PartitionStates { versions, standing, catalog })
    }
}

/// The steps that read samples before `complete`. Callers know that there is at least one.
fn archived_steps(fragment: &Fragment, complete: TimeRange) -> Fragment {
    fragment.at_steps(0..fragment.steps_within(complete).start.max(1))
}

impl ArchiveBasis {
    async fn of(read: &ReadBasis, fragment: &Fragment) -> Result<Self, Failure> {
        let complete = read.boundary.complete();
        let older = archived_steps(fragment, complete).needs();
        Ok(Self { complete, archive: read.archive.version(&fragment.tenant, older).await? })
    }

    /// How many of the first steps of `fragment` are what they were by `earlier`, as far as the partitions do not know it.
    fn standing_steps(&self, fragment: &Fragment, earlier: &Self) -> usize {
        let unchanged = fragment.steps_before(self.archive.unchanged_before(&earlier.archive));
        if self.complete == earlier.complete {
            return unchanged;
        }
        unchanged.min(fragment.steps_within(earlier.complete).start)
    }

    /// About how much memory it takes, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.archive.bytes()
    }
}

impl ClusterVersion {
    /// About how much memory it holds, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(self.partitions.as_slice()) + self.basis.as_ref().map_or(0, ArchiveBasis::bytes)
    }
}

impl PartitionStates {
    /// Has the rosters of `messages` say what their answers rest on, which lack the first `skipped` steps.
    fn with_resume_points(self, messages: FragmentStream, skipped: usize) -> FragmentStream {
        let messages = messages.map(move |message| match message {
            Ok(FragmentMessage::Roster { source, roster, complete, .. }) => {
                let version = self.versions.iter().find(|(of, _)| *of == source);
                let resume_point = version.map(|(_, version)| ResumePoint {
                    version: *version,
                    skipped,
                    refs: vec![],
                });
                Ok(FragmentMessage::Roster {
                    source,
                    roster,
                    complete,
                    resume_point,
                    catalog: None,
                })
            }
            other => other,
        });
        messages.boxed()
    }
}
