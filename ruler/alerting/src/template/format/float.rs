//! Floating-point numbers as `strconv.FormatFloat` writes them: the fewest digits that tell a number from its neighbours,
//! unless a precision says how many.

use super::{Flag, Verb};
use crate::template::limits::Sink;
use crate::template::value::Value;

/// No number has more digits than this; what follows are zeros.
const DIGITS_MAX: usize = 1_100;

/// The digits of a number without its sign.
struct Digits(String);

/// `%.4g`, as the functions that show numbers to people have it.
pub(in crate::template) fn short_float(value: f64) -> String {
    let digits =
        if value.is_finite() { general(value.abs(), Some(4), 'e') } else { special(value) };
    digits.signed(value, "")
}

impl Digits {
    fn signed(self, value: f64, plus: &str) -> String {
        let sign = match value {
            _ if value.is_nan() => "",
            // Go marks this infinity, too.
            _ if value == f64::INFINITY => "+",
            _ if value.is_sign_negative() => "-",
            _ => plus,
        };
        format!("{sign}{}", self.0)
    }
}

impl Verb {
    pub(super) fn float(self, sink: &mut Sink, value: f64) {
        let size = value.abs();
        let exponent = if self.letter.is_ascii_uppercase() { 'E' } else { 'e' };
        let digits = match self.letter {
            letter if !value.is_finite() && "vgGeEfFxXb".contains(letter) => special(size),
            'v' | 'g' | 'G' => general(size, self.precision, exponent),
            'e' | 'E' => scientific(size, Some(self.precision.unwrap_or(6)), exponent),
            'f' | 'F' => fixed(size, self.precision.unwrap_or(6)),
            'x' | 'X' => hexadecimal(size, self.precision, self.letter),
            'b' => binary(size),
            _ => return self.refuse(sink, &Value::Float(value)),
        };
        let has_point = self.flags.has(Flag::Sharp) && value.is_finite() && self.letter != 'b';
        let digits = if has_point { Digits(self.with_point(&digits.0)) } else { digits };
        let plus = match (self.flags.has(Flag::Plus), self.flags.has(Flag::Space)) {
            (true, _) => "+",
            (false, true) => " ",
            (false, false) => "",
        };
        if !value.is_finite() {
            let shown = match plus {
                "" => digits.signed(value, ""),
                _ if value.is_nan() => format!("{plus}NaN"),
                _ if value < 0.0 => "-Inf".to_owned(),
                _ => format!("{plus}Inf"),
            };
            return Self { flags: self.flags.without(Flag::Zero), ..self }.pad(sink, &shown);
        }
        let shown = digits.signed(value, plus);
        let fills = self.flags.has(Flag::Zero) && !self.flags.has(Flag::Minus);
        match shown.strip_prefix(['+', '-', ' ']).filter(|_| fills) {
            // Zeros go between the sign and the number.
            Some(number) => {
                sink.push_str(&shown[..1]);
                let width = self.width.map(|width| width.saturating_sub(1));
                Self { width, ..self }.pad(sink, number);
            }
            None => self.pad(sink, &shown),
        }
    }

    /// `%#g`: with a point, and the zeros at the end.
    fn with_point(self, digits: &str) -> String {
        let is_hex = matches!(self.letter, 'x' | 'X');
        let ends: &[char] = if is_hex { &['p', 'P'] } else { &['e', 'E'] };
        let (number, exponent) = digits.split_at(digits.find(ends).unwrap_or(digits.len()));
        let mut out = number.to_owned();
        let significant = number.trim_start_matches(['0', '.', 'x', 'X']);
        // Go takes the x for a digit.
        let mut count =
            significant.chars().filter(char::is_ascii_hexdigit).count() + usize::from(is_hex);
        if !number.contains('.') {
            // A zero in front of the point counts, if nothing else does.
            count += usize::from(number == "0");
            out.push('.');
        }
        if matches!(self.letter, 'v' | 'g' | 'G' | 'x') {
            let wanted = self.precision.unwrap_or(6);
            out.push_str(&"0".repeat(wanted.saturating_sub(count)));
        }
        out + exponent
    }
}

/// `%g`: with an exponent if that is below -4, or has as many digits as are shown.
fn general(size: f64, precision: Option<usize>, letter: char) -> Digits {
    let precision = precision.map(|precision| precision.max(1));
    let Digits(text) = scientific(size, precision.map(|precision| precision - 1), 'e');
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let digits = if digits.contains('.') { digits.trim_end_matches('0') } else { digits };
    let digits = digits.trim_end_matches('.');
    // Without a precision Go decides as if it were 6.
    let exponent_max = i32::try_from(precision.unwrap_or(6)).unwrap_or(i32::MAX);
    if exponent < -4 || exponent >= exponent_max {
        return Digits(format!("{digits}{letter}{exponent:+03}"));
    }
    let digits = digits.replace('.', "");
    Digits(match usize::try_from(exponent) {
        Err(_) => {
            let zeros = usize::try_from(-1 - exponent).unwrap_or(0);
            format!("0.{}{digits}", "0".repeat(zeros))
        }
        Ok(whole) if digits.len() <= whole + 1 => {
            format!("{digits}{}", "0".repeat(whole + 1 - digits.len()))
        }
        Ok(whole) => format!("{}.{}", &digits[..=whole], &digits[whole + 1..]),
    })
}

/// `%e`
fn scientific(size: f64, precision: Option<usize>, letter: char) -> Digits {
    let text = match precision {
        Some(precision) => format!("{size:.*e}", precision.min(DIGITS_MAX)),
        None => format!("{size:e}"),
    };
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let zeros = "0".repeat(precision.unwrap_or(0).saturating_sub(DIGITS_MAX));
    Digits(format!("{digits}{zeros}{letter}{exponent:+03}"))
}

/// `%f`
fn fixed(size: f64, precision: usize) -> Digits {
    let zeros = "0".repeat(precision.saturating_sub(DIGITS_MAX));
    Digits(format!("{size:.*}{zeros}", precision.min(DIGITS_MAX)))
}

/// `%b`: the mantissa, and the power of two that it is multiplied by.
fn binary(size: f64) -> Digits {
    let (mantissa, exponent) = parts(size);
    Digits(format!("{mantissa}p{exponent:+}"))
}

/// `%x`: `0x1.8p+01`
fn hexadecimal(size: f64, precision: Option<usize>, letter: char) -> Digits {
    /// Where the digit before the point is.
    const POINT: u32 = 60;
    let (mut mantissa, mut exponent) = parts(size);
    exponent = if mantissa == 0 { 0 } else { exponent + 52 };
    mantissa <<= POINT - 52;
    while mantissa != 0 && mantissa >> POINT == 0 {
        mantissa <<= 1;
        exponent -= 1;
    }
    if let Some(digits) =
        precision.and_then(|digits| u32::try_from(digits).ok()).filter(|n| *n < 15)
    {
        // To the nearest number with so many digits; to the even one if two are as near.
        let unit = 1 << (POINT - 4 * digits);
        let (rest, half) = (mantissa % unit, unit / 2);
        mantissa -= rest;
        if rest > half || rest == half && mantissa / unit % 2 == 1 {
            mantissa += unit;
        }
        if mantissa >> POINT == 2 {
            mantissa >>= 1;
            exponent += 1;
        }
    }
    let fraction = format!("{:015x}", mantissa & ((1 << POINT) - 1));
    let fraction = match precision {
        None => fraction.trim_end_matches('0').to_owned(),
        Some(digits) => {
            format!("{fraction}{}", "0".repeat(digits.saturating_sub(15)))[..digits].to_owned()
        }
    };
    let point = if fraction.is_empty() { "" } else { "." };
    let text = format!("0x{}{point}{fraction}p{exponent:+03}", mantissa >> POINT);
    Digits(if letter == 'X' { text.to_uppercase() } else { text })
}

/// A finite number as `mantissa × 2^exponent`.
fn parts(size: f64) -> (u64, i32) {
    let bits = size.to_bits();
    let mantissa = bits & ((1 << 52) - 1);
    let exponent = i32::try_from(bits >> 52 & 0x7ff).unwrap_or(0);
    if exponent == 0 { (mantissa, -1074) } else { (mantissa | 1 << 52, exponent - 1075) }
}

fn special(size: f64) -> Digits {
    Digits(if size.is_nan() { "NaN" } else { "Inf" }.to_owned())
}
