//! Rejects what a tenant's `blocked_queries` match, before admission. Rule evaluations are exempt.
//!
//! Patterns are matched against the printed expression, so whitespace, comments and the order of matchers do not matter.
//! Requests without an expression are matched by their selectors.

use std::cell::LazyCell;

use chassis::limits::blocked_queries::QueryExtent;
use model::{Failure, FailureKind, Matcher, TenantId, Tenants};
use promql::ast::Expr;
use promql::parse::{ParseOptions, parse};
use promql::print::selector_spellings;

use super::tenant_limits::QueryAllowance;
use super::{QueryEngine, QueryRequest};

impl QueryEngine {
    /// Checks the selectors of a request that reads samples over `range_ms`, and counts a rejection. Lists pass 0: their
    /// default range is unbounded, so a condition on the range would block them all.
    ///
    /// # Errors
    /// When one of them is blocked.
    pub(crate) fn check_selectors(
        &self,
        tenants: &Tenants,
        matcher_sets: &[Vec<Matcher>],
        range_ms: i64,
    ) -> Result<(), Failure> {
        matcher_sets
            .iter()
            .try_for_each(|matchers| {
                self.allowance.check_selector(tenants.ids(), matchers, range_ms)
            })
            .inspect_err(|failure| self.shared.metrics.count_failure(failure.id))
    }
}

impl QueryAllowance {
    /// Checks a read of the series that `matchers` select, over `range_ms`.
    ///
    /// # Errors
    /// When it is blocked for one of `tenants`.
    pub(crate) fn check_selector(
        &self,
        tenants: &[TenantId],
        matchers: &[Matcher],
        range_ms: i64,
    ) -> Result<(), Failure> {
        let extent = QueryExtent { range_ms, ..QueryExtent::default() };
        self.check_blocked(tenants, extent, || selector_spellings(matchers))
    }

    /// The same for a PromQL query.
    pub(super) fn check_expression(
        &self,
        query: &QueryRequest,
        expr: &Expr,
    ) -> Result<(), Failure> {
        let (start_ms, step_ms) = (query.grid.start_ms, query.grid.step_ms.max(1));
        let extent = query.range_end_ms.map(|end_ms| QueryExtent {
            range_ms: end_ms.saturating_sub(start_ms),
            step_ms: Some(step_ms),
            is_unaligned: start_ms % step_ms != 0 || end_ms % step_ms != 0,
        });
        self.check_blocked(query.tenants.ids(), extent.unwrap_or_default(), || {
            vec![expr.to_string()]
        })
    }

    fn check_blocked(
        &self,
        tenants: &[TenantId],
        extent: QueryExtent,
        print: impl FnOnce() -> Vec<String>,
    ) -> Result<(), Failure> {
        if self.is_for_rules() {
            return Ok(());
        }
        let texts = LazyCell::new(print);
        for tenant in tenants {
            let limits = self.of(tenant);
            for (index, entry) in limits.blocked_queries.iter().enumerate() {
                if texts.iter().any(|text| entry.blocks(text, extent, format_pattern)) {
                    return Err(blocked(tenant, index + 1, entry.reason()));
                }
            }
        }
        Ok(())
    }
}

fn format_pattern(pattern: &str) -> Option<String> {
    parse(pattern, &ParseOptions::all()).ok().map(|expr| expr.to_string())
}

fn blocked(tenant: &TenantId, number: usize, reason: &str) -> Failure {
    let colon = if reason.is_empty() { "" } else { ": " };
    let text = format!(
        "the query is blocked for tenant {tenant}{colon}{reason} (entry {number} of blocked_queries in --limits.file); \
         change the query, or contact the administrator"
    );
    Failure::new(FailureKind::Invalid, "err-varve-query-blocked", text)
}
