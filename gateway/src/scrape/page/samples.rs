//! Samples of one target and one scrape. A series is known by its text; its labels are made when somebody needs them.

use std::collections::HashSet;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use chassis::memory::MemoryLease;
use cluster::RoutingTable;
use model::metadata::FamilyMetadata;
use model::relabel::LabelMap;
use model::sample::stale_nan;
use model::{Histogram, TimestampMs};
use tokio::sync::OwnedSemaphorePermit;

use super::PageError;
use super::idle_buffers::PageBuffers;
use super::labeled_target::{LabeledTarget, encode};
use crate::batch::{ByteRange, offset32};
use crate::exposition::MetricKind;
use crate::rejections::Reason;
use crate::series_cache::{Fingerprint, LabelHasher, SeriesLocation};

/// Ends the text of a series that is not exposed, such as `up`. No text of a page ends so.
const REPORT_MARK: u8 = 0xff;

/// Texts of a page that are kept until it is sent, after which no more labels of new series are: those are made once
/// more.
const TEXTS_KEPT_MAX: usize = 4 << 20;

/// Series by their fingerprints.
pub(super) type PrintSet = HashSet<Fingerprint, BuildHasherDefault<PrintHasher>>;

/// Takes a fingerprint as it is: it is a hash already, by a secret key.
#[derive(Debug, Default)]
pub(super) struct PrintHasher(u64);

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct TargetSamples {
    pub(super) target: Arc<LabeledTarget>,
    pub(super) at_ms: TimestampMs,
    /// The page, unpacked.
    pub(super) body: Vec<u8>,
    /// What does not stand in the page in one piece, and encoded labels of new series.
    pub(super) texts: Vec<u8>,
    /// In the page's order.
    pub(super) rows: Vec<SampleRow>,
    pub(super) details: Vec<SampleDetails>,
    pub(super) histograms: Vec<Histogram>,
    pub(super) exemplars: Vec<PageExemplar>,
    /// What is to be stored about metric families.
    pub(super) metadata: Vec<FamilyMetadata>,
    /// Why exemplars are not stored.
    pub(super) refused: Vec<Reason>,
    /// By which rows know where their series are.
    pub(super) routes: Option<Arc<RoutingTable>>,
    /// The version of the tenant's drop rules when the rows were looked up.
    pub(super) rules_version: u64,
    /// Room for the page among all bytes in flight.
    #[expect(dead_code, reason = "it is given back when this is dropped")]
    pub(super) room: Option<OwnedSemaphorePermit>,
    /// Memory for reading and sending the page, if it is charged as it is read.
    pub(super) memory: Option<MemoryLease>,
}

/// One sample.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "there is one for each sample, so it is small")]
pub(super) struct SampleRow {
    pub(super) print: Fingerprint,
    pub(super) value: f64,
    /// The text of its series in [`TargetSamples::body`], or in [`TargetSamples::texts`] if `is_made`.
    pub(super) text: ByteRange,
    pub(super) series: RowSeries,
    /// In [`TargetSamples::details`], if it has any.
    pub(super) details: Option<u32>,
    pub(super) kind: MetricKind,
    pub(super) is_made: bool,
    pub(super) is_guessed: bool,
    /// It has a timestamp of its own.
    pub(super) has_time: bool,
}

/// Where the series of a row is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowSeries {
    /// In a partition, by [`TargetSamples::routes`]. So it need not be looked up once more when the row is sent.
    Known(SeriesLocation),
    /// Nowhere yet. Its encoded labels are in [`TargetSamples::texts`], unless this is empty.
    New(ByteRange),
}

/// What few samples have.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SampleDetails {
    pub(super) timestamp_ms: Option<TimestampMs>,
    /// Since when it counts.
    pub(super) start_ms: Option<TimestampMs>,
    /// In [`TargetSamples::histograms`]; then the row's value is not used.
    pub(super) histogram: Option<u32>,
    /// In [`TargetSamples::exemplars`].
    pub(super) exemplars: ByteRange,
}

/// An exemplar that may be stored.
#[derive(Debug, Clone, Copy)]
pub(super) struct PageExemplar {
    pub(super) timestamp_ms: TimestampMs,
    pub(super) value: f64,
    /// Encoded, in [`TargetSamples::texts`].
    pub(super) labels: ByteRange,
}

impl Hasher for PrintHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().copied().map_or(0, u64::from_le_bytes);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl RowSeries {
    /// Of a series that nothing is known of.
    pub(super) const NEW: Self = Self::New(ByteRange { start: 0, end: 0 });
}

impl TargetSamples {
    pub(super) const fn new(target: Arc<LabeledTarget>, at_ms: TimestampMs) -> Self {
        Self {
            target,
            at_ms,
            body: Vec::new(),
            texts: Vec::new(),
            rows: Vec::new(),
            details: Vec::new(),
            histograms: Vec::new(),
            exemplars: Vec::new(),
            metadata: Vec::new(),
            refused: Vec::new(),
            routes: None,
            rules_version: 0,
            room: None,
            memory: None,
        }
    }

    /// Adds a sample of a series that is not exposed.
    pub(super) fn push_report(&mut self, name: &str, value: f64, hasher: &LabelHasher<'_>) {
        let start = self.texts.len();
        self.texts.extend_from_slice(name.as_bytes());
        self.texts.push(REPORT_MARK);
        self.rows.push(SampleRow {
            print: hasher.fingerprint(&self.texts[start..]),
            value,
            text: ByteRange::new(start, self.texts.len()),
            series: RowSeries::NEW,
            details: None,
            kind: MetricKind::Unknown,
            is_made: true,
            is_guessed: false,
            has_time: false,
        });
    }

    pub(super) fn details(&self, row: &SampleRow) -> SampleDetails {
        let at = row.details.and_then(|at| self.details.get(at as usize));
        at.copied().unwrap_or_default()
    }

    /// The text of a row's series.
    pub(super) fn text(&self, row: &SampleRow) -> &[u8] {
        row.text.of(if row.is_made { &self.texts } else { &self.body })
    }

    /// Whether a row is the target's `up`, and not a series of that name from its page.
    pub(super) fn is_up(&self, row: &SampleRow) -> bool {
        matches!(self.text(row), [b'u', b'p', REPORT_MARK])
    }

    /// The labels of a row's series; `None` if relabeling drops it.
    ///
    /// # Errors
    /// As [`LabeledTarget::text_labels`].
    pub(super) fn series_labels(&self, row: &SampleRow) -> Result<Option<LabelMap>, PageError> {
        if let [name @ .., REPORT_MARK] = self.text(row) {
            return Ok(Some(self.target.report_labels(&String::from_utf8_lossy(name))));
        }
        let bytes = if row.is_made { &self.texts } else { &self.body };
        self.target.text_labels(bytes, row.text, row.kind)
    }

    /// Keeps the labels of a new series until it is sent, if there are not too many.
    pub(super) fn keep_labels(&mut self, labels: &LabelMap) -> RowSeries {
        let start = self.texts.len();
        if start < TEXTS_KEPT_MAX {
            encode(labels, &mut self.texts);
        }
        RowSeries::New(ByteRange::new(start, self.texts.len()))
    }

    /// Writes the encoded labels of a row's series behind what `out` has.
    pub(super) fn encode_labels(&self, row: &SampleRow, out: &mut Vec<u8>) {
        match row.series {
            RowSeries::New(labels) if !labels.is_empty() => {
                out.extend_from_slice(labels.of(&self.texts));
            }
            _ => {
                if let Ok(Some(labels)) = self.series_labels(row) {
                    encode(&labels, out);
                }
            }
        }
    }

    /// Tells by the series, and by their order, whether two pages have the same ones.
    pub(super) fn order(&self) -> u64 {
        let mix = |order: u64, row: &SampleRow| {
            let word = row.print.low64() ^ u64::from(row.has_time);
            (order.rotate_left(5) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        self.rows.iter().fold(0, mix)
    }

    /// Takes away each sample whose series came before, unless it has a time of its own; says how many there were.
    pub(super) fn drop_duplicates(&mut self) -> u64 {
        let before = self.rows.len();
        let mut seen = PrintSet::with_capacity_and_hasher(before, BuildHasherDefault::default());
        self.rows.retain(|row| seen.insert(row.print) || row.has_time);
        (before - self.rows.len()) as u64
    }

    /// All series.
    pub(super) fn prints(&self) -> PrintSet {
        self.rows.iter().map(|row| row.print).collect()
    }

    /// Takes away all series that end by themselves: those whose samples have timestamps.
    pub(super) fn keep_marked(&mut self) {
        if !self.target.settings.tracks_timestamps_staleness {
            self.rows.retain(|row| !row.has_time);
        }
    }

    /// Takes away all series that `now` has, however it writes them. `old` are those that were there before.
    pub(super) fn keep_ended(&mut self, now: &Self, old: &PrintSet) {
        let tracks = now.target.settings.tracks_timestamps_staleness;
        let marked = now.rows.iter().filter(|row| tracks || !row.has_time);
        let prints: PrintSet = marked.clone().map(|row| row.print).collect();
        self.rows.retain(|row| !prints.contains(&row.print));
        if self.rows.is_empty() {
            return;
        }
        let encoded = |samples: &Self, row: &SampleRow| {
            let mut labels = Vec::new();
            samples.encode_labels(row, &mut labels);
            labels
        };
        let new = marked.filter(|row| !old.contains(&row.print));
        let new: HashSet<Vec<u8>> = new.map(|row| encoded(now, row)).collect();
        if !new.is_empty() {
            let rows = std::mem::take(&mut self.rows);
            self.rows = rows.into_iter().filter(|row| !new.contains(&encoded(self, row))).collect();
        }
    }

    /// Stale markers for all series. The buffers of the page are given back.
    pub(super) fn into_markers(self, at_ms: TimestampMs) -> (Self, PageBuffers) {
        let mut markers = Self::new(Arc::clone(&self.target), at_ms);
        markers.routes.clone_from(&self.routes);
        markers.rules_version = self.rules_version;
        for row in &self.rows {
            let start = markers.texts.len();
            markers.texts.extend_from_slice(self.text(row));
            let text = ByteRange::new(start, markers.texts.len());
            let histogram = self.details(row).histogram.map(|_| {
                let marker = Histogram { sum: stale_nan(), ..Histogram::default() };
                markers.push_histogram(marker)
            });
            let details = histogram.map(|histogram| {
                let histogram = Some(histogram);
                markers.push_details(SampleDetails { histogram, ..SampleDetails::default() })
            });
            markers.rows.push(SampleRow {
                value: stale_nan(),
                text,
                series: match row.series {
                    RowSeries::Known(_) => row.series,
                    RowSeries::New(_) => RowSeries::NEW,
                },
                details,
                is_made: true,
                has_time: false,
                ..*row
            });
        }
        (markers, self.into_buffers())
    }

    /// What another page can be read into.
    pub(super) fn into_buffers(self) -> PageBuffers {
        PageBuffers { body: self.body, rows: self.rows }
    }

    pub(super) fn push_histogram(&mut self, histogram: Histogram) -> u32 {
        self.histograms.push(histogram);
        offset32(self.histograms.len() - 1)
    }

    pub(super) fn push_details(&mut self, details: SampleDetails) -> u32 {
        self.details.push(details);
        offset32(self.details.len() - 1)
    }

    /// Bytes that it takes, roughly.
    pub(super) fn bytes(&self) -> usize {
        self.body.len() + self.texts.len() + self.rows.len() * size_of::<SampleRow>()
    }
}
