//! Reads for the tables of an SQL query. It has been admitted already: if each read waited for a slot of its own, SQL queries that
//! hold all slots would wait for each other.

use std::sync::Arc;

use chassis::memory::ProcessMemory;
use model::Failure;
use promql::annotation::render_some;
use promql::ast::{Expr, ExprKind};
use promql::fragment::Fragment;
use tokio::time::Instant;

use super::{QueryEngine, QueryRequest};
use crate::exec::offload::run_offloadable;
use crate::query::limiter::QueryLimiter;
use crate::query::report::Timings;
use crate::query::value::Value;
use crate::storage::archive::ArchiveClient;
use crate::storage::open_fragment::OpenFragment;
use crate::usage::ReaderKind;

/// The result of `promql()`.
#[derive(Debug)]
pub(crate) struct PromqlAnswer {
    pub(crate) value: Value,
    /// Labels that the expression groups its result by.
    pub(crate) grouping: Vec<String>,
    pub(crate) warnings: Vec<String>,
    pub(crate) infos: Vec<String>,
}

impl QueryEngine {
    pub(crate) fn archive_client(&self) -> &ArchiveClient {
        self.shared.cache.origin()
    }

    pub(crate) const fn process_memory(&self) -> &ProcessMemory {
        self.pool.process()
    }

    /// Sends the `fragment` of one tenant to the partitions and the archive.
    pub(crate) async fn open_fragment(
        &self,
        fragment: Fragment,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<OpenFragment, Failure> {
        let fragment = Fragment { reads_samples: true, account: limiter.account(), ..fragment };
        let metrics = Arc::clone(&self.shared.metrics);
        let cache = self.shared.cache.bulk();
        OpenFragment::open(&cache, fragment, None, Arc::clone(limiter), metrics).await
    }

    /// As [`Self::answer`], under the `limiter` of an SQL query.
    pub(crate) async fn answer_for_sql(
        &self,
        query: &QueryRequest,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<PromqlAnswer, Failure> {
        let expr = self.parse(&query.text)?;
        self.check_allowed(query, &expr)?;
        self.usage().record_expr(&query.tenants, &expr, &ReaderKind::Sql.into());
        let view = self.view_until(&query.sources, self.deadline(Instant::now(), query));
        loop {
            if let Some(reason) = self.archive_client().incomplete_reason(i64::MIN) {
                limiter.warn(reason.warning());
            }
            let (program, execution) = self.plan_admitted(
                query,
                &expr,
                view.clone(),
                Arc::clone(limiter),
                Timings::default(),
            )?;
            let (offload, stop) = (execution.offload.clone(), limiter.stop().clone());
            let value = run_offloadable(execution.run(program), offload, stop).await?.value;
            let (mut warnings, mut infos) =
                render_some(&query.text, &limiter.take_annotations_for(&expr));
            if let Some(view) = &view {
                if view.discard_incomplete() {
                    continue;
                }
                warnings.extend(view.warnings());
                infos.extend(view.infos());
            }
            let is_empty =
                matches!(&value, Value::Vector(rows) | Value::Matrix(rows) if rows.len() == 0);
            return Ok(PromqlAnswer {
                value,
                grouping: grouping(&expr, is_empty),
                warnings,
                infos,
            });
        }
    }
}

/// The `by` labels of `expr`. Functions and operators may remove labels, so they are entered only if the result `is_empty`.
fn grouping(expr: &Expr, is_empty: bool) -> Vec<String> {
    match &expr.unparen().kind {
        ExprKind::Aggregate(it) if !it.grouping.is_without && !it.grouping.labels.is_empty() => {
            it.grouping.labels.clone()
        }
        ExprKind::Aggregate(it) if is_empty && it.param.is_some() => grouping(&it.inner, true),
        ExprKind::Binary(it) if is_empty => {
            [grouping(&it.left, true), grouping(&it.right, true)].concat()
        }
        ExprKind::Call { args, .. } if is_empty => {
            args.iter().flat_map(|arg| grouping(arg, true)).collect()
        }
        _ => vec![],
    }
}
