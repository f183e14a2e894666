//! VictoriaMetrics' JSON lines: `{"metric":{"__name__":"up"},"values":[1,0],"timestamps":[1700000000000,1700000015000]}`.
//!
//! `serde_json` reads everything except the values. It does not round all floats correctly, and older versions of VictoriaMetrics
//! write `NaN` and `+Inf` without quotes.

use std::collections::BTreeMap;

use archive::raw::DaySamples;
use memchr::{memchr, memchr_iter};
use model::sample::stale_nan;
use model::{Labels, TimestampMs};
use serde::de::{DeserializeOwned, IgnoredAny};

use super::input::Input;
use super::{PLAUSIBLE_MS, checked_labels, implausible};
use crate::source::{InputError, SeriesSink};

/// The unread part of a line.
struct Line<'a>(&'a [u8]);

struct Row {
    labels: Labels,
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
}

pub(super) fn read(input: &mut Input<'_>, sink: &mut dyn SeriesSink) -> Result<(), InputError> {
    let mut start = 0;
    while input.advance(std::mem::take(&mut start))? {
        for end in memchr_iter(b'\n', input.page()) {
            let mut line = Line(input.page()[start..end].trim_ascii_start());
            start = end + 1;
            if line.0.is_empty() {
                continue;
            }
            let row = line.row().map_err(|what| input.error(end - line.0.len(), what))?;
            if !row.values.is_empty() && sink.series(&row.labels)? {
                sink.floats(DaySamples {
                    timestamps_ms: &row.timestamps_ms,
                    values: &row.values,
                    starts_ms: &[],
                })?;
            }
        }
    }
    Ok(())
}

impl Line<'_> {
    fn row(&mut self) -> Result<Row, String> {
        let (mut labels, mut timestamps_ms, mut values) = (None, None, None);
        if !self.take(b'{') || self.0.is_empty() {
            return Err(
                "expected one JSON object per line, as from /api/v1/export; `jq -c` writes that"
                    .into(),
            );
        }
        loop {
            let key: String = self.json()?;
            self.expect(b':')?;
            let is_duplicate = match key.as_str() {
                "metric" => labels.replace(self.json::<BTreeMap<String, String>>()?).is_some(),
                "timestamps" => timestamps_ms.replace(self.json::<Vec<TimestampMs>>()?).is_some(),
                "values" => values.replace(self.values()?).is_some(),
                _ => self.json::<IgnoredAny>().map(|_| false)?,
            };
            if is_duplicate {
                return Err(format!("duplicate key {key:?}"));
            }
            if !self.take(b',') {
                break;
            }
        }
        self.expect(b'}')?;
        if !self.0.trim_ascii().is_empty() {
            return Err("expected the end of the line".into());
        }
        let (Some(labels), Some(timestamps_ms), Some(values)) = (labels, timestamps_ms, values)
        else {
            return Err(r#"a line needs the keys "metric", "values" and "timestamps""#.into());
        };
        if values.len() != timestamps_ms.len() {
            return Err(format!("{} values, but {} timestamps", values.len(), timestamps_ms.len()));
        }
        if let Some(t) = timestamps_ms.iter().find(|t| !PLAUSIBLE_MS.contains(*t)) {
            return Err(implausible(*t, "milliseconds"));
        }
        let mut pairs: Vec<_> = labels.into_iter().filter(|(name, _)| !name.is_empty()).collect();
        Ok(Row { labels: checked_labels(&mut pairs)?, timestamps_ms, values })
    }

    fn values(&mut self) -> Result<Vec<f64>, String> {
        self.expect(b'[')?;
        let mut values = Vec::new();
        if self.take(b']') {
            return Ok(values);
        }
        let rest = self.0;
        let end =
            memchr(b']', rest).ok_or("the list of values has no end; the file may be truncated")?;
        for text in rest[..end].split(|byte| *byte == b',') {
            let invalid = || format!("{:?} is not a number", String::from_utf8_lossy(text));
            values.push(value(text.trim_ascii()).ok_or_else(invalid)?);
            self.0 = &self.0[text.len() + 1..];
        }
        Ok(values)
    }

    fn json<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        let mut stream = serde_json::Deserializer::from_slice(self.0).into_iter::<T>();
        let value = stream.next().ok_or("unexpected end of the line")?;
        let used = value
            .as_ref()
            .map_or_else(|error| error.column().saturating_sub(1), |_| stream.byte_offset());
        self.0 = self.0.get(used..).unwrap_or_default();
        // Its own position counts from the start of the value.
        value.map_err(|error| {
            error.to_string().split(" at line ").next().unwrap_or_default().to_owned()
        })
    }

    fn take(&mut self, byte: u8) -> bool {
        let rest = self.0.trim_ascii_start().strip_prefix(&[byte]);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn expect(&mut self, byte: u8) -> Result<(), String> {
        if self.take(byte) { Ok(()) } else { Err(format!("expected {:?}", char::from(byte))) }
    }
}

/// The only NaN that VictoriaMetrics stores is the stale marker.
fn value(text: &[u8]) -> Option<f64> {
    let text = if let [b'"', inner @ .., b'"'] = text { inner } else { text };
    let value = exposition::number(text)
        .or_else(|| text.eq_ignore_ascii_case(b"null").then_some(f64::NAN))?;
    Some(if value.is_nan() { stale_nan() } else { value })
}
