//! How far `rate`, `increase` and `delta` extrapolate (`extrapolatedRate`): to the edges of the window, or by half a
//! distance between samples where an edge is too far away; a counter not below 0.

/// A share of the mean distance between samples: where the first or last sample is farther from
/// its edge of the window, the series is taken to start or end inside.
const THRESHOLD: f64 = 1.1;

/// Where the samples lie in their window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct SamplePositions {
    /// From the start of the window to the first sample.
    pub(super) to_start_ms: i64,
    /// From the first sample to the last one.
    pub(super) sampled_ms: i64,
    /// From the last sample to the end of the window.
    pub(super) to_end_ms: i64,
    /// How many distances there are between samples.
    pub(super) intervals: usize,
}

/// For how long a series was sampled, and for how long it is taken to go on, in seconds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Extrapolation {
    pub(super) sampled: f64,
    pub(super) to_start: f64,
    pub(super) to_end: f64,
}

impl Extrapolation {
    /// Of samples at these positions.
    #[inline]
    pub(super) fn new(of: SamplePositions) -> Self {
        let times_ms = [of.to_start_ms, of.sampled_ms, of.to_end_ms].map(|ms| ms as f64);
        Self::of_floats(times_ms, of.intervals as f64)
    }

    /// The same of the fields of [`SamplePositions`] as floats, so that a loop over windows becomes vector code.
    #[inline]
    pub(super) fn of_floats(
        [to_start_ms, sampled_ms, to_end_ms]: [f64; 3],
        intervals: f64,
    ) -> Self {
        let sampled = sampled_ms / 1000.0;
        let mean = if intervals == 0.0 { 0.0 } else { sampled / intervals };
        let threshold = mean * THRESHOLD;
        let near = |to_edge: f64| if to_edge >= threshold { mean / 2.0 } else { to_edge };
        Self { sampled, to_start: near(to_start_ms / 1000.0), to_end: near(to_end_ms / 1000.0) }
    }

    /// Of a counter that is known to have started so long before its last sample.
    pub(super) const fn since_start(self, sampled: f64) -> Self {
        Self { sampled, to_start: 0.0, to_end: self.to_end }
    }

    /// Of a counter that was at `first` when it was sampled first, and has grown by `increase` since: not further back
    /// than to where it was 0.
    pub(super) fn starting_at_zero(self, first: f64, increase: f64) -> Self {
        let is_growing = increase > 0.0 && first >= 0.0;
        let to_zero = self.sampled * (first / increase);
        let is_nearer = is_growing && to_zero < self.to_start;
        Self { to_start: if is_nearer { to_zero } else { self.to_start }, ..self }
    }

    /// By what an increase is multiplied.
    #[inline]
    pub(super) fn factor(self) -> f64 {
        (self.sampled + self.to_start + self.to_end) / self.sampled
    }
}
