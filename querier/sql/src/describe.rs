//! The results of `SHOW`, `DESCRIBE` and `EXPLAIN`.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::compute::kernels::comparison::like;
use datafusion::arrow::datatypes::Schema;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream;

use crate::catalog::sorted_names;
use crate::encode::columns::type_name;
use crate::guard::GuardExec;

/// The `names` that are `LIKE` `pattern`.
pub(crate) fn tables(names: Vec<String>, pattern: &str) -> Result<SendableRecordBatchStream> {
    let matches = like(&StringArray::from_iter_values(&names), &StringArray::new_scalar(pattern))?;
    let matching = names.into_iter().enumerate().filter(|(at, _)| matches.value(*at));
    strings([("name", matching.map(|(_, name)| name).collect())])
}

pub(crate) fn functions(state: &SessionState) -> Result<SendableRecordBatchStream> {
    let tables = crate::tables::FUNCTIONS.into_iter().chain(crate::range::FUNCTIONS);
    let (mut names, mut kinds) = (vec![], vec![]);
    for (kind, functions) in [
        ("table", tables.map(str::to_owned).collect::<Vec<_>>()),
        ("aggregate", sorted_names(state.aggregate_functions())),
        ("window", sorted_names(state.window_functions())),
        ("scalar", sorted_names(state.scalar_functions())),
    ] {
        names.extend(functions);
        kinds.resize(names.len(), kind.to_owned());
    }
    strings([("name", names), ("kind", kinds)])
}

pub(crate) fn columns(schema: &Schema) -> Result<SendableRecordBatchStream> {
    let names = schema.fields().iter().map(|field| field.name().clone());
    let types = schema.fields().iter().map(|field| type_name(field.data_type()).to_owned());
    strings([("name", names.collect()), ("type", types.collect())])
}

/// One row for each operator, with its rows and time if it has run.
pub(crate) fn plan(plan: &dyn ExecutionPlan) -> Result<SendableRecordBatchStream> {
    let mut lines = vec![];
    add_operators(plan, 0, &mut lines);
    strings([("plan", lines)])
}

fn add_operators(plan: &dyn ExecutionPlan, mut depth: usize, lines: &mut Vec<String>) {
    if !plan.is::<GuardExec>() {
        let operator = DisplayableExecutionPlan::new(plan).one_line().to_string();
        let measured = plan.metrics().and_then(|metrics| {
            let (rows, time_ms) = (metrics.output_rows()?, metrics.elapsed_compute()? as f64 / 1e6);
            Some(format!(" (rows={rows}, time={time_ms:.3}ms)"))
        });
        let indent = "  ".repeat(depth);
        lines.push(format!("{indent}{}{}", operator.trim_end(), measured.unwrap_or_default()));
        depth += 1;
    }
    for child in plan.children() {
        add_operators(child.as_ref(), depth, lines);
    }
}

fn strings<const N: usize>(columns: [(&str, Vec<String>); N]) -> Result<SendableRecordBatchStream> {
    let columns =
        columns.map(|(name, values)| (name, Arc::new(StringArray::from(values)) as ArrayRef));
    let batch = RecordBatch::try_from_iter(columns)?;
    Ok(Box::pin(RecordBatchStreamAdapter::new(batch.schema(), stream::iter([Ok(batch)]))))
}
