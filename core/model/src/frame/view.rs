//! Reading a frame in place.

use crate::TimestampMs;

use super::exemplars::{self, ExemplarRecord};
use super::histograms::{self, HistogramRun};
use super::refs::{self, Refs};
use super::{
    DELTAS, FLOATS, FrameError, HEADER_3_BYTES, HEADER_BYTES, MOVED, MetadataRecord,
    OUT_OF_ORDER_WINDOW_MS, OWN_WINDOW, RUN_BYTES, UNORDERED, VERSION,
};

/// A parsed frame: borrowed sections whose shape has been checked.
#[derive(Debug, Clone, Copy)]
pub struct FrameView<'a> {
    tenant: &'a str,
    mode: u8,
    window_ms: i64,
    n_series: u32,
    n_samples: usize,
    series: &'a [u8],
    refs: &'a [u8],
    runs: &'a [u8],
    values: &'a [u8],
    metadata: &'a [u8],
    starts: &'a [u8],
    n_histograms: u32,
    histograms: &'a [u8],
    exemplars: &'a [u8],
}

impl<'a> FrameView<'a> {
    /// Checks the shape of `bytes`: every section is whole, runs add up, new refs point into
    /// section A, texts are UTF-8.
    ///
    /// # Errors
    /// When any of that does not hold.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, FrameError> {
        let malformed = |what| FrameError::Malformed { bytes: bytes.len(), what };
        let cut = || malformed("header is truncated");
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>().ok_or_else(cut)?;
        let (newer, mut rest) = match header[0] {
            FLOATS => (&[0; HEADER_3_BYTES], rest),
            VERSION => rest.split_first_chunk::<HEADER_3_BYTES>().ok_or_else(cut)?,
            version => return Err(FrameError::Version(version)),
        };
        let mode = header[1];
        let window_ms = match mode {
            0 | MOVED | DELTAS => OUT_OF_ORDER_WINDOW_MS,
            UNORDERED => i64::MAX,
            OWN_WINDOW => {
                let (sections, window) = rest.split_last_chunk().ok_or_else(cut)?;
                rest = sections;
                i64::from_le_bytes(*window)
            }
            _ => return Err(malformed("its mode is unknown")),
        };
        let tenant_bytes = usize::from(u16::from_le_bytes([header[2], header[3]]));
        let (n_series, n_samples) = (u32_at(header, 4), u32_at(header, 8) as usize);
        let runs_bytes = |n: u32| (n as usize).saturating_mul(RUN_BYTES);
        let sizes = [
            tenant_bytes,
            u32_at(header, 16) as usize,
            u32_at(header, 24) as usize,
            runs_bytes(u32_at(header, 12)),
            n_samples.saturating_mul(8),
            u32_at(header, 20) as usize,
            runs_bytes(u32_at(newer, 0)),
            u32_at(newer, 8) as usize,
            u32_at(newer, 12) as usize,
        ];
        if sizes.iter().fold(0_usize, |sum, size| sum.saturating_add(*size)) != rest.len() {
            return Err(malformed("sections do not add up"));
        }
        let [tenant, series, refs, runs, values, metadata, starts, histograms, exemplars] = sizes
            .map(|size| {
                let (section, tail) = rest.split_at(size);
                rest = tail;
                section
            });
        let tenant = std::str::from_utf8(tenant).map_err(|_| malformed("tenant is not UTF-8"))?;
        let n_histograms = u32_at(newer, 4);
        let floats =
            Self { tenant, n_series, n_samples, series, refs, runs, values, ..Self::EMPTY };
        let view = Self {
            mode,
            window_ms,
            metadata,
            starts,
            n_histograms,
            histograms,
            exemplars,
            ..floats
        };
        view.check_sections().map_err(malformed)?;
        Ok(view)
    }

    /// A frame without anything.
    const EMPTY: Self = Self {
        tenant: "",
        mode: 0,
        window_ms: OUT_OF_ORDER_WINDOW_MS,
        n_series: 0,
        n_samples: 0,
        series: &[],
        refs: &[],
        runs: &[],
        values: &[],
        metadata: &[],
        starts: &[],
        n_histograms: 0,
        histograms: &[],
        exemplars: &[],
    };

    fn check_sections(&self) -> Result<(), &'static str> {
        let mut rest = self.series;
        for _ in 0..self.n_series {
            let (len, tail) = rest.split_first_chunk::<4>().ok_or("section A is truncated")?;
            let len = u32::from_le_bytes(*len) as usize;
            rest = tail.split_at_checked(len).ok_or("section A is truncated")?.1;
        }
        if !rest.is_empty() {
            return Err("section A is too long");
        }
        let counted: u64 = self.runs().map(|(_, count)| u64::from(count)).sum();
        if counted != self.samples() as u64 {
            return Err("runs do not add up to the samples");
        }
        refs::check(self.refs, self.samples(), self.n_series)?;
        let mut rest = self.metadata;
        while !rest.is_empty() {
            rest = take_metadata(rest).ok_or("section E is truncated or not UTF-8")?.1;
        }
        let counted: u64 = self.starts().map(|(_, count)| u64::from(count)).sum();
        if !self.starts.is_empty() && counted != self.samples() as u64 {
            return Err("starts do not add up to the samples");
        }
        histograms::check(self.histograms, self.n_histograms, self.n_series)?;
        exemplars::check(self.exemplars, self.n_series)
    }

    /// Checks what [`FrameView::parse`] leaves to whoever lets a frame into a log: that every
    /// histogram can be decoded.
    ///
    /// # Errors
    /// When one cannot.
    pub fn check_histograms(&self) -> Result<(), FrameError> {
        histograms::check_chunks(self.histograms)
            .map_err(|what| FrameError::Malformed { bytes: self.histograms.len(), what })
    }

    /// Whose samples these are; the text is not yet checked to be a tenant id.
    #[must_use]
    pub const fn tenant(&self) -> &'a str {
        self.tenant
    }

    /// Whether another partition hands the samples over. Then they may be of any age.
    #[must_use]
    pub const fn is_moved(&self) -> bool {
        self.mode == MOVED
    }

    /// Whether its values are to be added to the totals of their series.
    #[must_use]
    pub const fn is_deltas(&self) -> bool {
        self.mode == DELTAS
    }

    /// How much older than the newest sample of their series its samples may be.
    #[must_use]
    pub const fn out_of_order_window_ms(&self) -> i64 {
        self.window_ms
    }

    /// The number of samples.
    #[must_use]
    pub const fn samples(&self) -> usize {
        self.n_samples
    }

    /// The number of new series.
    #[must_use]
    pub const fn new_series(&self) -> usize {
        self.n_series as usize
    }

    /// Encoded labels of the new series, in order.
    pub fn series(&self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.series;
        std::iter::from_fn(move || {
            let (len, tail) = rest.split_first_chunk::<4>()?;
            let (labels, tail) = tail.split_at_checked(u32::from_le_bytes(*len) as usize)?;
            rest = tail;
            Some(labels)
        })
    }

    /// Section B: raw refs (see `refs`).
    #[must_use]
    pub const fn refs(&self) -> Refs<'a> {
        Refs::new(self.refs, self.n_samples)
    }

    /// Section C: timestamps with the number of consecutive samples that have them.
    pub fn runs(&self) -> impl ExactSizeIterator<Item = (TimestampMs, u32)> + Clone + 'a {
        runs_of(self.runs)
    }

    /// Section F: starts with the number of consecutive samples that have them, 0 for no start. Empty
    /// when no sample has one.
    pub fn starts(&self) -> impl ExactSizeIterator<Item = (TimestampMs, u32)> + Clone + 'a {
        runs_of(self.starts)
    }

    /// Sections B, C, F and D side by side: of each sample the raw ref, the timestamp, the start (0 for none) and the
    /// value.
    pub fn floats(&self) -> impl Iterator<Item = (u32, TimestampMs, TimestampMs, f64)> {
        let repeated = |(at, count)| std::iter::repeat_n(at, count as usize);
        let starts = self.starts().flat_map(repeated).chain(std::iter::repeat(0));
        let times = self.runs().flat_map(repeated).zip(starts);
        let samples = self.refs().zip(self.values()).zip(times);
        samples.map(|((raw, value), (t, start_ms))| (raw, t, start_ms, value))
    }

    /// The number of histograms.
    #[must_use]
    pub const fn histogram_count(&self) -> usize {
        self.n_histograms as usize
    }

    /// Section G.
    pub fn histograms(&self) -> impl Iterator<Item = HistogramRun<'a>> {
        let mut rest = self.histograms;
        std::iter::from_fn(move || histograms::take(&mut rest))
    }

    /// The timestamps of section G, which has passed [`FrameView::check_histograms`].
    #[must_use]
    pub fn histogram_times(&self) -> Vec<TimestampMs> {
        histograms::times(self.histograms, self.histogram_count())
    }

    /// Section H.
    pub fn exemplars(&self) -> impl Iterator<Item = ExemplarRecord<'a>> {
        let mut rest = self.exemplars;
        std::iter::from_fn(move || exemplars::take(&mut rest))
    }

    /// Section D: the values.
    pub fn values(&self) -> impl ExactSizeIterator<Item = f64> + Clone + 'a {
        self.values.as_chunks::<8>().0.iter().map(|raw| f64::from_bits(u64::from_le_bytes(*raw)))
    }

    /// Section E.
    pub fn metadata(&self) -> impl Iterator<Item = MetadataRecord<'a>> {
        let mut rest = self.metadata;
        std::iter::from_fn(move || {
            let (record, tail) = take_metadata(rest)?;
            rest = tail;
            Some(record)
        })
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

fn runs_of(section: &[u8]) -> impl ExactSizeIterator<Item = (TimestampMs, u32)> + Clone {
    section.as_chunks::<RUN_BYTES>().0.iter().map(|run| {
        let [a, b, c, d, e, f, g, h, i, j, k, l] = *run;
        (i64::from_le_bytes([a, b, c, d, e, f, g, h]), u32::from_le_bytes([i, j, k, l]))
    })
}

fn take_metadata(bytes: &[u8]) -> Option<(MetadataRecord<'_>, &[u8])> {
    let ([kind, a, b, c, d, e, f], mut rest) = bytes.split_first_chunk::<7>()?;
    let mut text = |len: [u8; 2]| {
        let (text, tail) = rest.split_at_checked(usize::from(u16::from_le_bytes(len)))?;
        rest = tail;
        std::str::from_utf8(text).ok()
    };
    let (family, help, unit) = (text([*a, *b])?, text([*c, *d])?, text([*e, *f])?);
    Some((MetadataRecord { kind: *kind, family, help, unit }, rest))
}
