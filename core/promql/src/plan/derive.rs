//! What needs a stage before it: series whose labels depend on values.

use model::labels::METRIC_NAME;
use model::{MatchOp, Matcher};

use super::planner::{Operand, Planned, Planner};
use super::sort::text_of;
use super::{Body, PlanError, Stage};
use crate::ast::{Aggregate, AggregateOp, At, DurationExpr, Expr, ExprKind, VectorSelector};
use crate::derive::{Derivation, InfoJoin};
use crate::fragment::{PartialAggregate, SampleTime, Selector, Window};
use crate::stage::FinalStage;
use model::TimestampMs;

/// The info metric that is meant when none is named.
const TARGET_INFO: &str = "target_info";

/// When a selector looks: at a time of its own, or at the step; and how far before that.
#[derive(Debug, Clone, Copy, Default)]
struct LookupTime {
    at_ms: Option<TimestampMs>,
    offset_ms: i64,
}

impl Planner<'_> {
    /// `count_values(label, inner)`, in the partitions if that hides nothing. It is always a stage of
    /// its own: the series of the result are known when everything has been read, and the other
    /// fragments of the query would stand still meanwhile.
    pub(super) fn count_values(&mut self, aggregate: &Aggregate, param: &Expr) -> Planned {
        let label = text_of(param)?;
        if label.is_empty() || label.contains(char::REPLACEMENT_CHARACTER) {
            return Err(PlanError::Argument { text: format!("invalid label name {param}") });
        }
        let (grouping, span) = (aggregate.grouping.clone(), aggregate.inner.unparen().span);
        let mut body = self.body(&aggregate.inner)?;
        let is_chain = matches!(body.tree, FinalStage::Series { .. });
        let stage = match &mut body.fragments[..] {
            [fragment] if is_chain && fragment.can_aggregate() && self.is_pushing() => {
                let (op, value_label) = (AggregateOp::Count, Some(label));
                fragment.aggregate = Some(PartialAggregate { op, grouping, span, value_label });
                body.tree = FinalStage::of_fragment(0, fragment);
                Stage::Set(body)
            }
            _ => Stage::Derive { body, derivation: Derivation::CountValues { label, grouping } },
        };
        let slot = self.add_stage(stage);
        Ok(Operand::Stage(FinalStage::Set { slot }))
    }

    /// `info(base)`, `info(base, {…})`.
    pub(super) fn info(&mut self, base: &Expr, matchers: Option<&Expr>) -> Planned {
        let matchers = match matchers.map(|arg| &arg.unparen().kind) {
            Some(ExprKind::Vector(selector)) => selector.matchers.clone(),
            _ => vec![],
        };
        let (names, data): (Vec<_>, Vec<_>) =
            matchers.into_iter().partition(|it| it.name() == METRIC_NAME);
        let names = effective(names)?;
        let lookup_time = self.lookup_time(base, LookupTime::default())?.unwrap_or_default();
        let base = self.body(base)?;
        let base = self.add_stage(Stage::Set(base));
        let selector = Selector {
            matchers: names.iter().chain(&data).cloned().collect(),
            offset_ms: lookup_time.offset_ms,
            at_ms: lookup_time.at_ms,
            ..Selector::new(vec![])
        };
        let lookback_ms = self.context.lookback_ms;
        let times = Window::Time { of: SampleTime::Taken, lookback_ms };
        let times = self.selected(selector.clone(), times);
        let times = self.add_stage(Stage::Set(times));
        let mut body = self.selected(selector, Window::Instant { lookback_ms });
        // These are the same samples again.
        body.fragments.iter_mut().for_each(|fragment| fragment.counted = None);
        let derivation = Derivation::Info(InfoJoin { base, times, names, data });
        let slot = self.add_stage(Stage::Derive { body, derivation });
        Ok(Operand::Stage(FinalStage::Set { slot }))
    }

    /// What a selector finds, with all labels.
    fn selected(&self, selector: Selector, window: Window) -> Body {
        let mut fragment = self.new_fragment(selector, window);
        fragment.removal = crate::roster::NameRemoval::Delayed;
        let tree = FinalStage::of_fragment(0, &fragment);
        Body { grid: self.grid, fragments: vec![fragment], tree }
    }

    /// When the first selector of an expression looks, through the subqueries around it: infos are
    /// looked up then, too.
    fn lookup_time(&self, expr: &Expr, from: LookupTime) -> Result<Option<LookupTime>, PlanError> {
        let inner: Vec<&Expr> = match &expr.kind {
            ExprKind::Number { .. } | ExprKind::String(_) | ExprKind::Bytes(_) => vec![],
            ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => vec![inner],
            ExprKind::Binary(binary) => vec![&binary.left, &binary.right],
            ExprKind::Aggregate(aggregate) => {
                std::iter::once(&aggregate.inner).chain(&aggregate.param).collect()
            }
            ExprKind::Call { args, .. } => args.iter().collect(),
            ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => {
                let VectorSelector { at, offset, .. } = selector;
                return self.moved(from, *at, offset.as_ref()).map(Some);
            }
            ExprKind::Subquery(subquery) => {
                let from = self.moved(from, subquery.at, subquery.offset.as_ref())?;
                return self.lookup_time(&subquery.inner, from);
            }
        };
        for expr in inner {
            if let Some(found) = self.lookup_time(expr, from)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn moved(
        &self,
        from: LookupTime,
        at: Option<At>,
        offset: Option<&DurationExpr>,
    ) -> Result<LookupTime, PlanError> {
        let own_ms = self.offset_ms(offset)?;
        Ok(match at {
            Some(at) => LookupTime { at_ms: Some(self.at_ms(at)), offset_ms: own_ms },
            None => LookupTime { offset_ms: from.offset_ms + own_ms, ..from },
        })
    }
}

/// What the names of infos match: without any that names are wanted, those of infos are.
fn effective(mut names: Vec<Matcher>) -> Result<Vec<Matcher>, PlanError> {
    if names.is_empty() {
        names.push(Matcher::equal(METRIC_NAME, TARGET_INFO));
    } else if !names.iter().any(Matcher::is_positive) {
        let info = Matcher::new(METRIC_NAME, MatchOp::Regex, ".+_info");
        names.push(info.map_err(|error| PlanError::Argument { text: error.to_string() })?);
    }
    Ok(names)
}
