//! Which values of a flag a role can work with. Each role has a table of its flags, and checks it before it starts.

use model::time::format_duration;

/// A flag whose value is too low or too high.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("--{flag} is {value}, it must be between {min} and {max}")]
pub struct RangeError {
    /// The flag's name, without dashes.
    pub flag: &'static str,
    /// The value that was given, as the flag takes it.
    pub value: String,
    /// The lowest value that is allowed.
    pub min: String,
    /// The highest value that is allowed.
    pub max: String,
}

/// Checks flags that take numbers: (flag, value, lowest, highest).
///
/// # Errors
/// Names the first flag that is out of its range.
pub fn check_numbers<T: PartialOrd + ToString>(
    flags: impl IntoIterator<Item = (&'static str, T, T, T)>,
) -> Result<(), RangeError> {
    check(flags, T::to_string)
}

/// The same for flags that take durations such as `15d`; values are in milliseconds.
///
/// # Errors
/// Names the first flag that is out of its range.
pub fn check_durations_ms(
    flags: impl IntoIterator<Item = (&'static str, i64, i64, i64)>,
) -> Result<(), RangeError> {
    check(flags, |ms| format_duration(*ms))
}

fn check<T: PartialOrd>(
    flags: impl IntoIterator<Item = (&'static str, T, T, T)>,
    text: impl Fn(&T) -> String,
) -> Result<(), RangeError> {
    for (flag, value, min, max) in flags {
        if value < min || value > max {
            let (value, min, max) = (text(&value), text(&min), text(&max));
            return Err(RangeError { flag, value, min, max });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_includes_its_ends() {
        for (value, is_allowed) in [(0, false), (1, true), (5, true), (9, true), (10, false)] {
            assert_eq!(check_numbers([("a", value, 1, 9)]).is_ok(), is_allowed, "{value}");
        }
    }

    #[test]
    fn the_first_flag_out_of_range_is_named_with_its_value_and_range() {
        let error = check_numbers([("a", 1, 0, 1), ("b", 70_000, 1, 65_536), ("c", 7, 0, 1)]);
        assert_eq!(error.unwrap_err().to_string(), "--b is 70000, it must be between 1 and 65536");
        let hour_ms = 3_600_000;
        let error = check_durations_ms([("a", hour_ms, 2 * hour_ms, 365 * 24 * hour_ms)]);
        assert_eq!(error.unwrap_err().to_string(), "--a is 1h, it must be between 2h and 1y");
    }
}
