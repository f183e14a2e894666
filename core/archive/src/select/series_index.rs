//! The series of a row group in memory, and the search for those that matchers select.
//!
//! A query over a month searches the indexes of 30 days, so they have to be small. A pair is a label name with a value, and has
//! a number. Adjacent series of a metric with the same label names form a segment, which is stored by label:
//!
//! ```text
//!  segment    __name__   job    cpu            instance
//!  pair       7          40     12             21             of its first series
//!  offsets    none       none   0 0 0 1 1 1    0 1 2 0 1 2    two bytes for each series, where they differ
//! ```
//!
//! A search reads only the segments of its metrics, and only the labels that it has matchers for.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use model::labels::{METRIC_NAME, put_text};
use model::{Failure, Labels, Matcher};
use xxhash_rust::xxh3::xxh3_128;

use crate::failure;
use crate::raw::CodedLabels;

/// A search skips this many series at a time if none of them can match.
const SCREENED_SERIES: u32 = 64;

/// The series of a row group, in the order of its rows.
#[derive(Debug, Default)]
pub(super) struct SeriesIndex {
    /// Label names, ascending.
    names: Texts,
    /// The end of each name's pairs.
    name_ends: Vec<u32>,
    /// The value of each pair. Pairs are sorted by name, then by value.
    values: Texts,
    /// The hash of each pair.
    hashes: Vec<u128>,
    /// Sorted by metric.
    segments: Vec<Segment>,
    labels: Vec<SegmentLabel>,
    offsets: Vec<i16>,
    /// The end of each series' rows; only of the first one if all series have equally many.
    row_ends: Vec<u32>,
}

/// Identifies a series across row groups: the sum of the hashes of its pairs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct LabelsHash(u128);

#[derive(Debug)]
struct Segment {
    /// The pair of the metric name, if the series have one.
    metric: Option<u32>,
    series: Range<u32>,
    /// Positions in [`SeriesIndex::labels`], in the order of their names.
    labels: Range<u32>,
}

#[derive(Debug, Clone, Copy)]
struct SegmentLabel {
    /// The pair of the segment's first series.
    pair: u32,
    /// The start in [`SeriesIndex::offsets`] of each series' difference to that; `None` if all have the same pair.
    offsets: Option<u32>,
}

/// Strings in one allocation.
#[derive(Debug, Default)]
struct Texts {
    text: String,
    ends: Vec<usize>,
}

/// A matcher in terms of the pairs of one index.
#[derive(Debug)]
struct PairCondition {
    /// All pairs of the matcher's label.
    pairs: Range<u32>,
    /// The pairs that satisfy the matcher, as ascending runs.
    satisfied: Vec<Range<u32>>,
    /// Whether series without the label satisfy it.
    matches_absent: bool,
}

impl LabelsHash {
    /// Whether the series belongs to a subset of one in `ratio` series. `ratio` is a power of two.
    pub(super) const fn is_in_subset(self, ratio: usize) -> bool {
        self.0 & (ratio as u128 - 1) == 0
    }
}

impl SeriesIndex {
    /// Indexes the series of a row group, given the number of `rows` that each has.
    pub(super) fn new(labels: &CodedLabels, rows: &[usize]) -> Self {
        let mut index = Self::default();
        let mut encoded = Vec::new();
        for (name, values) in &labels.dictionary {
            index.names.push(name);
            for value in values {
                encoded.clear();
                put_text(&mut encoded, name);
                put_text(&mut encoded, value);
                index.hashes.push(xxh3_128(&encoded));
                index.values.push(value);
            }
            index.name_ends.push(place(index.hashes.len()));
        }
        index.add_segments(labels);
        let is_uniform = rows.iter().all(|count| *count == rows[0]);
        let mut row_end = 0;
        for count in rows.iter().take(if is_uniform { 1 } else { rows.len() }) {
            row_end += count;
            index.row_ends.push(place(row_end));
        }
        index.values.text.shrink_to_fit();
        index.values.ends.shrink_to_fit();
        index.hashes.shrink_to_fit();
        index.segments.shrink_to_fit();
        index.labels.shrink_to_fit();
        index.offsets.shrink_to_fit();
        index.row_ends.shrink_to_fit();
        index
    }

    fn add_segments(&mut self, labels: &CodedLabels) {
        let metrics = self.pairs_named(METRIC_NAME);
        let name = |pair: &u32| labels.pair_names[*pair as usize];
        let offset = |first: u32, pair: u32| i16::try_from(i64::from(pair) - i64::from(first)).ok();
        let fits = |(first, pair): (&u32, &u32)| {
            let may_differ = || name(first) == name(pair) && !metrics.contains(pair);
            first == pair || (may_differ() && offset(*first, *pair).is_some())
        };
        let all: Vec<&[u32]> = labels.series().collect();
        let mut start = 0;
        while let Some(first) = all.get(start) {
            let is_alike =
                |it: &&&[u32]| it.len() == first.len() && first.iter().zip(**it).all(fits);
            let end = start + all[start..].iter().take_while(is_alike).count();
            let first_label = place(self.labels.len());
            for (at, pair) in first.iter().copied().enumerate() {
                let column = all[start..end].iter().map(|pairs| pairs[at]);
                let varies = column.clone().any(|other| other != pair);
                let offsets = varies.then(|| place(self.offsets.len()));
                self.labels.push(SegmentLabel { pair, offsets });
                if varies {
                    self.offsets.extend(column.filter_map(|other| offset(pair, other)));
                }
            }
            self.segments.push(Segment {
                metric: first.iter().copied().find(|pair| metrics.contains(pair)),
                series: place(start)..place(end),
                labels: first_label..place(self.labels.len()),
            });
            start = end;
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + self.names.memory_bytes()
            + size_of_val(&*self.name_ends)
            + self.values.memory_bytes()
            + size_of_val(&*self.hashes)
            + size_of_val(&*self.segments)
            + size_of_val(&*self.labels)
            + size_of_val(&*self.offsets)
            + size_of_val(&*self.row_ends)
    }

    /// The series that satisfy all matchers, ascending.
    pub(super) fn find(&self, matchers: &[Matcher]) -> Vec<u32> {
        let conditions: Vec<PairCondition> =
            matchers.iter().map(|matcher| PairCondition::new(self, matcher)).collect();
        let mut found = Vec::new();
        if conditions.iter().any(PairCondition::is_never) {
            return found;
        }
        let of_metric = matchers.iter().zip(&conditions).filter(|(it, _)| it.name() == METRIC_NAME);
        let segments = of_metric.fold(&*self.segments, |all, (_, metric)| metric.narrow(all));
        let mut varying = Vec::new();
        for segment in segments {
            varying.clear();
            let may_match = conditions.iter().all(|condition| {
                let labels = self.labels_of(segment);
                match labels.iter().find(|label| condition.pairs.contains(&label.pair)) {
                    None => condition.matches_absent,
                    Some(SegmentLabel { pair, offsets: None }) => condition.accepts(*pair),
                    Some(label) => {
                        varying.push((condition, *label));
                        true
                    }
                }
            });
            let is_selected = |series: &u32| {
                let position = series - segment.series.start;
                varying
                    .iter()
                    .all(|(condition, label)| condition.accepts(self.pair(*label, position)))
            };
            if !may_match {
                continue;
            }
            for start in segment.series.clone().step_by(SCREENED_SERIES as usize) {
                let end = segment.series.end.min(start + SCREENED_SERIES);
                let positions = start - segment.series.start..end - segment.series.start;
                if varying.iter().all(|(it, label)| self.may_satisfy(it, *label, &positions)) {
                    found.extend((start..end).filter(is_selected));
                }
            }
        }
        found
    }

    /// Whether a series at `positions` of a segment has a pair between the first and the last one that `condition` accepts.
    fn may_satisfy(
        &self,
        condition: &PairCondition,
        label: SegmentLabel,
        positions: &Range<u32>,
    ) -> bool {
        let Some(start) = label.offsets else { return true };
        let Some((first, last)) = condition.satisfied.first().zip(condition.satisfied.last())
        else {
            return false;
        };
        let offset = |pair: u32| {
            let offset = i64::from(pair) - i64::from(label.pair);
            i16::try_from(offset).unwrap_or(if offset < 0 { i16::MIN } else { i16::MAX })
        };
        let least = offset(first.start);
        let greatest = offset(last.end - 1);
        let offsets = &self.offsets[(start + positions.start) as usize..][..positions.len()];
        // Without an early exit, this loop is vectorized.
        offsets.iter().fold(false, |is_found, it| is_found | ((least <= *it) & (*it <= greatest)))
    }

    /// The series that satisfy any of the sets, ascending; all without a set.
    pub(super) fn find_any(&self, matcher_sets: &[Vec<Matcher>]) -> Vec<u32> {
        match matcher_sets {
            [] => self.find(&[]),
            [set] => self.find(set),
            sets => {
                let mut found: Vec<u32> = sets.iter().flat_map(|set| self.find(set)).collect();
                found.sort_unstable();
                found.dedup();
                found
            }
        }
    }

    /// An estimate of the label values and series that [`Self::find`] examines.
    pub(super) fn search_size(&self, matchers: &[Matcher]) -> usize {
        let mut segments = &*self.segments;
        let mut values = 0;
        for matcher in matchers {
            let listed = allowed_values(matcher);
            values += listed.map_or_else(|| self.pairs_named(matcher.name()).len(), <[_]>::len);
            if listed.is_some() && matcher.name() == METRIC_NAME {
                segments = PairCondition::new(self, matcher).narrow(segments);
            }
        }
        let bounds = segments.first().zip(segments.last());
        values + bounds.map_or(0, |(first, last)| (first.series.start..last.series.end).len())
    }

    /// The rows of a series.
    pub(super) fn rows(&self, series: u32) -> Range<u32> {
        match self.row_ends.as_slice() {
            [rows] => series * rows..(series + 1) * rows,
            ends => range(ends, series as usize),
        }
    }

    /// The hash of a series, which is the same in every row group.
    pub(super) fn key(&self, series: u32) -> LabelsHash {
        let hashes = self.pairs_of(series).map(|pair| self.hashes[pair as usize]);
        LabelsHash(hashes.fold(0, u128::wrapping_add))
    }

    /// Appends the labels of a series in the encoding of [`model::Labels`].
    pub(super) fn put_labels(&self, series: u32, encoded: &mut Vec<u8>) {
        for pair in self.pairs_of(series) {
            put_text(encoded, self.names.get(self.name_of(pair)));
            put_text(encoded, self.values.get(pair as usize));
        }
    }

    /// The labels of a series, which are built in `buffer`.
    pub(super) fn labels(&self, series: u32, buffer: &mut Vec<u8>) -> Result<Labels, Failure> {
        buffer.clear();
        self.put_labels(series, buffer);
        Labels::from_encoded(buffer).map_err(|error| failure::bug(&error))
    }

    /// The first and the last series of the row group, if it has any.
    pub(super) fn extent(&self) -> Option<RangeInclusive<Labels>> {
        let labels = |series| self.labels(series, &mut Vec::new()).ok();
        let end = self.segments.last()?.series.end;
        Some(labels(0)?..=labels(end - 1)?)
    }

    /// The values of a label that some ascending series have, each once.
    pub(super) fn values_of(&self, name: &str, series: &[u32]) -> impl Iterator<Item = &str> {
        let pairs = self.pairs_named(name);
        let mut is_found = vec![false; pairs.len()];
        for (segment, series) in self.by_segment(series) {
            let label = self.labels_of(segment).iter().find(|label| pairs.contains(&label.pair));
            let Some(label) = label else { continue };
            for series in series {
                let pair = self.pair(*label, series - segment.series.start);
                is_found[(pair - pairs.start) as usize] = true;
            }
        }
        let found = pairs.zip(is_found).filter(|(_, is_found)| *is_found);
        found.map(|(pair, _)| self.values.get(pair as usize))
    }

    /// The label names that some ascending series have, each once.
    pub(super) fn names_of(&self, series: &[u32]) -> impl Iterator<Item = &str> {
        let labels = self.by_segment(series).flat_map(|(segment, _)| self.labels_of(segment));
        let found: BTreeSet<usize> = labels.map(|label| self.name_of(label.pair)).collect();
        found.into_iter().map(|name| self.names.get(name))
    }

    /// All label names.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        (0..self.names.ends.len()).map(|name| self.names.get(name))
    }

    /// All values of a label.
    pub(super) fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.pairs_named(name).map(|pair| self.values.get(pair as usize))
    }

    /// Groups ascending series by their segments.
    fn by_segment<'a>(&self, mut series: &'a [u32]) -> impl Iterator<Item = (&Segment, &'a [u32])> {
        std::iter::from_fn(move || {
            let segment = self.segment_of(*series.first()?);
            let count = series.partition_point(|series| *series < segment.series.end);
            Some((segment, series.split_off(..count)?))
        })
    }

    fn segment_of(&self, series: u32) -> &Segment {
        &self.segments[self.segments.partition_point(|segment| segment.series.end <= series)]
    }

    fn labels_of(&self, segment: &Segment) -> &[SegmentLabel] {
        &self.labels[segment.labels.start as usize..segment.labels.end as usize]
    }

    fn pairs_of(&self, series: u32) -> impl Iterator<Item = u32> {
        let segment = self.segment_of(series);
        let position = series - segment.series.start;
        self.labels_of(segment).iter().map(move |label| self.pair(*label, position))
    }

    /// The pair that the series at `position` of a segment has for one of its labels.
    #[inline]
    fn pair(&self, label: SegmentLabel, position: u32) -> u32 {
        let offset = label.offsets.map_or(0, |start| self.offsets[(start + position) as usize]);
        label.pair.wrapping_add_signed(offset.into())
    }

    fn name_of(&self, pair: u32) -> usize {
        self.name_ends.partition_point(|end| *end <= pair)
    }

    /// The pairs of a label name.
    fn pairs_named(&self, name: &str) -> Range<u32> {
        let found = self.names.search(0..place(self.name_ends.len()), name);
        found.map_or(0..0, |name| range(&self.name_ends, name as usize))
    }
}

impl Texts {
    fn push(&mut self, text: &str) {
        self.text.push_str(text);
        self.ends.push(self.text.len());
    }

    fn get(&self, at: usize) -> &str {
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.text[start..self.ends[at]]
    }

    /// The position of `text` among some that ascend.
    fn search(&self, mut among: Range<u32>, text: &str) -> Option<u32> {
        while !among.is_empty() {
            let middle = among.start.midpoint(among.end);
            match self.get(middle as usize).cmp(text) {
                Ordering::Less => among.start = middle + 1,
                Ordering::Equal => return Some(middle),
                Ordering::Greater => among.end = middle,
            }
        }
        None
    }

    fn memory_bytes(&self) -> usize {
        self.text.capacity() + self.ends.capacity() * size_of::<usize>()
    }
}

impl PairCondition {
    fn new(index: &SeriesIndex, matcher: &Matcher) -> Self {
        let pairs = index.pairs_named(matcher.name());
        let matches = |pair: &u32| matcher.matches(index.values.get(*pair as usize));
        let mut found: Vec<u32> = match allowed_values(matcher) {
            Some(values) if values.len() <= pairs.len() => {
                values.iter().filter_map(|it| index.values.search(pairs.clone(), it)).collect()
            }
            _ => pairs.clone().filter(matches).collect(),
        };
        found.sort_unstable();
        let runs = found.chunk_by(|pair, next| pair + 1 == *next);
        let satisfied = runs.map(|run| run[0]..run[0] + place(run.len())).collect();
        Self { pairs, satisfied, matches_absent: matcher.matches_empty() }
    }

    const fn is_never(&self) -> bool {
        !self.matches_absent && self.satisfied.is_empty()
    }

    #[inline]
    fn accepts(&self, pair: u32) -> bool {
        match self.satisfied.as_slice() {
            [run] => run.contains(&pair),
            runs => {
                let next = runs.get(runs.partition_point(|run| run.end <= pair));
                next.is_some_and(|run| run.start <= pair)
            }
        }
    }

    /// The segments from the first to the last metric that satisfies this condition on the metric name.
    fn narrow<'a>(&self, segments: &'a [Segment]) -> &'a [Segment] {
        let before = |pair: u32| segments.partition_point(|segment| segment.metric < Some(pair));
        match self.satisfied.first().zip(self.satisfied.last()) {
            _ if self.matches_absent => segments,
            Some((first, last)) => {
                segments.get(before(first.start)..before(last.end)).unwrap_or(segments)
            }
            None => &[],
        }
    }
}

/// The only values that satisfy a matcher, if it lists them.
fn allowed_values(matcher: &Matcher) -> Option<&[Box<str>]> {
    matcher.listed().filter(|_| matcher.is_positive())
}

/// The range between one end and the next.
fn range(ends: &[u32], at: usize) -> Range<u32> {
    at.checked_sub(1).map_or(0, |before| ends[before])..ends[at]
}

/// The number of a row, a series or a pair. A row group has at most 65,536 series and a few more.
fn place(at: usize) -> u32 {
    u32::try_from(at).expect("the series of a row group have fewer labels")
}

#[cfg(test)]
pub(super) mod tests;
