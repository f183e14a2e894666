//! Opens the origins of one fragment in parallel.
//!
//! Each origin with a source runs in a DataFusion task, which is aborted when another origin fails or the query is dropped.
//! A source's whole response has arrived before its roster is used, so it cannot fail once the plan runs.

use std::sync::Arc;

use cluster::client::FragmentStream;
use datafusion::common::runtime::SpawnedTask;
use futures::future::{BoxFuture, FutureExt, try_join_all};
use model::{Failure, TenantId};
use parking_lot::Mutex;
use promql::fragment::Fragment;
use sources::Source;
use sources::varve::{ServedBy, check_distinct};
use tracing::Instrument;

use super::member::{add_advertised, disjoint_groups, overlap_warning};
use super::readers::MemberReader;
use super::{Member, SourceView};
use crate::federation::external_labels::ExternalLabels;
use crate::federation::merged::MergedAnswer;
use crate::metrics::QuerierMetrics;
use crate::query::limiter::{QueryLimiter, canceled};
use crate::storage::cache::Cache;
use crate::storage::open_fragment::OpenFragment;

/// A fragment of one tenant, over this cluster and its sources.
pub(crate) struct GlobalFragment {
    pub(crate) view: Arc<SourceView>,
    pub(crate) cache: Arc<Cache>,
    pub(crate) fragment: Fragment,
    /// The tenant for traces, if the query asks several.
    pub(crate) shown: Option<TenantId>,
    pub(crate) limiter: Arc<QueryLimiter>,
    pub(crate) metrics: Arc<QuerierMetrics>,
}

/// Members whose series are disjoint from those of all others.
pub(super) struct SeriesOrigin {
    pub(super) global: Arc<GlobalFragment>,
    pub(super) members: Vec<Member>,
    /// The clusters that have answered, each once.
    pub(super) served: Mutex<Vec<(Arc<Source>, ServedBy)>>,
}

/// What one origin sends for one tenant.
pub(crate) struct OriginAnswer {
    /// Applied to its rosters in this order.
    pub(crate) labels: Vec<ExternalLabels>,
    pub(crate) open: OpenFragment,
}

impl GlobalFragment {
    /// Waits for the rosters of all origins. Boxed, so that queries without sources do not pay for its size.
    pub(crate) fn open(self) -> BoxFuture<'static, Result<Vec<OriginAnswer>, Failure>> {
        Arc::new(self).open_origins().boxed()
    }

    async fn open_origins(self: Arc<Self>) -> Result<Vec<OriginAnswer>, Failure> {
        let sets = std::slice::from_ref(&self.fragment.selector.matchers);
        let mut members =
            self.view.members(&self.fragment.tenant, sets, self.fragment.needs()).await;
        if members.len() > 1 && self.view.trusts_advertised() {
            add_advertised(&mut members);
        }
        let (mut origins, mut opening) = (vec![], vec![]);
        for members in disjoint_groups(members) {
            if self.limiter.recorder().is_some()
                && let Some(warning) = overlap_warning(&members)
            {
                self.view.warn_in_plan(warning);
            }
            let is_local = members.iter().all(|member| member.source.is_none());
            let global = Arc::clone(&self);
            let origin = Arc::new(SeriesOrigin { global, members, served: Mutex::default() });
            let open = Arc::clone(&origin).open().boxed();
            opening.push(if is_local { open } else { spawn(open).map(Result::flatten).boxed() });
            origins.push(origin);
        }
        // A new task waits for this thread, which a short local fragment would occupy before any request is sent.
        if opening.len() > 1 {
            tokio::task::yield_now().await;
        }
        let answers = try_join_all(opening).await?;
        let served: Vec<_> = origins.iter().flat_map(|it| it.served.lock().clone()).collect();
        check_distinct(served.iter().map(|(source, by)| (&**source, by)))?;
        Ok(answers.into_iter().flatten().collect())
    }
}

impl SeriesOrigin {
    /// Whether one member computes the whole fragment.
    pub(super) fn is_direct(&self) -> bool {
        matches!(&self.members[..], [member] if member.runs_fragments())
    }

    async fn open(self: Arc<Self>) -> Result<Vec<OriginAnswer>, Failure> {
        let fragment = &self.global.fragment;
        if self.is_direct() {
            return Ok(self.open_direct(&self.members[0], fragment).await?.into_iter().collect());
        }
        let inputs: Vec<_> = self
            .members
            .iter()
            .map(|member| MemberReader { origin: &self, member }.into_input())
            .collect();
        let MergedAnswer { direct, streams } = Box::pin(self.merge(&inputs)).await?;
        let mut answers = vec![];
        let current = self.members.iter().find(|member| member.until_ms.is_none());
        if let Some((member, fragment)) = current.zip(direct) {
            answers.extend(self.open_direct(member, &fragment).await?);
        }
        let names = self.members.iter().map(Member::to_string).collect::<Vec<_>>().join(" + ");
        let parts = streams.len();
        for (i, stream) in streams.into_iter().enumerate() {
            let part = if parts > 1 { format!(" #{i}") } else { String::new() };
            let open = self.receive(stream, format!("samples of {names}{part}")).await?;
            answers.push(OriginAnswer { labels: vec![], open });
        }
        Ok(answers)
    }

    /// Sends `asked` to a cluster. `None` if that is excluded, or missing.
    async fn open_direct(
        &self,
        member: &Member,
        asked: &Fragment,
    ) -> Result<Option<OriginAnswer>, Failure> {
        let Some((fragment, labels)) = member.fragment(asked) else { return Ok(None) };
        let open = if let Some(source) = &member.source {
            let reader = MemberReader { origin: self, member };
            let Some(stream) = reader.push_down(source, &fragment).await? else { return Ok(None) };
            self.receive(stream, member.to_string()).await?
        } else {
            let GlobalFragment { cache, shown, limiter, metrics, .. } = &*self.global;
            let (limiter, metrics) = (Arc::clone(limiter), Arc::clone(metrics));
            OpenFragment::open(cache, fragment, shown.clone(), limiter, metrics).await?
        };
        Ok(Some(OriginAnswer { labels: vec![labels.without(&member.replica_labels)], open }))
    }

    async fn receive(&self, stream: FragmentStream, name: String) -> Result<OpenFragment, Failure> {
        let GlobalFragment { shown, limiter, metrics, .. } = &*self.global;
        let (limiter, metrics) = (Arc::clone(limiter), Arc::clone(metrics));
        OpenFragment::of_origin(stream, name, shown.clone(), limiter, metrics).await
    }
}

/// Starts `work` in a task, which is aborted when the returned future is dropped.
pub(super) fn spawn<T: Send + 'static>(
    work: BoxFuture<'static, T>,
) -> impl Future<Output = Result<T, Failure>> + Send {
    SpawnedTask::spawn(work.in_current_span())
        .join_unwind()
        .map(|joined| joined.map_err(|_| canceled().failure))
}
