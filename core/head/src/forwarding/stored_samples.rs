//! The samples that a command has stored, for whoever forwards them: those of its frames, without what was there already or
//! was refused.
//!
//! Samples that came from another partition were forwarded there. Exemplars go with a sample of their series: receivers take
//! none without.

use std::collections::HashMap;

use model::exemplar::Exemplar;
use model::forwarded::{ForwardedSample, ForwardedValue};
use model::frame::{FrameRef, FrameView};
use model::{Labels, SeriesRef, TenantId};

use super::ForwardedCommand;
use super::unstored::UnstoredPart;
use crate::append::each_histogram;
use crate::command::Command;
use crate::histograms::HistogramSample;

/// What one frame has stored.
#[derive(Debug, Clone, PartialEq)]
pub struct ForwardedFrame {
    /// Whose samples these are.
    pub tenant: TenantId,
    /// The samples of each series are in the order of time.
    pub samples: Vec<ForwardedSample<ForwardedSeries>>,
}

/// The series of such a sample.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ForwardedSeries {
    /// The partition knew it already.
    Known(SeriesRef),
    /// It has come with the frame.
    New(Labels),
}

/// Gathers the samples of one frame.
struct FrameReader<'a> {
    new: Vec<Labels>,
    /// The places of the samples that are not stored.
    unstored: &'a [u32],
    /// How many were looked at.
    place: u32,
    samples: Vec<ForwardedSample<ForwardedSeries>>,
    /// The newest sample of each series, if the frame has exemplars; `None` if that one is not stored.
    newest: Option<HashMap<ForwardedSeries, Option<usize>>>,
}

impl ForwardedCommand {
    /// What it has stored, frame by frame.
    #[must_use]
    pub fn frames(&self) -> Vec<ForwardedFrame> {
        let Ok(Command::Frames(frames)) = Command::decode(&self.command) else { return Vec::new() };
        let places = frames.iter().zip(0..=u16::MAX);
        let read = places.filter_map(|((frame, _), place)| {
            let unstored = match self.unstored.get(&place) {
                Some(UnstoredPart::All) => return None,
                Some(UnstoredPart::Samples(samples)) => samples.as_slice(),
                None => &[],
            };
            let tenant = TenantId::new(frame.tenant()).ok().filter(|_| !frame.is_moved())?;
            Some(ForwardedFrame { tenant, samples: FrameReader::read(frame, unstored) })
        });
        read.collect()
    }
}

impl<'a> FrameReader<'a> {
    fn read(frame: &FrameView<'_>, unstored: &'a [u32]) -> Vec<ForwardedSample<ForwardedSeries>> {
        let labels = |encoded: &[u8]| Labels::from_encoded(encoded).unwrap_or_default();
        let mut reader = Self {
            new: frame.series().map(labels).collect(),
            unstored,
            place: 0,
            samples: Vec::with_capacity(frame.samples() + frame.histogram_count()),
            newest: frame.exemplars().next().map(|_| HashMap::new()),
        };
        for (raw, timestamp_ms, start_ms, value) in frame.floats() {
            let series = reader.series(FrameRef::decode(raw));
            let (value, exemplars) = (ForwardedValue::Float(value), Vec::new());
            reader.add(ForwardedSample { series, timestamp_ms, start_ms, value, exemplars });
        }
        each_histogram(frame, |series, HistogramSample { t, start_ms, value }| {
            let sample = ForwardedSample {
                series: reader.series(series),
                timestamp_ms: t,
                start_ms: start_ms.unwrap_or_default(),
                value: ForwardedValue::Histogram(value),
                exemplars: Vec::new(),
            };
            reader.add(sample);
        });
        reader.add_exemplars(frame);
        reader.samples
    }

    fn series(&self, series: FrameRef) -> ForwardedSeries {
        match series {
            FrameRef::Known(series) => ForwardedSeries::Known(series),
            FrameRef::New(new) => {
                ForwardedSeries::New(self.new.get(new as usize).cloned().unwrap_or_default())
            }
        }
    }

    fn add(&mut self, sample: ForwardedSample<ForwardedSeries>) {
        let is_stored = self.unstored.binary_search(&self.place).is_err();
        self.place += 1;
        if let Some(newest) = &mut self.newest {
            newest.insert(sample.series.clone(), is_stored.then_some(self.samples.len()));
        }
        if is_stored {
            self.samples.push(sample);
        }
    }

    fn add_exemplars(&mut self, frame: &FrameView<'_>) {
        let Some(newest) = self.newest.take() else { return };
        for record in frame.exemplars() {
            let series = self.series(FrameRef::decode(record.series));
            let Some(Some(at)) = newest.get(&series) else { continue };
            self.samples[*at].exemplars.push(Exemplar {
                labels: Labels::from_encoded(record.labels).unwrap_or_default(),
                timestamp_ms: record.timestamp_ms,
                value: record.value,
            });
        }
    }
}
