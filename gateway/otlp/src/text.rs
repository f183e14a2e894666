//! The translation of a whole request as text, for tests.

use exposition::ByteRange;
use model::Histogram;
use model::histogram::{GoFloat, ResetHint};
use model::metadata::FAMILY_KINDS;
use model::sample::is_stale;

use crate::{Options, OtlpBatch, OtlpError, OtlpLimits, OtlpSample, OtlpValue, Translator};

const LIMITS: OtlpLimits = OtlpLimits { samples_max: 10_000, buckets_max: 256 };

/// Returns one line for each sample, and lines that start with `#` for metadata and rejections.
///
/// # Errors
/// When the request is malformed or has more than 10,000 samples.
pub(crate) fn to_text(body: &[u8], options: &Options) -> Result<String, OtlpError> {
    let (mut translator, mut batch) =
        (Translator::new(body, options, LIMITS), OtlpBatch::default());
    let (mut lines, mut more) = (Vec::new(), true);
    while more {
        more = translator.read(&|_| 0, &mut batch)?;
        let mut described = None;
        for i in 0..batch.samples.len() {
            let Some(at) = translator.labels(i, &mut batch)? else { continue };
            let metric = batch.samples[i].metric;
            if described.replace(metric) != Some(metric)
                && let Some(it) = translator.metadata(metric, &mut batch)
            {
                let [family, unit, help] =
                    [it.family, it.unit, it.help].map(|at| String::from_utf8_lossy(batch.text(at)));
                let kind = FAMILY_KINDS[usize::from(it.kind)];
                lines.push(format!("# metadata {family} {kind} {unit:?} {help:?}\n"));
            }
            lines.push(format!("{} {}\n", labels(&batch, at), sample(&batch, &batch.samples[i])));
        }
        lines.extend(batch.rejected.iter().map(|point| format!("# rejected {point}\n")));
        if batch.dropped_exemplars > 0 {
            lines.push(format!("# dropped exemplars: {}\n", batch.dropped_exemplars));
        }
    }
    Ok(lines.concat())
}

pub(crate) fn labels(batch: &OtlpBatch<'_>, at: ByteRange) -> String {
    let text = String::from_utf8_lossy;
    let labels = batch.labels(at).map(|(name, value)| format!("{}={:?}", text(name), text(value)));
    format!("{{{}}}", labels.collect::<Vec<_>>().join(", "))
}

fn sample(batch: &OtlpBatch<'_>, sample: &OtlpSample) -> String {
    let value = match sample.value {
        OtlpValue::Float(value) if is_stale(value) => "stale".to_owned(),
        OtlpValue::Float(value) => GoFloat(value).to_string(),
        OtlpValue::Histogram(i) => histogram(&batch.histograms[i]),
    };
    let mut words = vec![value, format!("@{}", sample.timestamp_ms)];
    words.extend((sample.start_ms != 0).then(|| format!("start={}", sample.start_ms)));
    words.extend(sample.is_delta.then(|| "delta".to_owned()));
    for it in &batch.exemplars[sample.exemplars.start as usize..sample.exemplars.end as usize] {
        words.push(format!("# {} {} @{}", labels(batch, it.labels), it.value, it.timestamp_ms));
    }
    words.join(" ")
}

/// Shows each stored bucket as `side[index]=count`.
fn histogram(histogram: &Histogram) -> String {
    if histogram.is_stale() {
        return "(stale)".to_owned();
    }
    let Histogram { schema, count, sum, zero_count, zero_threshold, .. } = histogram;
    let layout = match histogram.is_custom() {
        true => format!("bounds={:?}", histogram.custom_bounds),
        false => format!("schema={schema} zero[{zero_threshold:e}]={zero_count}"),
    };
    let mut words = vec![format!("count={count} sum={sum}"), layout];
    for (sign, side) in [('-', &histogram.negative), ('+', &histogram.positive)] {
        words.extend(side.indexed().map(|(index, count)| format!("{sign}[{index}]={count}")));
    }
    words.extend((histogram.hint == ResetHint::Gauge).then(|| "gauge".to_owned()));
    format!("({})", words.join(" "))
}
