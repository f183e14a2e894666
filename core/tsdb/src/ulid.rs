//! The id of a block: 48 bits of time and 80 of entropy, as 26 digits of Crockford's base 32.

use std::fmt::{self, Write};
use std::str::FromStr;

use model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::FormatProblem;

const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const LENGTH: usize = 26;
const ENTROPY_BITS: u32 = 80;

/// The id of a block, and the name of its directory. Newer ones are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Ulid(u128);

impl Ulid {
    /// Uses the low 80 bits of `entropy`.
    #[must_use]
    pub fn new(time_ms: TimestampMs, entropy: u128) -> Self {
        let time = u128::try_from(time_ms).unwrap_or(0);
        Self(time << ENTROPY_BITS | entropy & ((1 << ENTROPY_BITS) - 1))
    }
}

impl fmt::Display for Ulid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digit = |place: usize| char::from(DIGITS[(self.0 >> (5 * place) & 31) as usize]);
        (0..LENGTH).rev().try_for_each(|place| f.write_char(digit(place)))
    }
}

impl FromStr for Ulid {
    type Err = FormatProblem;

    fn from_str(text: &str) -> Result<Self, FormatProblem> {
        let value = text.bytes().try_fold(0_u128, |value, byte| {
            let digit = DIGITS.binary_search(&byte.to_ascii_uppercase()).ok()?;
            Some(value.checked_mul(32)? | digit as u128)
        });
        value.filter(|_| text.len() == LENGTH).map(Self).ok_or(FormatProblem::Invalid("ULID"))
    }
}

impl TryFrom<String> for Ulid {
    type Error = FormatProblem;

    fn try_from(text: String) -> Result<Self, FormatProblem> {
        text.parse()
    }
}

impl From<Ulid> for String {
    fn from(ulid: Ulid) -> Self {
        ulid.to_string()
    }
}
