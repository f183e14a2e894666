//! Converts between doubles and decimal mantissas, in loops that compile to vector instructions.
//!
//! Unlike [`Scale`](super::scale::Scale), this accepts every double. Its correction is the difference between its bits and
//! those of `mantissa / power`: 0 for a decimal number, a few ulps for an accumulated sum, and large for a stale marker.

use super::integers::Basis;
use super::scale::{POWERS, mantissa};

/// 1.5 · 2^52. Adding it rounds a smaller double to an integer, which is then in the low bits. This replaces conversions
/// between `i64` and `f64`, which have no vector instruction before AVX-512.
const BIAS: f64 = 6_755_399_441_055_744.0;

/// Mantissas are in `-MANTISSA_LIMIT..MANTISSA_LIMIT`, so that [`BIAS`] works for their differences too.
const MANTISSA_LIMIT: i64 = 1 << 50;

/// The number of values from which an exponent is chosen.
const PROBES: usize = 8;

/// A value counts as a decimal number with rounding errors if these are below this share of it, and also below
/// [`DIGIT_ERROR_MAX`] of its last digit.
const RELATIVE_ERROR_MAX: f64 = 1e-11;
const DIGIT_ERROR_MAX: f64 = 0.004;

/// The bits of a double, for wrapping arithmetic.
#[inline]
pub(super) const fn to_bits(value: f64) -> i64 {
    value.to_bits().cast_signed()
}

/// The inverse of [`to_bits`].
#[inline]
pub(super) const fn from_bits(bits: i64) -> f64 {
    f64::from_bits(bits.cast_unsigned())
}

/// The correction that turns `approximation` into `value`.
#[inline]
pub(super) const fn correction(approximation: f64, value: f64) -> i64 {
    to_bits(value).wrapping_sub(to_bits(approximation))
}

/// Applies a [`correction`].
#[inline]
pub(super) const fn corrected(approximation: f64, correction: i64) -> f64 {
    from_bits(to_bits(approximation).wrapping_add(correction))
}

/// Computes the mantissas of `values`, and their corrections unless all are 0. Returns the decimal exponent, or `None` if
/// the values are mostly not decimal numbers.
pub(super) fn split(
    values: &[f64],
    mantissas: &mut Vec<i64>,
    corrections: &mut Vec<i64>,
) -> Option<u8> {
    let mut exponent = common_exponent(values.iter().step_by((values.len() / PROBES) | 1), 0)?;
    mantissas.resize(values.len(), 0);
    corrections.resize(values.len(), 0);
    loop {
        let power = POWERS[usize::from(exponent)];
        let is_exact = if exponent == 0 {
            round(values, mantissas, corrections, 1.0)
        } else {
            round(values, mantissas, corrections, power)
        };
        if is_exact {
            corrections.clear();
            return Some(exponent);
        }
        // The probes may have missed the values with the most digits.
        let inexact = values.iter().zip(&*corrections).filter(|(_, it)| it.unsigned_abs() > 4);
        match common_exponent(inexact.map(|(value, _)| value).take(PROBES), exponent) {
            Some(larger) if larger > exponent => exponent = larger,
            _ => {
                replace_outliers(values, mantissas, corrections, power);
                return Some(exponent);
            }
        }
    }
}

/// The smallest exponent from `exponent` on that suits the decimal numbers among `values`, if these are the majority of
/// the finite ones.
fn common_exponent<'a>(values: impl Iterator<Item = &'a f64>, mut exponent: u8) -> Option<u8> {
    let mut majority = 0;
    for value in values.filter(|value| value.is_finite()) {
        let found = (POWERS[usize::from(exponent)..].iter().zip(exponent..))
            .take_while(|(power, _)| (value * *power).abs() < MANTISSA_LIMIT as f64)
            .find(|(power, _)| is_decimal(*value, **power));
        majority += if found.is_some() { 1 } else { -1 };
        exponent = found.map_or(exponent, |(_, exponent)| exponent);
    }
    (majority > 0).then_some(exponent)
}

fn is_decimal(value: f64, power: f64) -> bool {
    let product = value * power;
    let error = (product + BIAS - BIAS - product).abs();
    error <= product.abs() * RELATIVE_ERROR_MAX
        && (error <= DIGIT_ERROR_MAX || mantissa(value, power).is_some())
}

/// 0 if the mantissa is within the limit.
#[inline]
const fn excess(mantissa: i64) -> i64 {
    mantissa.wrapping_add(MANTISSA_LIMIT) & -(2 * MANTISSA_LIMIT)
}

/// Returns whether all mantissas are within the limit and need no correction. Inlined, so that a power of 1 costs no
/// division.
#[inline(always)]
fn round(values: &[f64], mantissas: &mut [i64], corrections: &mut [i64], power: f64) -> bool {
    let mut errors = 0;
    for ((value, mantissa), error) in values.iter().zip(mantissas).zip(corrections) {
        let biased = value * power + BIAS;
        let rounded = to_bits(biased).wrapping_sub(to_bits(BIAS));
        (*mantissa, *error) = (rounded, correction((biased - BIAS) / power, *value));
        errors |= *error | excess(rounded);
    }
    errors == 0
}

/// Gives each value without a usable mantissa that of its predecessor, which keeps deltas and the common divisor intact.
fn replace_outliers(values: &[f64], mantissas: &mut [i64], corrections: &mut [i64], power: f64) {
    let mut previous = mantissas.iter().copied().find(|it| excess(*it) == 0).unwrap_or(0);
    for ((value, mantissa), error) in values.iter().zip(mantissas).zip(corrections) {
        if excess(*mantissa) != 0 || (*mantissa == 0 && *error != 0) {
            (*mantissa, *error) = (previous, correction(previous as f64 / power, *value));
        }
        previous = *mantissa;
    }
}

/// Appends `mantissa / power` for the mantissa of each offset.
pub(super) fn join(basis: Basis, power: f64, offsets: &[i64], out: &mut Vec<f64>) {
    let (first, divisor) = (basis.first as f64, basis.divisor as f64);
    if basis.divisor == 1 {
        let biased = corrected(BIAS, basis.first);
        divide(offsets.iter().map(move |it| corrected(biased, *it) - BIAS), power, out);
    } else {
        // Exact, because every intermediate result is an integer below 2^53.
        let mantissa = move |it: &i64| (corrected(BIAS, *it) - BIAS) * divisor + first;
        divide(offsets.iter().map(mantissa), power, out);
    }
}

#[inline]
fn divide(mantissas: impl Iterator<Item = f64>, power: f64, out: &mut Vec<f64>) {
    if power > 1.0 {
        out.extend(mantissas.map(move |mantissa| mantissa / power));
    } else {
        out.extend(mantissas);
    }
}

/// Applies the correction of each offset to the first `values`.
pub(super) fn correct(basis: Basis, offsets: &[i64], values: &mut [f64]) {
    let pairs = values.iter_mut().zip(offsets);
    if basis.divisor == 1 {
        pairs.for_each(|(value, it)| *value = corrected(*value, basis.first.wrapping_add(*it)));
    } else {
        pairs.for_each(|(value, it)| *value = corrected(*value, basis.integer(*it)));
    }
}
