//! What the failure of one store of a source means for a request.
//!
//! A store that is missing for one selector is not called for the others. If it has already answered one, the query runs
//! again, as it does for a whole source ([`super::failures`]).

use std::collections::{BTreeMap, BTreeSet};

use sources::{Endpoint, Responses, SourceCall, SourceError, SourceSelection};

use super::{Member, SourceView};

/// What has happened to the stores of one source, by their URLs.
#[derive(Debug, Default)]
pub(super) struct StoreOutcomes {
    answered: BTreeSet<String>,
    pub(super) missing: BTreeMap<String, SourceError>,
}

impl StoreOutcomes {
    /// Ends a run of the query. Returns whether it has used a store only in part.
    pub(super) fn end_run(&mut self) -> bool {
        std::mem::take(&mut self.answered).iter().any(|url| self.missing.contains_key(url))
    }
}

impl SourceView {
    /// Calls the stores of `member` that `selection` needs, and returns the responses. Pass this future to [`Self::read`].
    ///
    /// # Errors
    /// When a store is missing, unless the request continues with the other stores of the source.
    pub(crate) async fn call<'a, T, F: Future<Output = Result<T, SourceError>>>(
        &self,
        member: &'a Member,
        members: &[Member],
        selection: SourceSelection<'_>,
        request: impl Fn(&'a Endpoint) -> F,
    ) -> Result<Vec<(&'a Endpoint, T)>, SourceError> {
        let Some(source) = member.source.as_deref() else { return Ok(vec![]) };
        let name = &source.name;
        let failed = self.outcomes.lock().stores.get(name).map(|it| it.missing.clone());
        let call = SourceCall {
            merges_replicas: member.has_equivalent_endpoints(&selection.selectors.concat()),
            may_omit: self.may_be_missing(source),
            failed: failed.unwrap_or_default(),
            ..SourceCall::new(selection, self.time_for_call())
        };
        let Responses { answered, replaced, missing } = source.call(&call, request).await?;
        // Another source that is a replica of this one gives a complete result.
        let fails_whole = !call.may_omit
            || source.endpoints()?.len() == 1
            || self.outcomes.lock().has_replica(member, members);
        if let Some((_, error)) = missing.first().filter(|_| fails_whole) {
            return Err(error.clone());
        }
        for (endpoint, error) in replaced {
            self.outcomes.lock().degraded.insert(name.clone());
            self.inform(format!(
                "source {name:?}: {endpoint} failed, and its replica was used: {error}"
            ));
        }
        let mut outcomes = self.outcomes.lock();
        let stores = outcomes.stores.entry(name.clone()).or_default();
        stores.answered.extend(answered.iter().map(|(endpoint, _)| endpoint.to_string()));
        stores.missing.extend(missing.into_iter().map(|(it, error)| (it.to_string(), error)));
        Ok(answered)
    }
}
