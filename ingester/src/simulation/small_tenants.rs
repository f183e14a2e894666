//! Many tenants with few series, by which a large cluster splits, and which show what a lost partition affects.

#![expect(clippy::future_not_send, reason = "a simulation runs on one thread")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::client::{IngesterReader, SeriesRequest};
use cluster::{ClusterClient, FrameBuilder, FrameRef, IngesterClient};
use futures::future::join_all;
use model::{Clock, Failure, Labels, Matcher, PartitionId, TenantId, TimeRange};

use super::clients::connect;
use super::history::History;
use super::site::SimulatedClock;
use super::workload::{TENANT, position, series};

/// Of each tenant.
const SERIES: usize = 24;
/// The metrics that these belong to.
const METRICS: usize = 4;
/// Tenants that are written at the same time.
const WRITTEN_AT_ONCE: usize = 32;
/// Between two attempts.
const RETRY: Duration = Duration::from_millis(100);
/// The writer whose acknowledgements they add to.
const WRITER: usize = 0;
/// The value of every sample.
const VALUE: f64 = 1.0;

/// Writes and reads the series of small tenants.
pub(super) struct SmallTenants {
    client: ClusterClient,
    history: Rc<RefCell<History>>,
}

impl SmallTenants {
    pub(super) async fn connect(peers: &[String], history: Rc<RefCell<History>>) -> Self {
        Self { client: connect(peers).await.0, history }
    }

    /// Writes a sample to each series of `tenants`, and retries until all are acknowledged.
    pub(super) async fn write(&self, tenants: &[TenantId]) {
        for tenants in tenants.chunks(WRITTEN_AT_ONCE) {
            join_all(tenants.iter().map(|tenant| self.write_one(tenant))).await;
        }
    }

    /// Reads the series of `tenant`, and checks that none is missing.
    pub(super) async fn read(&self, tenant: &TenantId) -> Result<(), Failure> {
        let matcher_sets = vec![vec![Matcher::equal(TENANT, tenant.as_str())]];
        let range = TimeRange::ALL;
        let request = SeriesRequest { tenant: tenant.clone(), matcher_sets, range, limit: 0 };
        let found = self.client.series(request).await?.len();
        if found != SERIES {
            self.history.borrow_mut().violate(format!("a read finds {found} series of {tenant}"));
        }
        Ok(())
    }

    /// As [`Self::read`], until it has an answer.
    pub(super) async fn read_with_retries(&self, tenant: &TenantId) {
        while self.read(tenant).await.is_err() {
            tokio::time::sleep(RETRY).await;
        }
    }

    async fn write_one(&self, tenant: &TenantId) {
        let t = SimulatedClock::default().now_ms();
        let labels = |number: usize| {
            let name = format!("metric_{}", number % METRICS);
            series((tenant.as_str(), name.as_str()), ("number", number.to_string().as_str()))
        };
        let all: Vec<Labels> = (0..SERIES).map(labels).collect();
        all.iter().for_each(|labels| self.history.borrow_mut().send(labels, t, VALUE.to_bits()));
        while !self.append(tenant, &all, t).await {
            tokio::time::sleep(RETRY).await;
        }
        all.iter().for_each(|labels| self.history.borrow_mut().ack(WRITER, labels, t));
    }

    /// Returns whether all samples are stored.
    async fn append(&self, tenant: &TenantId, all: &[Labels], t: i64) -> bool {
        let routes = self.client.routes().current();
        let mut builders = BTreeMap::<PartitionId, FrameBuilder>::new();
        for labels in all {
            let owner = routes.regions.owner(position(labels));
            let builder = builders.entry(owner).or_insert_with(|| {
                let mut builder = FrameBuilder::default();
                builder.start(tenant);
                builder
            });
            let series = FrameRef::New(builder.add_series(labels.encoded()));
            builder.push(series, t, VALUE);
        }
        let frames = routes.partitions.iter().filter_map(|route| {
            Some((routes.destination(route), builders.remove(&route.id)?.finish()))
        });
        let frames = frames.collect();
        let outcomes = self.client.append_all(frames).await;
        outcomes.iter().all(|outcome| outcome.as_ref().is_ok_and(|ack| ack.rejected.is_empty()))
    }
}
