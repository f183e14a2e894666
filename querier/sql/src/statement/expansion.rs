//! Bounds the logical plan of a query before it is built.
//!
//! The planner replaces each use of a CTE, alias, named window or `*` with its definition, so a short text can have a
//! plan of exponential size.

use std::collections::HashMap;
use std::mem::take;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, NamedWindowDefinition, ObjectName, Query, Select, SelectItem,
    SetExpr, SetOperator, SetQuantifier, Statement, TableFactor, ValueWithSpan, VisitMut,
    VisitorMut, With,
};
use model::Failure;

use super::SHORTEN;
use crate::failure::{invalid, read_only, too_complex};

/// Table references of a query, after its CTEs are expanded.
pub(crate) const SCANS_MAX: usize = 64;

/// Separates the name of a table function from the number of its call.
pub(crate) const CALL_SEPARATOR: char = '#';

/// To find out whether a `CASE` can be NULL, DataFusion visits a `CASE` inside it once for each level between them. So
/// nesting takes exponential time, and that cannot be canceled.
pub(crate) const CASE_VISITS_MAX: usize = 1_024;

const DEPTH_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 2_048;
const GROUPING_SETS_MAX: usize = 64;

/// The approximate memory of a planned expression or column.
const NODE_BYTES: usize = 128;

/// Memory of all expressions, after aliases are expanded.
const EXPRESSION_BYTES_MAX: usize = 8 << 20;

/// Columns of all plan nodes together.
const PLAN_COLUMNS_MAX: usize = 250_000;

#[derive(Debug, Default)]
struct Expansion {
    /// The enclosing queries, the innermost last.
    scopes: Vec<Scope>,
    /// The visited parts of the enclosing `SELECT`s, which are put back after the other parts.
    selects: Vec<(Vec<SelectItem>, Vec<NamedWindowDefinition>)>,
    /// How often each table function was called.
    calls: HashMap<String, usize>,
    depth: usize,
    /// The enclosing `CASE`s: the depth of each, and how often the planner visits it.
    cases: Vec<(usize, usize)>,
    bytes: usize,
    scans: usize,
    scans_peak: usize,
    wildcards: usize,
    /// Columns of the longest select list.
    columns: usize,
}

/// The names that one query defines.
#[derive(Debug, Default)]
struct Scope {
    /// Already visited, and put back after the query's body.
    with: Option<With>,
    cte_scans: HashMap<String, usize>,
    alias_bytes: HashMap<String, usize>,
}

/// Checks `query`, prepares it for planning, and returns how many columns each of its tables may have.
pub(super) fn check(query: &mut Query) -> Result<usize, Failure> {
    let mut expansion = Expansion::default();
    if let ControlFlow::Break(failure) = query.visit(&mut expansion) {
        return Err(failure);
    }
    // Each join and each `*` may copy the columns of all tables.
    let scans = expansion.scans_peak.max(1);
    let columns_max = PLAN_COLUMNS_MAX / (scans * (scans + expansion.wildcards));
    if expansion.columns > columns_max { Err(too_many_columns()) } else { Ok(columns_max) }
}

pub(crate) fn too_many_columns() -> Failure {
    too_complex("it combines too many columns", "join fewer tables, and name columns instead of *")
}

pub(crate) fn too_many_cases() -> Failure {
    too_complex(
        "it nests too many CASE or coalesce() expressions",
        "use one CASE with several branches",
    )
}

pub(crate) fn too_many_tables() -> Failure {
    let what = format!("it reads more than {SCANS_MAX} tables, counting each use of a CTE");
    too_complex(what, "read several metrics with one call of samples()")
}

impl Expansion {
    fn scope(&mut self) -> &mut Scope {
        self.scopes.last_mut().expect("everything is part of a query")
    }

    fn add_bytes(&mut self, bytes: usize) -> ControlFlow<Failure> {
        self.bytes += bytes;
        require(self.bytes <= EXPRESSION_BYTES_MAX, || {
            too_complex("it repeats long expressions too often", "compute them in a subquery")
        })
    }

    fn add_scans(&mut self, scans: usize) -> ControlFlow<Failure> {
        self.scans += scans;
        self.scans_peak = self.scans_peak.max(self.scans);
        require(self.scans <= SCANS_MAX, too_many_tables)
    }

    /// Visits `part`, and returns its size.
    fn bytes_of(&mut self, part: &mut impl VisitMut) -> ControlFlow<Failure, usize> {
        let before = self.bytes;
        part.visit(self)?;
        ControlFlow::Continue(self.bytes - before)
    }

    fn define_alias(&mut self, name: &Ident, bytes: usize) {
        *self.scope().alias_bytes.entry(name.value.clone()).or_default() += bytes;
    }

    /// Visits a select list, and returns the size of each item.
    fn visit_items(&mut self, items: &mut [SelectItem]) -> ControlFlow<Failure, Vec<usize>> {
        let (mut sizes, mut columns) = (vec![], items.len());
        for item in &mut *items {
            sizes.push(self.bytes_of(item)?);
        }
        for (item, bytes) in items.iter().zip(&sizes) {
            // A long name is copied with its column.
            match item {
                SelectItem::ExprWithAlias { alias, .. } => {
                    self.define_alias(alias, *bytes);
                    columns += alias.value.len() / NODE_BYTES;
                }
                SelectItem::UnnamedExpr(expr) => columns += expr.to_string().len() / NODE_BYTES,
                _ => self.wildcards += 1,
            }
        }
        self.columns = self.columns.max(columns);
        ControlFlow::Continue(sizes)
    }

    fn check_grouping(&mut self, keys: &[Expr], item_bytes: &[usize]) -> ControlFlow<Failure> {
        let mut sets = 1_usize;
        for key in keys {
            match key {
                Expr::Cube(keys) => sets = keys.iter().fold(sets, |sets, _| sets.saturating_mul(2)),
                Expr::Rollup(keys) => sets = sets.saturating_mul(keys.len() + 1),
                Expr::GroupingSets(listed) => sets = sets.saturating_mul(listed.len()),
                // A position in the select list.
                Expr::Value(_) => self.add_bytes(item_bytes.iter().copied().max().unwrap_or(0))?,
                _ => {}
            }
        }
        require(sets <= GROUPING_SETS_MAX, || {
            let what = format!("it has more than {GROUPING_SETS_MAX} grouping sets");
            too_complex(what, "use fewer columns in CUBE and ROLLUP")
        })
    }

    /// DataFusion compares scans by their names, and would take `range(1)` and `range(2)` for the same subquery.
    fn number_call(&mut self, name: &mut ObjectName) {
        let mut function = name.to_string().to_lowercase();
        let calls = self.calls.entry(function.clone()).or_default();
        *calls += 1;
        if *calls > 1 {
            function = format!("{function}{CALL_SEPARATOR}{calls}");
        }
        *name = Ident::new(function).into();
    }

    fn scans_of(&self, table: &ObjectName) -> usize {
        let Some(name) = table.0.last().and_then(|part| part.as_ident()) else { return 1 };
        let ctes = self.scopes.iter().filter_map(|scope| scope.cte_scans.get(&name.value));
        ctes.copied().fold(1, usize::max)
    }
}

impl VisitorMut for Expansion {
    type Break = Failure;

    fn pre_visit_statement(&mut self, _: &mut Statement) -> ControlFlow<Failure> {
        ControlFlow::Break(read_only("a statement inside a query"))
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Failure> {
        check_set_operations(&query.body)?;
        self.scopes.push(Scope::default());
        let mut with = query.with.take();
        for cte in with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            // Size estimates follow columns only through expanded CTEs.
            cte.materialized = None;
            let outer_scans = take(&mut self.scans);
            cte.query.visit(self)?;
            let scans = std::mem::replace(&mut self.scans, outer_scans);
            self.scope().cte_scans.insert(cte.alias.name.value.clone(), scans);
        }
        self.scope().with = with;
        let mut first = &*query.body;
        while let SetExpr::SetOperation { left, .. } = first {
            first = left;
        }
        if let SetExpr::Values(values) = first {
            self.columns = self.columns.max(values.rows.first().map_or(0, |row| row.len()));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Failure> {
        query.with = self.scopes.pop().and_then(|scope| scope.with);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Failure> {
        require(select.into.is_none(), || read_only("SELECT INTO"))?;
        self.scope().alias_bytes.clear();
        let (mut items, mut windows) =
            (take(&mut select.projection), take(&mut select.named_window));
        for NamedWindowDefinition(name, window) in &mut windows {
            let bytes = self.bytes_of(window)?;
            self.define_alias(name, bytes);
        }
        let item_bytes = self.visit_items(&mut items)?;
        if let GroupByExpr::Expressions(keys, _) = &select.group_by {
            self.check_grouping(keys, &item_bytes)?;
        }
        self.selects.push((items, windows));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Failure> {
        (select.projection, select.named_window) = self.selects.pop().unwrap_or_default();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Failure> {
        match table {
            // DataFusion would ignore it.
            TableFactor::Table { sample: Some(_), .. }
            | TableFactor::Derived { sample: Some(_), .. } => ControlFlow::Break(invalid(
                "TABLESAMPLE is not supported; use a condition such as random() < 0.1",
            )),
            TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } => {
                self.number_call(name);
                self.add_scans(1)
            }
            TableFactor::Table { name, .. } => self.add_scans(self.scans_of(name)),
            TableFactor::Derived { .. } | TableFactor::NestedJoin { .. } => {
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Break(invalid(
                "FROM supports only tables, table functions, subqueries and joins",
            )),
        }
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        self.depth += 1;
        if matches!(expr, Expr::Case { .. }) {
            let visits =
                self.cases.last().map_or(1, |(depth, visits)| visits * (self.depth - depth));
            require(visits <= CASE_VISITS_MAX, too_many_cases)?;
            self.cases.push((self.depth, visits));
        }
        require(self.depth <= DEPTH_MAX, || {
            too_complex(format!("an expression chains more than {DEPTH_MAX} operators"), SHORTEN)
        })?;
        self.add_bytes(NODE_BYTES)
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        if matches!(expr, Expr::Case { .. }) {
            self.cases.pop();
        }
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_ident(&mut self, name: &mut Ident) -> ControlFlow<Failure> {
        require(name.value.len() <= NAME_BYTES_MAX, || {
            too_complex(format!("a name has more than {NAME_BYTES_MAX} bytes"), "shorten it")
        })?;
        let defined = self.scope().alias_bytes.get(&name.value).copied().unwrap_or(0);
        self.add_bytes(name.value.len() + defined)
    }

    fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<Failure> {
        self.add_bytes(value.to_string().len())
    }
}

/// DataFusion plans `EXCEPT ALL` and `INTERSECT ALL` as joins that do not count duplicates.
fn check_set_operations(body: &SetExpr) -> ControlFlow<Failure> {
    if let SetExpr::SetOperation { left, op, set_quantifier, right } = body {
        require(*op == SetOperator::Union || *set_quantifier != SetQuantifier::All, || {
            invalid(format!("{op} ALL is not supported; use {op}, which removes duplicates"))
        })?;
        check_set_operations(left)?;
        check_set_operations(right)?;
    }
    ControlFlow::Continue(())
}

fn require(holds: bool, failure: impl FnOnce() -> Failure) -> ControlFlow<Failure> {
    if holds { ControlFlow::Continue(()) } else { ControlFlow::Break(failure()) }
}
