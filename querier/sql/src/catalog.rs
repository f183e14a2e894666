//! Resolves the names in a query, and builds its logical plan.
//!
//! DataFusion's planner is synchronous, but the columns of a table must be fetched. So planning stops at the first table
//! that is not known yet, and starts again once it is. That leaves the scopes of CTEs to the planner.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::{DFSchema, ScalarValue, TableReference};
use datafusion::config::ConfigOptions;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::provider_as_source;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::planner::{ContextProvider, ExprPlanner};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, ScalarUDF, TableSource, WindowUDF,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::prelude::SQLOptions;
use datafusion::sql::planner::SqlToRel;
use datafusion::sql::sqlparser::ast::{Query, Statement};
use model::Failure;

use crate::failure::{closest, invalid, read_only, to_datafusion};
use crate::pool::ChargedPool;
use crate::statement::{CALL_SEPARATOR, SCANS_MAX, too_many_columns, too_many_tables};
use crate::tables::{self, Tables};
use crate::{footprint, range};

/// The tables and functions of one query.
struct Catalog<'a> {
    state: &'a SessionState,
    known: HashMap<TableKey, Arc<dyn TableSource>>,
}

/// A table, or a call of a table function. As an error, it asks for that table.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
#[error("unresolved table {name}")]
struct TableKey {
    name: String,
    arguments: Option<Vec<ScalarValue>>,
}

/// The plan of `query`, which is not optimized yet.
pub(crate) async fn plan(
    query: Box<Query>,
    columns_max: usize,
    state: &SessionState,
    tables: &Tables,
    pool: &ChargedPool,
) -> Result<LogicalPlan> {
    let mut catalog = Catalog { state, known: HashMap::new() };
    for _ in 0..=SCANS_MAX {
        pool.check()?;
        let planned =
            SqlToRel::new(&catalog).sql_statement_to_plan(Statement::Query(query.clone()));
        let Some(key) = planned.as_ref().err().and_then(missing_table) else {
            return planned.and_then(check_read_only);
        };
        let table = match &key.arguments {
            Some(arguments) => tables.function(&key.name, arguments).await,
            None => find_table(tables, &key.name).await,
        };
        let table = table.map_err(to_datafusion)?;
        if table.schema().fields().len() > columns_max {
            return Err(to_datafusion(too_many_columns()));
        }
        catalog.known.insert(key, provider_as_source(table));
    }
    Err(to_datafusion(too_many_tables()))
}

fn missing_table(error: &DataFusionError) -> Option<TableKey> {
    let DataFusionError::External(inner) = error.find_root() else { return None };
    inner.downcast_ref::<TableKey>().cloned()
}

/// A second check after that of the syntax, which a new version of the parser may extend.
fn check_read_only(plan: LogicalPlan) -> Result<LogicalPlan> {
    let options =
        SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    options.verify_plan(&plan).map_err(|_| to_datafusion(read_only("this statement")))?;
    Ok(plan)
}

/// The table `name`, or an error with a suggestion.
pub(crate) async fn find_table(
    tables: &Tables,
    name: &str,
) -> Result<Arc<dyn TableProvider>, Failure> {
    if let Some(table) = tables.table(name).await? {
        return Ok(table);
    }
    let names = tables.names().await.unwrap_or_default();
    let hint = match closest(name, names.iter().map(String::as_str)) {
        _ if tables::FUNCTIONS.contains(&name) => format!("it is a function: {name}('up')"),
        _ if name.starts_with("information_schema.") || name.starts_with("pg_catalog.") => {
            "use SHOW TABLES and DESCRIBE table".to_owned()
        }
        Some(other) => format!("did you mean {other:?}?"),
        None if name.contains(['/', '.']) => {
            "SQL reads no files or URLs, only the metrics that SHOW TABLES lists".to_owned()
        }
        None => "each metric is a table, and SHOW TABLES lists them".to_owned(),
    };
    Err(invalid(format!("unknown table {name:?}; {hint}")))
}

impl Catalog<'_> {
    fn get(&self, key: TableKey) -> Result<Arc<dyn TableSource>> {
        self.known.get(&key).cloned().ok_or_else(|| DataFusionError::External(Box::new(key)))
    }

    fn constants(&self, function: &str, arguments: Vec<Expr>) -> Result<Vec<ScalarValue>> {
        footprint::check_arguments(&arguments)?;
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(self.state.config_options()))
            .with_query_execution_start_time(
                self.state.execution_props().query_execution_start_time,
            )
            .build();
        let simplifier = ExprSimplifier::new(context);
        let constant = |argument: Expr| -> Result<ScalarValue> {
            match simplifier.simplify(simplifier.coerce(argument, &DFSchema::empty())?)? {
                Expr::Literal(value, _) => Ok(value),
                _ => Err(to_datafusion(invalid(format!(
                    "the arguments of {function}() must be constants"
                )))),
            }
        };
        arguments.into_iter().map(constant).collect()
    }
}

impl ContextProvider for Catalog<'_> {
    fn get_table_source(&self, name: TableReference) -> Result<Arc<dyn TableSource>> {
        self.get(TableKey { name: name.to_string(), arguments: None })
    }

    fn get_table_function_source(
        &self,
        call: &str,
        arguments: Vec<Expr>,
    ) -> Result<Arc<dyn TableSource>> {
        let name = call.split_once(CALL_SEPARATOR).map_or(call, |(name, _)| name);
        if range::FUNCTIONS.contains(&name) {
            let arguments = self.constants(name, arguments)?;
            return range::table(self.state, name, arguments).map(provider_as_source);
        }
        if !tables::FUNCTIONS.contains(&name) {
            let known = [&tables::FUNCTIONS[..], &range::FUNCTIONS[..]].concat().join(", ");
            let text = format!("unknown table function {name:?}; the table functions are {known}");
            return Err(to_datafusion(invalid(text)));
        }
        let arguments = Some(self.constants(name, arguments)?);
        self.get(TableKey { name: name.to_owned(), arguments })
    }

    fn create_cte_work_table(&self, name: &str, schema: SchemaRef) -> Result<Arc<dyn TableSource>> {
        Ok(provider_as_source(Arc::new(CteWorkTable::new(name, schema))))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        self.state.expr_planners()
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        self.state.scalar_functions().get(&name.to_ascii_lowercase()).cloned()
    }

    fn get_higher_order_meta(&self, _: &str) -> Option<Arc<HigherOrderUDF>> {
        None
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        self.state.aggregate_functions().get(&name.to_ascii_lowercase()).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.state.window_functions().get(&name.to_ascii_lowercase()).cloned()
    }

    fn get_variable_type(&self, _: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        sorted_names(self.state.scalar_functions())
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        vec![]
    }

    fn udaf_names(&self) -> Vec<String> {
        sorted_names(self.state.aggregate_functions())
    }

    fn udwf_names(&self) -> Vec<String> {
        sorted_names(self.state.window_functions())
    }
}

/// Sorted, so that the same mistake always gets the same suggestion.
pub(crate) fn sorted_names<T>(functions: &HashMap<String, T>) -> Vec<String> {
    let mut names: Vec<_> = functions.keys().cloned().collect();
    names.sort_unstable();
    names
}
