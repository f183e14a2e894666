//! Reads one member of an origin: rewrites the request, applies the failure policy, and adds the member's labels.

use std::sync::Arc;

use async_trait::async_trait;
use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId};
use futures::future::FutureExt;
use futures::stream::{self, StreamExt, TryStreamExt};
use model::{Failure, Labels, Matcher, TimeRange};
use promql::fragment::Fragment;
use promql::roster::Roster;
use sources::varve::VarveClient;
use sources::{
    Endpoint, FetchedSeries, SampleRequest, Source, SourceApi, SourceError, SourceSelection,
    SourceType,
};

use super::origins::{GlobalFragment, SeriesOrigin, spawn};
use super::{Member, SourceView};
use crate::federation::external_labels::ExternalLabels;
use crate::federation::merged::{
    EndpointSamples, FragmentReader, InputReader, LocalReader, MergeInput, SampleReader,
    coarsest_tier,
};

/// A member, and the origin that it belongs to.
#[derive(Clone, Copy)]
pub(super) struct MemberReader<'a> {
    pub(super) origin: &'a SeriesOrigin,
    pub(super) member: &'a Member,
}

impl<'a> MemberReader<'a> {
    pub(super) fn into_input(self) -> MergeInput<'a> {
        let Member { source, replica_labels, until_ms, .. } = self.member;
        let reader = match source.as_ref().map(|source| source.kind) {
            None | Some(SourceType::Varve) => InputReader::Cluster(Box::new(self)),
            Some(_) => InputReader::Samples(Box::new(self)),
        };
        MergeInput { reader, replica_labels: replica_labels.clone(), until_ms: *until_ms }
    }

    /// Sends a rewritten `fragment` to a `varve` source. `None` if the request continues without it.
    pub(super) async fn push_down(
        self,
        source: &Arc<Source>,
        fragment: &Fragment,
    ) -> Result<Option<FragmentStream>, Failure> {
        let GlobalFragment { view, limiter, .. } = &*self.origin.global;
        let mut options = view.serve_options(self.member);
        options.uses_cache = limiter.cache_use().is_some();
        // The merge needs the replica labels, and removes them itself.
        if !self.origin.is_direct() && options.replica_labels.take().is_some() {
            options.dedup = false;
        }
        let call =
            VarveClient { source, time_left: view.time_for_call() }.run(fragment, &options).boxed();
        let Some(served) = view.read(self.member, &self.origin.members, call).await? else {
            return Ok(None);
        };
        let mut clusters = self.origin.served.lock();
        if clusters.iter().all(|(_, by)| *by != served.by) {
            clusters.push((Arc::clone(source), served.by));
        }
        Ok(Some(served.value.into_stream(SourceId::Archive)))
    }

    /// The responses of all endpoints that `matchers` do not exclude.
    async fn fetch_all(
        self,
        source: &Source,
        request: SampleRequest<'_>,
    ) -> Result<Vec<EndpointSamples>, SourceError> {
        let (view, selectors) = (&self.origin.global.view, [request.matchers.to_vec()]);
        let selection =
            SourceSelection { api: SourceApi::Series, selectors: &selectors, range: request.range };
        let answered = view
            .call(self.member, &self.origin.members, selection, |endpoint| {
                fetch_endpoint(source, endpoint, request)
            })
            .await?;
        let labeled = answered.into_iter().map(|(endpoint, samples)| {
            let labels = apply(&ExternalLabels::new(endpoint.labels.clone()), samples.labels());
            EndpointSamples { labels: apply(&self.member.labels, &labels), samples }
        });
        Ok(labeled.collect())
    }
}

#[async_trait]
impl FragmentReader for MemberReader<'_> {
    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure> {
        let nothing = || stream::empty().boxed();
        let Some((fragment, labels)) = self.member.fragment(&fragment) else {
            return Ok(nothing());
        };
        let GlobalFragment { cache, limiter, .. } = &*self.origin.global;
        let messages = match &self.member.source {
            Some(source) => self.push_down(source, &fragment).await?.unwrap_or_else(nothing),
            None => LocalReader { cache, limiter }.run(fragment).await?,
        };
        if labels.is_empty() {
            return Ok(messages);
        }
        let labeled = messages.map_ok(move |mut message| {
            if let FragmentMessage::Roster { roster, .. } = &mut message {
                *roster = Roster::shared(apply(&labels, &roster.series));
            }
            message
        });
        Ok(labeled.boxed())
    }
}

#[async_trait]
impl SampleReader for MemberReader<'_> {
    async fn fetch(
        &self,
        fragment: &Fragment,
        range: TimeRange,
    ) -> Result<Vec<EndpointSamples>, Failure> {
        let (view, member) = (&self.origin.global.view, self.member);
        let matchers = member.matchers(&fragment.selector.matchers);
        let (Some(source), Some(matchers)) = (&member.source, &matchers) else { return Ok(vec![]) };
        let (reads_samples, account) = (fragment.reads_samples, &fragment.account);
        let resolution = coarsest_tier(fragment, view.options.resolution);
        let request = SampleRequest { matchers, range, reads_samples, resolution, account };
        let call = self.fetch_all(source, request).boxed();
        let mut responses =
            view.read(member, &self.origin.members, call).await?.unwrap_or_default();
        if !responses.iter().all(|response| member.is_as_advertised(&response.labels)) {
            // This run is discarded. Series that another origin has too could fail it before that.
            view.distrust_advertised();
            return Ok(vec![]);
        }
        if let Some(name) = missing_label(view, member, matchers, &responses) {
            view.inform_of_missing_label(source, name);
        }
        for response in &mut responses {
            view.warn(member, std::mem::take(&mut response.samples.warnings))?;
        }
        Ok(responses)
    }
}

/// A label that `matchers` use, if the server has removed it, or if it is a replica label that no returned series has.
fn missing_label<'a>(
    view: &SourceView,
    member: &Member,
    matchers: &'a [Matcher],
    responses: &'a [EndpointSamples],
) -> Option<&'a str> {
    let removed = responses.iter().find_map(|it| it.samples.missing_label.as_deref());
    if removed.is_some() || responses.is_empty() {
        return removed;
    }
    view.selected_replica_labels(member, matchers).into_iter().find(|name| {
        responses.iter().flat_map(|it| &it.labels).all(|labels| labels.get(name).is_none())
    })
}

/// Fetches in a separate task, so that the responses of one origin are decoded in parallel.
async fn fetch_endpoint(
    source: &Source,
    endpoint: &Endpoint,
    request: SampleRequest<'_>,
) -> Result<FetchedSeries, SourceError> {
    let matchers: Option<Vec<Matcher>> =
        ExternalLabels::new(endpoint.labels.clone()).matchers(request.matchers);
    let Some(matchers) = matchers else { return Ok(FetchedSeries::default()) };
    let shared = source.endpoints()?.iter().find(|it| std::ptr::eq(Arc::as_ptr(it), endpoint));
    let endpoint = Arc::clone(shared.expect("a source calls only its own endpoints"));
    let SampleRequest { range, reads_samples, resolution, .. } = request;
    let account = request.account.clone();
    let fetch = async move {
        let (matchers, account) = (&matchers[..], &account);
        let request = SampleRequest { matchers, range, reads_samples, resolution, account };
        endpoint.fetch_samples(request).await
    };
    spawn(fetch.boxed()).await.map_err(SourceError::Query)?
}

fn apply(labels: &ExternalLabels, series: &[Labels]) -> Vec<Labels> {
    let mut buffer = vec![];
    series.iter().map(|stored| labels.apply(stored, &mut buffer)).collect()
}
