//! Ingesters of several tenants, each with series of its own.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use cluster::client::{
    CachedSteps, Cardinality, FamilyMetadata, FragmentStream, IngesterReader,
    LabelCardinalityRequest, SelectedCardinality, SeriesExemplars, SeriesRequest,
};
use model::{Failure, KeyRange, Labels, Matcher, PartitionId, TenantId, Tenants, TimeRange};
use parking_lot::Mutex;
use promql::fragment::Fragment;

use super::MemoryIngesters;

/// Asks for each tenant the ingesters that have nothing else.
#[derive(Debug)]
pub(crate) struct TenantIngesters {
    ingesters: BTreeMap<TenantId, MemoryIngesters>,
    /// Whose series were asked for since the last look.
    asked: Mutex<BTreeSet<String>>,
}

impl TenantIngesters {
    /// They need the same number of partitions.
    pub(crate) fn new<'a>(tenants: impl IntoIterator<Item = (&'a str, MemoryIngesters)>) -> Self {
        let tenant = |(id, ingesters)| (TenantId::new(id).unwrap(), ingesters);
        Self { ingesters: tenants.into_iter().map(tenant).collect(), asked: Mutex::default() }
    }

    /// The ingesters of one tenant.
    pub(crate) fn of(&self, tenant: &TenantId) -> &MemoryIngesters {
        self.asked.lock().insert(tenant.to_string());
        self.ingesters.get(tenant).expect("nobody else is asked")
    }

    /// Whose series were asked for since the last call.
    pub(crate) fn take_asked(&self) -> Vec<String> {
        std::mem::take(&mut *self.asked.lock()).into_iter().collect()
    }
}

#[async_trait]
impl IngesterReader for TenantIngesters {
    fn partitions(&self, keys: &[KeyRange]) -> Vec<PartitionId> {
        self.ingesters.values().next().expect("there is a tenant").partitions(keys)
    }

    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure> {
        self.of(&fragment.tenant).run(fragment).await
    }

    async fn run_since(
        &self,
        fragment: Fragment,
        known: Vec<CachedSteps>,
    ) -> Result<FragmentStream, Failure> {
        self.of(&fragment.tenant).run_since(fragment, known).await
    }

    async fn series(&self, request: SeriesRequest) -> Result<Vec<Labels>, Failure> {
        self.of(&request.tenant).series(request).await
    }

    async fn label_names(&self, request: SeriesRequest) -> Result<Vec<String>, Failure> {
        self.of(&request.tenant).label_names(request).await
    }

    async fn label_values(
        &self,
        name: &str,
        request: SeriesRequest,
    ) -> Result<Vec<String>, Failure> {
        self.of(&request.tenant).label_values(name, request).await
    }

    async fn metadata(
        &self,
        tenant: &TenantId,
        family: Option<&str>,
    ) -> Result<Vec<FamilyMetadata>, Failure> {
        self.of(tenant).metadata(tenant, family).await
    }

    async fn exemplars(
        &self,
        tenant: &TenantId,
        matcher_sets: Vec<Vec<Matcher>>,
        range: TimeRange,
    ) -> Result<Vec<SeriesExemplars>, Failure> {
        self.of(tenant).exemplars(tenant, matcher_sets, range).await
    }

    async fn cardinality(&self, tenants: &Tenants, top: usize) -> Result<Cardinality, Failure> {
        let mut all = Cardinality::default();
        for tenant in tenants.ids() {
            let found = self.of(tenant).cardinality(&tenant.clone().into(), top).await?;
            all.series += found.series;
        }
        Ok(all)
    }

    async fn label_cardinality(
        &self,
        request: LabelCardinalityRequest,
    ) -> Result<SelectedCardinality, Failure> {
        self.of(&request.series.tenant).label_cardinality(request).await
    }
}
