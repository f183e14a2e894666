//! What the tables of one SQL query read, under the admission and the limits of that query.
//!
//! Reads run on the main runtime. On the query's low-priority thread, they could be preempted while they hold a lock that
//! writes are waiting for.
//!
//! Every read adds the login's matchers itself, because a condition in the plan would not restrict columns and table names.

mod in_memory;
mod raw_days;
mod stored;

use std::sync::Arc;

use async_trait::async_trait;
use model::labels::METRIC_NAME;
use model::metadata::FamilyMetadata;
use model::{Failure, FailureKind, Matcher, Tenants, TimeRange, TimestampMs};
use promql::account::Account;
use promql::grid::Grid;
use promql::op::OperatorRuntime;
use promql::roster::labels_bytes;
use promql::usage::LabelUse;
use sql::source::{ALL_TIME, PromqlCall, SqlNotes, SqlSource, TileSource, UsageRow};
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument, Span};

use crate::engine::usage_report::UsageRequest;
use crate::engine::{QueryEngine, QueryRequest};
use crate::federation::global::lists::{GlobalIndex, text_bytes};
use crate::federation::global::{SourceOptions, SourceScope};
use crate::federation::tenants::{FederatedIndex, SeriesQuery};
use crate::query::limiter::{QueryLimiter, canceled};
use crate::series_filter::{SeriesFilter, both};
use crate::usage::ReaderKind;
use in_memory::{PromqlResult, SeriesList};
use stored::StoredRead;

/// The data of one SQL query.
#[derive(Debug)]
pub(crate) struct QuerierSource(Arc<Reads>);

/// What all reads of the query share.
#[derive(Debug)]
struct Reads {
    engine: QueryEngine,
    tenants: Tenants,
    /// The login's matchers, for `promql()`.
    filter: SeriesFilter,
    /// The same for the other tables, which have the stored labels.
    stored_matchers: Vec<Matcher>,
    limiter: Arc<QueryLimiter>,
    account: Account,
    runtime: Handle,
    /// The request's span, for tasks that the query's own thread starts.
    span: Span,
    notes: SqlNotes,
    /// Held during `promql()`, because the limiter collects the annotations of one expression at a time.
    evaluation: Mutex<()>,
}

impl QuerierSource {
    /// Must be called on the main runtime.
    pub(crate) fn open(
        engine: QueryEngine,
        tenants: Tenants,
        login_matchers: &[Matcher],
        limiter: Arc<QueryLimiter>,
    ) -> Arc<dyn SqlSource> {
        Arc::new(Self(Arc::new(Reads {
            filter: SeriesFilter::of(login_matchers),
            stored_matchers: engine.stored_filter(SeriesFilter::of(login_matchers)).required(),
            account: limiter.account(),
            runtime: Handle::current(),
            span: Span::current(),
            notes: SqlNotes::default(),
            evaluation: Mutex::default(),
            engine,
            tenants,
            limiter,
        })))
    }

    /// Runs `work` on the main runtime.
    async fn run<T, F>(&self, work: impl FnOnce(Arc<Reads>) -> F + Send) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let work = work(Arc::clone(&self.0)).instrument(self.0.span.clone());
        let task = AbortOnDropHandle::new(self.0.runtime.spawn(work));
        task.await.map_err(|_| canceled().failure)?
    }
}

impl Reads {
    /// Selects the series of `matchers` that the login may read.
    fn allowed(&self, matchers: &[Matcher]) -> Vec<Matcher> {
        both(matchers, &self.stored_matchers)
    }

    fn index(&self) -> FederatedIndex<'_> {
        let stores = GlobalIndex {
            client: self.engine.archive_client(),
            view: None,
            account: &self.account,
        };
        FederatedIndex { stores, tenants: &self.tenants }
    }

    /// Waits for a list that covers the time from `start_ms` on.
    async fn list<T: Send>(
        &self,
        start_ms: TimestampMs,
        list: impl Future<Output = Result<T, Failure>> + Send,
    ) -> Result<T, Failure> {
        self.engine.enter_archive_from(start_ms, &self.limiter).await?;
        let incomplete = self.engine.watch_restore(start_ms);
        let list = self.engine.process_memory().watch(list).await.map_err(|error| {
            let text =
                format!("the table is too large for this querier: {error}; select fewer series");
            Failure::new(FailureKind::Execution, "err-varve-query-memory", text)
        })?;
        self.notes.warnings.lock().extend(incomplete().map(|it| it.warning().to_owned()));
        list
    }

    /// Warns if the archive is the only store, and ends before `range` does.
    async fn note_archive_end(&self, range: TimeRange) -> Result<(), Failure> {
        let warning = self.engine.archive_client().archive_end_warning(range.end_ms).await?;
        self.notes.warnings.lock().extend(warning);
        Ok(())
    }

    async fn label_names(
        &self,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<Vec<String>, Failure> {
        let query = SeriesQuery { matcher_sets: vec![self.allowed(matchers)], range, limit: 0 };
        self.list(range.start_ms, self.index().label_names(&query)).await
    }

    /// The label names of a table of samples. A damaged day in the archive fails only the scans that read it.
    async fn columns(&self, matchers: &[Matcher]) -> Result<Vec<String>, Failure> {
        let failure = match self.columns_with_archive(matchers).await {
            Ok(names) => return Ok(names),
            Err(failure) => failure,
        };
        let since_ms = self.engine.archive_client().complete().start_ms;
        if since_ms <= ALL_TIME.start_ms {
            return Err(failure);
        }
        let names = self.label_names(matchers, TimeRange::new(since_ms, ALL_TIME.end_ms)).await?;
        if names.is_empty() {
            return Err(failure);
        }
        let warning = format!("labels that occur only in the archive have no column: {failure}");
        self.notes.warnings.lock().insert(warning);
        Ok(names)
    }

    async fn columns_with_archive(&self, matchers: &[Matcher]) -> Result<Vec<String>, Failure> {
        // Years of downsampled data have no rows, so they are searched only to find out whether the table exists.
        let days = self.raw_days(matchers, ALL_TIME).await?;
        let start_ms =
            days.iter().map(raw_days::RawDays::start_ms).min().unwrap_or(ALL_TIME.start_ms);
        let names = self.label_names(matchers, TimeRange::new(start_ms, ALL_TIME.end_ms)).await?;
        if names.is_empty() && start_ms > ALL_TIME.start_ms {
            return self.label_names(matchers, ALL_TIME).await;
        }
        Ok(names)
    }

    /// Rejects a blocked selector, and records the use of any other one.
    fn select(&self, matchers: &[Matcher], range_ms: i64) -> Result<(), Failure> {
        self.engine.allowance().check_selector(self.tenants.ids(), matchers, range_ms)?;
        // Each series has its own rows, so even `count(*)` depends on all labels.
        self.engine.usage().record(&self.tenants, matchers, LabelUse::ALL, &ReaderKind::Sql.into());
        Ok(())
    }

    fn request(&self, PromqlCall { text, range, step_ms }: PromqlCall) -> QueryRequest {
        let TimeRange { start_ms, end_ms } = range;
        QueryRequest {
            tenants: self.tenants.clone(),
            filter: self.filter.clone(),
            text,
            grid: step_ms.map_or(Grid::instant(start_ms), |ms| Grid::range(start_ms, end_ms, ms)),
            range_end_ms: step_ms.map(|_| end_ms),
            lookback_ms: None,
            subquery_step_ms: None,
            timeout: self.limiter.remaining().map(|remaining| remaining.time),
            statistics: None,
            is_traced: false,
            uses_cache: true,
            client: None,
            omissions: None,
            sources: SourceOptions::new(SourceScope::All),
        }
    }
}

#[async_trait]
impl SqlSource for QuerierSource {
    async fn metric_names(&self) -> Result<Vec<String>, Failure> {
        let names = self.run(|reads| async move {
            let matcher_sets = SeriesFilter::of(&reads.stored_matchers).narrow_all(vec![])?;
            let query = SeriesQuery { matcher_sets, range: ALL_TIME, limit: 0 };
            reads.list(ALL_TIME.start_ms, reads.index().label_values(METRIC_NAME, &query)).await
        });
        let names = names.await?;
        self.0.limiter.reserve(names.iter().map(String::as_str).map(text_bytes).sum())?;
        Ok(names)
    }

    async fn recent_since_ms(
        &self,
        matchers: Vec<Matcher>,
    ) -> Result<Option<TimestampMs>, Failure> {
        self.run(|reads| async move {
            let (client, matchers) = (reads.engine.archive_client(), reads.allowed(&matchers));
            let is_complete =
                client.is_complete(reads.tenants.first(), &[matchers], ALL_TIME.start_ms).await?;
            Ok((!is_complete).then(|| client.complete().start_ms))
        })
        .await
    }

    async fn metadata(&self) -> Result<Vec<FamilyMetadata>, Failure> {
        let families = self.run(|reads| async move { reads.index().metadata(None).await }).await?;
        self.0.limiter.reserve(families.iter().map(|family| text_bytes(&family.help)).sum())?;
        Ok(families)
    }

    async fn usage(&self, now_ms: TimestampMs) -> Result<Vec<UsageRow>, Failure> {
        if self.0.filter.restricts() {
            let text = "this login is restricted to some series, and the table usage cannot apply that restriction; \
                use a login without matchers";
            return Err(Failure::new(FailureKind::Forbidden, "err-varve-restricted-login", text));
        }
        let rows = self.run(move |reads| async move {
            let (request, mut rows) = (UsageRequest::default(), vec![]);
            for tenant in reads.tenants.ids() {
                let report =
                    reads.engine.usage_report(tenant, &request, now_ms, &reads.limiter).await?;
                reads.notes.warnings.lock().extend(report.warnings);
                rows.extend(report.metrics.into_iter().map(|usage| UsageRow {
                    tenant: tenant.clone(),
                    metric: usage.metric,
                    series: usage.series,
                    used: usage.used,
                    used_labels: usage.used_labels,
                    unused_labels: usage.unused_labels,
                    series_needed: usage.series_needed,
                    aggregations: usage.aggregations,
                    reads: usage.reads,
                    last_read_ms: usage.last_read_ms,
                    read_by: usage.read_by,
                }));
            }
            Ok(rows)
        });
        rows.await
    }

    async fn label_names(
        &self,
        matchers: Vec<Matcher>,
        range: Option<TimeRange>,
    ) -> Result<Vec<String>, Failure> {
        let names = self.run(move |reads| async move {
            match range {
                Some(range) => reads.label_names(&matchers, range).await,
                None => Box::pin(reads.columns(&matchers)).await,
            }
        });
        names.await
    }

    async fn series(
        &self,
        matchers: Vec<Matcher>,
        range: TimeRange,
    ) -> Result<Arc<dyn TileSource>, Failure> {
        let series = self.run(move |reads| async move {
            reads.select(&matchers, 0)?;
            reads.note_archive_end(range).await?;
            let query =
                SeriesQuery { matcher_sets: vec![reads.allowed(&matchers)], range, limit: 0 };
            reads.list(range.start_ms, reads.index().series(&query)).await
        });
        let series = series.await?;
        self.0.limiter.reserve(series.iter().map(labels_bytes).sum())?;
        Ok(Arc::new(SeriesList(series)))
    }

    async fn expired_until_ms(
        &self,
        matchers: Vec<Matcher>,
        range: TimeRange,
    ) -> Result<Option<TimestampMs>, Failure> {
        self.run(move |reads| async move {
            let mut until_ms = None;
            for days in reads.raw_days(&matchers, range).await? {
                until_ms = until_ms
                    .max(days.expired_until_ms(reads.engine.archive_client(), range).await?);
            }
            Ok(until_ms)
        })
        .await
    }

    async fn samples(
        &self,
        matchers: Vec<Matcher>,
        range: TimeRange,
        now_ms: TimestampMs,
    ) -> Result<Arc<dyn TileSource>, Failure> {
        let read = self.run(move |reads| async move {
            let range_ms = (range.end_ms.min(now_ms) - range.start_ms.max(0)).max(0);
            reads.engine.allowance().check_length(reads.tenants.ids(), range_ms).map_err(
                |failure| {
                    let text = format!(
                        "{failure}, for example with WHERE time > now() - INTERVAL '1 hour'"
                    );
                    Failure::new(failure.kind, failure.id, text)
                },
            )?;
            reads.select(&matchers, range_ms)?;
            reads.note_archive_end(range).await?;
            let days = reads.raw_days(&matchers, range).await?;
            Ok(StoredRead { reads, days, range })
        });
        Ok(Arc::new(read.await?))
    }

    async fn promql(
        &self,
        call: PromqlCall,
    ) -> Result<(Vec<String>, Arc<dyn TileSource>), Failure> {
        let answer = self.run(move |reads| async move {
            let (_evaluation, request) = (reads.evaluation.lock().await, reads.request(call));
            reads.engine.answer_for_sql(&request, &reads.limiter).await
        });
        let answer = answer.await.map_err(|failure| {
            let reason = failure.message.trim_start_matches("invalid parameter \"query\": ");
            Failure::new(failure.kind, failure.id, format!("promql(): {reason}"))
        })?;
        self.0.notes.warnings.lock().extend(answer.warnings);
        self.0.notes.infos.lock().extend(answer.infos);
        let result = PromqlResult::new(answer.value)?;
        Ok((result.label_names(&answer.grouping), Arc::new(result) as Arc<dyn TileSource>))
    }

    fn notes(&self) -> &SqlNotes {
        &self.0.notes
    }
}
