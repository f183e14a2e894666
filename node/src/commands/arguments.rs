//! Values that several commands take as arguments.

use anyhow::Context;
use model::{Day, TimestampMs};

/// Resolves a relative path. Only commands accept one: the nodes of a cluster must agree on a location.
pub(crate) fn absolute_url(url: &str) -> anyhow::Result<String> {
    // `memory:` is rejected as a URL, and must not become the name of a directory.
    if url.contains(":/") || url == "memory:" {
        return Ok(url.to_owned());
    }
    let path = std::path::absolute(url).with_context(|| format!("cannot use the path {url:?}"))?;
    Ok(path.display().to_string())
}

pub(crate) fn parse_time(text: &str) -> Result<TimestampMs, &'static str> {
    let midnight =
        Day::parse(text).filter(|day| *day != Day::NONE).map(|day| day.previous().end_ms());
    (midnight.or_else(|| alerting::unit_test::parse_time(text))).ok_or(
        "expected a date, a time such as 2026-01-02T13:37:00Z, or a Unix timestamp in seconds",
    )
}
