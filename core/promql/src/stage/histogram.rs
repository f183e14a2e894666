//! `histogram_quantile`, `histogram_quantiles` and `histogram_fraction` over classic and native
//! histograms.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Histogram;
use model::histogram::NanEffect;

use super::node::RowNode;
use crate::annotation::Annotation;
use crate::annotation::histogram::{
    bad_bucket_label, forced_monotonicity, fraction_lacks_nan, mixed_classic_native,
    quantile_is_nan, quantile_is_skewed,
};
use crate::annotation::monotonicity::Monotonicity;
use crate::annotation::parameter::bad_quantile;
use crate::ast::Span;
use crate::bind::BucketMap;
use crate::fragment::ScalarOperand;
use crate::grid::Grid;
use crate::kept::Rows;
use crate::kernel::bucket::{BucketCount, BucketRows, bucket_fraction, bucket_quantile};
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Cell, Row, RowRef, StepHistogram, clear_outside, spanning};
use crate::tile::{ABSENT, count_present, is_absent};

/// What is asked about histograms.
#[derive(Debug, Clone)]
pub enum HistogramFunction {
    /// `histogram_quantile`: φ and where it stands.
    Quantile(ScalarOperand, Span),
    /// `histogram_quantiles`: several φ, which results have as a label.
    Quantiles {
        /// The label.
        label: String,
        /// Each φ and where it stands.
        phis: Vec<(ScalarOperand, Span)>,
    },
    /// `histogram_fraction`: between two values.
    Fraction(ScalarOperand, ScalarOperand),
}

/// One question to every histogram.
#[derive(Debug, Clone)]
pub(super) enum HistogramStatistic {
    /// The φ-quantile.
    Quantile {
        phi: ScalarOperand,
        /// Where φ stands.
        span: Span,
        /// Only at steps where φ is this, because the result is named after it.
        only: Option<f64>,
    },
    /// The share of observations between two values.
    Fraction { lower: ScalarOperand, upper: ScalarOperand },
}

/// Keeps rows until the last one has come. Of most native histograms it keeps only the results.
#[derive(Debug)]
pub(super) struct HistogramNode {
    /// One for each variant of the results.
    questions: Vec<HistogramStatistic>,
    /// Where the operand stands.
    span: Span,
    grid: Grid,
    map: Arc<BucketMap>,
    /// Buckets of classic histograms, and native histograms that may conflict with these.
    rows: Rows,
    /// The results of the other native histograms, by question and series.
    answers: Rows,
    /// Of one histogram at one step; recycled.
    counts: Vec<BucketCount>,
    /// Counts that had to be raised, by metric.
    raised: BTreeMap<String, Monotonicity>,
    /// The last annotation about a native histogram; most often the next one is the same.
    last: Option<(NanEffect, u32)>,
}

impl HistogramFunction {
    pub(super) fn scalars_mut(&mut self, visit: &mut dyn FnMut(&mut ScalarOperand)) {
        match self {
            Self::Quantile(phi, _) => visit(phi),
            Self::Quantiles { phis, .. } => phis.iter_mut().for_each(|(phi, _)| visit(phi)),
            Self::Fraction(lower, upper) => {
                visit(lower);
                visit(upper);
            }
        }
    }
}

impl HistogramStatistic {
    /// Warns about a φ that makes no sense.
    fn check(&self, steps: usize, rt: &dyn OperatorRuntime) {
        let Self::Quantile { phi, span, .. } = self else { return };
        let mut last: Option<u64> = None;
        for phi in (0..steps).map(|step| phi.at(step)).filter(|phi| !(0.0..=1.0).contains(phi)) {
            if last.replace(phi.to_bits()) != Some(phi.to_bits()) {
                rt.annotate(bad_quantile(*span, phi));
            }
        }
    }

    /// Whether the result is of a step.
    fn is_asked_at(&self, step: usize) -> bool {
        match self {
            Self::Quantile { phi, only: Some(only), .. } => {
                phi.at(step).to_bits() == only.to_bits()
            }
            _ => true,
        }
    }

    fn of_native(&self, histogram: &Histogram, step: usize) -> (f64, NanEffect) {
        match self {
            Self::Quantile { phi, .. } => histogram.quantile(phi.at(step)),
            Self::Fraction { lower, upper } => histogram.fraction(lower.at(step), upper.at(step)),
        }
    }
}

impl HistogramNode {
    pub(super) fn new(
        questions: &[HistogramStatistic],
        span: Span,
        grid: Grid,
        map: Arc<BucketMap>,
        rt: &dyn OperatorRuntime,
    ) -> Self {
        questions.iter().for_each(|question| question.check(grid.steps, rt));
        let rows = Rows::new(grid.steps);
        let answers = Rows::new(grid.steps);
        Self {
            questions: questions.to_vec(),
            span,
            grid,
            map,
            rows,
            answers,
            counts: vec![],
            raised: BTreeMap::new(),
            last: None,
        }
    }

    fn emit_classic(&mut self, question: usize, classic: u32, row: &mut Row) {
        let map = Arc::clone(&self.map);
        let buckets = &map.buckets[classic as usize];
        let rows: Vec<(f64, RowRef<'_>)> = buckets
            .iter()
            .filter_map(|it| Some((it.upper_bound, self.rows.get(it.series)?)))
            .collect();
        let spans = || rows.iter().map(|(_, row)| row.steps());
        let live = spans().fold(0..0, spanning);
        // The fast kernel needs a count of every bucket.
        let shared = spans().fold(live.clone(), |a, b| a.start.max(b.start)..a.end.min(b.end));
        let shared_rows: Vec<(f64, &[f64])> =
            rows.iter().map(|(bound, row)| (*bound, row.within(shared.clone()).cells)).collect();
        let twin = map.twin_of_classic(classic).and_then(|series| self.rows.get(series));
        let question = &self.questions[question];
        let plain = match question {
            HistogramStatistic::Quantile { phi, .. } if twin.is_none() => {
                Some((phi, BucketRows::new(&shared_rows, shared.len())))
            }
            _ => None,
        };
        for (step, cell) in live.clone().zip(clear_outside(&mut row.cells, live)) {
            let plain =
                plain.as_ref().filter(|_| shared.contains(&step) && question.is_asked_at(step));
            if let Some(value) =
                plain.and_then(|(phi, rows)| rows.quantile(phi.at(step), step - shared.start))
            {
                *cell = value;
                continue;
            }
            let counts = rows.iter().map(|(upper_bound, row)| BucketCount {
                upper_bound: *upper_bound,
                count: row.cell(step),
            });
            self.counts.clear();
            self.counts.extend(counts.filter(|bucket| !is_absent(bucket.count)));
            if self.counts.is_empty() || !question.is_asked_at(step) || has_histogram(twin, step) {
                *cell = ABSENT;
                continue;
            }
            *cell = match question {
                HistogramStatistic::Quantile { phi, .. } => {
                    let (value, raised) = bucket_quantile(phi.at(step), &mut self.counts);
                    if let Some(raised) = raised {
                        let metric = map.metric(buckets[0].series);
                        let at = Monotonicity::of(raised, self.grid.at(step));
                        match self.raised.get_mut(metric) {
                            Some(before) => before.merge(&at),
                            None => drop(self.raised.insert(metric.to_owned(), at)),
                        }
                    }
                    value
                }
                HistogramStatistic::Fraction { lower, upper } => {
                    bucket_fraction(lower.at(step), upper.at(step), &mut self.counts)
                }
            };
        }
    }

    /// Frees the rows of a classic histogram, unless the results of native histograms still need them.
    fn free_buckets(&mut self, classic: u32, rt: &dyn OperatorRuntime) {
        if self.map.twin_of_classic(classic).is_some() {
            return;
        }
        for bucket in &self.map.buckets[classic as usize] {
            if self.rows.get(bucket.series).is_some_and(|row| row.histograms.is_empty()) {
                self.rows.remove(bucket.series, rt);
            }
        }
    }

    /// Keeps the results of a series that is no bucket and has no classic twin. Overwrites the cells of `row`.
    fn answer(
        &mut self,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        for question in 0..self.questions.len() {
            self.put_native(question, series, &row.histograms, &mut row.cells, rt);
            let answer = RowRef::of_numbers(0, &row.cells);
            self.answers.insert(self.answer_index(question, series), answer, rt)?;
        }
        Ok(())
    }

    fn answer_index(&self, question: usize, series: u32) -> u32 {
        series_index(question * self.map.of.len()) + series
    }

    fn emit_native(
        &mut self,
        question: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) {
        if self.answers.take(self.answer_index(question, series), row, rt) {
            return;
        }
        let kept = self.rows.get(series).map(|kept| kept.histograms.to_vec()).unwrap_or_default();
        self.put_native(question, series, &kept, &mut row.cells, rt);
    }

    /// Writes the results of the native histograms of a series.
    fn put_native(
        &mut self,
        question: usize,
        series: u32,
        histograms: &[StepHistogram],
        cells: &mut [f64],
        rt: &dyn OperatorRuntime,
    ) {
        cells.fill(ABSENT);
        let (map, question) = (&self.map, &self.questions[question]);
        let twin = map.twin_of_series(series).map(|classic| &map.buckets[classic as usize]);
        for at in histograms {
            let step = at.step as usize;
            let has_bucket =
                |series: u32| self.rows.get(series).is_some_and(|row| !is_absent(row.cell(step)));
            if twin.is_some_and(|buckets| buckets.iter().any(|it| has_bucket(it.series))) {
                rt.annotate(mixed_classic_native(self.span, map.metric(series)));
            } else if question.is_asked_at(step) {
                let (value, effect) = question.of_native(&at.value, step);
                cells[step] = value;
                let annotation = (effect, series);
                if effect != NanEffect::None && self.last.replace(annotation) != Some(annotation) {
                    rt.annotate(annotation_of(effect, self.span, map.metric(series)));
                }
            }
        }
    }
}

impl RowNode for HistogramNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let is_bucket = self.map.of[series as usize].is_some();
        if !is_bucket && count_present(&row.cells) > 0 {
            let (metric, bound) = (self.map.metric(series), self.map.bound(series));
            rt.annotate(bad_bucket_label(self.span, metric, bound));
        }
        let is_native = !row.histograms.is_empty();
        if is_bucket || (is_native && self.map.twin_of_series(series).is_some()) {
            self.rows.insert(series, row.as_ref(), rt)?;
        } else if is_native {
            self.answer(series, row, rt)?;
        }
        Ok(None)
    }

    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        Ok(self.questions.len() * self.map.results())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let (question, result) = (k / self.map.results(), k % self.map.results());
        row.histograms.clear();
        match result.checked_sub(self.map.buckets.len()) {
            None => {
                self.emit_classic(question, series_index(result), row);
                if question + 1 == self.questions.len() {
                    self.free_buckets(series_index(result), rt);
                }
            }
            Some(series) => self.emit_native(question, series_index(series), row, rt),
        }
        Ok(row.has_value().then(|| series_index(k)))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        for (metric, monotonicity) in &self.raised {
            rt.annotate(forced_monotonicity(self.span, metric, monotonicity));
        }
        self.rows.release(rt);
        self.answers.release(rt);
    }
}

fn has_histogram(row: Option<RowRef<'_>>, step: usize) -> bool {
    row.is_some_and(|row| matches!(row.at(step), Cell::Histogram(_)))
}

fn annotation_of(effect: NanEffect, span: Span, metric: &str) -> Annotation {
    match effect {
        NanEffect::IsNan => quantile_is_nan(span, metric),
        NanEffect::Skews | NanEffect::None => quantile_is_skewed(span, metric),
        NanEffect::Excluded => fraction_lacks_nan(span, metric),
    }
}
