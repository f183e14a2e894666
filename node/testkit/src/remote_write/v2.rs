//! What remote write 1.0 says, said in 2.0.

use std::collections::HashMap;

use prost::Message;
use proto::remote_write_v2::{Exemplar, Histogram, Metadata, Request, Sample, TimeSeries};

use super::{Label, WriteRequest};

/// Texts that have their numbers.
#[derive(Debug)]
struct Symbols {
    texts: Vec<String>,
    numbers: HashMap<String, u32>,
}

/// The same series. Metadata goes with each series whose name is its family's.
pub fn request_v2(request: &WriteRequest) -> Request {
    let mut symbols =
        Symbols { texts: vec![String::new()], numbers: HashMap::from([(String::new(), 0)]) };
    let mut timeseries = Vec::new();
    for series in &request.timeseries {
        let is_name = |label: &&Label| label.name == "__name__";
        let name = series.labels.iter().find(is_name).map(|label| &label.value);
        let metadata = request.metadata.iter().find(|metadata| Some(&metadata.family) == name);
        let metadata = metadata.map(|metadata| Metadata {
            r#type: metadata.kind,
            help_ref: symbols.number(&metadata.help),
            unit_ref: symbols.number(&metadata.unit),
        });
        let sample = |sample: &super::Sample| Sample {
            value: sample.value,
            timestamp: sample.timestamp,
            start_timestamp: 0,
        };
        let exemplar = |exemplar: &super::Exemplar| Exemplar {
            labels_refs: symbols.refs(&exemplar.labels),
            value: exemplar.value,
            timestamp: exemplar.timestamp,
        };
        // The message is the same but for what 2.0 has added.
        let histogram = |histogram: &super::Histogram| {
            Histogram::decode(&*histogram.encode_to_vec()).expect("the same message")
        };
        timeseries.push(TimeSeries {
            exemplars: series.exemplars.iter().map(exemplar).collect(),
            labels_refs: symbols.refs(&series.labels),
            samples: series.samples.iter().map(sample).collect(),
            histograms: series.histograms.iter().map(histogram).collect(),
            metadata,
        });
    }
    Request { symbols: symbols.texts, timeseries }
}

impl Symbols {
    fn number(&mut self, text: &str) -> u32 {
        let next = u32::try_from(self.texts.len()).expect("few texts");
        *self.numbers.entry(text.to_owned()).or_insert_with(|| {
            self.texts.push(text.to_owned());
            next
        })
    }

    fn refs(&mut self, labels: &[Label]) -> Vec<u32> {
        let texts = labels.iter().flat_map(|label| [&label.name, &label.value]);
        texts.map(|text| self.number(text)).collect()
    }
}
