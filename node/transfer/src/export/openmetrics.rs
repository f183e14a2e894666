//! A series as lines of OpenMetrics, with values that parse back to the same bits.

use std::io::{self, Write};

use exposition::{put_label, put_series};
use model::Labels;
use model::labels::METRIC_NAME;
use model::sample::is_stale;
use tsdb::ChunkSamples;

use super::ExportCounts;

/// Timestamps must not be negative.
pub(super) fn write_series(
    labels: &Labels,
    samples: &ChunkSamples,
    out: &mut dyn Write,
) -> io::Result<ExportCounts> {
    let (mut line, mut pairs) = (Vec::new(), Vec::new());
    for (name, value) in labels.iter().filter(|(name, _)| *name != METRIC_NAME) {
        put_label(&mut pairs, name, value);
    }
    put_series(&mut line, [labels.metric_name(), ""], [&pairs, &[]]);
    line.push(b' ');
    let series_len = line.len();
    let mut counts = ExportCounts {
        skipped_histograms: samples.histograms.len() as u64,
        ..ExportCounts::default()
    };
    let (mut float, mut integer) = (zmij::Buffer::new(), itoa::Buffer::new());
    for (t, value) in samples.timestamps_ms.iter().zip(&samples.values) {
        if is_stale(*value) {
            counts.skipped_stale_markers += 1;
            continue;
        }
        let text = match *value {
            f64::INFINITY => "+Inf",
            f64::NEG_INFINITY => "-Inf",
            value => float.format(value),
        };
        line.truncate(series_len);
        line.extend_from_slice(text.strip_suffix(".0").unwrap_or(text).as_bytes());
        line.push(b' ');
        line.extend_from_slice(integer.format(t / 1000).as_bytes());
        line.push(b'.');
        line.extend_from_slice(&integer.format(1000 + t % 1000).as_bytes()[1..]);
        line.push(b'\n');
        out.write_all(&line)?;
        counts.samples += 1;
    }
    Ok(counts)
}
