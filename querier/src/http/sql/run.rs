//! Runs an SQL query in a task, and lists it among the running queries.

use std::sync::Arc;

use datafusion::common::runtime::SpawnedTask;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::Failure;
use promql::grid::Grid;
use sql::SqlRows;
use tokio::time::Instant;
use tracing::Instrument;

use crate::engine::sql::SqlRequest;
use crate::http::QueryApi;
use crate::query::limiter::{QueryLimiter, canceled};
use crate::sql_source::QuerierSource;

/// The outcome of a running query. Dropping it cancels the query.
pub(super) type SqlRun = BoxFuture<'static, Result<(), Failure>>;

/// Starts `request`, whose rows `consume` reads on the query's thread. It runs in a task, so that deadline and
/// cancellation take effect even if the client does not read.
pub(super) fn start<F>(
    api: &Arc<QueryApi>,
    request: SqlRequest,
    consume: impl FnOnce(SqlRows, Arc<QueryLimiter>) -> F + Send + 'static,
) -> SqlRun
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let api = Arc::clone(api);
    let query = async move {
        let (started, now_ms) = (Instant::now(), api.clock.now_ms());
        let (grid, origin) = (Grid::instant(now_ms), request.origin.clone());
        let active = api.activity.begin(&request.text, &request.tenants, grid, origin, now_ms);
        let run = api.engine.run_sql(request, now_ms, QuerierSource::open, consume);
        let outcome = active.finish(run).await;
        let metrics = api.engine.metrics();
        match &outcome {
            Ok(()) => metrics.sql_duration.observe(started.elapsed().as_secs_f64()),
            Err(failure) => metrics.count_failure(failure.id),
        }
        outcome
    };
    let task = SpawnedTask::spawn(query.in_current_span());
    task.join_unwind().map(|joined| joined.unwrap_or_else(|_| Err(canceled().failure))).boxed()
}
