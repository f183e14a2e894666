//! The memory of queries that wait: their connections, parameters and parsed expressions.
//!
//! It is taken from the pool of all queries, of which waiting ones may hold half. The rest stays for those that run.

use chassis::form::Form;
use chassis::memory::ProcessMemory;
use model::matcher::large_regex_bytes;
use model::{Failure, Matcher, Tenants};
use promql::ast::{Aggregate, Binary, Expr, ExprKind};

use super::pool::{QueryMemory, QueryPool, exhausted};
use crate::config::Config;

/// The measured size of a request's connection and task.
const REQUEST_BYTES: usize = 28 << 10;

/// A parameter is also in the connection's buffer, and in the key of a shared run.
const TEXT_COPIES: usize = 3;

/// The most that a regular expression takes if it does not count as large. Simple ones take far less, and are not charged.
const AUTOMATON_BYTES: usize = 64 << 10;

/// Charges the queries that wait. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct WaitingMemory {
    pool: QueryPool,
    /// The part of `pool` that they may hold, which tenants share by the same rule.
    part: QueryPool,
}

/// The memory of one waiting query, which is released when this is dropped.
#[derive(Debug)]
pub(crate) struct WaitingCharge {
    _memory: [QueryMemory; 2],
}

impl WaitingMemory {
    pub(crate) fn new(config: &Config, pool: &QueryPool) -> Self {
        let bytes_max = config.total_memory_bytes() / 2;
        let part = QueryPool::new(bytes_max, config.tenancy_enabled, ProcessMemory::default());
        Self { pool: pool.clone(), part }
    }

    /// Charges a request whose parameters take `held_bytes`.
    ///
    /// # Errors
    /// When there is no memory for it.
    pub(crate) fn charge(
        &self,
        tenants: &Tenants,
        held_bytes: usize,
    ) -> Result<WaitingCharge, Failure> {
        let bytes = REQUEST_BYTES + held_bytes;
        let [part, pool] = [&self.part, &self.pool].map(|pool| pool.register(tenants.ids()));
        part.grow(bytes)
            .map_err(|_| exhausted("the waiting queries use their whole share of the memory"))?;
        pool.grow(bytes)?;
        Ok(WaitingCharge { _memory: [part, pool] })
    }
}

/// The memory of a parameter.
pub(crate) const fn parameter_bytes(text: &str) -> usize {
    TEXT_COPIES * text.len()
}

/// The memory of all parameters of a request, and of the selectors that were parsed from them.
pub(crate) fn form_bytes(form: &Form, selectors: &[Vec<Matcher>]) -> usize {
    TEXT_COPIES * form.bytes() + selector_bytes(selectors.iter().flatten())
}

/// The memory of matchers, with their compiled expressions.
pub(crate) fn selector_bytes<'a>(matchers: impl IntoIterator<Item = &'a Matcher> + Clone) -> usize {
    let bytes = |matcher: &Matcher| {
        let automaton = if matcher.may_be_slow() { AUTOMATON_BYTES } else { 0 };
        size_of::<Matcher>() + matcher.name().len() + matcher.value().len() + automaton
    };
    matchers.clone().into_iter().map(bytes).sum::<usize>() + large_regex_bytes(matchers)
}

/// The memory of a parsed expression.
pub(crate) fn expr_bytes(expr: &Expr) -> usize {
    tree_bytes(expr) + selector_bytes(expr.selectors().iter().copied().flatten())
}

/// The same without its matchers.
fn tree_bytes(expr: &Expr) -> usize {
    let all = |exprs: &[Expr]| exprs.iter().map(tree_bytes).sum::<usize>();
    let names =
        |names: &[String]| size_of_val(names) + names.iter().map(String::len).sum::<usize>();
    let owned = match &expr.kind {
        ExprKind::Number { .. } => 0,
        ExprKind::String(text) => text.len(),
        ExprKind::Bytes(bytes) => bytes.len(),
        ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => selector.name.len(),
        ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => tree_bytes(inner),
        ExprKind::Binary(binary) => {
            let Binary { left, right, matching, .. } = &**binary;
            tree_bytes(left)
                + tree_bytes(right)
                + names(&matching.labels)
                + names(&matching.include)
        }
        ExprKind::Aggregate(aggregate) => {
            let Aggregate { inner, param, grouping, .. } = &**aggregate;
            tree_bytes(inner) + all(param.as_slice()) + names(&grouping.labels)
        }
        ExprKind::Call { args, .. } => all(args),
        ExprKind::Subquery(subquery) => tree_bytes(&subquery.inner),
    };
    size_of::<Expr>() + owned
}
