//! The header `Retry-After`.

use std::time::Duration;

use chrono::{DateTime, NaiveDateTime};
use http::HeaderMap;
use http::header::RETRY_AFTER;

/// The longest delay that a server can request.
const DELAY_MAX: Duration = Duration::from_mins(10);

/// The obsolete date formats that HTTP requires clients to accept.
const OBSOLETE_DATES: [&str; 2] = ["%A, %d-%b-%y %T GMT", "%a %b %e %T %Y"];

/// The delay that a response requests, in seconds or as a date: at most ten minutes, and zero for a date in the past.
#[must_use]
pub fn retry_after(headers: &HeaderMap, now_ms: i64) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse::<f64>() {
        return (seconds >= 0.0)
            .then(|| Duration::from_secs_f64(seconds.min(DELAY_MAX.as_secs_f64())));
    }
    let obsolete =
        || OBSOLETE_DATES.iter().find_map(|it| NaiveDateTime::parse_from_str(text, it).ok());
    let date =
        DateTime::parse_from_rfc2822(text).ok().map(|it| it.naive_utc()).or_else(obsolete)?;
    let delay_ms = u64::try_from(date.and_utc().timestamp_millis() - now_ms).unwrap_or(0);
    Some(Duration::from_millis(delay_ms).min(DELAY_MAX))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn a_delay_is_a_number_of_seconds_or_a_date() {
        let now_ms = 1_445_412_470_000;
        for (text, expected_ms) in [
            ("120", Some(120_000)),
            ("0.25", Some(250)),
            ("99999999999999999999999", Some(600_000)),
            ("Wed, 21 Oct 2015 07:28:00 GMT", Some(10_000)),
            ("Wednesday, 21-Oct-15 07:28:00 GMT", Some(10_000)),
            ("Wed Oct 21 07:28:00 2015", Some(10_000)),
            ("Wed, 21 Oct 2015 07:27:00 GMT", Some(0)),
            ("-1", None),
            ("NaN", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from_static(text))]);
            assert_eq!(
                retry_after(&headers, now_ms),
                expected_ms.map(Duration::from_millis),
                "{text}"
            );
        }
        assert_eq!(retry_after(&HeaderMap::new(), now_ms), None);
    }
}
