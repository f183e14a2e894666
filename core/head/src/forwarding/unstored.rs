//! Which samples of recent commands are not stored: they were there already, or were refused.
//!
//! Without this, two clusters that forward to each other would send the same samples to and fro for ever. As it is, what comes
//! back is a duplicate, and goes no further.
//!
//! It is each replica's own, and bounded. What is forgotten is forwarded once more than it should be.

use std::collections::BTreeMap;

use model::codec::FieldReader;

use crate::applied_frame::AppliedFrame;
use crate::record::{RecordError, RecordWriter};

/// The most samples that are remembered one by one. Of a frame without any new sample only that is noted.
const SAMPLES_MAX: usize = 1 << 16;

/// What is not stored of one frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum UnstoredPart {
    /// Nothing of it is.
    All,
    /// These samples are not, by their places in the frame: first the floats, then the histograms. Ascending.
    Samples(Vec<u32>),
}

/// The frames of one command of which something is not stored, by their places.
pub(crate) type UnstoredFrames = BTreeMap<u16, UnstoredPart>;

/// The same of recent commands, by their entries.
#[derive(Debug, Default)]
pub(crate) struct UnstoredSamples {
    entries: BTreeMap<u64, UnstoredFrames>,
    /// How much is remembered.
    size: usize,
}

impl UnstoredSamples {
    /// Notes what became of the frames of one command.
    pub(crate) fn note(&mut self, entry: u64, applied: &mut [AppliedFrame]) {
        let mut frames = UnstoredFrames::new();
        for (place, frame) in (0..=u16::MAX).zip(applied) {
            let samples = frame.unstored.take().unwrap_or_default();
            if frame.accepted == 0 {
                frames.insert(place, UnstoredPart::All);
            } else if !samples.is_empty() {
                frames.insert(place, UnstoredPart::Samples(samples));
            }
        }
        if frames.is_empty() {
            return;
        }
        self.size += size(&frames);
        self.entries.insert(entry, frames);
        while self.size > SAMPLES_MAX
            && let Some((_, oldest)) = self.entries.pop_first()
        {
            self.size -= size(&oldest);
        }
    }

    /// What is not stored of the command at `entry`.
    pub(crate) fn of(&self, entry: u64) -> UnstoredFrames {
        self.entries.get(&entry).cloned().unwrap_or_default()
    }

    /// Forgets the commands up to `entry`.
    pub(crate) fn forget_upto(&mut self, entry: u64) {
        while let Some(first) = self.entries.first_entry().filter(|first| *first.key() <= entry) {
            self.size -= size(&first.remove());
        }
    }
}

fn size(frames: &UnstoredFrames) -> usize {
    let of = |part: &UnstoredPart| match part {
        UnstoredPart::All => 1,
        UnstoredPart::Samples(samples) => samples.len(),
    };
    frames.values().map(of).sum()
}

/// Adds `uvarint frames { uvarint place │ uvarint samples │ uvarint place of each … }`; no samples stand for all.
pub(crate) fn put(frames: &UnstoredFrames, record: &mut RecordWriter) {
    record.uvarint(frames.len() as u64);
    for (place, part) in frames {
        let samples = match part {
            UnstoredPart::All => &[][..],
            UnstoredPart::Samples(samples) => samples,
        };
        record.uvarint(u64::from(*place)).uvarint(samples.len() as u64);
        for sample in samples {
            record.uvarint(u64::from(*sample));
        }
    }
}

/// Reads them back.
pub(crate) fn take(record: &mut FieldReader<'_>) -> Result<UnstoredFrames, RecordError> {
    const MALFORMED: RecordError = RecordError::Malformed("a frame's position is too large");
    let mut frames = UnstoredFrames::new();
    for _ in 0..record.uvarint()? {
        let place = u16::try_from(record.uvarint()?).map_err(|_| MALFORMED)?;
        let count = record.uvarint()?;
        let samples: Vec<u32> = (0..count).map(|_| record.uvarint32()).collect::<Result<_, _>>()?;
        let part =
            if samples.is_empty() { UnstoredPart::All } else { UnstoredPart::Samples(samples) };
        frames.insert(place, part);
    }
    Ok(frames)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::open_record;

    fn frame(accepted: u32, unstored: &[u32]) -> AppliedFrame {
        AppliedFrame { accepted, unstored: Some(unstored.to_vec()), ..AppliedFrame::default() }
    }

    #[test]
    fn frames_are_known_by_what_they_lack() {
        let mut unstored = UnstoredSamples::default();
        unstored.note(5, &mut [frame(3, &[]), frame(0, &[0, 1]), frame(1, &[0, 2])]);
        unstored.note(6, &mut [frame(3, &[])]);
        let expected =
            UnstoredFrames::from([(1, UnstoredPart::All), (2, UnstoredPart::Samples(vec![0, 2]))]);
        assert_eq!(unstored.of(5), expected);
        assert_eq!(unstored.of(6), UnstoredFrames::new());
        let mut record = RecordWriter::default();
        put(&expected, record.start());
        let mut reader = open_record(record.finish()).unwrap();
        assert_eq!(take(&mut reader), Ok(expected));
        unstored.forget_upto(5);
        assert_eq!((unstored.of(5), unstored.size), (UnstoredFrames::new(), 0));
    }

    #[test]
    fn the_oldest_are_forgotten_when_there_are_too_many() {
        let mut unstored = UnstoredSamples::default();
        let half: Vec<u32> = (0..(1 << 15) + 1).collect();
        for entry in 1..=3 {
            unstored.note(entry, &mut [frame(1, &half)]);
        }
        assert!(unstored.of(1).is_empty() && unstored.of(2).is_empty());
        assert_eq!(unstored.size, half.len());
    }
}
