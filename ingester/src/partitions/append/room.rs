//! Which of a frame's new series there is room for: in the node's memory, and under the tenant's limits.
//!
//! Series that are on their way at that moment are not counted yet, so many that come at once may go beyond a limit
//! by as many. What alerts depend on may use a [reserve](super::reserve) beyond the limits.

use chassis::limits::LimitsWatch;
use chassis::problems::RefusedSeries;
use cluster::{FrameView, RoutingTableWatch};
use head::{Head, ReachedLimit, SeriesLimits};
use model::failure::FailureCause;
use model::{Failure, FailureKind, PartitionId, Region, TenantId, TimestampMs};
use proto::raft::MemoryPressure;

use super::portions::{Portions, Remainder, key_ranges};
use super::reserve::{SeriesReserve, Writer};
use super::totals::{TenantTotals, region_of, slot_share};
use crate::gate::{Gate, Shortage};

/// What decides whether there is room.
#[derive(Debug)]
pub(super) struct Room<'a> {
    /// Whether the node has memory for new series.
    pub(super) gate: &'a Gate,
    /// How many series each tenant may have, in all partitions.
    pub(super) limits: &'a LimitsWatch,
    /// Who owns which slots: each partition has as much of a metric's series as it has of them.
    pub(super) routes: &'a RoutingTableWatch,
    /// The series of the tenants that other key ranges have, too.
    pub(super) totals: &'a TenantTotals,
    /// Divides the remainder of their limits.
    pub(super) portions: &'a Portions,
    /// Records whose series did not fit.
    pub(super) refused: &'a RefusedSeries,
    /// The series that were admitted beyond a limit.
    pub(super) reserve: &'a SeriesReserve,
    /// As in [`cluster::Destination`].
    pub(super) uses_reserve: bool,
}

/// Why there is no room for a new series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoRoom {
    /// In the node's memory.
    #[error(transparent)]
    Memory(#[from] Shortage),
    /// In the memory of a follower's node.
    #[error(
        "another node with a replica of the partition has no memory for new series (`varve cluster status` names it; see \
         /docs/operations/reduce.md#stop-a-cardinality-explosion)"
    )]
    FollowerMemory,
    /// Not before a split has made room.
    #[error("new series are accepted again once a split has made room in memory")]
    Deferred,
    /// Not before the partition has a larger portion of its tenant's limit.
    #[error(
        "new series are accepted again in a few seconds, once the tenant's series are counted for its limit"
    )]
    Uncounted,
    /// Among the series of its tenant.
    #[error(
        "the tenant may have {series_max} series (--limits.series-max, or max_global_series_per_user in --limits.file)"
    )]
    Tenant { series_max: usize },
    /// Among those of its metric.
    #[error(
        "a metric may have {series_max} series (max_global_series_per_metric in --limits.file)"
    )]
    Metric { series_max: usize },
}

impl NoRoom {
    /// Whether the sender should retry the series.
    pub(super) const fn is_temporary(self) -> bool {
        matches!(self, Self::Deferred | Self::Uncounted)
    }
}

impl Room<'_> {
    /// Why new series of a frame do not fit, in its order; `None` for one that does, and in place of the list when all
    /// do.
    pub(super) fn check(
        &self,
        head: &Head,
        view: &FrameView<'_>,
        tenant: &TenantId,
        now_ms: TimestampMs,
    ) -> Option<Vec<Option<NoRoom>>> {
        // Most frames have none, and cost nothing here.
        if view.new_series() == 0 {
            return None;
        }
        self.reserve.sweep(head, now_ms);
        let mut no_room = self.check_memory_and_limits(head, view, tenant)?;
        let writer = if self.uses_reserve { Writer::Varve } else { Writer::Sender };
        let size = writer.reserve_size(self.limits.of(tenant).max_global_series_per_user);
        // Each key range has the whole reserve, because the results of a rule are in one.
        let share = slot_share(&region_of(head, self.routes), size as u64);
        let share = usize::try_from(share).unwrap_or(usize::MAX);
        for (position, labels) in writer.candidates(view) {
            if no_room[position].is_some()
                && self.reserve.take(tenant, writer, labels, share, now_ms)
            {
                no_room[position] = None;
            }
        }
        no_room.iter().any(Option::is_some).then_some(no_room)
    }

    /// The same without the reserve.
    fn check_memory_and_limits(
        &self,
        head: &Head,
        view: &FrameView<'_>,
        tenant: &TenantId,
    ) -> Option<Vec<Option<NoRoom>>> {
        let stats = head.stats();
        let in_memory = stats.series.saturating_sub(stats.evicted_series);
        // Nothing retries the results of a rule, and alerts must not wait.
        if !self.uses_reserve && self.gate.defers_series(head.partition(), in_memory) {
            let known = head.knows(tenant, view)?;
            let limited = self.check_limits(head, view, tenant);
            let limited = limited.unwrap_or_else(|| vec![None; known.len()]);
            let why = |(is_known, limit): (bool, Option<NoRoom>)| {
                (!is_known).then(|| limit.unwrap_or(NoRoom::Deferred))
            };
            return Some(known.into_iter().zip(limited).map(why).collect());
        }
        let of_follower = || {
            let pressure = self.gate.follower_pressure(head.partition());
            (pressure != MemoryPressure::None).then_some(NoRoom::FollowerMemory)
        };
        let Some(shortage) = self.gate.series_shortage().map(NoRoom::from).or_else(of_follower)
        else {
            return self.check_limits(head, view, tenant);
        };
        let known = head.knows(tenant, view)?.into_iter();
        Some(known.map(|is_known| (!is_known).then_some(shortage)).collect())
    }

    /// The same for the configured limits alone.
    fn check_limits(
        &self,
        head: &Head,
        view: &FrameView<'_>,
        tenant: &TenantId,
    ) -> Option<Vec<Option<NoRoom>>> {
        let limits = self.limits.of(tenant);
        let (of_tenant, of_metric) =
            (limits.max_global_series_per_user, limits.max_global_series_per_metric);
        if of_tenant == 0 && of_metric == 0 {
            return None;
        }
        let region = region_of(head, self.routes);
        let narrow = |share: u64| u32::try_from(share).unwrap_or(u32::MAX);
        let allowance = self.totals.allowance(&region, tenant, of_tenant as u64);
        let portion = self.portion(head, &region, tenant, allowance);
        let shares = SeriesLimits {
            of_tenant: (of_tenant != 0).then(|| narrow(portion.unwrap_or(allowance))),
            of_metric: (of_metric != 0).then(|| narrow(slot_share(&region, of_metric as u64))),
        };
        let reached = head.reached_limits(tenant, view, shares)?;
        if let Some(portion) = portion.filter(|_| reached.contains(&Some(ReachedLimit::Tenant))) {
            self.portions.note_demand(tenant, portion);
        }
        let why = |limit| match limit {
            ReachedLimit::Tenant if portion.is_some() => NoRoom::Uncounted,
            ReachedLimit::Tenant => NoRoom::Tenant { series_max: of_tenant },
            ReachedLimit::Metric => NoRoom::Metric { series_max: of_metric },
        };
        Some(reached.into_iter().map(|limit| limit.map(why)).collect())
    }

    /// The series that `tenant` may have here for now; `None` if its whole `allowance` applies.
    fn portion(
        &self,
        head: &Head,
        region: &Region,
        tenant: &TenantId,
        allowance: u64,
    ) -> Option<u64> {
        let ranges = key_ranges(&self.routes.current().regions, region, tenant);
        // Nothing retries the results of a rule. Series are not counted until those of a split's other half are forgotten.
        if ranges == 1 || self.uses_reserve || head.ownership().foreign_from_page.is_some() {
            return None;
        }
        let series = Some(head.series_of(tenant)).filter(|series| *series < allowance)?;
        let limit = slot_share(region, self.limits.of(tenant).max_global_series_per_user as u64);
        let count = self.totals.count(region, tenant);
        let remainder =
            Remainder { epoch: head.ownership_epoch(), ranges, limit, series, allowance, count };
        Some(self.portions.series_max(tenant, remainder)).filter(|portion| *portion < allowance)
    }
}

/// The response to a frame with a [temporary](NoRoom::is_temporary) `reason`. Unlike a new reason in an acknowledgement,
/// older gateways pass it on.
pub(super) fn deferred(partition: PartitionId, reason: NoRoom) -> Failure {
    let text = format!(
        "in partition {}, {reason}; samples of existing series are stored, please retry",
        partition.0
    );
    Failure::new(FailureKind::Unavailable, FailureCause::SeriesDeferred.id(), text)
}
