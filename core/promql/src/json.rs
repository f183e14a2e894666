//! Tree → JSON, as `/api/v1/parse_query` answers (`web/api/v1/translate_ast.go`).
//!
//! As in Prometheus, a duration that is computed when the query runs is 0, with its expression in a field beside it.
//! Keys are sorted, as Go sorts them.

use std::fmt::{self, Display, Formatter, Write};

use model::Matcher;

use crate::ast::{
    At, Binary, DurationExpr, DurationKind, Expr, ExprKind, MatchCardinality, Matching,
    RangeExtension, ValueType, VectorSelector,
};
use crate::functions::{Function, Variadic};
use crate::print::decimal;

/// A JSON document; displays itself without blanks.
#[derive(Debug, Clone, PartialEq)]
pub enum Json {
    /// `null`
    Null,
    /// `true`, `false`
    Bool(bool),
    /// An integer.
    Integer(i64),
    /// Any number; those that JSON does not have become texts: `"NaN"`, `"+Inf"`.
    Number(f64),
    /// A text.
    Text(String),
    /// `[…]`
    List(Vec<Self>),
    /// `{…}`, in this order.
    Object(Vec<(&'static str, Self)>),
}

/// The document that describes `expr`.
#[must_use]
pub fn describe(expr: &Expr) -> Json {
    match &expr.kind {
        ExprKind::Number { value, .. } => node("numberLiteral", [("val", text(decimal(*value)))]),
        ExprKind::String(value) => node("stringLiteral", [("val", text(value))]),
        ExprKind::Bytes(bytes) => {
            node("stringLiteral", [("val", text(String::from_utf8_lossy(bytes)))])
        }
        ExprKind::Paren(inner) => node("parenExpr", [("expr", describe(inner))]),
        ExprKind::Unary { is_negative, inner } => {
            let op = if *is_negative { "-" } else { "+" };
            node("unaryExpr", [("expr", describe(inner)), ("op", text(op))])
        }
        ExprKind::Binary(binary) => describe_binary(binary),
        ExprKind::Aggregate(aggregate) => node(
            "aggregation",
            [
                ("expr", describe(&aggregate.inner)),
                ("grouping", texts(&aggregate.grouping.labels)),
                ("op", text(aggregate.op.as_str())),
                ("param", aggregate.param.as_ref().map_or(Json::Null, describe)),
                ("without", Json::Bool(aggregate.grouping.is_without)),
            ],
        ),
        ExprKind::Call { function, args } => node(
            "call",
            [
                ("args", Json::List(args.iter().map(describe).collect())),
                ("func", describe_function(function)),
            ],
        ),
        ExprKind::Vector(selector) => node("vectorSelector", describe_selector(selector)),
        ExprKind::Matrix { selector, range, .. } => {
            let fields = describe_selector(selector);
            let range = duration(["range", "rangeExpr"], Some(range));
            node("matrixSelector", fields.into_iter().chain(range))
        }
        ExprKind::Subquery(subquery) => node(
            "subquery",
            [
                ("expr", describe(&subquery.inner)),
                ("startOrEnd", start_or_end(subquery.at)),
                ("timestamp", timestamp(subquery.at)),
            ]
            .into_iter()
            .chain(duration(["offset", "offsetExpr"], subquery.offset.as_ref()))
            .chain(duration(["range", "rangeExpr"], Some(&subquery.range)))
            .chain(duration(["step", "stepExpr"], subquery.step.as_ref())),
        ),
    }
}

fn node(name: &'static str, fields: impl IntoIterator<Item = (&'static str, Json)>) -> Json {
    let mut fields: Vec<_> = fields.into_iter().chain([("type", text(name))]).collect();
    fields.sort_unstable_by_key(|(key, _)| *key);
    Json::Object(fields)
}

fn describe_binary(binary: &Binary) -> Json {
    let are_vectors = binary.left.value_type() == ValueType::Vector
        && binary.right.value_type() == ValueType::Vector;
    node(
        "binaryExpr",
        [
            ("bool", Json::Bool(binary.is_bool)),
            ("lhs", describe(&binary.left)),
            // Only series of two vectors are matched.
            (
                "matching",
                if are_vectors { describe_matching(&binary.matching) } else { Json::Null },
            ),
            ("op", text(binary.op.as_str())),
            ("rhs", describe(&binary.right)),
        ],
    )
}

fn describe_matching(matching: &Matching) -> Json {
    let cardinality = match matching.cardinality {
        MatchCardinality::OneToOne => "one-to-one",
        MatchCardinality::ManyToOne => "many-to-one",
        MatchCardinality::OneToMany => "one-to-many",
        MatchCardinality::ManyToMany => "many-to-many",
    };
    let fill = |value: Option<f64>| value.map_or(Json::Null, Json::Number);
    Json::Object(vec![
        ("card", text(cardinality)),
        (
            "fillValues",
            Json::Object(vec![
                ("lhs", fill(matching.fill_left)),
                ("rhs", fill(matching.fill_right)),
            ]),
        ),
        ("include", texts(&matching.include)),
        ("labels", texts(&matching.labels)),
        ("on", Json::Bool(matching.is_on)),
    ])
}

fn describe_function(function: &Function) -> Json {
    let variadic = match function.variadic {
        Variadic::No => 0,
        Variadic::UpTo(times) => i64::try_from(times).unwrap_or(i64::MAX),
        Variadic::Unbounded => -1,
    };
    let type_name = |value_type: ValueType| {
        text(match value_type {
            ValueType::Scalar => "scalar",
            ValueType::String => "string",
            ValueType::Vector => "vector",
            ValueType::Matrix => "matrix",
        })
    };
    Json::Object(vec![
        ("argTypes", Json::List(function.args.iter().copied().map(type_name).collect())),
        ("name", text(function.name)),
        ("returnType", type_name(function.returns)),
        ("variadic", Json::Integer(variadic)),
    ])
}

/// The fields that instant and range selectors have in common.
fn describe_selector(selector: &VectorSelector) -> Vec<(&'static str, Json)> {
    let is = |extension| Json::Bool(selector.extension == Some(extension));
    let [offset, offset_expr] = duration(["offset", "offsetExpr"], selector.offset.as_ref());
    vec![
        ("anchored", is(RangeExtension::Anchored)),
        ("matchers", Json::List(selector.matchers.iter().map(describe_matcher).collect())),
        ("name", text(&selector.name)),
        offset,
        offset_expr,
        ("smoothed", is(RangeExtension::Smoothed)),
        ("startOrEnd", start_or_end(selector.at)),
        ("timestamp", timestamp(selector.at)),
    ]
}

fn describe_matcher(matcher: &Matcher) -> Json {
    Json::Object(vec![
        ("name", text(matcher.name())),
        ("type", text(matcher.op().symbol())),
        ("value", text(matcher.value())),
    ])
}

/// A duration's two fields: its milliseconds, or 0; and its expression, or null if the milliseconds are known.
fn duration(keys: [&'static str; 2], duration: Option<&DurationExpr>) -> [(&'static str, Json); 2] {
    let (ms, computed) = match duration {
        None => (0, Json::Null),
        Some(DurationExpr { kind: DurationKind::Literal(ms), .. }) => (*ms, Json::Null),
        Some(computed) => (0, describe_duration(computed, false)),
    };
    [(keys[0], Json::Integer(ms)), (keys[1], computed)]
}

fn describe_duration(duration: &DurationExpr, is_wrapped: bool) -> Json {
    let operand = |side: &DurationExpr| describe_duration(side, false);
    let (op, left, right) = match &duration.kind {
        DurationKind::Number { value, is_duration } => {
            let fields = [("duration", Json::Bool(*is_duration)), ("val", text(decimal(*value)))];
            return node("numberLiteral", fields);
        }
        // Only a whole duration is a literal, and `duration` takes those.
        DurationKind::Literal(ms) => return Json::Integer(*ms),
        // Several pairs of parentheses count as one, and those around a number are left out.
        DurationKind::Paren(inner) => return describe_duration(inner, true),
        DurationKind::Step => ("step", Json::Null, Json::Null),
        DurationKind::Range => ("range", Json::Null, Json::Null),
        DurationKind::Negate(inner) => ("-", Json::Null, operand(inner)),
        DurationKind::Compute { op, left, right } => (op.as_str(), operand(left), operand(right)),
    };
    let fields = [("lhs", left), ("op", text(op)), ("rhs", right)];
    let wrapped = ("wrapped", Json::Bool(is_wrapped));
    node("durationExpr", fields.into_iter().chain([wrapped]))
}

fn timestamp(at: Option<At>) -> Json {
    match at {
        Some(At::Timestamp(ms)) => Json::Integer(ms),
        _ => Json::Null,
    }
}

fn start_or_end(at: Option<At>) -> Json {
    match at {
        Some(At::Start) => text("start"),
        Some(At::End) => text("end"),
        _ => Json::Null,
    }
}

fn text(value: impl Into<String>) -> Json {
    Json::Text(value.into())
}

fn texts(values: &[String]) -> Json {
    Json::List(values.iter().map(text).collect())
}

impl Display for Json {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => value.fmt(f),
            Self::Integer(value) => value.fmt(f),
            Self::Number(value) if value.is_finite() => value.fmt(f),
            Self::Number(value) => quoted(f, &decimal(*value)),
            Self::Text(value) => quoted(f, value),
            Self::List(items) => {
                f.write_char('[')?;
                for (i, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(i))?;
                }
                f.write_char(']')
            }
            Self::Object(fields) => {
                f.write_char('{')?;
                for (i, (key, value)) in fields.iter().enumerate() {
                    write!(f, "{}\"{key}\":{value}", comma(i))?;
                }
                f.write_char('}')
            }
        }
    }
}

const fn comma(i: usize) -> &'static str {
    if i > 0 { "," } else { "" }
}

/// A text with JSON's escapes (RFC 8259, section 7), and those of Go that keep it out of the way
/// of HTML.
fn quoted(f: &mut Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            '\0'..='\u{1f}' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                write!(f, "\\u{:04x}", u32::from(c))?;
            }
            c => f.write_char(c)?,
        }
    }
    f.write_char('"')
}

#[cfg(test)]
mod tests;
