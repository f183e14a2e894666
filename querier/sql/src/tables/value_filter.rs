//! Comparisons of `value` with constants. The scan applies them, so that it can still aggregate the remaining samples.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

use super::columns::{Columns, Content};

/// A closed range of values. In SQL, NaN is greater than every number.
#[derive(Debug, Clone, Copy)]
pub(super) struct ValueFilter {
    min: f64,
    max: f64,
    includes_nan: bool,
}

impl ValueFilter {
    pub(super) fn of(filter: &Expr, columns: &Columns) -> Option<Self> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
        let Expr::Literal(ScalarValue::Float64(Some(bound)), _) = **right else { return None };
        if columns.content(left) != Some(&Content::Value) || !bound.is_finite() {
            return None;
        }
        let (min, max) = match op {
            Operator::Eq => (bound, bound),
            Operator::Gt => (bound.next_up(), f64::INFINITY),
            Operator::GtEq => (bound, f64::INFINITY),
            Operator::Lt => (f64::NEG_INFINITY, bound.next_down()),
            Operator::LtEq => (f64::NEG_INFINITY, bound),
            _ => return None,
        };
        Some(Self { min, max, includes_nan: max == f64::INFINITY })
    }

    pub(super) fn and(self, other: Self) -> Self {
        let includes_nan = self.includes_nan && other.includes_nan;
        Self { min: self.min.max(other.min), max: self.max.min(other.max), includes_nan }
    }

    pub(super) fn passes(self, value: f64) -> bool {
        ((self.min <= value) & (value <= self.max)) | (self.includes_nan & value.is_nan())
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering;

    use datafusion::logical_expr::{binary_expr, col, lit};

    use super::*;

    #[test]
    fn both_zeros_are_equal_and_nan_is_greatest() {
        let columns = Columns::new(&[], true).unwrap();
        let values = [
            -0.0,
            0.0,
            5e-324,
            -1.0,
            f64::MAX,
            f64::MIN,
            f64::INFINITY,
            f64::NEG_INFINITY,
            f64::NAN,
        ];
        for (bound, value) in
            values[..6].iter().flat_map(|bound| values.map(|value| (*bound, value)))
        {
            let order = value.partial_cmp(&bound).unwrap_or(Ordering::Greater);
            let found = [Operator::Eq, Operator::Gt, Operator::GtEq, Operator::Lt, Operator::LtEq]
                .map(|op| {
                    ValueFilter::of(&binary_expr(col("value"), op, lit(bound)), &columns)
                        .unwrap()
                        .passes(value)
                });
            assert_eq!(
                found,
                [order.is_eq(), order.is_gt(), order.is_ge(), order.is_lt(), order.is_le()]
            );
        }
    }
}
