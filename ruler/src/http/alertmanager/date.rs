//! Dates as the API writes them, and as its clients do.

use chrono::{DateTime, NaiveDate, NaiveDateTime};
use model::TimestampMs;
use model::calendar::rfc3339;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

/// The first moment of year 1. Programs in Go write it when they have no date.
const NO_DATE_MS: TimestampMs = -62_135_596_800_000;

/// Dates with a zone that the standard does not allow, and without one, which are in UTC.
const ZONED: [&str; 1] = ["%Y-%m-%dT%H:%M:%S%.f%z"];
const BARE: [&str; 3] = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M:%S%.f"];

/// Writes a date.
pub(super) fn serialize<S: Serializer>(
    at_ms: &TimestampMs,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&rfc3339(*at_ms))
}

/// Reads a date that may be missing.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<TimestampMs>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    let date = text
        .map(|text| read(&text).ok_or_else(|| D::Error::custom(format!("{text:?} is not a date"))));
    date.transpose()
}

/// A date, unless it stands for none.
pub(super) fn given(at_ms: Option<TimestampMs>) -> Option<TimestampMs> {
    at_ms.filter(|at_ms| *at_ms > NO_DATE_MS)
}

fn read(text: &str) -> Option<TimestampMs> {
    // Alertmanager reads this as 1970, which as an end time would resolve the alert.
    if text.is_empty() {
        return Some(NO_DATE_MS);
    }
    // Go also accepts a decimal comma.
    let text = &text.replace(',', ".");
    let standard = DateTime::parse_from_rfc3339(text).ok();
    let zoned = || ZONED.iter().find_map(|format| DateTime::parse_from_str(text, format).ok());
    if let Some(date) = standard.or_else(zoned) {
        return Some(date.timestamp_millis());
    }
    let text = text.strip_suffix('Z').unwrap_or(text);
    let bare = BARE.iter().find_map(|format| NaiveDateTime::parse_from_str(text, format).ok());
    let midnight = || NaiveDate::parse_from_str(text, "%Y-%m-%d").ok().map(NaiveDateTime::from);
    Some(bare.or_else(midnight)?.and_utc().timestamp_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_read_in_all_forms_that_clients_use() {
        let at_ms = 1_767_361_020_000;
        for (text, expected) in [
            ("2026-01-02T13:37:00.046Z", Some(at_ms + 46)),
            ("2026-01-02T13:37:00.046123456Z", Some(at_ms + 46)),
            ("2026-01-02T15:37:00+02:00", Some(at_ms)),
            ("2026-01-02T15:37:00.000+0200", Some(at_ms)),
            ("2026-01-02T13:37:00", Some(at_ms)),
            ("2026-01-02T13:37Z", Some(at_ms)),
            ("2026-01-02 13:37:00", Some(at_ms)),
            ("0001-01-01T00:00:00.000Z", Some(NO_DATE_MS)),
            ("2026-01-02T13:37:00,046Z", Some(at_ms + 46)),
            ("2026-01-02T9:37:00-04:00", Some(at_ms)),
            ("2026-01-02", Some(1_767_312_000_000)),
            ("", Some(NO_DATE_MS)),
            ("x", None),
            ("2026-13-02T13:37:00Z", None),
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
    }
}
