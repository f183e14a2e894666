//! Which archived days of a selection still have raw samples. On other days, a read would return only a few samples
//! for each rollup, so counts and averages would be wrong.

use cluster::client::IngesterReader;
use cluster::client::SeriesRequest;
use model::{Day, Failure, Matcher, Tier, TimeRange, TimestampMs};
use sql::source::ALL_TIME;

use super::Reads;
use crate::federation::tenants::FederatedTenant;
use crate::storage::archive::ArchiveClient;

/// Archived days that are read together. A tile holds all of them for at least one series.
const PIECE_DAYS: usize = 4;

/// The selection of one tenant.
#[derive(Debug)]
pub(super) struct RawDays {
    pub(super) tenant: FederatedTenant,
    pub(super) matchers: Vec<Matcher>,
    /// Ascending, each with whether it has raw samples.
    days: Vec<(Day, bool)>,
}

impl Reads {
    /// The days of each tenant. The archive is not read if the partitions have all of `range`.
    pub(super) async fn raw_days(
        &self,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<Vec<RawDays>, Failure> {
        let (client, mut all) = (self.engine.archive_client(), vec![]);
        let tenants: Vec<FederatedTenant> = FederatedTenant::all(&self.tenants).collect();
        let allowed = self.allowed(matchers);
        for tenant in tenants {
            let Some(matchers) = tenant.matchers(&allowed) else { continue };
            let mut days = vec![];
            let sets = std::slice::from_ref(&matchers);
            if !range.is_empty() && !client.is_complete(tenant.id(), sets, range.start_ms).await? {
                let tiers = self
                    .list(range.start_ms, client.tier_days(tenant.id(), &matchers, range))
                    .await?;
                let last = Day::of(client.complete().start_ms.saturating_sub(1));
                days.extend(
                    tiers
                        .days()
                        .filter(|day| *day <= last)
                        .map(|day| (day, tiers.has(Tier::Raw, day))),
                );
            }
            all.push(RawDays { tenant, matchers, days });
        }
        Ok(all)
    }
}

impl RawDays {
    /// There are no raw samples before this.
    pub(super) fn start_ms(&self) -> TimestampMs {
        let expired = self.days.iter().take_while(|(_, is_raw)| !is_raw).last();
        expired.map_or(ALL_TIME.start_ms, |(day, _)| day.end_ms() + 1)
    }

    /// The end of the last expired period that has selected series in `range`.
    pub(super) async fn expired_until_ms(
        &self,
        client: &ArchiveClient,
        range: TimeRange,
    ) -> Result<Option<TimestampMs>, Failure> {
        for period in self.expired().into_iter().rev() {
            let range = period.intersection(range);
            let (tenant, matcher_sets) = (self.tenant.id().clone(), vec![self.matchers.clone()]);
            let request = SeriesRequest { tenant, matcher_sets, range, limit: 1 };
            if !range.is_empty() && !client.label_names(request).await?.is_empty() {
                return Ok(Some(period.end_ms));
            }
        }
        Ok(None)
    }

    fn expired(&self) -> Vec<TimeRange> {
        let periods = self.days.chunk_by(|a, b| a.1 == b.1).filter(|days| !days[0].1);
        periods
            .map(|days| {
                TimeRange::new(days[0].0.previous().end_ms() + 1, days[days.len() - 1].0.end_ms())
            })
            .collect()
    }

    /// All of `range` but the expired periods, ascending, in pieces of at most [`PIECE_DAYS`] archived days.
    pub(super) fn pieces(&self, range: TimeRange) -> Vec<TimeRange> {
        let raw =
            self.days.iter().filter(|(day, is_raw)| *is_raw && day.end_ms() >= range.start_ms);
        let ends = raw.skip(PIECE_DAYS - 1).step_by(PIECE_DAYS).map(|(day, _)| day.end_ms());
        // A cut is a gap without length.
        let cuts = ends.chain([range.end_ms]).map(|end_ms| TimeRange::new(end_ms + 1, end_ms));
        let mut gaps: Vec<TimeRange> = cuts.chain(self.expired()).collect();
        gaps.sort_by_key(|gap| gap.start_ms);
        let (mut pieces, mut start_ms) = (vec![], range.start_ms);
        for gap in gaps {
            pieces.push(TimeRange::new(start_ms, range.end_ms.min(gap.start_ms - 1)));
            start_ms = start_ms.max(gap.end_ms + 1);
        }
        pieces.retain(|piece| !piece.is_empty());
        pieces
    }
}

#[cfg(test)]
mod tests {
    use model::{TenantId, Tenants};
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn every_instant_that_has_not_expired_is_read_once(
            are_raw in proptest::collection::vec(proptest::bool::weighted(0.8), 0..16),
            (first, last) in (-2..18_i64, -2..18_i64),
            offset_ms in -1..=1_i64,
        ) {
            let tenants: Tenants = TenantId::anonymous().into();
            let tenant = FederatedTenant::all(&tenants).next().unwrap();
            let raw = RawDays { tenant, matchers: vec![], days: (0..).map(Day).zip(are_raw).collect() };
            let range = TimeRange::new(Day(first).end_ms() + offset_ms, Day(last).end_ms() + offset_ms);
            let pieces = raw.pieces(range);
            for t in (-3..19).flat_map(|day| [-1, 0, 1].map(|ms| Day(day).end_ms() + ms)) {
                let is_wanted = range.contains(t) && !raw.days.contains(&(Day::of(t), false));
                prop_assert_eq!(pieces.iter().filter(|it| it.contains(t)).count(), usize::from(is_wanted));
            }
        }
    }
}
