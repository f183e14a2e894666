//! Functions: which of them is planned how.

use std::sync::Arc;

use model::{Labels, MatchOp};

use super::PlanError;
use super::duration::seconds;
use super::planner::{Operand, Planned, Planner, unsupported};
use super::range::check_extensions;
use super::sort::text_of;
use crate::ast::{AggregateOp, Expr, ExprKind, Grouping, Span, ValueType};
use crate::bind::Relabel;
use crate::fragment::{MapFunction, MapStep, RangeFunction, SampleTime, ScalarOperand, Window};
use crate::series_set::ScalarFunction;
use crate::stage::{FinalStage, HistogramFunction, SortBy};
use crate::tile::ABSENT;

impl Planner<'_> {
    /// A call of the function `name`, which stands at `span`.
    pub(super) fn call(&mut self, name: &str, args: &[Expr], span: Span) -> Planned {
        let number = |value| Ok(Operand::Scalar(ScalarOperand::Constant(value)));
        check_extensions(name, args)?;
        match (name, args) {
            ("time", []) => self.time().map(Operand::Scalar),
            ("pi", []) => number(std::f64::consts::PI),
            ("start", []) => number(seconds(self.context.grid.start_ms)),
            ("end", []) => number(seconds(self.context.end_ms)),
            ("step", []) => number(self.query_step()),
            ("range", []) => number(self.query_range()),
            ("min_of", [left, right]) => self.two(ScalarFunction::Least, left, right),
            ("max_of", [left, right]) => self.two(ScalarFunction::Greatest, left, right),
            ("scalar", [inner]) => self.scalar_of(inner).map(Operand::Scalar),
            ("vector", [value]) => {
                let scalar = self.scalar(value)?;
                Ok(Operand::Stage(FinalStage::Vector(scalar)))
            }
            ("timestamp", [inner]) => self.sample_time(SampleTime::Taken, inner),
            ("start_timestamp", [inner]) => self.sample_time(SampleTime::Start, inner),
            ("absent", [inner]) => {
                let operand = self.operand(inner)?;
                Ok(self.absent(operand, inner))
            }
            ("absent_over_time", [range]) => {
                // The last sample keeps its name: series that differ in nothing else are no failure here.
                let present = self.range_call(RangeFunction::LastOverTime, args, span)?;
                Ok(self.absent(present, range))
            }
            ("sort", [inner]) => self.sort(SortBy::Value { is_descending: false }, inner, span),
            ("sort_desc", [inner]) => self.sort(SortBy::Value { is_descending: true }, inner, span),
            ("sort_by_label", args) => self.sort_by_labels(args, false, span),
            ("sort_by_label_desc", args) => self.sort_by_labels(args, true, span),
            ("info", [base]) => self.info(base, None),
            ("info", [base, matchers]) => self.info(base, Some(matchers)),
            ("histogram_quantile", [phi, buckets]) => {
                let function = HistogramFunction::Quantile(self.scalar(phi)?, phi.unparen().span);
                self.histogram(function, buckets)
            }
            ("histogram_quantiles", [buckets, label, phis @ ..]) => {
                let phi = |phi: &Expr| Ok((self.scalar(phi)?, phi.unparen().span));
                let phis = phis.iter().map(phi).collect::<Result<_, PlanError>>()?;
                self.histogram(
                    HistogramFunction::Quantiles { label: text_of(label)?, phis },
                    buckets,
                )
            }
            ("histogram_fraction", [lower, upper, buckets]) => {
                let function =
                    HistogramFunction::Fraction(self.scalar(lower)?, self.scalar(upper)?);
                self.histogram(function, buckets)
            }
            _ if args.iter().any(|arg| arg.value_type() == ValueType::Matrix) => {
                match RangeFunction::named(name) {
                    Some(function) => self.range_call(function, args, span),
                    None => Err(unsupported(span, format!("{name}()"))),
                }
            }
            ("label_replace" | "label_join", [inner, texts @ ..]) => {
                self.relabel(name, inner, texts)
            }
            _ => match MapFunction::named(name) {
                Some(function) => self.map_call(function, args),
                None => Err(unsupported(span, format!("{name}()"))),
            },
        }
    }

    fn histogram(&mut self, function: HistogramFunction, operand: &Expr) -> Planned {
        let inner = Box::new(self.stage(operand)?);
        let span = operand.unparen().span;
        Ok(Operand::Stage(FinalStage::Histogram { function, span, inner }))
    }

    /// A function of each value of a vector; without an argument, of the time of each step.
    fn map_call(&mut self, function: MapFunction, args: &[Expr]) -> Planned {
        let (operand, scalars) = match args {
            [] => (Operand::Stage(FinalStage::Vector(self.time()?)), args),
            [inner, scalars @ ..] => (self.operand(inner)?, scalars),
        };
        let args = scalars.iter().map(|scalar| self.scalar(scalar)).collect::<Result<_, _>>()?;
        Ok(self.map(operand, MapStep::Function { function, args }))
    }

    fn relabel(&mut self, name: &str, inner: &Expr, texts: &[Expr]) -> Planned {
        let texts = texts.iter().map(text_of).collect::<Result<Vec<String>, _>>()?;
        let relabel = match (name, &texts[..]) {
            ("label_replace", [destination, replacement, source, pattern]) => {
                Relabel::replace(destination, replacement, source, pattern)
            }
            (_, [destination, separator, sources @ ..]) => {
                Relabel::join(destination, separator, sources.to_vec())
            }
            _ => return Err(unsupported(inner.span, format!("{name}() without texts"))),
        };
        let relabel = relabel.map_err(|error| PlanError::Refused { failure: error.failure })?;
        let inner = Box::new(self.stage(inner)?);
        Ok(Operand::Stage(FinalStage::Relabel { relabel: Arc::new(relabel), inner }))
    }

    fn two(&mut self, function: ScalarFunction, left: &Expr, right: &Expr) -> Planned {
        let (left, right) = (self.scalar(left)?, self.scalar(right)?);
        self.compute(function, left, right).map(Operand::Scalar)
    }

    /// `timestamp()` and its like. Only a selector's samples have times of their own. Every other
    /// value is of the step, and nobody knows since when it has been counted.
    fn sample_time(&mut self, of: SampleTime, inner: &Expr) -> Planned {
        let inner = inner.unparen();
        if let ExprKind::Vector(selector) = &inner.kind
            && selector.extension.is_none()
            && (of == SampleTime::Taken || self.context.uses_starts)
        {
            let window = Window::Time { of, lookback_ms: self.context.lookback_ms };
            return Ok(Operand::Chain(Box::new(self.fragment(selector, window, inner.span)?)));
        }
        let by = match of {
            SampleTime::Taken => self.time()?,
            SampleTime::Start => ScalarOperand::Constant(ABSENT),
        };
        let operand = self.operand(inner)?;
        Ok(self.map(operand, MapStep::Replace(by)))
    }

    fn absent(&mut self, operand: Operand, of: &Expr) -> Operand {
        // Whether there is any series is all that has to leave a partition.
        let any = self.aggregated(AggregateOp::Group, of.span, Grouping::default(), operand);
        let inner = Box::new(self.close(any));
        Operand::Stage(FinalStage::Absent { labels: exact_labels(of), inner })
    }
}

/// The labels that a selector demands exactly: those of what is absent.
fn exact_labels(expr: &Expr) -> Labels {
    let (ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. }) = &expr.unparen().kind
    else {
        return Labels::empty();
    };
    let (mut exact, mut seen): (Vec<(&str, &str)>, Vec<&str>) = (vec![], vec![]);
    for matcher in &selector.matchers {
        let name = matcher.name();
        if name == model::labels::METRIC_NAME {
            continue;
        }
        if matcher.op() == MatchOp::Equal && !seen.contains(&name) {
            exact.push((name, matcher.value()));
            seen.push(name);
        } else {
            // Demanded twice, or not exactly: nobody can say what its value would be.
            exact.retain(|(found, _)| *found != name);
        }
    }
    Labels::from_pairs(exact)
}
