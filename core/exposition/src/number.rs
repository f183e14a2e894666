//! Numbers as targets write them: read to the last bit, and refused where Go refuses them.

use model::sample::NORMAL_NAN_BITS;

/// The powers of ten that a float holds exactly.
const POWERS: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16,
    1e17, 1e18, 1e19, 1e20, 1e21, 1e22,
];

/// Up to here, a float holds every whole number exactly.
const WHOLE_MAX: u64 = 1 << 53;

/// Digits that always fit 64 bits.
const DIGITS_MAX: u32 = 19;

/// The number that a text is. `None` if it is none, or too large for a float.
#[inline]
pub fn number(text: &[u8]) -> Option<f64> {
    short_number(text).or_else(|| any_number(text))
}

/// Most numbers are a whole number and a power of ten that both are exact as floats. Then one multiplication or
/// division rounds once, which is the right result.
#[inline]
fn short_number(text: &[u8]) -> Option<f64> {
    let (is_negative, text) = match text {
        [b'-', digits @ ..] => (true, digits),
        _ => (false, text),
    };
    let (mut whole, mut power) = (0_u64, 0_i32);
    let (mut digits, mut has_point) = (0_u32, false);
    for (i, byte) in text.iter().enumerate() {
        match byte {
            b'0'..=b'9' => {
                // It may wrap only if there are too many digits.
                whole = whole.wrapping_mul(10).wrapping_add(u64::from(byte - b'0'));
                digits += 1;
                power -= i32::from(has_point);
            }
            b'.' if !has_point => has_point = true,
            b'e' | b'E' => {
                power += short_exponent(&text[i + 1..])?;
                break;
            }
            _ => return None,
        }
    }
    if digits == 0 || digits > DIGITS_MAX || whole > WHOLE_MAX {
        return None;
    }
    let factor = *POWERS.get(power.unsigned_abs() as usize)?;
    let value = if power < 0 { whole as f64 / factor } else { whole as f64 * factor };
    Some(if is_negative { -value } else { value })
}

/// One or two digits, perhaps with a sign.
#[inline]
fn short_exponent(text: &[u8]) -> Option<i32> {
    let (sign, digits) = match text {
        [b'-', digits @ ..] => (-1, digits),
        [b'+', digits @ ..] => (1, digits),
        _ => (1, text),
    };
    let digit = |byte: u8| byte.is_ascii_digit().then(|| i32::from(byte - b'0'));
    match digits {
        [ones] => Some(sign * digit(*ones)?),
        [tens, ones] => Some(sign * (10 * digit(*tens)? + digit(*ones)?)),
        _ => None,
    }
}

/// Rust reads two things that Go refuses: NaN with a sign, and a number beyond all floats as infinity.
#[cold]
fn any_number(text: &[u8]) -> Option<f64> {
    let value: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    if value.is_nan() {
        return text
            .first()
            .is_some_and(u8::is_ascii_alphabetic)
            .then(|| f64::from_bits(NORMAL_NAN_BITS));
    }
    let is_too_large = value.is_infinite() && text.iter().any(u8::is_ascii_digit);
    (!is_too_large).then_some(value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn numbers_are_those_that_go_reads() {
        let inf = f64::INFINITY;
        for (text, expected) in [
            ("1", 1.0),
            ("-0", -0.0),
            ("+1.5", 1.5),
            (".5", 0.5),
            ("5.", 5.0),
            ("1E+5", 1e5),
            ("8.3835e-05", 8.3835e-5),
            ("1e-400", 0.0),
            ("007", 7.0),
            ("9007199254740993", 9_007_199_254_740_992.0),
            ("123456789012345678901234567890", 1.234_567_890_123_456_8e29),
            ("Inf", inf),
            ("+Infinity", inf),
            ("-inf", -inf),
        ] {
            assert_eq!(
                number(text.as_bytes()).map(f64::to_bits),
                Some(expected.to_bits()),
                "{text}"
            );
        }
        for text in ["nan", "NaN", "NAN"] {
            assert_eq!(number(text.as_bytes()).map(f64::to_bits), Some(NORMAL_NAN_BITS), "{text}");
        }
        for text in [
            "", "-", ".", "e5", "1e", "1e+", "1e400", "-1e400", "+nan", "-nan", "0x1p-3", "0x10",
            "1_0", "1\r", "1.2.3", "true", "1e5.0", " 1", "\u{661}",
        ] {
            assert_eq!(number(text.as_bytes()), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn a_float_comes_back_from_each_of_its_texts(bits in any::<u64>(), whole in any::<i64>(), power in -30_i32..30) {
            let value = f64::from_bits(bits);
            if value.is_finite() {
                for text in [format!("{value}"), format!("{value:e}")] {
                    prop_assert_eq!(number(text.as_bytes()).map(f64::to_bits), Some(bits), "{}", text);
                }
            }
            let text = format!("{whole}e{power}");
            prop_assert_eq!(number(text.as_bytes()), text.parse().ok(), "{}", text);
            let text = format!("{}.{}", whole / 1_000, (whole % 1_000).abs());
            prop_assert_eq!(number(text.as_bytes()), text.parse().ok(), "{}", text);
        }
    }
}
