//! Sorts the exemplars of a request, because a partition drops those of a series that do not ascend.
//!
//! Each frame keeps as many exemplars of each series as it had. So a frame has the labels of their series, and the samples
//! with which they are forwarded.

use bytes::Bytes;
use model::frame::{ExemplarRecord, exemplars_of, with_exemplars};

/// Identifies a series in all frames of a request: its ref, or the fingerprint of a new one.
pub(super) type SeriesKey = u128;

/// The memory that sorting takes for each exemplar, roughly.
pub(super) const SORTING_BYTES: usize =
    size_of::<SeriesKey>() + 2 * size_of::<ExemplarRecord<'_>>();

/// Sorts the exemplars in the `frames` of one partition. `keys` has the series of each exemplar.
pub(super) fn sort(frames: &mut [&mut Bytes], keys: &[SeriesKey]) {
    let unsorted: Vec<Bytes> = frames.iter().map(|frame| (**frame).clone()).collect();
    let mut records: Vec<_> = unsorted.iter().flat_map(|frame| exemplars_of(frame)).collect();
    if frames.len() > 1 {
        sort_each_series(&mut records, keys);
    }
    let mut rest = records.as_mut_slice();
    for frame in frames {
        let (own, others) = rest.split_at_mut(exemplars_of(frame).count());
        rest = others;
        // The series are ignored, because one series has several keys if its labels are sent in different orders.
        own.sort_unstable_by(ExemplarRecord::order);
        if !own.is_empty() {
            **frame = with_exemplars(frame, own);
        }
    }
}

/// Exchanges the exemplars of each series so that they ascend. The refs stay in place, since each is valid in its frame only.
fn sort_each_series(records: &mut [ExemplarRecord<'_>], keys: &[SeriesKey]) {
    let mut places: Vec<usize> = (0..records.len()).collect();
    places.sort_by_key(|at| keys[*at]);
    let mut own = Vec::new();
    for places in places.chunk_by(|a, b| keys[*a] == keys[*b]) {
        own.extend(places.iter().map(|at| records[*at]));
        own.sort_unstable_by(ExemplarRecord::order);
        for (at, record) in places.iter().zip(own.drain(..)) {
            records[*at] = ExemplarRecord { series: records[*at].series, ..record };
        }
    }
}
