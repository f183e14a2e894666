//! OpenMetrics' text format, versions 0.0.1 and 1.0.0.
//!
//! ```text
//!  # TYPE http_requests counter
//!  # UNIT http_request_seconds seconds
//!  http_requests_total{code="200"} 1027 1395066363.000 # {trace_id="7"} 0.5 1395066362.500
//!  # EOF
//! ```
//!
//! One blank stands between two parts, and nothing else. Timestamps are seconds. Families may be mixed and named as they
//! like: as in Prometheus, the grammar is checked, and the rules of families are not.

use model::TimestampMs;
use model::histogram::GoFloat;

use super::lines::{Cursor, Fault, Lines};
use super::series::{Syntax, read_labels, read_series};
use super::text::{family, help, kind, read_number};
use super::{
    ByteRange, MetadataEntry, MetadataText, MetricKind, PageEntry, SampleEntry, SeriesText,
};

const NO_END: &str = "data does not end with # EOF";

/// What begins an exemplar behind a sample.
const EXEMPLAR: &[u8] = b" # {";

impl Lines<'_> {
    /// The next thing that a page in OpenMetrics' format says.
    pub fn open_metrics_entry(&mut self, made: &mut Vec<u8>) -> Result<Option<PageEntry>, Fault> {
        match self.cursor.rest() {
            [] => Err(Fault::whole(NO_END)),
            b"# EOF" | b"# EOF\n" => Ok(None),
            rest if rest.starts_with(b"# EOF") => Err(Fault::whole("unexpected data after # EOF")),
            [b'#', ..] => self.metadata(made).map(|metadata| Some(PageEntry::Metadata(metadata))),
            _ => self.open_metrics_sample().map(|sample| Some(PageEntry::Sample(sample))),
        }
    }

    fn metadata(&mut self, made: &mut Vec<u8>) -> Result<MetadataEntry, Fault> {
        let cursor = &mut self.cursor;
        let keywords: [&[u8]; 3] = [b"# HELP ", b"# TYPE ", b"# UNIT "];
        let Some(keyword) = keywords.into_iter().find(|keyword| cursor.take(keyword)) else {
            return Err(cursor.expected("# HELP, # TYPE, # UNIT or # EOF"));
        };
        let family = family(cursor, made)?;
        if !cursor.take(b" ") {
            return Err(cursor.expected("a space and text"));
        }
        let at = cursor.at;
        let text = cursor.line();
        if !cursor.take(b"\n") {
            return Err(Fault::whole(NO_END));
        }
        let what = match keyword {
            b"# HELP " => MetadataText::Help(help(text, at, true, made)?),
            b"# TYPE " => {
                self.kind = match text {
                    b"gaugehistogram" => MetricKind::GaugeHistogram,
                    b"info" => MetricKind::Info,
                    b"stateset" => MetricKind::StateSet,
                    _ => kind(text, "unknown")?,
                };
                MetadataText::Kind(self.kind)
            }
            _ => {
                let name = family.at.of(if family.is_made { made } else { cursor.bytes });
                check_unit(name, text)?;
                MetadataText::Unit(SeriesText {
                    at: ByteRange::new(at, at + text.len()),
                    is_made: false,
                })
            }
        };
        Ok(MetadataEntry { family, what })
    }

    fn open_metrics_sample(&mut self) -> Result<SampleEntry, Fault> {
        let cursor = &mut self.cursor;
        let start = cursor.at;
        read_series(cursor, Syntax::OpenMetrics, |_, _| {})?;
        let series = SeriesText { at: ByteRange::new(start, cursor.at), is_made: false };
        let value = number_behind_blank(cursor)?;
        let is_exemplar = |cursor: &Cursor<'_>| cursor.rest().starts_with(EXEMPLAR);
        let timestamp_ms = if is_exemplar(cursor) { None } else { time(cursor)? };
        let exemplar = if is_exemplar(cursor) {
            cursor.at += EXEMPLAR.len() - 1;
            let start = cursor.at;
            read_exemplar(cursor, |_, _| {})?;
            Some(ByteRange::new(start, cursor.at))
        } else {
            None
        };
        if cursor.peek().is_none() {
            return Err(Fault::whole(NO_END));
        }
        if !cursor.take(b"\n") {
            return Err(cursor.expected("the end of the line"));
        }
        let kind = self.kind;
        Ok(SampleEntry { series, value, timestamp_ms, exemplar, kind, ..SampleEntry::default() })
    }
}

/// Value and time of an exemplar, of which the opening brace is next. `each` gets its labels as they stand.
fn read_exemplar<'p>(
    cursor: &mut Cursor<'p>,
    mut each: impl FnMut(&'p [u8], &'p [u8]),
) -> Result<(f64, Option<TimestampMs>), Fault> {
    let start = cursor.at;
    cursor.take(b"{");
    read_labels(cursor, Syntax::Exemplar, &mut false, &mut each)?;
    if std::str::from_utf8(&cursor.bytes[start..cursor.at]).is_err() {
        return Err(cursor.fault("invalid UTF-8 in the labels of an exemplar"));
    }
    Ok((number_behind_blank(cursor)?, time(cursor)?))
}

/// The value and timestamp of the exemplar in `text`. `each` receives its labels, still escaped.
pub fn exemplar<'p>(
    text: &'p [u8],
    each: impl FnMut(&'p [u8], &'p [u8]),
) -> Result<(f64, Option<TimestampMs>), Fault> {
    read_exemplar(&mut Cursor::new(text), each)
}

fn number_behind_blank(cursor: &mut Cursor<'_>) -> Result<f64, Fault> {
    if !cursor.take(b" ") {
        return Err(cursor.expected("a space and a value"));
    }
    let before = *cursor;
    read_number(&before, cursor.take_while(|byte| !matches!(byte, b' ' | b'\n')))
}

/// A timestamp, if there is one: seconds, whose fractions of a millisecond are cut off.
fn time(cursor: &mut Cursor<'_>) -> Result<Option<TimestampMs>, Fault> {
    if cursor.peek() != Some(b' ') {
        return Ok(None);
    }
    let before = *cursor;
    let seconds = number_behind_blank(cursor)?;
    let invalid = || before.fault(format!("invalid timestamp {}", GoFloat(seconds)));
    milliseconds(seconds).map(Some).ok_or_else(invalid)
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "milliseconds are whole")]
pub(super) fn milliseconds(seconds: f64) -> Option<TimestampMs> {
    seconds.is_finite().then_some((seconds * 1_000.0) as TimestampMs)
}

/// A unit is the end of its family's name, behind a `_`.
pub fn check_unit(family: &[u8], unit: &[u8]) -> Result<(), Fault> {
    if unit.is_empty() || family.strip_suffix(unit).is_some_and(|rest| rest.ends_with(b"_")) {
        return Ok(());
    }
    let [family, unit] = [family, unit].map(String::from_utf8_lossy);
    Err(Fault::whole(format!("unit {unit:?} not a suffix of metric {family:?}")))
}
