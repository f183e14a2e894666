//! What a window kernel has noticed about a series; becomes annotations where the series' name is
//! known.

use std::collections::{BTreeSet, HashMap};
use std::fmt;

use model::labels::METRIC_NAME;
use model::{Labels, MatchOp, Matcher};

use crate::annotation::histogram::Operation;
use crate::annotation::{Annotation, histogram, parameter, range};
use crate::ast::Span;
use crate::bind::METRIC_TYPE;
use crate::fragment::{CounterSign, Fragment, Window};
use crate::op::OperatorRuntime;
use crate::roster::SharedRoster;

/// One thing to notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WindowAnnotation {
    /// A window has numbers and histograms.
    MixedTypes,
    /// A window has histograms with and without custom buckets.
    MixedSchemas,
    /// A function of counters got a gauge histogram.
    NotACounter,
    /// A function of gauges got a counter histogram.
    NotAGauge,
    /// A function of numbers passed over histograms.
    IgnoredHistograms,
    /// A start timestamp lies before the sample before.
    OverlappingStart,
    /// `rate` or `increase` has a number for the series.
    CounterExpected,
    /// Custom bounds differed.
    ReconciledAddition,
    /// Custom bounds differed.
    ReconciledSubtraction,
    /// Custom bounds differed.
    ReconciledAggregation,
    /// Reset hints contradict each other.
    ConflictingResets,
}

const ALL: [WindowAnnotation; 11] = [
    WindowAnnotation::MixedTypes,
    WindowAnnotation::MixedSchemas,
    WindowAnnotation::NotACounter,
    WindowAnnotation::NotAGauge,
    WindowAnnotation::IgnoredHistograms,
    WindowAnnotation::OverlappingStart,
    WindowAnnotation::CounterExpected,
    WindowAnnotation::ReconciledAddition,
    WindowAnnotation::ReconciledSubtraction,
    WindowAnnotation::ReconciledAggregation,
    WindowAnnotation::ConflictingResets,
];

/// What was noticed, each thing once.
#[derive(Clone, PartialEq, Default)]
pub(crate) struct WindowAnnotations {
    noticed: u16,
    /// Values of φ that make no sense, as their bits: there may be one at each step.
    bad_quantiles: BTreeSet<u64>,
}

/// Makes annotations of what a kernel notices about series, each once for each name.
#[derive(Debug)]
pub(crate) struct SeriesAnnotations {
    /// What is annotated.
    span: Span,
    said: AnnotatedNames,
}

/// What was said about the series of each name.
#[derive(Debug)]
enum AnnotatedNames {
    /// All series have one name.
    Of { name: String, said: WindowAnnotations },
    /// The names have to be looked up; the roster is fetched when the first annotation is made.
    ByName { roster: Option<SharedRoster>, said: HashMap<String, WindowAnnotations> },
    /// As before, with the type that a label tells.
    ByType { roster: Option<SharedRoster>, said: HashMap<Labels, WindowAnnotations> },
}

impl SeriesAnnotations {
    /// For the series of `fragment`.
    pub(crate) fn of_fragment(fragment: &Fragment) -> Self {
        let span = match &fragment.window {
            Window::Range { span, .. } => *span,
            _ => fragment.selector.span,
        };
        let is_name = |it: &&Matcher| it.name() == METRIC_NAME && it.op() == MatchOp::Equal;
        let counters = fragment.window.counters();
        match fragment.selector.matchers.iter().find(is_name) {
            Some(matcher) if counters == CounterSign::Name => {
                let (name, said) = (matcher.value().to_owned(), WindowAnnotations::default());
                Self { span, said: AnnotatedNames::Of { name, said } }
            }
            _ => Self::new(span, counters),
        }
    }

    /// For series of any names, about the argument at `span`.
    pub(crate) fn new(span: Span, counters: CounterSign) -> Self {
        let said = match counters {
            CounterSign::Name => AnnotatedNames::ByName { roster: None, said: HashMap::new() },
            CounterSign::Type => AnnotatedNames::ByType { roster: None, said: HashMap::new() },
        };
        Self { span, said }
    }

    /// Makes the annotations about a series, unless they were made about its name before.
    pub(crate) fn annotate(
        &mut self,
        annotations: &WindowAnnotations,
        series: u32,
        roster: impl FnOnce() -> SharedRoster,
        rt: &dyn OperatorRuntime,
    ) {
        let span = self.span;
        let make_typed = |name: &str, kind: Option<&str>| {
            annotations.shown(span, name, kind).for_each(|it| rt.annotate(it));
        };
        let make = |name: &str| make_typed(name, None);
        match &mut self.said {
            AnnotatedNames::Of { name, said } => {
                if annotations.is_new_to(said) {
                    make(name);
                }
            }
            AnnotatedNames::ByName { roster: known, said } => {
                let roster = known.get_or_insert_with(roster);
                let name = roster.series[series as usize].metric_name();
                if let Some(said) = said.get_mut(name) {
                    if annotations.is_new_to(said) {
                        make(name);
                    }
                } else {
                    said.insert(name.to_owned(), annotations.clone());
                    make(name);
                }
            }
            AnnotatedNames::ByType { roster: known, said } => {
                let labels = &known.get_or_insert_with(roster).series[series as usize];
                let identity = labels.retain(|name| name == METRIC_NAME || name == METRIC_TYPE);
                if annotations.is_new_to(said.entry(identity).or_default()) {
                    let kind = labels.get(METRIC_TYPE).unwrap_or_default();
                    make_typed(labels.metric_name(), Some(kind));
                }
            }
        }
    }
}

impl WindowAnnotations {
    /// Notices something.
    #[inline]
    pub(crate) fn add(&mut self, annotation: WindowAnnotation) {
        self.noticed |= 1 << annotation as u16;
    }

    /// Notices a φ outside of 0 … 1.
    pub(crate) fn add_bad_quantile(&mut self, phi: f64) {
        self.bad_quantiles.insert(phi.to_bits());
    }

    /// Whether there is nothing to say, whatever the series is called.
    #[inline]
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.noticed == 0 && self.bad_quantiles.is_empty()
    }

    /// Whether something is to be said that is not in `known`; then `known` has it, too.
    pub(crate) fn is_new_to(&self, known: &mut Self) -> bool {
        let is_new = self.noticed & !known.noticed != 0
            || !self.bad_quantiles.is_subset(&known.bad_quantiles);
        if is_new {
            known.add_all(self);
        }
        is_new
    }

    /// Notices everything that `other` has.
    pub(crate) fn add_all(&mut self, other: &Self) {
        self.noticed |= other.noticed;
        self.bad_quantiles.extend(&other.bad_quantiles);
    }

    /// Forgets everything.
    pub(crate) fn clear(&mut self) {
        self.noticed = 0;
        self.bad_quantiles.clear();
    }

    /// The annotations for a series called `name`, about the argument at `span`.
    fn shown<'a>(
        &'a self,
        span: Span,
        name: &'a str,
        kind: Option<&'a str>,
    ) -> impl Iterator<Item = Annotation> + 'a {
        let quantiles = self.bad_quantiles.iter().map(|phi| f64::from_bits(*phi));
        let quantiles = quantiles.map(move |phi| parameter::bad_quantile(span, phi));
        let is_noticed =
            |annotation: &WindowAnnotation| self.noticed & (1 << *annotation as u16) != 0;
        let noticed = ALL.into_iter().filter(is_noticed);
        quantiles.chain(noticed.filter_map(move |annotation| annotation.shown(span, name, kind)))
    }
}

impl fmt::Debug for WindowAnnotations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noticed =
            ALL.into_iter().filter(|annotation| self.noticed & (1 << *annotation as u16) != 0);
        let quantiles = self.bad_quantiles.iter().map(|phi| f64::from_bits(*phi));
        f.debug_list().entries(noticed).entries(quantiles).finish()
    }
}

impl WindowAnnotation {
    fn shown(self, span: Span, name: &str, kind: Option<&str>) -> Option<Annotation> {
        Some(match self {
            Self::MixedTypes => range::mixed_types(span, name),
            Self::MixedSchemas => range::mixed_schemas(span, name),
            Self::NotACounter => range::not_a_counter(span, name),
            Self::NotAGauge => range::not_a_gauge(span, name),
            Self::IgnoredHistograms => range::ignored_histograms(span, name),
            Self::OverlappingStart => range::overlapping_start(span, name),
            Self::CounterExpected => match kind {
                _ if name.is_empty() => return None,
                Some("counter" | "histogram") => return None,
                Some(kind) => range::possibly_no_counter_type(span, name, kind),
                None if is_called_as_counter(name) => return None,
                None => range::possibly_no_counter(span, name),
            },
            Self::ReconciledAddition => histogram::reconciled(span, Operation::Addition),
            Self::ReconciledSubtraction => histogram::reconciled(span, Operation::Subtraction),
            Self::ReconciledAggregation => histogram::reconciled(span, Operation::Aggregation),
            Self::ConflictingResets => histogram::conflicting_resets(span, Operation::Aggregation),
        })
    }
}

/// Whether a metric with this name may well be a counter.
fn is_called_as_counter(name: &str) -> bool {
    ["_total", "_sum", "_count", "_bucket"].iter().any(|end| name.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(annotations: &WindowAnnotations, name: &str) -> Vec<String> {
        annotations.shown(Span::default(), name, None).map(|it| it.text).collect()
    }

    #[test]
    fn names_tell_counters_from_other_metrics() {
        let mut annotations = WindowAnnotations::default();
        annotations.add(WindowAnnotation::CounterExpected);
        assert_eq!(texts(&annotations, "requests_total"), Vec::<String>::new());
        assert_eq!(texts(&annotations, "").len(), 0);
        let text = "metric might not be a counter, name does not end in \
                    _total/_sum/_count/_bucket: \"up\"";
        assert_eq!(texts(&annotations, "up"), [text]);
    }

    #[test]
    fn labels_tell_counters_from_other_metrics() {
        let mut annotations = WindowAnnotations::default();
        annotations.add(WindowAnnotation::CounterExpected);
        let text = |kind| {
            let mut made = annotations.shown(Span::default(), "up_total", Some(kind));
            made.next().map(|it| it.text)
        };
        assert_eq!(text("counter"), None);
        let expected = "metric might not be a counter, __type__ label is not set to \"counter\" or \
                        \"histogram\", got \"gauge\": \"up_total\"";
        assert_eq!(text("gauge").as_deref(), Some(expected));
    }

    #[test]
    fn what_is_known_is_not_said_again() {
        let (mut annotations, mut known) =
            (WindowAnnotations::default(), WindowAnnotations::default());
        assert!(annotations.is_empty() && !annotations.is_new_to(&mut known));
        annotations.add_bad_quantile(f64::NAN);
        annotations.add(WindowAnnotation::MixedTypes);
        assert!(annotations.is_new_to(&mut known));
        assert!(!annotations.is_new_to(&mut known));
        assert_eq!(texts(&annotations, "m").len(), 2);
        annotations.clear();
        assert!(annotations.is_empty());
    }
}
