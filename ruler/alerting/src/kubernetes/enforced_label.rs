//! Confines rules to the series of one Kubernetes namespace.

use std::sync::Arc;

use model::Matcher;
use model::labels::METRIC_NAME;
use promql::ast::{Expr, ExprKind};
use promql::expression::Expression;
use promql::parse::ParseOptions;
use serde::{Deserialize, Serialize};

use crate::group::{Rule, RuleText};

/// A label that every series must have which the rules of a group read or write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnforcedLabel {
    /// `enforced_namespace_label`.
    pub name: String,
    /// The object's namespace.
    pub value: String,
}

/// Why a label cannot be enforced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnforcementError {
    /// With only the enforced matcher, `info` would copy no other label.
    #[error(
        "with enforced_namespace_label, info() needs a matcher for each label that it adds, as in \
         info(up, {{version=~\".+\"}})"
    )]
    InfoWithoutLabels,
    /// The result is invalid, for example because it has become too long.
    #[error("cannot apply enforced_namespace_label: {0}")]
    Invalid(String),
}

impl EnforcedLabel {
    /// Sets the label on a rule, and restricts its expression. The queries of its templates are not changed.
    ///
    /// # Errors
    /// When the expression cannot be restricted.
    pub fn apply(&self, rule: &mut Rule) -> Result<(), EnforcementError> {
        let expression = Arc::new(self.restrict(rule.expression())?);
        match rule {
            Rule::Recording(rule) => {
                rule.expression = expression;
                rule.labels.insert(self.name.clone(), self.value.clone());
            }
            Rule::Alerting(rule) => {
                let value = RuleText::parse(&rule.name, &self.value)
                    .map_err(|error| EnforcementError::Invalid(error.to_string()))?;
                rule.expression = expression;
                rule.labels.insert(self.name.clone(), value);
            }
        }
        Ok(())
    }

    /// Adds the label's matcher to every selector. It replaces other matchers of that label, as in the Prometheus Operator.
    ///
    /// # Errors
    /// When that would leave a series unrestricted, or the result is invalid.
    pub fn restrict(&self, expression: &Expression) -> Result<Expression, EnforcementError> {
        let mut expr = expression.expr().clone();
        self.inject(&mut expr)?;
        Expression::parse(expr.to_string(), ParseOptions::all())
            .map_err(|errors| EnforcementError::Invalid(errors.to_string()))
    }

    fn inject(&self, expr: &mut Expr) -> Result<(), EnforcementError> {
        match &mut expr.kind {
            ExprKind::Number { .. } | ExprKind::String(_) | ExprKind::Bytes(_) => Ok(()),
            ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => {
                selector.matchers.retain(|matcher| matcher.name() != self.name);
                selector.matchers.insert(0, Matcher::equal(&self.name, &self.value));
                Ok(())
            }
            ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => self.inject(inner),
            ExprKind::Binary(binary) => {
                self.inject(&mut binary.left)?;
                self.inject(&mut binary.right)
            }
            ExprKind::Aggregate(aggregate) => {
                aggregate.param.iter_mut().try_for_each(|param| self.inject(param))?;
                self.inject(&mut aggregate.inner)
            }
            ExprKind::Call { function, args } => {
                // Without its second argument, `info` reads series that no selector names.
                if function.name == "info" && !args.get(1).is_some_and(names_labels) {
                    return Err(EnforcementError::InfoWithoutLabels);
                }
                args.iter_mut().try_for_each(|arg| self.inject(arg))
            }
            ExprKind::Subquery(subquery) => self.inject(&mut subquery.inner),
        }
    }
}

/// Whether the second argument of `info` says which labels to add.
fn names_labels(argument: &Expr) -> bool {
    argument.selectors().into_iter().flatten().any(|matcher| matcher.name() != METRIC_NAME)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restrict(text: &str) -> Result<String, EnforcementError> {
        let label = EnforcedLabel { name: "ns".to_owned(), value: "a".to_owned() };
        let expression = Expression::parse(text, ParseOptions::all()).unwrap();
        label.restrict(&expression).map(|restricted| restricted.text().to_owned())
    }

    #[test]
    fn every_selector_gets_the_matcher() {
        for (text, expected) in [
            ("1", "1"),
            (r#"up{ns=~".+",x="1"} # note"#, r#"up{ns="a",x="1"}"#),
            (r#"{ns="b"}"#, r#"{ns="a"}"#),
            ("-(a) / rate(b[5m] offset 1m)", r#"-(a{ns="a"}) / rate(b{ns="a"}[5m] offset 1m)"#),
            ("topk(scalar(k), a)", r#"topk(scalar(k{ns="a"}), a{ns="a"})"#),
            ("max_over_time(absent(a)[5m:1m])", r#"max_over_time(absent(a{ns="a"})[5m:1m])"#),
            (r#"info(a, {v=~".+"})"#, r#"info(a{ns="a"}, {ns="a",v=~".+"})"#),
        ] {
            assert_eq!(restrict(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn info_must_name_its_labels() {
        for text in ["info(a)", r#"sum(info(a, {__name__="build_info"}))"#] {
            assert_eq!(restrict(text), Err(EnforcementError::InfoWithoutLabels), "{text}");
        }
    }
}
