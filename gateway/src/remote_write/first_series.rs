//! The first series of a request: it tells from which replica of an HA pair all of them are, as in Mimir.

use exposition::protobuf::{MessageReader, ProtobufError, Tag, low32};
use model::TimestampMs;
use smallvec::SmallVec;

use super::v1::read_label;
use super::{Version, sample};
use crate::labels::SentLabel;

/// Labels for which no memory is taken.
const USUAL_LABELS: usize = 24;

/// A series with more labels is not read, because no memory is reserved for this. It exceeds the default limit, toward which
/// the replica label and empty labels do not count.
const LABELS_MAX: usize = 2 * chassis::limits::SERIES_LABELS_DEFAULT;

/// The first series of a request, as it was sent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FirstSeries<'a> {
    /// Name and value of each label, unchecked.
    pub(crate) labels: SmallVec<SentLabel<'a>, USUAL_LABELS>,
    /// When its first sample was taken, unless that is a histogram.
    pub(crate) timestamp_ms: Option<TimestampMs>,
}

impl<'a> FirstSeries<'a> {
    /// Reads the first series of a decompressed request, or of its beginning. `None` when there is none, not the whole of it,
    /// or one with more labels than anybody has.
    pub(crate) fn read(version: Version, body: &'a [u8]) -> Option<Self> {
        match version {
            Version::V1 => Self::read_v1(body).ok().flatten(),
            Version::V2 => Self::read_v2(body).ok().flatten(),
        }
    }

    /// The value of a label; `None` if there is none, if it is empty, or not UTF-8.
    pub(crate) fn label(&self, name: &str) -> Option<&'a str> {
        let (_, value) = self.labels.iter().find(|(known, _)| *known == name.as_bytes())?;
        std::str::from_utf8(value).ok().filter(|value| !value.is_empty())
    }

    fn read_v1(body: &'a [u8]) -> Result<Option<Self>, ProtobufError> {
        let Some(mut message) = first_message(body, 1)? else { return Ok(None) };
        let mut series = Self::default();
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 if series.labels.len() == LABELS_MAX => return Ok(None),
                1 => series.labels.push(read_label(message.message(tag)?)?),
                _ => series.take_other(tag, &mut message)?,
            }
        }
        Ok(Some(series))
    }

    fn read_v2(body: &'a [u8]) -> Result<Option<Self>, ProtobufError> {
        let Some(mut message) = first_message(body, 5)? else { return Ok(None) };
        let (mut series, mut symbols) =
            (Self::default(), SmallVec::<u32, { 2 * USUAL_LABELS }>::new());
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => {
                    let mut refs = MessageReader::new(message.packed(tag)?, message.offset());
                    while symbols.len() <= 2 * LABELS_MAX && !refs.rest().is_empty() {
                        symbols.push(low32(refs.varint()?));
                    }
                }
                _ => series.take_other(tag, &mut message)?,
            }
        }
        if symbols.len() > 2 * LABELS_MAX {
            return Ok(None);
        }
        let texts = texts(body, &symbols)?;
        let pairs = texts.as_chunks::<2>().0;
        series.labels = pairs.iter().map(|[name, value]| (*name, *value)).collect();
        Ok(Some(series))
    }

    /// Reads what is no label: the first sample tells the time.
    fn take_other(
        &mut self,
        tag: Tag,
        message: &mut MessageReader<'a>,
    ) -> Result<(), ProtobufError> {
        if tag.field == 2 && self.timestamp_ms.is_none() {
            self.timestamp_ms = Some(sample::read(message.message(tag)?)?.timestamp_ms);
            return Ok(());
        }
        message.skip(tag)
    }
}

/// The first message in a field of a request.
fn first_message(body: &[u8], field: u32) -> Result<Option<MessageReader<'_>>, ProtobufError> {
    let mut reader = MessageReader::new(body, 0);
    while let Some(tag) = reader.tag()? {
        if tag.field == field {
            return reader.message(tag).map(Some);
        }
        reader.skip(tag)?;
    }
    Ok(None)
}

/// The texts of some symbols of a request of 2.0; empty ones for those that there are not. Nearly always, the symbols of the
/// first series are the first ones.
fn texts<'a>(body: &'a [u8], symbols: &[u32]) -> Result<Vec<&'a [u8]>, ProtobufError> {
    let mut texts = vec![&[][..]; symbols.len()];
    let mut wanted: SmallVec<(u32, usize), { 2 * USUAL_LABELS }> =
        symbols.iter().copied().zip(0..).collect();
    wanted.sort_unstable();
    let (mut wanted, mut reader) = (wanted.into_iter().peekable(), MessageReader::new(body, 0));
    let mut symbol = 0;
    while wanted.peek().is_some()
        && let Some(tag) = reader.tag()?
    {
        if tag.field != 4 {
            reader.skip(tag)?;
            continue;
        }
        let text = reader.bytes(tag)?;
        while let Some((_, place)) = wanted.next_if(|(known, _)| *known == symbol) {
            texts[place] = text;
        }
        symbol = low32(u64::from(symbol) + 1);
    }
    Ok(texts)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use testkit::remote_write::v2::request_v2;
    use testkit::remote_write::{WriteRequest, series};

    use super::*;

    fn request() -> WriteRequest {
        let labels = [("__name__", "up"), ("cluster", "a"), ("empty", "")];
        let first = series(&labels, &[(7, 1.0), (8, 1.0)]);
        let timeseries = vec![first, series(&[("__name__", "b"), ("cluster", "c")], &[(9, 1.0)])];
        WriteRequest { timeseries, metadata: vec![] }
    }

    fn read(version: Version, body: &[u8]) -> Option<(Option<i64>, [Option<&str>; 4])> {
        let first = FirstSeries::read(version, body)?;
        let labels = ["__name__", "cluster", "empty", "none"].map(|name| first.label(name));
        Some((first.timestamp_ms, labels))
    }

    #[test]
    fn the_first_series_is_read_from_the_beginning_alone() {
        let body = request().encode_to_vec();
        let expected = Some((Some(7), [Some("up"), Some("a"), None, None]));
        assert_eq!(read(Version::V1, &body), expected);
        let needed = (0..body.len()).find(|len| read(Version::V1, &body[..*len]).is_some());
        assert!(needed.unwrap() < body.len() - 10, "the second one is not looked at");
        assert_eq!(read(Version::V1, &body[..needed.unwrap()]), expected);
    }

    #[test]
    fn both_versions_have_the_same_first_series() {
        let [one, two] = [request().encode_to_vec(), request_v2(&request()).encode_to_vec()];
        assert_eq!(read(Version::V2, &two), read(Version::V1, &one));
    }

    #[test]
    fn a_series_with_more_labels_than_anybody_has_is_not_looked_at() {
        for (count, is_read) in [(LABELS_MAX, true), (LABELS_MAX + 1, false)] {
            let labels = vec![("a", "b"); count];
            let request =
                WriteRequest { timeseries: vec![series(&labels, &[(7, 1.0)])], metadata: vec![] };
            let [one, two] = [request.encode_to_vec(), request_v2(&request).encode_to_vec()];
            assert_eq!(read(Version::V1, &one).is_some(), is_read, "{count}");
            assert_eq!(read(Version::V2, &two).is_some(), is_read, "{count}");
        }
    }

    #[test]
    fn a_request_may_have_no_series() {
        for version in [Version::V1, Version::V2] {
            assert_eq!(read(version, &[]), None);
            assert_eq!(read(version, b"nonsense"), None);
        }
    }
}
