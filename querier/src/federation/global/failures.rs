//! What the failure of a source means for a request: an error, a warning, or an info if a replica takes its place.
//!
//! A source can fail after it has answered another selector of the same query. `errors / requests` would then be wrong, not
//! just incomplete, so the engine repeats the query without that source.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::time::Duration;

use model::Failure;
use sources::{Source, SourceError, SourceType};
use tokio::time::{Instant, timeout};

use super::stores::StoreOutcomes;
use super::{Member, SourceScope, SourceView};
use crate::query::failure::is_out_of_memory;

/// The most warnings, and infos, that are passed on from sources. Missing sources are always named.
const NOTES_MAX: usize = 50;

/// What has happened to the sources of one request, by name.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    answered: BTreeSet<String>,
    failed: BTreeMap<String, SourceError>,
    /// Those that have failed, and that no replica has replaced.
    missing: BTreeSet<String>,
    pub(super) stores: BTreeMap<String, StoreOutcomes>,
    /// Sources whose results have caused a warning or an info, and are therefore not cached.
    pub(super) degraded: BTreeSet<String>,
    /// Those of which the current run has used cached steps.
    cached: BTreeSet<String>,
    warnings: BTreeSet<String>,
    infos: BTreeSet<String>,
    plan_warnings: BTreeSet<String>,
    /// Whether a response has contradicted advertised labels.
    distrusts_advertised: bool,
    /// Whether that happened in the current run.
    is_run_invalid: bool,
}

impl Outcomes {
    /// Whether the request continues without the source `name`, or without one of its stores.
    fn omits(&self, name: &str) -> bool {
        self.missing.contains(name)
            || self.stores.get(name).is_some_and(|it| !it.missing.is_empty())
    }

    /// Whether one of `members` is a replica of `member`, and has not failed.
    pub(super) fn has_replica(&self, member: &Member, members: &[Member]) -> bool {
        let mut replicas = members.iter().filter(|other| other.is_replica_of(member));
        replicas.any(|it| it.source.as_ref().is_none_or(|it| !self.failed.contains_key(&it.name)))
    }
}

impl SourceView {
    /// Awaits a `call` to `member`, which is read together with `members`. `None` if the request continues without it.
    ///
    /// # Errors
    /// When the source fails and may not be missing, or the query exceeds a limit.
    pub(crate) async fn read<T>(
        &self,
        member: &Member,
        members: &[Member],
        call: impl Future<Output = Result<T, SourceError>> + Send,
    ) -> Result<Option<T>, Failure> {
        let Some(source) = &member.source else {
            return call.await.map(Some).map_err(|error| error.into_failure("local"));
        };
        let earlier = self.outcomes.lock().failed.get(&source.name).cloned();
        let limit = self.time_for_call();
        let response = match earlier {
            Some(error) => Err(error),
            None => timeout(limit, call).await.unwrap_or(Err(SourceError::Timeout(limit))),
        };
        match response {
            Ok(response) => {
                self.outcomes.lock().answered.insert(source.name.clone());
                Ok(Some(response))
            }
            Err(error) if error.is_source_fault() && self.omit(source, member, members, &error) => {
                Ok(None)
            }
            // The call has released its memory, so the query may fit without this source.
            Err(error)
                if is_too_large(&error)
                    && self.may_be_missing(source)
                    && self.omit(source, member, members, &error) =>
            {
                Ok(None)
            }
            Err(error) => Err(self.failure(source, error)),
        }
    }

    /// Passes on the warnings in a response of `member`.
    ///
    /// # Errors
    /// For a rule by default, or with `partial_response=false`, because a warning can mean that series are missing.
    pub(crate) fn warn(&self, member: &Member, warnings: Vec<String>) -> Result<(), Failure> {
        let name = member.source.as_ref().map_or("local", |source| &source.name);
        let is_stock = member.source.as_ref().is_some_and(|source| source.stock.is_some());
        let by_default = self.options.scope != SourceScope::Rules;
        let is_strict = !(self.options.partial_response.unwrap_or(by_default) || is_stock);
        let mut outcomes = self.outcomes.lock();
        for (i, warning) in warnings.into_iter().enumerate() {
            if is_strict {
                let text = format!("its response may be incomplete: {warning}");
                return Err(SourceError::Unavailable(text).into_failure(name));
            }
            outcomes.degraded.insert(name.to_owned());
            // The first one may be all that says that the source is incomplete.
            if i == 0 || outcomes.warnings.len() < NOTES_MAX {
                outcomes.warnings.insert(format!("source {name:?}: {warning}"));
            }
        }
        Ok(())
    }

    /// Adds a warning that continues the words "the parameter".
    pub(super) fn warn_of_parameter(&self, text: &str) {
        self.outcomes.lock().warnings.insert(format!("the parameter {text}"));
    }

    /// Adds an info to the response.
    pub(crate) fn inform(&self, text: String) {
        let infos = &mut self.outcomes.lock().infos;
        if infos.len() < NOTES_MAX {
            infos.insert(text);
        }
    }

    /// Reports that a `query_api` source does not return the label `name`, which a selector uses. This is an info, because
    /// a warning would fail rules, both here and in a cluster that has this one as a source.
    pub(super) fn inform_of_missing_label(&self, source: &Source, name: &str) {
        if source.kind != SourceType::QueryApi {
            return;
        }
        // The result cache would lose the info.
        self.outcomes.lock().degraded.insert(source.name.clone());
        self.inform(format!(
            "source {:?} did not return the label {name:?}, so matchers on it may omit series or have no effect; the query \
             API of Prometheus or Thanos Query does not return replica labels, so remove the matcher, or use a source of \
             type remote_read or thanos_store",
            source.name
        ));
    }

    /// Adds a warning that only the explanation of the query shows.
    pub(super) fn warn_in_plan(&self, text: String) {
        let warnings = &mut self.outcomes.lock().plan_warnings;
        if warnings.len() < NOTES_MAX {
            warnings.insert(text);
        }
    }

    /// The warnings for an explanation.
    pub(crate) fn plan_warnings(&self) -> Vec<String> {
        let mut warnings = self.warnings();
        warnings.extend(self.outcomes.lock().plan_warnings.iter().cloned());
        warnings
    }

    /// Whether advertised labels may separate members.
    pub(super) fn trusts_advertised(&self) -> bool {
        !self.outcomes.lock().distrusts_advertised
    }

    /// Makes the query run again, without advertised labels.
    pub(super) fn distrust_advertised(&self) {
        let mut outcomes = self.outcomes.lock();
        outcomes.distrusts_advertised = true;
        outcomes.is_run_invalid = true;
    }

    /// The warnings for the response.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let outcomes = self.outcomes.lock();
        let missing = outcomes.failed.iter().filter(|(name, _)| outcomes.missing.contains(*name));
        let stores = outcomes.stores.iter().filter(|(name, _)| !outcomes.missing.contains(*name));
        let stores = stores.flat_map(|(name, it)| it.missing.values().map(move |it| (name, it)));
        let missing = missing.chain(stores).map(|(name, error)| {
            format!("partial response: series of source {name:?} are missing: {error}")
        });
        missing.chain(outcomes.warnings.iter().cloned()).collect()
    }

    /// The infos for the response.
    pub(crate) fn infos(&self) -> Vec<String> {
        let outcomes = self.outcomes.lock();
        let replaced = outcomes.failed.iter().filter(|(name, _)| !outcomes.missing.contains(*name));
        let replaced = replaced.map(|(name, error)| {
            format!("source {name:?} failed, and its replica was used: {error}")
        });
        replaced.chain(outcomes.infos.iter().cloned()).collect()
    }

    /// Ends a run of the query. Returns whether it has used a source or a store only in part, and has to be repeated.
    pub(crate) fn discard_incomplete(&self) -> bool {
        let mut outcomes = self.outcomes.lock();
        let answered = std::mem::take(&mut outcomes.answered);
        let mut is_invalid = std::mem::take(&mut outcomes.is_run_invalid);
        let cached = std::mem::take(&mut outcomes.cached);
        is_invalid |= cached.iter().any(|name| outcomes.omits(name));
        for stores in outcomes.stores.values_mut() {
            is_invalid |= stores.end_run();
        }
        is_invalid || !answered.is_disjoint(&outcomes.missing)
    }

    /// Records that cached steps of `members` are used. The query runs again if it omits one of their stores.
    pub(super) fn note_cached(&self, members: &[Member]) {
        self.outcomes.lock().cached.extend(source_names(members).cloned());
    }

    /// Whether the request continues without a store of `members`.
    pub(super) fn omits_any(&self, members: &[Member]) -> bool {
        let outcomes = self.outcomes.lock();
        source_names(members).any(|name| outcomes.omits(name))
    }

    /// Whether all calls to `members` so far have returned all replicas, without a warning.
    pub(super) fn is_complete(&self, members: &[Member]) -> bool {
        let outcomes = self.outcomes.lock();
        let is_affected = |name: &String| {
            outcomes.omits(name)
                || outcomes.failed.contains_key(name)
                || outcomes.degraded.contains(name)
        };
        !outcomes.is_run_invalid && !source_names(members).any(is_affected)
    }

    /// Leaves a quarter of the remaining time for a response without the source.
    pub(super) fn time_for_call(&self) -> Duration {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        Duration::from_millis(u64::try_from(remaining.as_millis() * 3 / 4).unwrap_or(u64::MAX))
    }

    /// Records a failure, and returns whether the request continues. The last replica that fails decides for all of them.
    fn omit(
        &self,
        source: &Source,
        member: &Member,
        members: &[Member],
        error: &SourceError,
    ) -> bool {
        let mut outcomes = self.outcomes.lock();
        outcomes.failed.entry(source.name.clone()).or_insert_with(|| error.clone());
        if outcomes.has_replica(member, members) {
            return true;
        }
        let replicas = members.iter().filter(|other| other.is_replica_of(member));
        let missing: Vec<&Source> =
            replicas.filter_map(|other| other.source.as_deref()).chain(once(source)).collect();
        outcomes.missing.extend(missing.iter().map(|source| source.name.clone()));
        missing.into_iter().all(|source| self.may_be_missing(source))
    }

    /// Thanos Ruler relies on `partial_response=false`, so that overrides `optional`. Users may not know that their client sends it.
    fn failure(&self, source: &Source, error: SourceError) -> Failure {
        let is_overridden = source.is_optional && self.options.partial_response == Some(false);
        if !(is_overridden && error.is_source_fault()) {
            return error.into_failure(&source.name);
        }
        let text = format!(
            "{error}; the source is optional, but the request has partial_response=false; \
             remove that parameter to get a warning instead"
        );
        SourceError::Unavailable(text).into_failure(&source.name)
    }

    pub(super) fn may_be_missing(&self, source: &Source) -> bool {
        let by_default = source.is_optional && self.options.scope != SourceScope::Rules;
        // As in Prometheus, `remote_read` never fails a query.
        self.options.partial_response.unwrap_or(by_default) || source.stock.is_some()
    }
}

fn source_names(members: &[Member]) -> impl Iterator<Item = &String> {
    members.iter().filter_map(|member| member.source.as_ref()).map(|source| &source.name)
}

/// Whether the response did not fit into the memory that the query had left.
fn is_too_large(error: &SourceError) -> bool {
    matches!(error, SourceError::Query(failure) if is_out_of_memory(failure))
}
