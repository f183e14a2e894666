//! OTLP requests as a source of batches. The crate `otlp` translates them; the keys of its samples are the fingerprints of
//! the series cache, so only new series get labels.

mod warnings;

use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt;
use std::num::NonZeroU16;
use std::sync::{Arc, OnceLock};

use config::ConfigFile;
use model::frame::DeltaStart;
use model::{Failure, FailureKind};
use otlp::{
    InvalidPoint, Options, OtlpBatch, OtlpError, OtlpLimits, OtlpMetadata, OtlpSample, OtlpValue,
    SentResources, TranslationFlags, Translator,
};
use parking_lot::Mutex;

use crate::batch::{
    Batch, BatchMetadata, BatchSeries, BatchSource, ByteRange, RawHistogram, SentHistogram,
};
use crate::config::Config;
use crate::exemplar::SentExemplar;
use crate::labels::{LabelLimits, SentLabels, shown};
use crate::origins::short_origin;
use crate::rejections::{InvalidHistogram, Reason, Rejections};
use crate::remote_write::RequestLimits;
use crate::remote_write::recent_metadata::{MetadataPrint, RecentMetadata, RecentView};
use crate::series_cache::{CacheView, Fingerprint, SeriesLocation};

/// Metric families whose metadata one request stores. The next request stores that of others.
const METADATA_MAX: usize = 20_000;

type CurrentFile = Box<dyn Fn() -> Arc<ConfigFile> + Send + Sync>;

/// The translation options of the current configuration file.
pub(crate) struct CurrentOptions {
    flags: TranslationFlags,
    file: OnceLock<CurrentFile>,
    /// The file that was current last, and its options.
    last: Mutex<(Arc<ConfigFile>, Arc<Options>)>,
}

/// A decompressed protobuf request, and how far it has been read.
#[derive(Debug)]
pub(crate) struct OtlpSource<'a> {
    translator: Translator<'a>,
    translated: OtlpBatch<'a>,
    recent: RecentView<'a>,
    /// The keys of the metadata that this request stores.
    metadata: HashSet<u128>,
    body: &'a [u8],
    options: &'a Options,
    resources: SentResources<'a>,
    /// The limits to which `target_info` is truncated.
    label_limits: LabelLimits,
    /// The first label of a `target_info` that exceeded the limits.
    truncated_label: OnceLock<String>,
    /// The first metric with a point whose millisecond another point has taken.
    merged_metric: Option<String>,
}

impl CurrentOptions {
    /// The defaults, until [`CurrentOptions::follow`] is called.
    pub(crate) fn new(config: &Config) -> Self {
        let flags = TranslationFlags {
            native_deltas: config.otlp_native_deltas,
            type_and_unit_labels: config.type_and_unit_labels,
            lookback_ms: config.lookback_ms,
        };
        let last = Mutex::new((Arc::default(), Arc::new(Options::new(None, flags))));
        Self { flags, file: OnceLock::new(), last }
    }

    pub(crate) fn follow(&self, file: CurrentFile) {
        self.file.get_or_init(|| file);
    }

    pub(crate) fn get(&self) -> Arc<Options> {
        let mut last = self.last.lock();
        if let Some(file) = self.file.get().map(|current| current())
            && !Arc::ptr_eq(&file, &last.0)
        {
            let options = Arc::new(Options::new(file.otlp(), self.flags));
            *last = (file, options);
        }
        Arc::clone(&last.1)
    }
}

impl fmt::Debug for CurrentOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CurrentOptions").field(&self.get()).finish()
    }
}

impl<'a> OtlpSource<'a> {
    pub(crate) fn new(
        body: &'a [u8],
        options: &'a Options,
        RequestLimits { samples_max, buckets_max }: RequestLimits,
        label_limits: LabelLimits,
        recent: &'a RecentMetadata,
    ) -> Self {
        Self {
            translator: Translator::new(body, options, OtlpLimits { samples_max, buckets_max }),
            translated: OtlpBatch::default(),
            recent: recent.view(),
            metadata: HashSet::new(),
            body,
            options,
            resources: SentResources::default(),
            label_limits,
            truncated_label: OnceLock::new(),
            merged_metric: None,
        }
    }

    /// Notes that the request is stored, and returns the number of rejected data points.
    ///
    /// Label limits and ingesters reject samples, of which a point can have several. Then the number is an upper bound.
    pub(crate) fn finish(self, rejections: &Rejections) -> u64 {
        self.recent.add(&mut self.metadata.into_iter().map(metadata_print).collect());
        rejections.samples().saturating_sub(rejections.generated).min(self.translator.points())
    }

    fn fill(&mut self, cache: &CacheView<'_>, batch: &mut Batch) -> Result<bool, OtlpError> {
        let hasher = cache.hasher();
        let hash = |bytes: &[u8]| u128::from_le_bytes(hasher.fingerprint(bytes).to_bytes());
        let more = self.translator.read(&hash, &mut self.translated)?;
        batch.clear();
        let samples = self.translated.samples.iter();
        batch.fingerprints.extend(samples.map(|sample| Fingerprint::from_bits(sample.key)));
        batch.look_up(cache);
        self.claim_milliseconds(cache, batch);
        let mut described = None;
        for i in 0..self.translated.samples.len() {
            let labels = match batch.locations[i] {
                Some(_) => Some(ByteRange::default()),
                None => self.translator.labels(i, &mut self.translated)?,
            };
            let Some(labels) = labels else { continue };
            let is_new = batch.locations[i].is_none() && !self.translated.samples[i].is_generated;
            let origin = is_new.then(|| short_origin(self.translator.origin(i, &self.translated)));
            if batch.locations[i].is_none_or(|it| it.position != SeriesLocation::DROPPED_BY_TENANT)
            {
                self.resources.add(&self.translated, i);
            }
            let kept = batch.series.len();
            if kept < i {
                batch.fingerprints[kept] = batch.fingerprints[i];
                batch.locations[kept] = batch.locations[i];
            }
            self.add_series(i, labels, origin, batch);
            let metric = self.translated.samples[i].metric;
            if described.replace(metric) != Some(metric) {
                self.add_metadata(metric, batch);
            }
        }
        batch.source_bytes = self.translated.held_bytes();
        batch.fingerprints.truncate(batch.series.len());
        batch.locations.truncate(batch.series.len());
        Ok(more)
    }

    #[inline]
    fn add_series(
        &self,
        index: usize,
        labels: ByteRange,
        origin: Option<NonZeroU16>,
        batch: &mut Batch,
    ) {
        let sample = &self.translated.samples[index];
        let mut series = BatchSeries {
            labels,
            origin,
            is_delta: sample.is_delta,
            is_generated: sample.is_generated,
            ..BatchSeries::default()
        };
        match sample.value {
            OtlpValue::Float(value) => {
                series.samples = 1;
                batch.samples.push((sample.timestamp_ms, value));
                if sample.start_ms != 0 || sample.is_delta {
                    series.starts = 1;
                    batch.starts.push(start_column(sample));
                }
            }
            OtlpValue::Histogram(histogram) => {
                series.histograms = 1;
                // Not a range, but two indexes.
                batch.histograms.push(ByteRange::new(index, histogram));
            }
        }
        for exemplar in sample.exemplars.start..sample.exemplars.end {
            series.exemplars += 1;
            batch.exemplars.push(ByteRange { start: exemplar, end: exemplar + 1 });
        }
        batch.series.push(series);
    }

    /// Adds a metric's metadata unless it has been stored recently.
    fn add_metadata(&mut self, metric: usize, batch: &mut Batch) {
        let key = self.translated.metadata_key(metric);
        if !self.recent.has(metadata_print(key))
            && self.metadata.len() < METADATA_MAX
            && self.metadata.insert(key)
            && let Some(OtlpMetadata { kind, family, help, unit }) =
                self.translator.metadata(metric, &mut self.translated)
        {
            batch.metadata.push(BatchMetadata { kind: kind.into(), family, help, unit });
        }
    }
}

impl BatchSource for OtlpSource<'_> {
    fn rewind(&mut self) {
        self.translator.rewind();
        self.metadata.clear();
        self.resources = SentResources::default();
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure> {
        let more = self.fill(cache, batch).map_err(failure)?;
        for point in &self.translated.rejected {
            let reason = match point.error {
                InvalidPoint::TooManyBuckets(_) => Reason::TooManyBuckets,
                InvalidPoint::Histogram(_) => Reason::InvalidHistogram,
                _ => Reason::InvalidPoint,
            };
            rejections.add(reason, 1, || point.to_string());
            rejections.generated += u64::from(point.is_generated());
            batch.left_out += 1;
        }
        rejections.count(Reason::InvalidExemplar, self.translated.dropped_exemplars);
        Ok(more)
    }

    /// Empty for a known series.
    fn labels<'s>(&'s self, _: &'s Batch, series: &BatchSeries) -> Result<SentLabels<'s>, Failure> {
        let mut labels =
            SentLabels::gather(self.translated.labels(series.labels).map(Ok::<_, Failure>))?;
        if series.is_generated
            && let Some(name) = labels.truncate(&self.label_limits)
        {
            self.truncated_label.get_or_init(|| shown(name).into_owned());
        }
        Ok(labels)
    }

    fn histogram<'s>(
        &'s self,
        at: ByteRange,
        _: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        let sample = &self.translated.samples[at.start as usize];
        Ok(Ok(SentHistogram {
            timestamp_ms: sample.timestamp_ms,
            start_ms: Some(start_column(sample)).filter(|start_ms| *start_ms != 0),
            value: Cow::Borrowed(&self.translated.histograms[at.end as usize]),
        }))
    }

    fn exemplar(&self, at: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        let (exemplar, mut sent) =
            (self.translated.exemplars[at.start as usize], SentExemplar::default());
        (sent.timestamp_ms, sent.value) = (exemplar.timestamp_ms, exemplar.value);
        self.translated.labels(exemplar.labels).for_each(|label| sent.push_label(label));
        Ok(sent)
    }

    fn text(&self, at: ByteRange) -> &[u8] {
        self.translated.text(at)
    }
}

/// What a frame has as the start of `sample`.
#[inline]
fn start_column(sample: &OtlpSample) -> i64 {
    match sample.is_delta {
        true => DeltaStart::encode(sample.timestamp_ms, sample.start_ms, sample.source),
        false => sample.start_ms,
    }
}

/// Each description is remembered separately, since SDKs of different languages describe the same metric differently.
const fn metadata_print(key: u128) -> MetadataPrint {
    let print = Fingerprint::from_bits(key);
    MetadataPrint { family: print, content: print }
}

fn failure(error: OtlpError) -> Failure {
    let id = match error {
        OtlpError::Protobuf(_) => "err-varve-not-otlp",
        OtlpError::TooManySamples(_) | OtlpError::TooManyLabelBytes(_) => {
            "err-varve-too-many-samples"
        }
    };
    Failure::new(FailureKind::Invalid, id, error.to_string())
}

#[cfg(test)]
mod tests;
