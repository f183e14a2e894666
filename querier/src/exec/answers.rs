//! The answers to one fragment: one of each tenant that it asks, which is mostly one.
//!
//! Their sources are numbered one after the other, tenant by tenant. So to whoever binds and reads them, further
//! tenants are further partitions.

use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::future::try_join_all;
use model::{Failure, Tenants};
use promql::fragment::Fragment;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster, labels_bytes};

use super::limiter::QueryLimiter;
use super::remote::OpenFragment;
use crate::cache::Cache;
use crate::metrics::QuerierMetrics;
use crate::tenant_federation::{FederatedTenant, TenantFragment};

/// A running fragment of which all rosters have arrived.
pub(crate) struct FragmentAnswers {
    answers: Vec<TenantAnswer>,
    /// The one that is being read.
    current: usize,
    /// How many sources came before it.
    passed: usize,
}

/// What the sources of one tenant send.
struct TenantAnswer {
    tenant: FederatedTenant,
    /// Whether its series get the tenant's label.
    is_labeled: bool,
    open: OpenFragment,
}

impl FragmentAnswers {
    /// Sends `fragment` to those of `tenants` that its matchers choose, and waits for the rosters.
    ///
    /// # Errors
    /// When a partition cannot be read, or the query may not go on.
    pub(crate) async fn open(
        cache: &Cache,
        fragment: &Fragment,
        tenants: &Tenants,
        limiter: &Arc<QueryLimiter>,
        metrics: &Arc<QuerierMetrics>,
    ) -> Result<Self, Failure> {
        let asked = FederatedTenant::all(tenants).filter_map(|tenant| {
            let TenantFragment { fragment, is_labeled } = tenant.fragment(fragment)?;
            let (limiter, metrics) = (Arc::clone(limiter), Arc::clone(metrics));
            Some(async move {
                let shown = (!tenant.is_alone()).then(|| tenant.id().clone());
                let open = OpenFragment::open(cache, fragment, shown, limiter, metrics).await?;
                Ok::<_, Failure>(TenantAnswer { tenant, is_labeled, open })
            })
        });
        Ok(Self { answers: try_join_all(asked).await?, current: 0, passed: 0 })
    }

    /// How many series, or groups, there are in all rosters.
    pub(crate) fn series(&self) -> usize {
        let rosters = self.answers.iter().flat_map(|answer| answer.open.rosters());
        rosters.map(|roster| roster.len()).sum()
    }

    /// The rosters, in the order of the sources. Labels that are made for them stay charged, as the others do.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) fn rosters(&self, limiter: &QueryLimiter) -> Result<Vec<SharedRoster>, OpError> {
        let (mut rosters, mut meter) = (vec![], Meter::new(limiter));
        for answer in &self.answers {
            for roster in answer.open.rosters() {
                rosters.push(answer.shown(roster, &mut meter)?);
            }
        }
        meter.finish()?;
        Ok(rosters)
    }

    /// The next tile and the number of its source.
    ///
    /// # Errors
    /// When a partition cannot be read, or a limit is exceeded.
    pub(crate) async fn next(&mut self) -> Result<Option<(usize, RecordBatch)>, Failure> {
        while let Some(answer) = self.answers.get_mut(self.current) {
            if let Some((source, tile)) = answer.open.next().await? {
                return Ok(Some((self.passed + source, tile)));
            }
            self.passed += answer.open.sources();
            self.current += 1;
        }
        Ok(None)
    }

    /// What the tenants send, one after the other.
    pub(super) fn into_open(self) -> Vec<OpenFragment> {
        self.answers.into_iter().map(|answer| answer.open).collect()
    }
}

impl TenantAnswer {
    /// The series as the query sees them.
    fn shown(&self, roster: &SharedRoster, meter: &mut Meter<'_>) -> Result<SharedRoster, OpError> {
        if self.tenant.is_alone() {
            return Ok(SharedRoster::clone(roster));
        }
        let mut buffer = vec![];
        let series = roster.series.iter().map(|stored| {
            let labels = self.tenant.labels(stored, self.is_labeled, &mut buffer);
            meter.series(labels_bytes(&labels))?;
            Ok(labels)
        });
        Ok(Roster::shared(series.collect::<Result<_, OpError>>()?))
    }
}
