//! The result cache: a panel that is shown again computes only the steps that are new.
//!
//! It keeps answers to fragments, not to queries. What a fragment comes to at a step depends only on the samples that
//! this step looks at, so such an answer can be continued whatever query the fragment is a part of. Joins, `info()`,
//! `scalar()`, `absent()`, subqueries, and everything that depends on the whole range are computed anew over all steps,
//! as without a cache.
//!
//! ```text
//!  fragment ─► key, times ─► lru: the newest answer with this key
//!                                     │ steps in common
//!              client.resume ◄────────┘ "I have these steps as of entry 812"
//!                │ each partition: what has changed since 812? all steps before that are still right;
//!                ▼                 here are the others, as of entry 845
//!              join ─► the answer at all steps ─► engine
//!                           └─► lru
//! ```
//!
//! **Never stale.** A query that begins after a write was acknowledged sees it. The write was applied at some entry
//! `w` of its partition's log before it was acknowledged, and the partition reads its state for the query after that:
//! at an entry `r ≥ w`. The cached answer was right at an entry `k`. If `k ≥ w`, it includes the write. If `k < w`,
//! the write is among the changes since `k`, and the partition knows the oldest instant that any of them touched. It
//! lets the caller keep only steps that look at nothing from that instant on. It decides that at the instant
//! at which it selects the samples for the other steps, so the whole answer is as of `r`, which is noted with it.
//! Steps that look at what retention has deleted since are computed anew. A partition that has restarted, or another
//! replica, has no record of the changes since `k` and sends all steps. This needs no clock, and no round trip beyond
//! the one that every fragment makes.
//!
//! **With an archive, too.** A panel over the last week looks at days that have left the partitions. Each of them says
//! what has come for these days since, and the archive whether its days are the same ([`crate::storage::archive`]). So steps that
//! were computed over both sides are kept by the same rule, and no archived sample is read again.
//!
//! **Sources** do not report changes, so results from their samples are cached by age instead ([`sourced`]).
//!
//! **The same as without.** To the bit, and in the source's order of series. Only the order of groups may differ
//! when one of them has no value at one end of the range: `topk` may then choose another one of equal groups, and sums
//! of sums may be rounded differently.
//!
//! **Limits.** `--query.cache-bytes-max`, and an eighth of it for one answer; the least recently used answers are
//! evicted. A fragment is asked for as a whole when the cache has less than half of its steps, or when the cached
//! answer had a warning for which the new steps give no reason. Equal fragments of different queries at the same
//! time are both sent.

mod join;
mod key;
mod lru;
mod source_answer;
pub(crate) mod sourced;

use std::sync::Arc;

use cluster::FragmentMessage;
use cluster::client::reads::Omissions;
use cluster::client::{
    CachedSteps, FragmentStream, IngesterReader, PartitionVersion, ResumePoint, fragment_keys,
};
use futures::stream::StreamExt;
use model::{Clock, Failure, PartitionId, TimestampMs};
use promql::annotation::Annotation;
use promql::fragment::{Fragment, Window};
use promql::meter::Meter;

use crate::metrics::{CacheOutcome, QuerierMetrics};
use crate::query::cache_use::CacheUse;
use crate::query::failure::routes_changed;
use crate::query::limiter::QueryLimiter;
use crate::query::yield_timer::YieldTimer;
use crate::storage::archive::{ArchiveBasis, ArchiveClient, ResumableAnswer, without_names};
use join::{annotations, join};
use key::KeyedFragment;
use lru::{CachedExtent, LruCache};
use source_answer::{AnswerCollector, SourceAnswer, bytes_of};

/// Answers to fragments, and the client that is asked for those that are not here.
#[derive(Debug, Clone)]
pub(crate) struct Cache {
    client: ArchiveClient,
    /// The engine's own client, which knows what has left the partitions even if `client` bypasses it.
    origin: ArchiveClient,
    lru: Arc<LruCache>,
    /// The partitions that `client` has left out, if it may.
    omissions: Option<Arc<Omissions>>,
    clock: Arc<dyn Clock>,
    metrics: Arc<QuerierMetrics>,
}

/// A cached answer that was continued.
struct ResumedAnswer {
    /// How many steps no source had to compute.
    known: usize,
    /// The sources' answers at all steps.
    answers: Vec<SourceAnswer>,
    basis: Option<ArchiveBasis>,
}

impl Cache {
    /// An empty cache in front of `client`, of at most `bytes_max`; 0 turns it off.
    pub(crate) fn new(
        client: ArchiveClient,
        bytes_max: usize,
        clock: Arc<dyn Clock>,
        metrics: Arc<QuerierMetrics>,
    ) -> Self {
        let lru = Arc::new(LruCache::new(bytes_max, Arc::clone(&metrics)));
        Self { origin: client.clone(), client, lru, omissions: None, clock, metrics }
    }

    /// For questions whose answers are never cached.
    pub(crate) const fn client(&self) -> &dyn IngesterReader {
        &self.client
    }

    /// The engine's own client.
    pub(crate) const fn origin(&self) -> &ArchiveClient {
        &self.origin
    }

    /// The same for another `client`, without caching: its answers may be stale, or lack a partition. It knows by itself
    /// where samples are.
    pub(crate) fn bypass(&self, client: Arc<dyn IngesterReader>) -> Self {
        let (clock, metrics) = (Arc::clone(&self.clock), Arc::clone(&self.metrics));
        let bypassing = Self::new(ArchiveClient::of_partitions(client), 0, clock, metrics);
        Self { origin: self.origin.clone(), ..bypassing }
    }

    /// The same cache for a query that may lack partitions. Once it does, its answers are not kept.
    pub(crate) fn omitting(&self, omissions: &Arc<Omissions>) -> Self {
        let client = self.client.omitting(omissions);
        Self { client, omissions: Some(Arc::clone(omissions)), ..self.clone() }
    }

    /// The same cache in front of [`ArchiveClient::bulk`].
    pub(crate) fn bulk(&self) -> Self {
        Self { client: self.client.bulk(), ..self.clone() }
    }

    /// Waits for one of the archive's query slots, if a read from `start_ms` on may need the archive.
    ///
    /// # Errors
    /// As [`QueryLimiter::enter_archive`].
    pub(crate) async fn enter_archive_from(
        &self,
        start_ms: TimestampMs,
        limiter: &QueryLimiter,
    ) -> Result<(), Failure> {
        if self.origin.may_read_archive(start_ms) {
            // Boxed, so that other queries do not take the memory of all that waiting needs.
            Box::pin(limiter.enter_archive()).await?;
        }
        Ok(())
    }

    /// As [`IngesterReader::run`], with as much of the answer from the cache as possible, if the query uses it. Also
    /// returns the partitions that answer.
    ///
    /// # Errors
    /// As [`IngesterReader::run`], when the query may not go on, and when a split has changed these partitions meanwhile.
    pub(crate) async fn run(
        &self,
        fragment: Fragment,
        limiter: &QueryLimiter,
    ) -> Result<(FragmentStream, Vec<PartitionId>), Failure> {
        self.enter_archive_from(fragment.needs().start_ms, limiter).await?;
        let keys = fragment_keys(&fragment);
        let partitions = self.client.partitions(&keys);
        let messages = self.answer(fragment, partitions.len(), limiter).await?;
        // The client follows newer routes by itself. The caller would not wait for a partition that it does not know of.
        if self.client.partitions(&keys) != partitions {
            return Err(routes_changed());
        }
        Ok((messages, partitions))
    }

    /// The answer of so many `partitions`.
    async fn answer(
        &self,
        fragment: Fragment,
        partitions: usize,
        limiter: &QueryLimiter,
    ) -> Result<FragmentStream, Failure> {
        let is_kept = is_worth_keeping(&fragment) && self.lru.extent_bytes_max() > 0;
        let Some(cache_use) = limiter.cache_use().filter(|_| is_kept) else {
            return self.client.run(fragment).await;
        };
        let (keyed, mut meter) = (KeyedFragment::new(&fragment), Meter::new(limiter));
        let resumed = match self.lru.get(&keyed.key) {
            Some(extent) => self.resume(&fragment, &keyed, &extent, partitions, &mut meter).await?,
            None => None,
        };
        // Whoever receives the answer is charged for it.
        meter.release();
        let known = resumed.as_ref().map_or(0, |resumed| resumed.known);
        self.note(cache_use, known, fragment.grid.steps);
        let answer = match resumed {
            Some(resumed) => self.put(keyed, resumed),
            None => {
                let answer = self.client.resume(fragment.clone(), vec![], None).await?;
                self.keep(keyed, answer, partitions)
            }
        };
        Ok(match answer.basis {
            Some(_) => without_names(&fragment, answer.messages),
            None => answer.messages,
        })
    }

    /// Asks for the steps that `extent` lacks. `None` when the fragment has to be asked for as a whole.
    async fn resume(
        &self,
        fragment: &Fragment,
        keyed: &KeyedFragment,
        extent: &CachedExtent,
        partitions: usize,
        meter: &mut Meter<'_>,
    ) -> Result<Option<ResumedAnswer>, Failure> {
        let Some(overlap) = keyed.overlap(&extent.keyed) else { return Ok(None) };
        let known = |answer: &SourceAnswer| CachedSteps {
            source: answer.source,
            version: answer.resume_point.version,
            steps: overlap.steps,
        };
        let known = extent.answers.iter().map(known).collect();
        let answer = self.client.resume(fragment.clone(), known, extent.basis.as_ref()).await?;
        let ResumableAnswer { mut messages, basis } = answer;
        let mut collector = self.collector(partitions);
        while !collector.is_complete() {
            let Some(message) = messages.next().await else { return Ok(None) };
            let mut message = message?;
            meter.charge(bytes_of(&message))?;
            // A missing partition has no version. Sending the fragment again would wait for it a second time.
            if let FragmentMessage::Roster { resume_point: point @ None, .. } = &mut message
                && !is_whole(self.omissions.as_deref())
            {
                let version = PartitionVersion { incarnation: 0, applied: 0 };
                *point = Some(ResumePoint { version, skipped: 0, refs: vec![] });
            }
            if !collector.add(&mut message) {
                return Ok(None);
            }
        }
        let rests = collector.into_answers();
        let remarks: Vec<Annotation> =
            rests.iter().flat_map(|rest| rest.annotations.iter().cloned()).collect();
        let (mut known, mut answers) = (fragment.grid.steps, vec![]);
        let mut yield_timer = YieldTimer::start();
        for mut rest in rests {
            let skipped = rest.resume_point.skipped;
            known = known.min(skipped);
            let kept = extent.answers.iter().find(|answer| answer.source == rest.source);
            if let Some(kept) = kept.filter(|_| skipped > 0) {
                let kept_steps = extent.keyed.grid.steps;
                let is_whole = overlap.from == 0 && skipped == kept_steps;
                let (old, new) = (&kept.annotations, &rest.annotations);
                let Some(annotations) = annotations(old, new, &remarks, is_whole) else {
                    return Ok(None);
                };
                rest.annotations = annotations;
                rest = join(fragment, kept, kept_steps, overlap, rest, meter)?;
            }
            answers.push(rest);
            yield_timer.yield_if_due().await;
        }
        Ok(Some(ResumedAnswer { known, answers, basis }))
    }

    /// Caches an answer, and sends it as a source would.
    fn put(&self, keyed: KeyedFragment, resumed: ResumedAnswer) -> ResumableAnswer {
        let ResumedAnswer { answers, basis, .. } = resumed;
        if is_whole(self.omissions.as_deref()) {
            let (answers, basis) = (answers.clone(), basis.clone());
            self.lru.put(CachedExtent { keyed, answers, basis, sourced: None });
        }
        let messages = answers.into_iter().flat_map(SourceAnswer::into_messages);
        ResumableAnswer { messages: futures::stream::iter(messages.map(Ok)).boxed(), basis }
    }

    /// Passes the messages of `answer` on, and caches them once they are complete.
    fn keep(
        &self,
        keyed: KeyedFragment,
        answer: ResumableAnswer,
        partitions: usize,
    ) -> ResumableAnswer {
        let ResumableAnswer { messages, basis } = answer;
        let (lru, kept_basis) = (Arc::clone(&self.lru), basis.clone());
        let omissions = self.omissions.clone();
        let mut keeping = Some((keyed, self.collector(partitions)));
        let messages = messages.map(move |mut message| {
            if let Some((keyed, mut collector)) = keeping.take()
                && let Ok(message) = &mut message
                && collector.add(message)
                && is_whole(omissions.as_deref())
            {
                if collector.is_complete() {
                    let (answers, basis) = (collector.into_answers(), kept_basis.clone());
                    lru.put(CachedExtent { keyed, answers, basis, sourced: None });
                } else {
                    keeping = Some((keyed, collector));
                }
            }
            message
        });
        ResumableAnswer { messages: messages.boxed(), basis }
    }

    fn collector(&self, partitions: usize) -> AnswerCollector {
        AnswerCollector::new(partitions, self.lru.extent_bytes_max())
    }

    fn note(&self, cache_use: &CacheUse, known: usize, steps: usize) {
        let outcome = match known {
            0 => CacheOutcome::Miss,
            _ if known == steps => CacheOutcome::Hit,
            _ => CacheOutcome::Partial,
        };
        self.metrics.count_cached(outcome);
        cache_use.add(known, steps);
    }
}

fn is_whole(omissions: Option<&Omissions>) -> bool {
    omissions.is_none_or(|omissions| omissions.warning().is_none())
}

/// Whether an answer to `fragment` may be continued later. With statistics it may not: they count what was read for
/// each step.
fn is_worth_keeping(fragment: &Fragment) -> bool {
    !fragment.grid.is_instant()
        && !matches!(fragment.window, Window::Samples { .. })
        && fragment.reads_samples
        && fragment.counted.is_none()
}

#[cfg(test)]
mod tests;
