//! The message of remote write 2.0 (`io.prometheus.write.v2.Request`), as Prometheus sends it.
//!
//! ```text
//!  Request     4 symbols*   5 TimeSeries*
//!  TimeSeries  1 labels_refs, packed   2 Sample*   5 Metadata
//!  Metadata    1 type
//! ```

use std::collections::HashMap;
use std::ops::Range;

use super::{Message, SAMPLE_BYTES, put_field, put_float};
use crate::fleet::Fleet;
use crate::snappy::put_varint;

/// The field by which each series says that it is a gauge.
const METADATA: [u8; 4] = [5 << 3 | 2, 2, 1 << 3, 2];

/// The texts of a request, in the order in which they were met.
#[derive(Debug, Default)]
struct Symbols {
    numbers: HashMap<String, u64>,
    fields: Vec<u8>,
}

/// A request with one sample of each series, values and timestamps still to be filled in.
pub(super) fn encode(fleet: &Fleet, series: Range<u32>) -> Message {
    let mut symbols = Symbols::default();
    // The first one has to be empty.
    symbols.number("");
    let (mut fields, mut places) = (Vec::new(), Vec::new());
    for s in series {
        let (mut refs, mut timeseries) = (Vec::new(), Vec::new());
        for (name, value) in fleet.labels(s) {
            put_varint(&mut refs, symbols.number(name));
            put_varint(&mut refs, symbols.number(&value));
        }
        put_field(&mut timeseries, 1, &refs);
        put_float(&mut timeseries);
        timeseries.extend(METADATA);
        put_field(&mut fields, 5, &timeseries);
        places.push(fields.len() - METADATA.len() - SAMPLE_BYTES);
    }
    let places = places.into_iter().map(|place| symbols.fields.len() + place).collect();
    Message { bytes: [symbols.fields, fields].concat(), places, ticks: 1 }
}

impl Symbols {
    fn number(&mut self, text: &str) -> u64 {
        let next = self.numbers.len() as u64;
        *self.numbers.entry(text.to_owned()).or_insert_with(|| {
            put_field(&mut self.fields, 4, text.as_bytes());
            next
        })
    }
}
