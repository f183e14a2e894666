//! Lists a tenant's series in batches: small metrics together, and a large one by the values of a label.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use cluster::client::IngesterReader;
use cluster::client::{CountedLabel, LabelCardinalityRequest, SeriesRequest};
use datafusion::common::runtime::SpawnedTask;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use model::labels::METRIC_NAME;
use model::{Failure, Labels, Matcher, TenantId, TimeRange};
use promql::op::OperatorRuntime;
use promql::roster::labels_bytes;
use tracing::Instrument;

use crate::federation::global::lists::text_bytes;
use crate::query::limiter::{QueryLimiter, canceled};

/// The intended size of a batch. Sorting and counting are much faster while its labels fit into the CPU's cache.
const BATCH_SERIES: u64 = 5_000;

/// The intended size of a part of a large metric. Smaller parts would often need a label with very many values.
const PART_SERIES: u64 = 50_000;

/// Also limits batches of evicted or archived series, which are not counted in advance.
const BATCH_SELECTORS_MAX: usize = 128;

const BATCHES_IN_FLIGHT: usize = 4;

/// A label with more values would divide a metric into too many requests.
const DIVIDING_VALUES_MAX: u64 = 200_000;

const CARDINALITY_BYTES_MAX: u64 = 400 << 20;

/// Series between two checks of the deadline.
const SERIES_PER_CHECK: usize = 256;

/// The series that a report covers.
pub(super) struct SeriesScope {
    pub(super) client: Arc<dyn IngesterReader>,
    pub(super) tenant: TenantId,
    pub(super) range: TimeRange,
    pub(super) matchers: Vec<Matcher>,
    /// All metrics if empty.
    pub(super) metrics: BTreeSet<String>,
    pub(super) limiter: Arc<QueryLimiter>,
}

/// Matchers, and about how many series they select.
type Part = (Vec<Matcher>, u64);

impl SeriesScope {
    /// Sorted.
    pub(super) async fn metric_names(&self) -> Result<Vec<String>, Failure> {
        let mut names = self.values(METRIC_NAME, &self.matchers).await?;
        names.retain(|name| self.metrics.is_empty() || self.metrics.contains(name));
        self.limiter.reserve(names.iter().map(String::as_str).map(text_bytes).sum())?;
        Ok(names)
    }

    pub(super) async fn values(
        &self,
        label: &str,
        matchers: &[Matcher],
    ) -> Result<Vec<String>, Failure> {
        self.client.label_values(label, self.request(vec![matchers.to_vec()])).await
    }

    /// Visits each series of the metrics `names` once.
    pub(super) async fn for_each(
        &self,
        names: &[String],
        visit: &mut (impl FnMut(&Labels) -> Result<(), Failure> + Send),
    ) -> Result<(), Failure> {
        let mut parts = vec![];
        for (matchers, series) in self.parts(&self.matchers, METRIC_NAME, names).await? {
            match self.dividing_label(&matchers, series).await? {
                Some(label) => {
                    let mut values = self.values(&label, &matchers).await?;
                    values.push(String::new());
                    parts.extend(self.parts(&matchers, &label, &values).await?);
                }
                None => parts.push((matchers, series)),
            }
        }
        let mut batches = self.batches(parts);
        while let Some(batch) = batches.try_next().await? {
            let bytes = batch.iter().map(labels_bytes).sum();
            self.limiter.reserve(bytes)?;
            for chunk in batch.chunks(SERIES_PER_CHECK) {
                self.limiter.check()?;
                chunk.iter().try_for_each(&mut *visit)?;
            }
            self.limiter.release(bytes);
        }
        Ok(())
    }

    /// One part for each of the `values` of `label`.
    async fn parts(
        &self,
        matchers: &[Matcher],
        label: &str,
        values: &[String],
    ) -> Result<Vec<Part>, Failure> {
        let text: usize = matchers.iter().map(|it| it.name().len() + it.value().len()).sum();
        let part_bytes = size_of::<Part>() + (matchers.len() + 1) * size_of::<Matcher>() + text;
        self.limiter.reserve(values.len() * part_bytes)?;
        let counted = self.count(matchers, vec![label.to_owned()], values.len()).await?;
        let counts = counted.into_iter().flat_map(|label| label.largest);
        let counts: HashMap<String, u64> = counts.map(|it| (it.name, it.count)).collect();
        // A value that is not among the largest has at most as many series as the smallest of those.
        let least = counts.values().min().copied().unwrap_or_default();
        let part = |value: &String| {
            let matchers = matchers.iter().cloned().chain([Matcher::equal(label, value)]);
            (matchers.collect(), counts.get(value).copied().unwrap_or(least))
        };
        Ok(values.iter().map(part).collect())
    }

    /// The label with the fewest values among those that divide a large metric best.
    async fn dividing_label(
        &self,
        matchers: &[Matcher],
        series: u64,
    ) -> Result<Option<String>, Failure> {
        if series <= 2 * PART_SERIES {
            return Ok(None);
        }
        let mut labels = self.count(matchers, vec![], 1).await?;
        labels.retain(|label| (2..=DIVIDING_VALUES_MAX).contains(&label.values));
        let best = labels.into_iter().min_by_key(|label| {
            let largest = label.largest.first().map_or(0, |value| value.count);
            (largest.max(series.saturating_sub(label.series)).max(PART_SERIES), label.values)
        });
        Ok(best.map(|label| label.name))
    }

    async fn count(
        &self,
        matchers: &[Matcher],
        names: Vec<String>,
        top: usize,
    ) -> Result<Vec<CountedLabel>, Failure> {
        // Without a time range, ingesters take the counts of all metrics from their index.
        let series =
            SeriesRequest { range: TimeRange::ALL, ..self.request(vec![matchers.to_vec()]) };
        let request =
            LabelCardinalityRequest { series, names, top, bytes_max: CARDINALITY_BYTES_MAX };
        Ok(self.client.label_cardinality(request).await?.labels)
    }

    fn batches(&self, parts: Vec<Part>) -> BoxStream<'_, Result<Vec<Labels>, Failure>> {
        let mut batches: Vec<(Vec<Vec<Matcher>>, u64)> = vec![];
        for (matchers, series) in parts {
            match batches.last_mut() {
                Some((sets, total))
                    if *total + series <= BATCH_SERIES && sets.len() < BATCH_SELECTORS_MAX =>
                {
                    sets.push(matchers);
                    *total += series;
                }
                _ => batches.push((vec![matchers], series)),
            }
        }
        let lists = stream::iter(batches).map(move |(sets, _)| {
            let (client, request) = (Arc::clone(&self.client), self.request(sets));
            // A task makes progress while the caller visits an earlier batch.
            let task =
                SpawnedTask::spawn(async move { client.series(request).await }.in_current_span());
            task.join_unwind().map(|list| list.unwrap_or_else(|_| Err(canceled().failure)))
        });
        lists.buffer_unordered(BATCHES_IN_FLIGHT).boxed()
    }

    fn request(&self, mut matcher_sets: Vec<Vec<Matcher>>) -> SeriesRequest {
        matcher_sets.retain(|set| !set.is_empty());
        SeriesRequest { tenant: self.tenant.clone(), matcher_sets, range: self.range, limit: 0 }
    }
}
