//! A sample on its way from a partition to a remote storage.

use std::sync::Arc;

use crate::exemplar::Exemplar;
use crate::{Histogram, TimestampMs};

/// The header that names the cluster which forwards a request. That one does not take it back.
pub const FORWARDED_BY_HEADER: &str = "varve-forwarded-by";

/// One sample of a series. How the series is named changes on the way: by its ref first, by its labels in the end.
#[derive(Debug, Clone, PartialEq)]
pub struct ForwardedSample<S> {
    /// The series.
    pub series: S,
    /// When it was taken.
    pub timestamp_ms: TimestampMs,
    /// Since when it has been counted; 0 when that is not known.
    pub start_ms: TimestampMs,
    /// The value.
    pub value: ForwardedValue,
    /// What came with it.
    pub exemplars: Vec<Exemplar>,
}

/// The value of such a sample.
#[derive(Debug, Clone, PartialEq)]
pub enum ForwardedValue {
    /// A number, or the stale marker.
    Float(f64),
    /// A native histogram.
    Histogram(Arc<Histogram>),
}

impl<S> ForwardedSample<S> {
    /// The same sample of a series that has another name.
    pub fn of_series<T>(&self, series: T) -> ForwardedSample<T> {
        ForwardedSample {
            series,
            timestamp_ms: self.timestamp_ms,
            start_ms: self.start_ms,
            value: self.value.clone(),
            exemplars: self.exemplars.clone(),
        }
    }
}
