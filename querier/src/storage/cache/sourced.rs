//! Caches results that were computed from the samples of sources, which do not report their changes.
//!
//! ```text
//!  steps     ▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓░░░░     ▓ older than AGE_MIN_MS when they were computed: reused
//!  refresh     ▓▓▓▓▓▓▓▓▓▓▓▓▓▓░░░░░░   ░ computed from the sources
//! ```
//!
//! An entry expires [`LIFETIME_MS`] after its oldest steps were computed, however often it was continued. If this cluster has
//! a part in the result, its versions are kept too, so its writes, deletes and imports are visible at once. An entry also
//! ends when a store advertises more than it did, for example after it has loaded blocks.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use cluster::client::{FragmentStream, PartitionVersion, ResumePoint, SourceId};
use cluster::pushdown::ServedBy;
use futures::stream::{self, StreamExt};
use model::{Failure, TimeRange, TimestampMs};
use promql::annotation::{Annotation, Level};
use promql::fragment::Fragment;
use promql::meter::Meter;
use promql::op::OperatorRuntime;
use promql::run::ResultCombiner;
use sources::Endpoint;
use tokio::time::Instant;

use super::join::join;
use super::key::{KeyedFragment, Overlap};
use super::lru::CachedExtent;
use super::source_answer::SourceAnswer;
use super::{Cache, is_whole, is_worth_keeping};
use crate::query::cache_use::CacheUse;
use crate::storage::archive::{
    ClusterVersion, LocalRuntime, PartitionAnswers, pass_on, with_names, without_names,
};
use crate::storage::open_fragment::REPEATED_FAILURES;

/// A step is cached if all samples that it reads are older. Newer ones may not have reached a source yet.
pub(crate) const AGE_MIN_MS: i64 = 10 * 60_000;

/// How long a change of older samples in a source can remain unnoticed.
pub(crate) const LIFETIME_MS: i64 = 60 * 60_000;

/// The stores that a result is computed from.
#[derive(Debug)]
pub(crate) struct CachedOrigin {
    /// Everything except the fragment and the samples that changes the result.
    pub(crate) key: String,
    /// The key has their addresses in memory, which are not reused while these exist.
    pub(crate) endpoints: Vec<Weak<Endpoint>>,
    /// If this cluster is among the stores: a fragment whose steps read all its samples that can change them.
    pub(crate) local: Option<Fragment>,
}

/// When a cached result is valid.
#[derive(Debug)]
pub(super) struct SourcedBasis {
    /// When its oldest steps were computed.
    computed_ms: TimestampMs,
    /// How many of its first steps were old enough.
    settled: usize,
    local: Option<ClusterVersion>,
    /// Each with what it advertised when the oldest steps were computed.
    endpoints: Vec<(Weak<Endpoint>, Option<StoreCoverage>)>,
    /// The cluster behind each `varve` source, by the name of the source.
    served: BTreeMap<String, ServedBy>,
}

/// How much a store advertises. It is not in the key, because limits such as `--min-time=-2d` move with the clock.
#[derive(Debug, Clone, Copy)]
struct StoreCoverage {
    label_sets: usize,
    range: TimeRange,
}

/// The cached steps of a fragment. [`Self::finish`] adds the others.
#[derive(Debug)]
pub(crate) struct SourcedLookup<'a> {
    cache: &'a Cache,
    cache_use: &'a CacheUse,
    asked: &'a Fragment,
    /// The same with metric names, by which series are joined.
    named: Fragment,
    keyed: KeyedFragment,
    basis: SourcedBasis,
    /// The entry, and its valid steps, of which there is at least one.
    kept: Option<(Arc<CachedExtent>, Overlap)>,
    started: Instant,
}

impl Cache {
    /// Whether `fragment` has steps that could be cached if they come from sources.
    pub(crate) fn has_settled_steps(&self, fragment: &Fragment) -> bool {
        is_worth_keeping(fragment)
            && self.lru.extent_bytes_max() > 0
            && settled_steps(fragment, self.clock.now_ms()) > 0
    }

    /// Looks for the result of `asked` from `origin`. Call it before reading any samples. `None` if it cannot be cached.
    ///
    /// # Errors
    /// When this cluster is in `origin`, and cannot be read.
    pub(crate) async fn look_up<'a>(
        &'a self,
        asked: &'a Fragment,
        origin: CachedOrigin,
        cache_use: &'a CacheUse,
    ) -> Result<Option<SourcedLookup<'a>>, Failure> {
        let (named, now_ms, started) = (with_names(asked), self.clock.now_ms(), Instant::now());
        let mut keyed = KeyedFragment::new(&named);
        keyed.key.text = format!("{:?} {}", origin.key, keyed.key.text).into();
        let extent = self.lru.get(&keyed.key);
        let earlier = extent.as_ref().and_then(|extent| {
            let basis = extent.sourced.as_ref().filter(|basis| basis.is_alive(now_ms))?;
            let Overlap { from, steps } = keyed.overlap(&extent.keyed)?;
            Some((basis, Overlap { from, steps: steps.min(basis.settled.saturating_sub(from)) }))
        });
        let (mut local, mut unchanged) = (None, usize::MAX);
        if let Some(fragment) = &origin.local {
            let version = earlier.and_then(|(basis, _)| basis.local.as_ref());
            match self.client.version(fragment, version).await {
                Ok(Some((version, steps))) => (local, unchanged) = (Some(version), steps),
                // The read itself retries after these.
                Err(failure) if !failure.is_any(&REPEATED_FAILURES) => return Err(failure),
                Ok(None) | Err(_) => return Ok(None),
            }
        }
        let earlier = earlier
            .map(|(basis, overlap)| {
                (basis, Overlap { steps: overlap.steps.min(unchanged), ..overlap })
            })
            .filter(|(_, overlap)| overlap.steps > 0);
        let endpoints = match earlier {
            Some((basis, _)) => basis.endpoints.clone(),
            None => origin.endpoints.iter().map(|it| (Weak::clone(it), coverage(it))).collect(),
        };
        let basis = SourcedBasis {
            computed_ms: earlier.map_or(now_ms, |(basis, _)| basis.computed_ms),
            settled: settled_steps(&named, now_ms),
            local,
            endpoints,
            served: earlier.map(|(basis, _)| basis.served.clone()).unwrap_or_default(),
        };
        let kept = extent.clone().zip(earlier.map(|(_, overlap)| overlap));
        let cache = self;
        Ok(Some(SourcedLookup { cache, cache_use, asked, named, keyed, basis, kept, started }))
    }
}

impl SourcedBasis {
    fn is_alive(&self, now_ms: TimestampMs) -> bool {
        (0..LIFETIME_MS).contains(&now_ms.saturating_sub(self.computed_ms))
            && !self.endpoints.iter().any(|(endpoint, earlier)| {
                coverage(endpoint).zip(*earlier).is_some_and(|(now, earlier)| now.exceeds(earlier))
            })
    }

    /// About how much memory it holds.
    pub(super) fn bytes(&self) -> usize {
        let local = self.local.as_ref().map_or(0, ClusterVersion::bytes);
        let served = self.served.len() * size_of::<(String, ServedBy)>();
        local + served + size_of_val(self.endpoints.as_slice())
    }
}

impl StoreCoverage {
    /// An end that follows the clock moves by less than [`LIFETIME_MS`], and one after a new block by more.
    const fn exceeds(self, earlier: Self) -> bool {
        self.label_sets > earlier.label_sets
            || self.range.start_ms < earlier.range.start_ms
            || self.range.end_ms > earlier.range.end_ms.saturating_add(LIFETIME_MS)
    }
}

impl SourcedLookup<'_> {
    /// How many of the first steps are cached.
    pub(crate) fn known(&self) -> usize {
        self.kept.as_ref().map_or(0, |(_, overlap)| overlap.steps)
    }

    /// The fragment for the other steps, if there are any. Its series keep their names.
    pub(crate) fn rest(&self) -> Option<Fragment> {
        (self.known() < self.named.grid.steps).then(|| self.named.after(self.known()))
    }

    /// The clusters that have responded for the cached steps, by source. The caller adds those for the rest.
    pub(crate) const fn served(&mut self) -> &mut BTreeMap<String, ServedBy> {
        &mut self.basis.served
    }

    /// Joins the cached steps with `parts`, which are the result of [`Self::rest`]. Caches all steps if the sources' responses
    /// were complete, and there is no warning.
    ///
    /// # Errors
    /// When the query exceeds a limit.
    pub(crate) async fn finish(
        self,
        parts: Vec<FragmentStream>,
        is_complete: bool,
    ) -> Result<FragmentStream, Failure> {
        let working = LocalRuntime::new(self.named.account.clone());
        let parts = stream::iter(parts).flatten().boxed();
        let parts = PartitionAnswers::receive(parts, &[], &working).await?;
        let mut answer = self.combine(&parts, &working)?;
        if let Some((extent, overlap)) = &self.kept {
            let (kept, kept_steps) = (&extent.answers[0], extent.keyed.grid.steps);
            keep_annotations(&mut answer.annotations, &kept.annotations, self.named.needs());
            let mut meter = Meter::new(&working);
            answer = join(&self.named, kept, kept_steps, *overlap, answer, &mut meter)?;
        }
        drop((parts, working));
        self.cache.note(self.cache_use, self.known(), self.named.grid.steps);
        let Self { cache, asked, keyed, mut basis, .. } = self;
        for (endpoint, known) in &mut basis.endpoints {
            // This query may have been the first to reach the store.
            *known = known.or_else(|| coverage(endpoint));
        }
        let has_warning = answer.annotations.iter().any(|it| it.level == Level::Warning);
        if is_complete && !has_warning && is_whole(cache.omissions.as_deref()) {
            let (answers, sourced) = (vec![answer.clone()], Some(basis));
            cache.lru.put(CachedExtent { keyed, answers, basis: None, sourced });
        }
        let held = Arc::new(LocalRuntime::new(asked.account.clone()));
        held.reserve(answer.tiles.iter().map(|tile| tile.get_array_memory_size()).sum())?;
        Ok(without_names(asked, pass_on(stream::iter(answer.into_messages().map(Ok)), held)))
    }

    /// The parts of the rest as one answer.
    fn combine(
        &self,
        parts: &PartitionAnswers,
        rt: &LocalRuntime,
    ) -> Result<SourceAnswer, Failure> {
        let rosters: Vec<_> = parts.rosters().cloned().collect();
        let (roster, tiles) = match self.rest().filter(|_| rosters.len() > 1) {
            Some(rest) => {
                let mut combiner = ResultCombiner::new(&rest, &rosters, rt)?;
                for (part, tile) in &parts.tiles {
                    combiner.add(*part, tile)?;
                }
                combiner.finish()?
            }
            None => {
                let tiles = parts.tiles.iter().map(|(_, tile)| tile.clone());
                (rosters.first().cloned().unwrap_or_default(), tiles.collect())
            }
        };
        let version = PartitionVersion { incarnation: 0, applied: 0 };
        Ok(SourceAnswer {
            source: SourceId::Archive,
            resume_point: ResumePoint { version, skipped: self.known(), refs: vec![] },
            roster,
            complete: TimeRange::ALL,
            tiles,
            samples_read: parts.samples_read(),
            store_reads: None,
            took: self.started.elapsed(),
            annotations: parts.annotations().cloned().chain(rt.take_annotations()).collect(),
        })
    }
}

fn coverage(endpoint: &Weak<Endpoint>) -> Option<StoreCoverage> {
    let advertised = endpoint.upgrade()?.advertised()?;
    Some(StoreCoverage { label_sets: advertised.label_sets.len(), range: advertised.range })
}

fn settled_steps(fragment: &Fragment, now_ms: TimestampMs) -> usize {
    fragment.steps_before(now_ms.saturating_sub(AGE_MIN_MS))
}

/// Adds the infos of cached steps. They do not name their steps, so only those about days before `needs` are dropped.
fn keep_annotations(annotations: &mut Vec<Annotation>, kept: &[Annotation], needs: TimeRange) {
    for info in kept {
        let is_past = info.downsampling.is_some_and(|it| it.until.end_ms() < needs.start_ms);
        if !is_past && !annotations.contains(info) {
            annotations.push(info.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_blocks_exceed_a_coverage_and_limits_that_follow_the_clock_do_not() {
        let store = |label_sets, start_ms, end_ms| StoreCoverage {
            label_sets,
            range: TimeRange::new(start_ms, end_ms),
        };
        let (earlier, live) = (store(2, 0, 100), store(1, 0, i64::MAX));
        for (now, earlier, expected) in [
            (earlier, store(0, i64::MAX, i64::MIN), true),
            (store(3, 0, 100), earlier, true),
            (store(2, -1, 100), earlier, true),
            (store(2, 0, 100 + 2 * LIFETIME_MS), earlier, true),
            (store(2, LIFETIME_MS, 100 + LIFETIME_MS), earlier, false),
            (live, live, false),
        ] {
            assert_eq!(now.exceeds(earlier), expected, "{now:?} after {earlier:?}");
        }
    }
}
