//! Turns conditions into matchers and a time range.
//!
//! Matchers only narrow the read. The scan evaluates the conditions on labels again, once for each series, so SQL's rules
//! for NULL and patterns decide the result.

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator};
use model::{MatchOp, Matcher, TimeRange};

use super::buckets::bucket_bounds;
use super::columns::{Columns, NANOS_PER_MS};
use crate::source::ALL_TIME;

/// Each matcher may compile a regular expression on every node.
const MATCHERS_MAX: usize = 32;

const METACHARACTERS: &str = r"\.+*?()|[]{}^$";

/// Whether `filter` only compares labels, so that it holds for all samples of a series or for none.
pub(super) fn is_on_labels(filter: &Expr, columns: &Columns) -> bool {
    let is_simple = |expr: &Expr| match expr {
        Expr::Column(_) => columns.label(expr).is_some(),
        Expr::BinaryExpr(binary) => binary.op != Operator::StringConcat,
        Expr::Literal(..)
        | Expr::Like(_)
        | Expr::InList(_)
        | Expr::Not(_)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_) => true,
        _ => false,
    };
    !filter.column_refs().is_empty()
        && matches!(filter.exists(|expr| Ok(!is_simple(expr))), Ok(false))
}

/// Matchers that hold for every series that passes all `filters`.
pub(super) fn matchers(filters: &[Expr], columns: &Columns) -> Vec<Matcher> {
    let conditions =
        filters.iter().filter_map(|filter| condition(filter, columns)).take(MATCHERS_MAX);
    conditions.filter_map(|(name, op, value)| Matcher::new(name, op, &value).ok()).collect()
}

fn condition<'a>(filter: &Expr, columns: &'a Columns) -> Option<(&'a str, MatchOp, String)> {
    let regex = |is_negated| if is_negated { MatchOp::NotRegex } else { MatchOp::Regex };
    match filter {
        Expr::IsNull(label) => Some((columns.label(label)?, MatchOp::Equal, String::new())),
        Expr::IsNotNull(label) => Some((columns.label(label)?, MatchOp::NotEqual, String::new())),
        Expr::Like(like) => {
            Some((columns.label(&like.expr)?, regex(like.negated), like_pattern(like)?))
        }
        Expr::InList(list) => {
            let values: Option<Vec<String>> =
                list.list.iter().map(|value| text(value).map(escape)).collect();
            Some((columns.label(&list.expr)?, regex(list.negated), values?.join("|")))
        }
        // The optimizer writes short lists this way.
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let pattern = |side: &Expr| match condition(side, columns)? {
                (name, MatchOp::Equal, value) => Some((name, escape(&value))),
                (name, MatchOp::Regex, pattern) => Some((name, pattern)),
                _ => None,
            };
            let ((name, left), (other, right)) = (pattern(left)?, pattern(right)?);
            (name == other).then(|| (name, MatchOp::Regex, format!("{left}|{right}")))
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let (name, value) = (columns.label(left)?, text(right)?);
            match op {
                Operator::Eq => Some((name, MatchOp::Equal, value.to_owned())),
                Operator::NotEq => Some((name, MatchOp::NotEqual, value.to_owned())),
                Operator::RegexMatch | Operator::RegexNotMatch if is_portable(value) => Some((
                    name,
                    regex(*op == Operator::RegexNotMatch),
                    format!(".*(?-s:{value}).*"),
                )),
                _ => None,
            }
        }
        _ => None,
    }
}

/// The value of a string literal.
pub(super) fn text(expr: &Expr) -> Option<&str> {
    let Expr::Literal(value, _) = expr else { return None };
    value.try_as_str().flatten()
}

fn escape(text: &str) -> String {
    text.chars().flat_map(escaped).collect()
}

fn escaped(c: char) -> impl Iterator<Item = char> {
    METACHARACTERS.contains(c).then_some('\\').into_iter().chain([c])
}

fn like_pattern(like: &Like) -> Option<String> {
    if like.case_insensitive || like.escape_char.is_some_and(|c| c != '\\') {
        return None;
    }
    let (mut chars, mut pattern) = (text(&like.pattern)?.chars(), String::new());
    while let Some(c) = chars.next() {
        match c {
            '%' => pattern.push_str(".*"),
            '_' => pattern.push('.'),
            '\\' => pattern.push(chars.next().filter(|c| matches!(c, '%' | '_'))?),
            c => pattern.extend(escaped(c)),
        }
    }
    Some(pattern)
}

/// Whether a regular expression means the same in SQL and PromQL. They differ in classes such as `\d`, and in flags.
fn is_portable(pattern: &str) -> bool {
    let (mut chars, mut is_in_class) = (pattern.chars(), false);
    while let Some(c) = chars.next() {
        match c {
            '\\' if chars.next().is_some_and(|c| METACHARACTERS.contains(c)) => {}
            '[' if !is_in_class => is_in_class = true,
            ']' => is_in_class = false,
            '\\' | '[' | '{' => return false,
            _ => {}
        }
    }
    !["(?", "&&", "--", "~~", "[]", "[^]"].iter().any(|syntax| pattern.contains(syntax))
}

/// The range in which `filter` holds, if it compares `time` with a constant.
pub(super) fn exact_range(filter: &Expr, columns: &Columns) -> Option<TimeRange> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
    let (op, bound) = match (columns.is_time(left), columns.is_time(right)) {
        (true, _) => (*op, right),
        (_, true) => (op.swap()?, left),
        _ => return None,
    };
    let (floor_ms, ceil_ms) = instant_ms(bound)?;
    let (start_ms, end_ms) = match op {
        Operator::Eq => (ceil_ms, floor_ms),
        Operator::Gt => (floor_ms + 1, ALL_TIME.end_ms),
        Operator::GtEq => (ceil_ms, ALL_TIME.end_ms),
        Operator::Lt => (ALL_TIME.start_ms, ceil_ms - 1),
        Operator::LtEq => (ALL_TIME.start_ms, floor_ms),
        _ => return None,
    };
    Some(TimeRange::new(start_ms, end_ms))
}

/// A range outside of which `filter` does not hold.
pub(super) fn bounds(filter: &Expr, columns: &Columns) -> TimeRange {
    let hull = |a: TimeRange, b: TimeRange| {
        TimeRange::new(a.start_ms.min(b.start_ms), a.end_ms.max(b.end_ms))
    };
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            bounds(left, columns).intersection(bounds(right, columns))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            hull(bounds(left, columns), bounds(right, columns))
        }
        Expr::InList(list) if !list.negated && columns.is_time(&list.expr) => {
            let range = |time| instant_ms(time).map_or(ALL_TIME, |(ms, _)| TimeRange::new(ms, ms));
            list.list.iter().map(range).reduce(hull).unwrap_or(ALL_TIME)
        }
        _ => exact_range(filter, columns)
            .or_else(|| bucket_bounds(filter, columns))
            .unwrap_or(ALL_TIME),
    }
}

/// A timestamp literal in milliseconds, rounded down and up.
pub(super) fn instant_ms(expr: &Expr) -> Option<(i64, i64)> {
    let Expr::Literal(value, _) = expr else { return None };
    let (ticks, per_ms) = match value {
        ScalarValue::TimestampSecond(Some(ticks), _) => (ticks.checked_mul(1_000)?, 1),
        ScalarValue::TimestampMillisecond(Some(ticks), _) => (*ticks, 1),
        ScalarValue::TimestampMicrosecond(Some(ticks), _) => (*ticks, 1_000),
        ScalarValue::TimestampNanosecond(Some(ticks), _) => (*ticks, NANOS_PER_MS),
        _ => return None,
    };
    let floor_ms = ticks.div_euclid(per_ms);
    ALL_TIME.contains(floor_ms).then(|| (floor_ms, floor_ms + i64::from(ticks % per_ms != 0)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::{AsArray, RecordBatch, StringViewArray};
    use datafusion::common::DFSchema;
    use datafusion::logical_expr::{binary_expr, col, lit};
    use datafusion::physical_plan::filter::batch_filter;
    use datafusion::prelude::SessionContext;
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    #[test]
    fn matchers_keep_every_value_that_sql_keeps() {
        let columns = Columns::new(&["job".to_owned()], false).unwrap();
        let (context, schema) =
            (SessionContext::new(), DFSchema::try_from(columns.schema()).unwrap());
        let values = ["a", "b", "ab", "a\nb", "a\n", "a.b", "a|b", "%", "_", "\\", "é", "٣", "A"];
        let values: StringViewArray = values.into_iter().map(Some).chain([None]).collect();
        let batch = RecordBatch::try_new(columns.schema(), vec![Arc::new(values)]).unwrap();
        proptest!(|(pattern in r"([ab.%_|*^$]|\\[d.%]|\[\^?a-b\]){0,3}")| {
            let value = || lit(ScalarValue::Utf8View(Some(pattern.clone())));
            for filter in [
                col("job").not_eq(value()),
                col("job").eq(value()).or(col("job").is_null()),
                col("job").in_list(vec![value()], true),
                col("job").like(value()),
                col("job").not_like(value()),
                binary_expr(col("job"), Operator::RegexMatch, value()),
                binary_expr(col("job"), Operator::RegexNotMatch, value()),
            ] {
                let pushed = matchers(std::slice::from_ref(&filter), &columns);
                let predicate = context.create_physical_expr(filter.clone(), &schema);
                // An invalid pattern keeps nothing.
                let kept = predicate.and_then(|it| batch_filter(&batch, &it)).unwrap_or_else(|_| batch.slice(0, 0));
                for job in kept.column(0).as_string_view() {
                    let holds = pushed.iter().all(|it| it.matches(job.unwrap_or_default()));
                    prop_assert!(holds, "{} as {:?} loses {:?}", filter, pushed, job);
                }
            }
        });
    }

    #[test]
    fn bounds_between_milliseconds_are_rounded_inwards() {
        let columns = Columns::new(&[], true).unwrap();
        let at = |micros| lit(ScalarValue::TimestampMicrosecond(Some(micros), None));
        let closed = col("time").gt_eq(at(-1_500)).and(at(2_500).gt_eq(col("time")));
        assert_eq!(bounds(&closed, &columns), TimeRange::new(-1, 2));
        let open = col("time").gt(at(1_000)).and(col("time").lt(at(5_000)));
        assert_eq!(bounds(&open, &columns), TimeRange::new(2, 4));
        assert_eq!(bounds(&open.or(closed), &columns), TimeRange::new(-1, 4));
        assert!(bounds(&col("time").eq(at(1_500)), &columns).is_empty());
    }
}
