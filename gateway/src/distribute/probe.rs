//! Asks a partition whether a series is being stored, with a [probe](Destination::PROBE_MS).
//!
//! A probe is an append, because a gateway's certificate does not permit reads. It bypasses the rate limits and metrics of writes.

use cluster::{Destination, FrameBuilder, FrameRef, RejectReason};
use model::shard::position_of;
use model::{Labels, TenantId, TimestampMs};

use super::Distributor;

impl Distributor {
    /// Whether a series has a sample at or after `since_ms`. `None` if its partition cannot tell.
    pub(crate) async fn probe(
        &self,
        tenant: &TenantId,
        labels: &Labels,
        since_ms: TimestampMs,
    ) -> Option<bool> {
        let routes = self.client.routes().current();
        let owner = routes.regions.owner(position_of(tenant, labels.iter()));
        let partition = routes.partitions.iter().find(|it| it.id == owner)?;
        let to = Destination {
            covered_ms: Some(since_ms),
            round_ms: Some(0),
            ..routes.destination(partition)
        };
        let mut frame = FrameBuilder::default();
        frame.start(tenant);
        let series = FrameRef::New(frame.add_series(labels.encoded()));
        frame.push(series, Destination::PROBE_MS, 0.0);
        let ack = self.client.append(to, frame.finish()).await.ok()?;
        let is_missing = ack.rejected.iter().any(|(reason, _)| *reason == RejectReason::TooOld);
        (is_missing || ack.duplicates > 0).then_some(!is_missing)
    }
}
