//! Runs SQL under the rules of a PromQL query: tenant limits, admission and deadline.
//!
//! An SQL query holds a thread until its client has read the result. So it first waits for one of a few SQL slots, and
//! only then for an ordinary one: slow exports cannot take the slots of dashboards.

use std::sync::Arc;
use std::time::Duration;

use ::sql::source::SqlSource;
use ::sql::{SqlQuery, SqlRows};
use model::{Failure, FailureKind, Matcher, Tenants};
use tokio::time::Instant;

use super::{QueryEngine, finish_by};
use crate::activity::Origin;
use crate::metrics::QuerierMetrics;
use crate::query::cache_use::CacheUse;
use crate::query::limiter::QueryLimiter;
use crate::query::waiting::parameter_bytes;

/// An SQL query as a client sent it.
#[derive(Debug)]
pub(crate) struct SqlRequest {
    pub(crate) text: String,
    pub(crate) tenants: Tenants,
    /// They restrict all tables. Empty if the login has none.
    pub(crate) login_matchers: Vec<Matcher>,
    pub(crate) origin: Origin,
    /// It can only shorten `--query.timeout`.
    pub(crate) timeout: Option<Duration>,
    pub(crate) pushdown: bool,
}

/// Creates the source of the tables for a query that was admitted.
type OpenTables = fn(QueryEngine, Tenants, &[Matcher], Arc<QueryLimiter>) -> Arc<dyn SqlSource>;

impl QueryEngine {
    pub(crate) fn metrics(&self) -> &QuerierMetrics {
        &self.shared.metrics
    }

    /// Runs `request`, whose rows `consume` reads on the query's thread.
    pub(crate) async fn run_sql<F>(
        &self,
        request: SqlRequest,
        now_ms: i64,
        open_tables: OpenTables,
        consume: impl FnOnce(SqlRows, Arc<QueryLimiter>) -> F + Send + 'static,
    ) -> Result<(), Failure>
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let SqlRequest { text, tenants, login_matchers, timeout, pushdown, .. } = request;
        let sql_admission = self.sql_admission.as_ref().ok_or_else(disabled)?;
        ::sql::check_length(&text)?;
        let timeout = timeout.map_or(self.timeout, |own| own.min(self.timeout));
        let deadline = Instant::now() + timeout;
        let _place = self.allowance.begin(tenants.ids())?;
        let sql_permit =
            sql_admission.acquire_holding(&tenants, parameter_bytes(&text), deadline).await?;
        let permit =
            self.admission.acquire_holding(&tenants, parameter_bytes(&text), deadline).await?;
        let limits = self.allowance.per_query(tenants.ids());
        let limiter = QueryLimiter::new(&self.pool, tenants.ids(), limits, deadline, permit);
        let limiter = Arc::new(limiter.with(None, Some(CacheUse::default())));
        let _stop = limiter.stop().clone().drop_guard();
        let source = open_tables(self.clone(), tenants, &login_matchers, Arc::clone(&limiter));
        let limits = Arc::clone(&limiter);
        let query = SqlQuery { text, source, limits, now_ms, pushdown };
        let charged = Arc::clone(&limiter);
        let run = query.run(move |rows| async move {
            // The thread owns its slot, so canceled queries cannot pile up threads.
            let _sql_permit = sql_permit;
            consume(rows, charged).await
        });
        let outcome = tokio::select! {
            biased;
            outcome = finish_by(deadline, run) => outcome,
            failure = self.await_eviction(sql_admission, &limiter) => Err(failure),
        };
        limiter.release_permit();
        outcome.map_err(|mut failure| {
            if failure.kind == FailureKind::Timeout && Instant::now() >= deadline {
                let text = format!(
                    "{failure}, after {timeout:?} (--query.timeout, or the timeout parameter); select fewer rows"
                );
                failure.message = text.into();
            }
            self.explain_timeout(failure, &limiter)
        })
    }
}

fn disabled() -> Failure {
    let text = "SQL is turned off on this node; set --query.sql-max-concurrency to 1 or more";
    Failure::new(FailureKind::Disabled, "err-varve-sql-disabled", text)
}
