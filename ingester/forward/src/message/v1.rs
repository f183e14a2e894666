//! Remote write 1.0: `prometheus.WriteRequest`.

use model::Labels;
use model::forwarded::{ForwardedSample, ForwardedValue};
use model::metadata::FamilyMetadata;

use super::writer::MessageWriter;
use super::{histogram, kind_number};

pub(crate) fn encode<'a, S: AsRef<Labels> + 'a>(
    samples: impl Iterator<Item = &'a ForwardedSample<S>>,
) -> Vec<u8> {
    let mut out = MessageWriter::default();
    for sample in samples {
        out.message(1, |out| put_series(out, sample));
    }
    out.0
}

fn put_series<S: AsRef<Labels>>(out: &mut MessageWriter, sample: &ForwardedSample<S>) {
    put_labels(out, sample.series.as_ref());
    if let ForwardedValue::Float(value) = &sample.value {
        out.message(2, |out| {
            out.double(1, *value);
            out.int(2, sample.timestamp_ms);
        });
    }
    for exemplar in &sample.exemplars {
        out.message(3, |out| {
            put_labels(out, &exemplar.labels);
            out.double(2, exemplar.value);
            out.int(3, exemplar.timestamp_ms);
        });
    }
    if let ForwardedValue::Histogram(value) = &sample.value {
        out.message(4, |out| histogram::put(out, value, sample.timestamp_ms));
    }
}

fn put_labels(out: &mut MessageWriter, labels: &Labels) {
    for (name, value) in labels {
        out.message(1, |out| {
            out.text(1, name);
            out.text(2, value);
        });
    }
}

pub(crate) fn encode_families(families: &[FamilyMetadata]) -> Vec<u8> {
    let mut out = MessageWriter::default();
    for family in families {
        out.message(3, |out| {
            out.uint(1, kind_number(family.kind));
            out.text(2, &family.family);
            out.text(4, &family.help);
            out.text(5, &family.unit);
        });
    }
    out.0
}
