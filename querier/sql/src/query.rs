//! Plans and runs one query on a thread of its own.
//!
//! The thread has a low priority, because the process is often an ingester too. It also has its own runtime, so the tasks
//! that operators spawn stay on it and end with it.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::{Failure, FailureKind};
use promql::op::OperatorRuntime;
use tokio::sync::oneshot;

use crate::failure::{caused_by_query, internal, to_datafusion};
use crate::footprint::{self, Footprint, LABEL_BYTES};
use crate::pool::ChargedPool;
use crate::source::SqlSource;
use crate::statement::{self, QueryOutput, Statement};
use crate::tables::Tables;
use crate::{catalog, corrections, describe, guard, moving, session};

/// A stack overflow would end the process. Only the pages that a query touches take memory.
const STACK_BYTES: usize = 64 << 20;

/// A query that was admitted.
#[derive(Debug)]
pub struct SqlQuery {
    /// One statement.
    pub text: String,
    /// Everything that it can read.
    pub source: Arc<dyn SqlSource>,
    /// Its memory limit, deadline and cancellation.
    pub limits: Arc<dyn OperatorRuntime>,
    /// The value of `now()`.
    pub now_ms: i64,
    /// Whether conditions and aggregations are pushed down to the source.
    pub pushdown: bool,
}

/// The result of a query, which is computed as it is read.
pub struct SqlRows {
    /// Its columns. Those of the batches may have other names.
    pub schema: SchemaRef,
    /// Reasons why it may be incomplete or misleading.
    pub warnings: Vec<String>,
    /// Less important notes.
    pub infos: Vec<String>,
    batches: SendableRecordBatchStream,
    pool: Arc<ChargedPool>,
}

impl SqlQuery {
    /// Runs the query, and then `consume`, on a new thread.
    ///
    /// Dropping the future stops a query that waits. One that computes stops when its `limits` report cancellation.
    ///
    /// # Errors
    /// When the query is invalid, exceeds a limit or panics, and those of its source and of `consume`.
    pub async fn run<F>(
        self,
        consume: impl FnOnce(SqlRows) -> F + Send + 'static,
    ) -> Result<(), Failure>
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        on_own_thread(Box::pin(async move { consume(self.open().await?).await })).await
    }

    // Boxed, so that DataFusion's SQL planner is not compiled again in the querier.
    #[chassis::boxed]
    async fn open(self) -> Result<SqlRows, Failure> {
        let statement = statement::parse(&self.text)?;
        let titles = statement.column_titles();
        let tables = Tables::new(self.source, self.now_ms, self.pushdown);
        let pool = Arc::new(ChargedPool::new(self.limits));
        let started = Box::pin(start(statement, &tables, &pool, self.now_ms)).await;
        let batches = started.map_err(|error| pool.failure(&error))?;
        Ok(SqlRows {
            schema: with_titles(&batches.schema(), &titles),
            warnings: tables.warnings(),
            infos: tables.infos(),
            batches,
            pool,
        })
    }
}

fn with_titles(schema: &Schema, titles: &[Option<String>]) -> SchemaRef {
    let fields = schema.fields().iter().enumerate().map(|(at, field)| match titles.get(at) {
        Some(Some(title)) => field.as_ref().clone().with_name(title.as_str()),
        _ => field.as_ref().clone(),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

async fn start(
    statement: Statement,
    tables: &Tables,
    pool: &Arc<ChargedPool>,
    now_ms: i64,
) -> Result<SendableRecordBatchStream> {
    let mut state = session::new(Arc::<ChargedPool>::clone(pool), now_ms)?;
    let (query, output, columns_max) = match statement {
        Statement::ShowTables(pattern) => {
            return describe::tables(tables.names().await.map_err(to_datafusion)?, &pattern);
        }
        Statement::ShowFunctions => return describe::functions(&state),
        Statement::Describe(name) => {
            let table = catalog::find_table(tables, &name).await.map_err(to_datafusion)?;
            return describe::columns(&table.schema());
        }
        Statement::Query { query, output, columns_max } => (query, output, columns_max),
    };
    let mut tables = if output == QueryOutput::Columns { tables.clone() } else { tables.recent() };
    let plan = loop {
        let planned = match catalog::plan(query.clone(), columns_max, &state, &tables, pool).await {
            Ok(logical) => physical_plan(logical, &mut state, &tables, pool).await,
            Err(error) => Err(caused_by_query(error)),
        };
        if planned.is_ok() || !tables.include_archive() {
            break planned?;
        }
    };
    match output {
        QueryOutput::Rows => execute_stream(plan, state.task_ctx()),
        QueryOutput::Columns => describe::columns(&plan.schema()),
        QueryOutput::Plan => describe::plan(plan.as_ref()),
        QueryOutput::MeasuredPlan => {
            let mut batches = execute_stream(Arc::clone(&plan), state.task_ctx())?;
            while batches.try_next().await?.is_some() {}
            describe::plan(plan.as_ref())
        }
    }
}

async fn physical_plan(
    logical: LogicalPlan,
    state: &mut SessionState,
    tables: &Tables,
    pool: &Arc<ChargedPool>,
) -> Result<Arc<dyn ExecutionPlan>> {
    footprint::check(&logical)?;
    let optimized = state.optimize(&corrections::apply(logical)?).map_err(caused_by_query)?;
    pool.check()?;
    // Unused columns are gone now, so rows are narrower.
    let footprint = Footprint::of(&optimized)?;
    session::limit_batches(state, footprint.batch_rows(LABEL_BYTES)?);
    let optimized = guard::guard_joins(moving::rewrite(tables.optimize(optimized)?)?, pool)?;
    let plan = state.query_planner().create_physical_plan(&optimized, &*state).await?;
    guard::guard_operators(plan, Arc::clone(pool), footprint)
}

async fn on_own_thread(query: BoxFuture<'static, Result<(), Failure>>) -> Result<(), Failure> {
    let (mut sender, receiver) = oneshot::channel();
    let work = move || {
        chassis::priority::lower();
        let while_awaited = async {
            tokio::select! {
                outcome = query => outcome,
                () = sender.closed() => Ok(()),
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let outcome =
            runtime.map_err(no_thread).and_then(|runtime| runtime.block_on(while_awaited));
        let _ = sender.send(outcome);
    };
    let thread = std::thread::Builder::new().name("varve-sql".to_owned()).stack_size(STACK_BYTES);
    thread.spawn(work).map_err(no_thread)?;
    receiver.await.unwrap_or_else(|_| Err(internal("it panicked; the node's log shows where")))
}

fn no_thread(error: std::io::Error) -> Failure {
    let text = format!("cannot start a thread for the query: {error}; please retry");
    Failure::new(FailureKind::Unavailable, "err-varve-too-many-queries", text)
}

impl SqlRows {
    /// The next rows; `None` after the last.
    ///
    /// # Errors
    /// When the query fails. The rows before are then not a complete result.
    pub async fn next(&mut self) -> Result<Option<RecordBatch>, Failure> {
        self.batches.try_next().await.map_err(|error| self.pool.failure(&error))
    }
}

impl fmt::Debug for SqlRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlRows").field("schema", &self.schema).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_fails_only_its_query_and_the_next_runs_at_low_priority() {
        let failure = on_own_thread(Box::pin(async { panic!("a bug") })).await.unwrap_err();
        assert_eq!(failure.id, "err-varve-datafusion");
        let next = async {
            assert!(chassis::priority::is_low());
            Ok(())
        };
        assert_eq!(on_own_thread(Box::pin(next)).await, Ok(()));
    }
}
