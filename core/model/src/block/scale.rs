//! Values as integers: `value = int · mul / div`, to the bit.
//!
//! Most series count something, or are decimal numbers with few digits. Their doubles share hardly a bit with each
//! other, while the integers that they were before do. `div` is the least power of ten with which all values of a row
//! are integers again, `mul` their greatest common divisor. A row with one value that is no such number (NaN, ±Inf, −0,
//! a mantissa that uses all its bits) has no [`Scale`]: the archive stores it as doubles, and a block adds corrections.

/// Powers of ten that a value may be divided by. Each is exact, and so is the one rounding of a division by it.
pub(super) const POWERS: [f64; 16] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];

/// Below this a double holds every integer.
const INTEGER_MAX: f64 = 9_007_199_254_740_992.0;

/// From here on the product of a value and a power of ten may lie next to its integer.
const UNSURE_FROM: f64 = INTEGER_MAX / 4.0;

/// What turns the integers of a row into its values.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Scale {
    /// Greatest common divisor of all mantissas.
    pub mul: i64,
    /// A power of ten, at most 1e15.
    pub div: f64,
}

impl Scale {
    /// Appends the integers of `values`; `None`, and nothing appended, if some value has none.
    pub fn split(values: &[f64], ints: &mut Vec<i64>) -> Option<Self> {
        let start = ints.len();
        let mut power = 0;
        loop {
            let div = POWERS[power];
            match put_integers(values, div, ints) {
                Ok(mul) => {
                    if mul > 1 {
                        ints[start..].iter_mut().for_each(|int| *int = quotient(*int, mul));
                    }
                    return Some(Self { mul, div });
                }
                Err(value) => {
                    ints.truncate(start);
                    let is_exact = |power: &usize| mantissa(value, POWERS[*power]).is_some();
                    power = (power + 1..POWERS.len()).find(is_exact)?;
                }
            }
        }
    }

    /// The value that `int` stands for.
    #[must_use]
    #[inline]
    pub const fn value(self, int: i64) -> f64 {
        as_double(int.wrapping_mul(self.mul)) / self.div
    }

    /// Appends the values that `ints` stand for.
    pub fn join(self, ints: &[i64], values: &mut Vec<f64>) {
        // A product beyond 64 bits is none of ours; whatever it is, it is not worth a check a value.
        let products = ints.iter().map(|int| as_double(int.wrapping_mul(self.mul)));
        if self.div == 1.0 {
            values.extend(products);
        } else {
            values.extend(products.map(|product| product / self.div));
        }
    }
}

/// Appends the integer of each value, and returns their greatest common divisor. Fails with the first value that has
/// none.
fn put_integers(values: &[f64], power: f64, ints: &mut Vec<i64>) -> Result<i64, f64> {
    let (mut divisor, mut before) = (0, 0);
    for value in values {
        let int = mantissa(*value, power).ok_or(*value)?;
        if int != before && divisor != 1 {
            // The divisor of all differences and the first number is that of all numbers.
            divisor = common_divisor(divisor, (int - before).abs());
        }
        before = int;
        ints.push(int);
    }
    Ok(divisor.max(1))
}

/// The integer that gives exactly `value` when divided by `power`.
#[inline]
pub(super) fn mantissa(value: f64, power: f64) -> Option<i64> {
    let product = value * power;
    #[expect(
        clippy::cast_possible_truncation,
        reason = "what does not fit does not give the value back"
    )]
    let nearest = (product + 0.5_f64.copysign(product)) as i64;
    if gives(nearest, value, power) {
        return Some(nearest);
    }
    // Rounded twice, a large product may be up to two beside its integer.
    if (UNSURE_FROM..2.0 * INTEGER_MAX).contains(&product.abs()) {
        return [-1, 1, -2, 2]
            .map(|by| nearest + by)
            .into_iter()
            .find(|int| gives(*int, value, power));
    }
    None
}

#[inline]
fn gives(int: i64, value: f64, power: f64) -> bool {
    let double = as_double(int);
    double.abs() < INTEGER_MAX && (double / power).to_bits() == value.to_bits()
}

/// An integer by one of its divisors. Doubles divide several times as fast, and are exact here.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the quotient is an integer of at most 53 bits"
)]
#[inline]
const fn quotient(int: i64, divisor: i64) -> i64 {
    (as_double(int) / as_double(divisor)) as i64
}

#[expect(clippy::cast_precision_loss, reason = "integers of a row have at most 53 bits")]
#[inline]
const fn as_double(int: i64) -> f64 {
    int as f64
}

/// Euclid's algorithm; 0 divides nothing and changes nothing.
pub(super) const fn common_divisor(mut a: i64, mut b: i64) -> i64 {
    while a != 0 {
        (a, b) = (b % a, a);
    }
    b
}

#[cfg(test)]
mod tests;
