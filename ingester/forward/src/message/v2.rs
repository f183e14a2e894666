//! Remote write 2.0: `io.prometheus.write.v2.Request`. Each text is there once, and has a number.

use hashbrown::HashMap;
use model::Labels;
use model::forwarded::{ForwardedSample, ForwardedValue};

use super::writer::MessageWriter;
use super::{histogram, kind_number};
use crate::families::FamilyMap;

/// The texts of a request. The first one is empty.
struct Symbols<'a> {
    texts: Vec<&'a str>,
    numbers: HashMap<&'a str, u32>,
}

pub(super) fn encode<'a, S: AsRef<Labels> + 'a>(
    samples: impl Iterator<Item = &'a ForwardedSample<S>>,
    families: &'a FamilyMap,
) -> Vec<u8> {
    let (mut symbols, mut series) = (Symbols::new(), MessageWriter::default());
    for sample in samples {
        series.message(5, |out| put_series(out, sample, families, &mut symbols));
    }
    // Whoever reads the series needs the texts first.
    let mut out = MessageWriter::default();
    for text in symbols.texts {
        out.element(4, text);
    }
    out.0.extend_from_slice(&series.0);
    out.0
}

fn put_series<'a, S: AsRef<Labels>>(
    out: &mut MessageWriter,
    sample: &'a ForwardedSample<S>,
    families: &'a FamilyMap,
    symbols: &mut Symbols<'a>,
) {
    let labels = sample.series.as_ref();
    put_labels(out, labels, symbols);
    match &sample.value {
        ForwardedValue::Float(value) => out.message(2, |out| {
            out.double(1, *value);
            out.int(2, sample.timestamp_ms);
            out.int(3, sample.start_ms);
        }),
        ForwardedValue::Histogram(value) => out.message(3, |out| {
            histogram::put(out, value, sample.timestamp_ms);
            out.int(17, sample.start_ms);
        }),
    }
    for exemplar in &sample.exemplars {
        out.message(4, |out| {
            put_labels(out, &exemplar.labels, symbols);
            out.double(2, exemplar.value);
            out.int(3, exemplar.timestamp_ms);
        });
    }
    if let Some(family) = families.of_metric(labels.metric_name()) {
        out.message(5, |out| {
            out.uint(1, kind_number(family.kind));
            out.uint(3, symbols.number(&family.help));
            out.uint(4, symbols.number(&family.unit));
        });
    }
}

/// The numbers of names and values in turn.
fn put_labels<'a>(out: &mut MessageWriter, labels: &'a Labels, symbols: &mut Symbols<'a>) {
    let numbers: Vec<u64> = labels
        .iter()
        .flat_map(|(name, value)| [name, value])
        .map(|text| symbols.number(text))
        .collect();
    out.packed(1, numbers.into_iter());
}

impl<'a> Symbols<'a> {
    fn new() -> Self {
        Self { texts: vec![""], numbers: HashMap::from([("", 0)]) }
    }

    fn number(&mut self, text: &'a str) -> u64 {
        let next = self.texts.len();
        let number = *self.numbers.entry(text).or_insert_with(|| {
            self.texts.push(text);
            u32::try_from(next).unwrap_or(u32::MAX)
        });
        number.into()
    }
}
