//! Finds the oldest sample of a tenant.
//!
//! Indexes know times only by two-hour window or by day. The result is therefore an upper bound: a source that is read up
//! to it leaves no gap.

use cluster::client::SeriesRequest;
use model::labels::METRIC_NAME;
use model::{Failure, Matcher, TenantId, TimeRange, TimestampMs};
use promql::account::Account;
use promql::fragment::{SeriesPage, StoredPart};
use promql::tile::SamplesView;

use super::{ArchiveClient, LocalRuntime, PartitionAnswers, StoredSelection, or_empty};

/// The precision of a partition's index.
const WINDOW_MS: i64 = 2 * 3_600_000;

/// The last window that is searched, in the year 2209.
const LAST_WINDOW: i64 = 1 << 20;

impl ArchiveClient {
    /// A time at or shortly after the tenant's oldest sample, if it has any. An `earlier_ms` result shortens the search.
    ///
    /// # Errors
    /// When a partition or the archive cannot be read.
    pub(crate) async fn oldest_ms(
        &self,
        tenant: &TenantId,
        earlier_ms: Option<TimestampMs>,
    ) -> Result<Option<TimestampMs>, Failure> {
        let tiers = self.archive.timeline(tenant).await?;
        let days = tiers.iter().filter_map(|tier| Some(tier.spans.first()?.first));
        if let Some(day) = days.min() {
            return Ok(Some(day.end_ms()));
        }
        let Some(mut metric) = self.first_metric(tenant, LAST_WINDOW).await? else {
            return Ok(None);
        };
        let earlier = earlier_ms.map(|t| t.div_euclid(WINDOW_MS));
        let guesses = [earlier, earlier.map(|window| window - 1)];
        let (mut first, mut last) = (0, LAST_WINDOW);
        while first < last {
            let guess = guesses.into_iter().flatten().find(|it| (first..last).contains(it));
            let window = guess.unwrap_or(first.midpoint(last));
            match self.first_metric(tenant, window).await? {
                Some(found) => (metric, last) = (found, window),
                None => first = window + 1,
            }
        }
        let sample_ms = self.first_sample_ms(tenant, &metric, last).await?;
        Ok(Some(sample_ms.unwrap_or(window_range(last).end_ms)))
    }

    /// A metric with samples in `window` or earlier.
    async fn first_metric(
        &self,
        tenant: &TenantId,
        window: i64,
    ) -> Result<Option<String>, Failure> {
        let range = TimeRange::new(TimestampMs::MIN, window_range(window).end_ms);
        let request =
            SeriesRequest { tenant: tenant.clone(), matcher_sets: vec![], range, limit: 1 };
        let names = self.ingesters.as_ref().map(|it| it.label_values(METRIC_NAME, request));
        Ok(or_empty(names).await?.pop())
    }

    /// The first sample that one series of `metric` has in `window`.
    async fn first_sample_ms(
        &self,
        tenant: &TenantId,
        metric: &str,
        window: i64,
    ) -> Result<Option<TimestampMs>, Failure> {
        let range = window_range(window);
        let matcher_sets = vec![vec![Matcher::equal(METRIC_NAME, metric)]];
        let request = SeriesRequest { tenant: tenant.clone(), matcher_sets, range, limit: 1 };
        let series = self.ingesters.as_ref().map(|it| it.series(request));
        let Some(series) = or_empty(series).await?.pop() else { return Ok(None) };
        let matchers = series.iter().map(|(name, value)| Matcher::equal(name, value)).collect();
        let selection = StoredSelection { tenants: tenant.clone().into(), matchers, range };
        // The matchers also select series with further labels. The page omits those that follow this one; any other will do.
        let page = StoredPart::Page(SeriesPage { after: None, until: Some(series) });
        let messages = self.run_unchecked(selection.fragment(page)).await?;
        let rt = LocalRuntime::new(Account::nobody());
        let answers = PartitionAnswers::receive(messages, &[], &rt).await?;
        let Some((_, tile)) = answers.tiles.first() else { return Ok(None) };
        let view = SamplesView::new(tile)?;
        let times =
            (0..view.len()).flat_map(|row| [view.samples(row).0, view.histogram_times(row)]);
        Ok(times.filter_map(<[_]>::first).min().copied())
    }
}

const fn window_range(window: i64) -> TimeRange {
    TimeRange::new(window * WINDOW_MS, (window + 1) * WINDOW_MS - 1)
}
