//! What an expression selects, wherever in it.

use model::Matcher;

use super::{Expr, ExprKind};

impl Expr {
    /// The matchers of every selector in the expression, in the order in which they are written.
    #[must_use]
    pub fn selectors(&self) -> Vec<&[Matcher]> {
        let mut found = vec![];
        self.collect(&mut found);
        found
    }

    fn collect<'a>(&'a self, found: &mut Vec<&'a [Matcher]>) {
        match &self.kind {
            ExprKind::Number { .. } | ExprKind::String(_) | ExprKind::Bytes(_) => {}
            ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => {
                found.push(&selector.matchers);
            }
            ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => inner.collect(found),
            ExprKind::Binary(binary) => {
                binary.left.collect(found);
                binary.right.collect(found);
            }
            ExprKind::Aggregate(aggregate) => {
                aggregate.param.iter().for_each(|param| param.collect(found));
                aggregate.inner.collect(found);
            }
            ExprKind::Call { args, .. } => args.iter().for_each(|arg| arg.collect(found)),
            ExprKind::Subquery(subquery) => subquery.inner.collect(found),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::{ParseOptions, parse};

    #[test]
    fn selectors_are_found_everywhere() {
        let text = r#"-(topk(scalar(k), a{x="1"}) / on () min_over_time(b[5m:1m])) + rate(c{y!="2"}[5m] offset 1m) * 2"#;
        let expr = parse(text, &ParseOptions::default()).unwrap();
        let selector = |matchers: &[model::Matcher]| {
            let matchers: Vec<String> = matchers.iter().map(ToString::to_string).collect();
            matchers.join(",")
        };
        let selectors: Vec<String> = expr.selectors().into_iter().map(selector).collect();
        let name = |name| format!("__name__=\"{name}\"");
        let expected = [name("k"), format!("x=\"1\",{}", name("a")), name("b")];
        assert_eq!(selectors[..3], expected);
        assert_eq!(selectors[3..], [format!("y!=\"2\",{}", name("c"))]);
    }
}
