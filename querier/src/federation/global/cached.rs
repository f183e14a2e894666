//! Reads an origin through the result cache ([`crate::storage::cache::sourced`]), so its sources are asked only for new steps.
//!
//! Rules do not use it. Neither does a `varve` source that computes its own result: it has a cache that is never stale.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use model::Failure;
use promql::fragment::{Edges, Fragment};
use sources::varve::ServedBy;

use super::origins::{GlobalFragment, SeriesOrigin};
use super::{Member, SourceOptions, SourceScope};
use crate::federation::merged::{MARGIN_MS, MergeInput, MergedAnswer};
use crate::storage::archive::without_names;
use crate::storage::cache::sourced::CachedOrigin;

impl SeriesOrigin {
    /// Runs the fragment over `inputs`, which are the members.
    pub(super) async fn merge(&self, inputs: &[MergeInput<'_>]) -> Result<MergedAnswer, Failure> {
        let GlobalFragment { view, cache, fragment, limiter, .. } = &*self.global;
        let lookup = match limiter.cache_use().zip(self.cached_origin()) {
            Some((cache_use, origin)) => cache.look_up(fragment, origin, cache_use).await?,
            None => None,
        };
        let Some(mut lookup) = lookup else {
            return Box::pin(view.merger.open(inputs, fragment)).await;
        };
        if lookup.known() > 0 {
            view.note_cached(&self.members);
        }
        let mut parts = vec![];
        if let Some(rest) = lookup.rest() {
            let answer = Box::pin(view.merger.open(inputs, &rest)).await?;
            if lookup.known() == 0 && answer.direct.is_some() {
                // No source has these series. The cluster streams its result, and has its own cache.
                return Ok(restored(answer, fragment));
            }
            parts = Box::pin(answer.into_streams(inputs)).await?;
        }
        self.exchange_served(lookup.served());
        let stream = lookup.finish(parts, view.is_complete(&self.members)).await?;
        Ok(MergedAnswer { direct: None, streams: vec![stream] })
    }

    /// `None` if the result is not cached.
    fn cached_origin(&self) -> Option<CachedOrigin> {
        let GlobalFragment { view, cache, fragment, .. } = &*self.global;
        let is_cached = view.options.scope == SourceScope::All
            && self.members.iter().any(|member| member.source.is_some())
            && cache.has_settled_steps(fragment)
            // A source that this request omits must be absent from all its selectors.
            && !view.omits_any(&self.members);
        if !is_cached {
            return None;
        }
        let options = SourceOptions { partial_response: None, ..view.options.clone() };
        let (mut key, mut endpoints) = (vec![format!("{options:?}")], vec![]);
        for member in &self.members {
            key.push(member.cache_key());
            let Some(source) = &member.source else { continue };
            // A reload or discovery replaces an endpoint if its URL, labels, tenant or credentials change.
            let own: Vec<_> = source.endpoints().ok()?.iter().map(Arc::downgrade).collect();
            key.push(format!("{:?}", own.iter().map(Weak::as_ptr).collect::<Vec<_>>()));
            endpoints.extend(own);
        }
        let local = self.members.iter().find(|member| member.source.is_none());
        let local = local.and_then(|member| with_margin(member, fragment));
        Some(CachedOrigin { key: key.join("\n"), endpoints, local })
    }

    /// Keeps the clusters that have responded with the cached steps, so a cluster that is read twice is still detected.
    fn exchange_served(&self, cached: &mut BTreeMap<String, ServedBy>) {
        let mut served = self.served.lock();
        cached.extend(served.drain(..).map(|(source, by)| (source.name.clone(), by)));
        for source in self.members.iter().filter_map(|member| member.source.as_ref()) {
            served.extend(cached.get(&source.name).map(|by| (Arc::clone(source), by.clone())));
        }
    }
}

/// The result for `asked`, from that for the same fragment with metric names.
fn restored(answer: MergedAnswer, asked: &Fragment) -> MergedAnswer {
    let MergedAnswer { direct, streams } = answer;
    MergedAnswer {
        direct: direct.map(|direct| Fragment { selector: direct.selector, ..asked.clone() }),
        streams: streams.into_iter().map(|stream| without_names(asked, stream)).collect(),
    }
}

/// The fragment for this cluster, with windows that include the neighboring samples that deduplication reads.
fn with_margin(local: &Member, asked: &Fragment) -> Option<Fragment> {
    let (mut fragment, _) = local.fragment(asked)?;
    let lookback_ms = fragment.selector.edges.before_ms().saturating_add(MARGIN_MS);
    fragment.selector.edges = Edges::Smoothed { lookback_ms };
    Some(fragment)
}
