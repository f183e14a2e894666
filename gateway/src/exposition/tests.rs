//! Whole pages in, entries out. The pages are those of Prometheus' own tests.

mod broken;
mod histograms;
mod message;
mod openmetrics;
mod properties;
mod protobuf;
mod text;

use std::fmt::Write;

use model::Labels;
use model::histogram::GoFloat;

use super::*;

/// A protobuf page with one valid histogram in both forms.
pub(crate) fn histogram_page() -> Vec<u8> {
    let histogram = Some(message::histogram());
    let metric =
        message::Metric { histogram, labels: message::labels(&[("a", "b")]), ..Default::default() };
    message::page(&[message::family("h", message::HISTOGRAM, vec![metric])])
}

/// What a page says, a line an entry.
fn read(page: &[u8], format: Format, forms: HistogramSettings) -> Result<String, SyntaxError> {
    let mut reader = PageReader::new(page, format, forms);
    let mut said = String::new();
    while let Some(entry) = reader.next(false)? {
        write(&mut said, &reader, &entry).expect("a string");
        reader.forget_texts();
    }
    Ok(said)
}

/// One line: what the cache is asked for, then what is made of it.
fn write(out: &mut String, reader: &PageReader<'_>, entry: &PageEntry) -> std::fmt::Result {
    let text = |text| String::from_utf8_lossy(reader.text(text)).replace('\0', "\\0");
    match entry {
        PageEntry::Sample(sample) => {
            let labels = labels(reader, sample.series, sample.kind);
            write!(out, "{} {labels} {}", text(sample.series), GoFloat(sample.value))?;
            write_times(out, sample.timestamp_ms, sample.start_ms)?;
            write_exemplars(out, reader, sample.exemplar.as_slice())
        }
        PageEntry::Histogram(histogram) => {
            let labels = labels(reader, histogram.series, MetricKind::Histogram);
            write!(out, "{} {labels} {}", text(histogram.series), histogram.value.to_literal())?;
            write_times(out, histogram.timestamp_ms, histogram.start_ms)?;
            write_exemplars(out, reader, &histogram.exemplars)
        }
        PageEntry::Metadata(metadata) => {
            let family = text(metadata.family);
            match metadata.what {
                MetadataText::Kind(kind) => writeln!(out, "# {family} is {kind:?}"),
                MetadataText::Help(help) => writeln!(out, "# {family}: {:?}", text(help)),
                MetadataText::Unit(unit) => writeln!(out, "# {family} in {:?}", text(unit)),
            }
        }
    }
}

fn labels(reader: &PageReader<'_>, series: SeriesText, kind: MetricKind) -> Labels {
    Labels::from_pairs(reader.labels(series, kind).expect("a series"))
}

fn write_times(out: &mut String, at: Option<i64>, start: Option<i64>) -> std::fmt::Result {
    at.map_or(Ok(()), |at| write!(out, " at {at}"))?;
    start.map_or(Ok(()), |start| write!(out, " since {start}"))
}

fn write_exemplars(
    out: &mut String,
    reader: &PageReader<'_>,
    exemplars: &[ByteRange],
) -> std::fmt::Result {
    for at in exemplars {
        let mut exemplar = reader.exemplar(*at, Some(0)).expect("one").expect("it has a time");
        let mut labels = Vec::new();
        exemplar.encode_labels(&mut labels).expect("labels of an exemplar");
        let labels = Labels::from_encoded(&labels).expect("an encoding");
        write!(out, " # {labels} {}", GoFloat(exemplar.value))?;
        write_times(out, Some(exemplar.timestamp_ms).filter(|at| *at != 0), None)?;
    }
    writeln!(out)
}
