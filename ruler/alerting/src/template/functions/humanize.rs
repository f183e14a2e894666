//! Numbers as people read them (`prometheus/common/helpers/templates`).

use model::TimestampMs;

use super::Problem;
use crate::template::format::short_float;
use crate::template::limits::Limits;
use crate::template::literal::{float, parse_float, truncated};
use crate::template::value::Value;

const LARGE: [&str; 8] = ["k", "M", "G", "T", "P", "E", "Z", "Y"];
const BINARY: [&str; 8] = ["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"];
const SMALL: [&str; 8] = ["m", "u", "n", "p", "f", "a", "z", "y"];

/// `1.235M`, `120m`
pub(super) fn humanize(value: f64) -> String {
    if value == 0.0 || !value.is_finite() {
        return short_float(value);
    }
    if value.abs() >= 1.0 { divided(value, 1_000.0, LARGE) } else { multiplied(value) }
}

/// `1Mi`
pub(super) fn humanize_1024(value: f64) -> String {
    if value.abs() <= 1.0 || !value.is_finite() {
        return short_float(value);
    }
    divided(value, 1_024.0, BINARY)
}

/// `1d 2h 3m 4s`, `1.234s`, `100ms`
pub(super) fn humanize_duration(seconds: f64) -> String {
    if !seconds.is_finite() {
        return short_float(seconds);
    }
    if seconds == 0.0 {
        return "0s".to_owned();
    }
    if seconds.abs() < 1.0 {
        return multiplied(seconds) + "s";
    }
    let sign = if seconds < 0.0 { "-" } else { "" };
    let whole = truncated(seconds.abs());
    let (days, hours) = (whole / 86_400, whole / 3_600 % 24);
    let (minutes, rest) = (whole / 60 % 60, whole % 60);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{sign}{}s", short_float(seconds.abs())),
        (0, 0, _) => format!("{sign}{minutes}m {rest}s"),
        (0, _, _) => format!("{sign}{hours}h {minutes}m {rest}s"),
        _ => format!("{sign}{days}d {hours}h {minutes}m {rest}s"),
    }
}

/// `12.35%`
pub(super) fn humanize_percentage(value: f64) -> String {
    short_float(value * 100.0) + "%"
}

/// Seconds since 1970 as a time.
pub(super) fn time_of(seconds: f64) -> Result<TimestampMs, Problem> {
    /// Go counts nanoseconds in 63 bits.
    const NS_END: f64 = 9_223_372_036_854_775_808.0;
    if !seconds.is_finite() {
        return Err("value is NaN or Inf".into());
    }
    let ns = seconds * 1e9;
    if !(-NS_END..NS_END).contains(&ns) {
        let reason = "cannot be represented as a nanoseconds timestamp since it overflows int64";
        let shown = Value::Float(seconds).to_text(Limits::RULE);
        return Err(format!("{shown} {reason}").into());
    }
    Ok(truncated(ns) / 1_000_000)
}

/// The number that a value stands for.
pub(super) fn number(value: &Value) -> Result<f64, Problem> {
    match value {
        Value::Float(value) => Ok(*value),
        Value::Int(value) => Ok(float(*value)),
        Value::Duration(ns) => Ok(float(ns / 1_000_000_000) + float(ns % 1_000_000_000) / 1e9),
        Value::Text(text) => parse_float(text).map_err(|reason| {
            format!("strconv.ParseFloat: parsing {}: {reason}", promql::quote(text)).into()
        }),
        _ => Err(format!("can't convert {} to float", value.go_type()).into()),
    }
}

fn divided(mut value: f64, by: f64, prefixes: [&str; 8]) -> String {
    let mut prefix = "";
    for next in prefixes {
        if value.abs() < by {
            break;
        }
        prefix = next;
        value /= by;
    }
    short_float(value) + prefix
}

fn multiplied(mut value: f64) -> String {
    let mut prefix = "";
    for next in SMALL {
        if value.abs() >= 1.0 {
            break;
        }
        prefix = next;
        value *= 1_000.0;
    }
    short_float(value) + prefix
}
