//! Samples of several targets as a source of batches, so that they travel in the same frames.

use chassis::limits::HISTOGRAM_BUCKETS_MAX;
use model::labels::{LabelsIter, METRIC_NAME};
use model::metadata::{FAMILY_KINDS, FamilyMetadata};
use model::{Failure, FailureKind};

use super::samples::{RowSeries, SampleRow, TargetSamples};
use crate::append::checked;
use crate::batch::{
    Batch, BatchMetadata, BatchSeries, BatchSource, ByteRange, RawHistogram, SentHistogram,
    offset32,
};
use crate::exemplar::SentExemplar;
use crate::labels::{LabelLimits, SentLabels};
use crate::rejections::{InvalidHistogram, Rejections};
use crate::remote_write::recent_metadata::{MetadataPrint, RecentMetadata, RecentView};
use crate::series_cache::CacheView;

/// Reads the samples of one target after the other, all of one tenant.
#[derive(Debug)]
pub(super) struct SamplesSource<'a> {
    targets: Vec<&'a TargetSamples>,
    /// The next target, and its next row.
    next: (usize, usize),
    /// Texts of the batch's metadata.
    texts: Vec<u8>,
    recent: RecentView<'a>,
    /// What is stored once all batches are.
    stored: Vec<MetadataPrint>,
    /// See [`BatchSource::is_urgent`].
    pub(super) is_urgent: bool,
}

impl<'a> SamplesSource<'a> {
    pub(super) fn new(targets: Vec<&'a TargetSamples>, recent: &'a RecentMetadata) -> Self {
        let (texts, stored) = (Vec::new(), Vec::new());
        Self { targets, next: (0, 0), texts, recent: recent.view(), stored, is_urgent: false }
    }

    /// Notes that all is stored.
    pub(super) fn finish(mut self) {
        self.recent.add(&mut self.stored);
    }

    /// A range of the batch stands for a target and something of it.
    fn target(&self, at: ByteRange) -> Result<(&'a TargetSamples, usize), Failure> {
        let target = self.targets.get(at.start as usize).copied();
        target.map(|target| (target, at.end as usize)).ok_or_else(gone)
    }

    /// Adds what was not stored within the last minute; targets of a kind all say the same.
    fn take_metadata(&mut self, samples: &TargetSamples, cache: &CacheView<'_>, batch: &mut Batch) {
        let hasher = cache.hasher();
        for FamilyMetadata { family, kind, help, unit } in &samples.metadata {
            let kind = FAMILY_KINDS.iter().position(|is| is == kind).unwrap_or_default() as u64;
            let start = self.texts.len();
            let mut keep = |text: &str| {
                let start = self.texts.len();
                self.texts.extend_from_slice(text.as_bytes());
                // No text has this byte.
                self.texts.push(0xff);
                ByteRange::new(start, self.texts.len() - 1)
            };
            let (name, help, unit) = (keep(family), keep(help), keep(unit));
            self.texts.extend_from_slice(&kind.to_le_bytes());
            let print = MetadataPrint {
                family: hasher.fingerprint(name.of(&self.texts)),
                content: hasher.fingerprint(&self.texts[start..]),
            };
            if self.recent.has(print) {
                self.texts.truncate(start);
            } else {
                batch.metadata.push(BatchMetadata { kind, family: name, help, unit });
                self.stored.push(print);
            }
        }
    }

    /// Labels of the series that the cache does not know. Only such an `up` may need the reserve, and frames of its own.
    fn gather_labels(&self, batch: &mut Batch) {
        let Batch { series, locations, gathered, .. } = batch;
        let new = series.iter_mut().zip(locations).filter(|(_, location)| location.is_none());
        for (series, _) in new {
            let start = gathered.len();
            let at = series.labels;
            if let Some(target) = self.targets.get(at.start as usize)
                && let Some(row) = target.rows.get(at.end as usize)
            {
                target.encode_labels(row, gathered);
                series.is_generated = target.is_up(row);
            }
            series.labels = ByteRange::new(start, gathered.len());
            series.is_gathered = true;
        }
    }
}

/// Adds one row to a batch; `at` stands for target and row.
#[inline]
fn take_row(batch: &mut Batch, samples: &TargetSamples, row: &SampleRow, at: ByteRange) {
    let mut series = BatchSeries { labels: at, ..BatchSeries::default() };
    if row.details.is_none() {
        batch.samples.push((samples.at_ms, row.value));
        series.samples = 1;
    } else {
        let details = samples.details(row);
        if details.histogram.is_some() {
            batch.histograms.push(at);
            series.histograms = 1;
        } else {
            batch.samples.push((details.timestamp_ms.unwrap_or(samples.at_ms), row.value));
            series.samples = 1;
            if let Some(start_ms) = details.start_ms {
                batch.starts.push(start_ms);
                series.starts = 1;
            }
        }
        let exemplars = details.exemplars.start..details.exemplars.end;
        series.exemplars = offset32(exemplars.len());
        batch.exemplars.extend(exemplars.map(|i| ByteRange { start: at.start, end: i }));
    }
    batch.fingerprints.push(row.print);
    batch.series.push(series);
}

impl BatchSource for SamplesSource<'_> {
    fn rewind(&mut self) {
        self.next = (0, 0);
        self.stored.clear();
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure> {
        batch.clear();
        self.texts.clear();
        while !batch.is_full()
            && let Some(samples) = self.targets.get(self.next.0).copied()
        {
            let (target, first) = self.next;
            if first == 0 {
                self.take_metadata(samples, cache, batch);
                for reason in &samples.refused {
                    rejections.count(*reason, 1);
                }
            }
            // Most series were found when the page was read. Those need not be looked up again unless the routes or the
            // drop rules have changed.
            let is_current = cache.goes_by(samples.routes.as_ref(), samples.rules_version);
            let mut at = first;
            while !batch.is_full()
                && let Some(row) = samples.rows.get(at)
            {
                take_row(batch, samples, row, ByteRange::new(target, at));
                batch.locations.push(match row.series {
                    RowSeries::Known(location) if is_current => Some(location),
                    _ => None,
                });
                at += 1;
            }
            self.next = if at < samples.rows.len() { (target, at) } else { (target + 1, 0) };
        }
        batch.look_up_rest(cache);
        self.gather_labels(batch);
        Ok(self.next.0 < self.targets.len())
    }

    /// Of a known series its text, which only errors show.
    fn labels<'s>(
        &'s self,
        batch: &'s Batch,
        series: &BatchSeries,
    ) -> Result<SentLabels<'s>, Failure> {
        if series.is_gathered {
            let labels = LabelsIter::checked(batch.raw_labels(&[], series)).map_err(|_| gone())?;
            return SentLabels::gather(
                labels.map(|(name, value)| Ok((name.as_bytes(), value.as_bytes()))),
            );
        }
        let (target, row) = self.target(series.labels)?;
        let text = target.rows.get(row).map_or(&[][..], |row| target.text(row));
        SentLabels::gather(std::iter::once(Ok((METRIC_NAME.as_bytes(), text))))
    }

    fn histogram<'s>(
        &'s self,
        at: ByteRange,
        _: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        let (target, row) = self.target(at)?;
        let details = target.rows.get(row).map(|row| target.details(row)).ok_or_else(gone)?;
        let histogram = details.histogram.and_then(|i| target.histograms.get(i as usize));
        let histogram = checked(histogram.ok_or_else(gone)?, HISTOGRAM_BUCKETS_MAX);
        Ok(histogram.map(|value| SentHistogram {
            timestamp_ms: details.timestamp_ms.unwrap_or(target.at_ms),
            start_ms: details.start_ms,
            value,
        }))
    }

    fn exemplar(&self, at: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        let (target, exemplar) = self.target(at)?;
        let exemplar = target.exemplars.get(exemplar).ok_or_else(gone)?;
        let mut sent = SentExemplar::default();
        (sent.timestamp_ms, sent.value) = (exemplar.timestamp_ms, exemplar.value);
        let labels = LabelsIter::checked(exemplar.labels.of(&target.texts)).map_err(|_| gone())?;
        for (name, value) in labels {
            sent.push_label((name.as_bytes(), value.as_bytes()));
        }
        Ok(sent)
    }

    fn text(&self, at: ByteRange) -> &[u8] {
        at.of(&self.texts)
    }

    /// A scrape has only the limits of its job, which were applied when its page was read.
    fn label_limits(&self) -> Option<LabelLimits> {
        Some(LabelLimits::STORABLE)
    }

    fn uses_reserve(&self) -> bool {
        true
    }

    fn is_urgent(&self) -> bool {
        self.is_urgent
    }
}

/// The batch is not this source's: a bug.
fn gone() -> Failure {
    let text = "a scraped page does not match its parsed data; please report this";
    Failure::new(FailureKind::Internal, "err-varve-internal", text)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chassis::limits::LimitsWatch;
    use config::scrape_job::{HistogramSettings, PageLimits, PageSettings};
    use config::sections::global::ValidationScheme;
    use model::TenantId;
    use model::relabel::LabelMap;

    use super::super::labeled_target::LabeledTarget;
    use super::super::read::read;
    use super::*;
    use crate::distribute::Distributor;
    use crate::distribute::sharder::PartitionBuffers;
    use crate::exposition::Format;
    use crate::partitions::Partitions;
    use crate::series_cache::SeriesLocation;

    async fn page(distributor: &Distributor) -> TargetSamples {
        let settings = PageSettings {
            honors_labels: false,
            honors_timestamps: true,
            tracks_timestamps_staleness: false,
            relabel: Arc::new([]),
            names: ValidationScheme::Utf8,
            limits: PageLimits::default(),
            histograms: HistogramSettings::default(),
            has_extra_metrics: false,
            reads_created_lines: false,
        };
        let target = LabeledTarget::new(TenantId::anonymous(), &LabelMap::new(), &settings);
        let mut samples = TargetSamples::new(Arc::new(target), 1_000);
        samples.body =
            (0..2_000).flat_map(|i| format!("m{{i=\"{i}\"}} {i}\n").into_bytes()).collect();
        read(distributor, samples, Format::Text, None).await.samples
    }

    /// Where the series are, as the batches say.
    fn locations(
        distributor: &Distributor,
        samples: &TargetSamples,
    ) -> Vec<Option<SeriesLocation>> {
        let (tenant, routes) = (TenantId::anonymous(), distributor.followed_routes());
        let (cache, recent) =
            (distributor.cache().view(&tenant, &routes, true), RecentMetadata::default());
        let mut source = SamplesSource::new(vec![samples], &recent);
        let (mut batch, mut all) = (Batch::default(), Vec::new());
        loop {
            let more = source.next_batch(&cache, &mut batch, &mut Rejections::default()).unwrap();
            all.extend_from_slice(&batch.locations);
            if !more {
                return all;
            }
        }
    }

    #[tokio::test]
    async fn series_that_the_page_has_found_are_where_another_look_finds_them() {
        let client = Partitions::new(4).client();
        let distributor = Distributor::new(client, 100_000, LimitsWatch::default(), Arc::default());
        let new = page(&distributor).await;
        assert!(locations(&distributor, &new).iter().all(Option::is_none));
        let (tenant, recent) = (TenantId::anonymous(), RecentMetadata::default());
        let (mut buffers, mut source) =
            (PartitionBuffers::default(), SamplesSource::new(vec![&new], &recent));
        let mut reserve = |_| Ok(());
        let written = distributor.write(&tenant, &mut source, &mut buffers, &mut reserve);
        assert_eq!(written.await.unwrap().samples(), 2_000);
        let known = page(&distributor).await;
        assert!(known.rows.iter().all(|row| matches!(row.series, RowSeries::Known(_))));
        let told = locations(&distributor, &known);
        assert_eq!(told.iter().flatten().count(), 2_000);
        let looked_up = TargetSamples { routes: None, ..known };
        assert_eq!(locations(&distributor, &looked_up), told);
    }
}
