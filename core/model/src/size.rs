//! Sizes in bytes, as Prometheus reads and writes them: `512MB`, `10GiB`, `1GiB512MiB`.

/// Why a text is not a size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SizeError {
    /// There is no number, or no known unit behind it.
    #[error("not a size: {text:?}; write a number and a unit, such as 512MB or 10GB")]
    Malformed {
        /// The text that was given.
        text: String,
    },
    /// More bytes than 63 bits can count.
    #[error("the size {text:?} is out of range")]
    OutOfRange {
        /// The text that was given.
        text: String,
    },
}

/// Both names of each unit, and which power of 1,024 it is. Prometheus means the same by `KB` and `KiB`.
const UNITS: [(&str, &str, u32); 7] = [
    ("EiB", "EB", 6),
    ("PiB", "PB", 5),
    ("TiB", "TB", 4),
    ("GiB", "GB", 3),
    ("MiB", "MB", 2),
    ("KiB", "KB", 1),
    ("B", "B", 0),
];

/// Reads a size. Each number has a unit; only `0` needs none.
///
/// # Errors
/// When a unit is missing or not known, or the size does not fit 63 bits.
pub fn parse_size(text: &str) -> Result<u64, SizeError> {
    let malformed = || SizeError::Malformed { text: text.to_owned() };
    let (mut rest, mut total) = (text, 0_u128);
    if text.is_empty() {
        return Err(malformed());
    }
    while !rest.is_empty() && text != "0" {
        let end = rest.find(|c: char| c.is_ascii_alphabetic()).ok_or_else(malformed)?;
        let (number, tail) = rest.split_at(end);
        let end = tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(end);
        let known = UNITS.iter().find(|(binary, short, _)| [*binary, *short].contains(&unit));
        let unit_bytes = 1_u128 << (10 * known.ok_or_else(malformed)?.2);
        total = total.saturating_add(scaled(number, unit_bytes).ok_or_else(malformed)?);
        rest = tail;
    }
    let bytes =
        i64::try_from(total).map_err(|_| SizeError::OutOfRange { text: text.to_owned() })?;
    Ok(bytes.unsigned_abs())
}

/// `number` times `unit_bytes`, cut to whole bytes; `None` unless it is a decimal number of less than 20 digits.
fn scaled(number: &str, unit_bytes: u128) -> Option<u128> {
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{part}");
    let is_number = digits.len() < 20 && digits.bytes().all(|digit| digit.is_ascii_digit());
    let count: u128 = digits.parse().ok().filter(|_| is_number)?;
    Some(count * unit_bytes / 10_u128.pow(u32::try_from(part.len()).ok()?))
}

/// Writes bytes as Prometheus does: `1GiB512MiB`. That is for settings; [`short`] is for measured sizes.
#[must_use]
pub fn format_size(bytes: u64) -> String {
    let (mut text, mut rest) = (String::new(), bytes);
    for (unit, _, power) in UNITS {
        let count = rest >> (10 * power);
        if count > 0 {
            text += &format!("{count}{unit}");
            rest -= count << (10 * power);
        }
    }
    if text.is_empty() { "0B".to_owned() } else { text }
}

/// Three digits and a prefix: `1.23 G`, `45.6 k`, `789 `. A unit may follow.
#[must_use]
pub fn short(number: u64) -> String {
    let prefixes = ["", "k", "M", "G", "T", "P", "E"];
    let (mut rest, mut at) = (number as f64, 0);
    // What would be rounded up to 1000 has the next prefix.
    while rest >= 999.5 && at + 1 < prefixes.len() {
        (rest, at) = (rest / 1000.0, at + 1);
    }
    let digits = match rest {
        _ if at == 0 => 0,
        ..9.995 => 2,
        ..99.95 => 1,
        _ => 0,
    };
    format!("{rest:.digits$} {}", prefixes[at])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn sizes_read_as_prometheus_reads_them() {
        for (text, bytes) in [
            ("0", 0),
            ("0B", 0),
            ("100B", 100),
            ("10GB", 10 << 30),
            ("10GiB", 10 << 30),
            ("1.5KB", 1_536),
            (".5MiB", 1 << 19),
            ("1GiB512MiB", 3 << 29),
            ("7EB", 7 << 60),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn what_is_no_size_says_how_one_is_written() {
        for text in ["", "100", "GB", "10 GB", "10G", "10gb", "1.2.3MB", ".MB", "-1GB", "1GB7"] {
            let error = parse_size(text).unwrap_err();
            assert!(error.to_string().contains("such as 512MB"), "{text}: {error}");
        }
        for text in ["8EB", &"9999999999999999999EB".repeat(40)] {
            assert!(parse_size(text).unwrap_err().to_string().contains("out of range"), "{text}");
        }
    }

    #[test]
    fn numbers_have_three_digits() {
        for (number, expected) in [
            (0, "0 "),
            (999, "999 "),
            (1_000, "1.00 k"),
            (9_996, "10.0 k"),
            (99_960, "100 k"),
            (999_499, "999 k"),
            (999_500, "1.00 M"),
            (u64::MAX, "18.4 E"),
        ] {
            assert_eq!(short(number), expected, "{number}");
        }
    }

    proptest! {
        #[test]
        fn what_is_written_can_be_read(bytes in 0..=i64::MAX.unsigned_abs()) {
            prop_assert_eq!(parse_size(&format_size(bytes)), Ok(bytes));
        }
    }
}
