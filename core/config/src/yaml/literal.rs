//! Booleans and numbers as Go reads them: YAML 1.1 without base 60.

/// `yes`, `Off`, `TRUE` and the like.
#[must_use]
pub fn boolean(text: &str) -> Option<bool> {
    match text {
        "true" | "True" | "TRUE" | "yes" | "Yes" | "YES" | "y" | "Y" | "on" | "On" | "ON" => {
            Some(true)
        }
        "false" | "False" | "FALSE" | "no" | "No" | "NO" | "n" | "N" | "off" | "Off" | "OFF" => {
            Some(false)
        }
        _ => None,
    }
}

/// A number that is written as an integer. A leading zero means octal.
pub(super) fn exact_integer(text: &str) -> Option<i128> {
    let text = without_underscores(text)?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let (radix, digits) = match unsigned.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => (16, digits),
        Some(("0o" | "0O", digits)) => (8, digits),
        Some(("0b" | "0B", digits)) => (2, digits),
        _ => (if unsigned.starts_with('0') { 8 } else { 10 }, unsigned),
    };
    let magnitude = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
    Some(i128::from(magnitude) * if text.starts_with('-') { -1 } else { 1 })
}

/// Any number where an integer is expected. Helm and Grafana write large ones as `5e+06`. As in Go, a fraction is dropped.
#[expect(
    clippy::cast_possible_truncation,
    reason = "it saturates, far outside of any field's range"
)]
pub(crate) fn integer(text: &str) -> Option<i128> {
    exact_integer(text).or_else(|| finite(text).map(|number| number as i128))
}

/// Any number, including `.inf` and `.nan`.
#[must_use]
pub fn float(text: &str) -> Option<f64> {
    match text.to_ascii_lowercase().as_str() {
        ".inf" | "+.inf" => Some(f64::INFINITY),
        "-.inf" => Some(f64::NEG_INFINITY),
        ".nan" => Some(f64::NAN),
        _ => finite(text),
    }
}

#[expect(clippy::cast_precision_loss, reason = "the nearest float is wanted")]
pub(super) fn finite(text: &str) -> Option<f64> {
    let decimal = || without_underscores(text)?.parse().ok().filter(|it: &f64| it.is_finite());
    exact_integer(text).map(|integer| integer as f64).or_else(decimal)
}

fn without_underscores(text: &str) -> Option<String> {
    text.starts_with(|c| matches!(c, '0'..='9' | '+' | '-' | '.')).then(|| text.replace('_', ""))
}
