//! One operator of the tree after the other, operands first.

use super::needed::Needed;
use super::{Body, PlanContext, PlanError, Pushdown, Rewrites, Stage};
use crate::annotation::Annotation;
use crate::ast::{Expr, ExprKind, Span};
use crate::fragment::{Fragment, MapStep, ScalarOperand, Selector, Window};
use crate::grid::Grid;
use crate::observe::StepMapping;
use crate::op::OpError;
use crate::stage::FinalStage;

/// The value of a subtree.
#[derive(Debug)]
pub(super) enum Operand {
    /// One number a step.
    Scalar(ScalarOperand),
    /// A fragment that may still grow.
    Chain(Box<Fragment>),
    /// Whatever needs all partitions.
    Stage(FinalStage),
}

/// What becomes of a subtree.
pub(super) type Planned = Result<Operand, PlanError>;

/// Gathers stages and fragments while it walks the tree.
#[derive(Debug)]
pub(super) struct Planner<'a> {
    pub(super) context: &'a PlanContext<'a>,
    /// When what is being planned is evaluated.
    pub(super) grid: Grid,
    /// Finished fragments of the body that is being planned, numbered as its tree names them.
    pub(super) fragments: Vec<Fragment>,
    /// Finished stages.
    pub(super) stages: Vec<Stage>,
    pub(super) annotations: Vec<Annotation>,
    /// What the operators above need of histograms.
    pub(super) needed: Needed,
    /// How samples count, if they do.
    pub(super) counted: Option<StepMapping>,
    /// Numbers that were computed, one at each step of something.
    pub(super) numbers: usize,
    /// How many values are looked at for one series.
    pub(super) looks: usize,
    pub(super) rewrites: Rewrites,
}

impl<'a> Planner<'a> {
    pub(super) fn new(context: &'a PlanContext<'a>) -> Self {
        Self {
            counted: context.counted,
            numbers: 0,
            looks: context.grid.steps,
            context,
            grid: context.grid,
            fragments: vec![],
            stages: vec![],
            annotations: vec![],
            needed: Needed::Whole,
            rewrites: Rewrites::default(),
        }
    }

    /// Plans any expression that has a value at each step.
    pub(super) fn operand(&mut self, expr: &Expr) -> Planned {
        let below = self.needed.below(expr);
        self.needing(below, |planner| planner.plan_operand(expr))
    }

    /// Plans something of whose histograms so much is needed.
    pub(super) fn needing<T>(&mut self, needed: Needed, plan: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.needed, needed);
        let planned = plan(self);
        self.needed = outer;
        planned
    }

    fn plan_operand(&mut self, expr: &Expr) -> Planned {
        if self.grid.steps > 1 && super::invariant::is_worth_one_step(expr) {
            return self.once(expr);
        }
        match &expr.kind {
            ExprKind::Number { value, .. } => Ok(Operand::Scalar(ScalarOperand::Constant(*value))),
            ExprKind::Paren(inner) | ExprKind::Unary { is_negative: false, inner } => {
                self.operand(inner)
            }
            ExprKind::Unary { is_negative: true, inner } => match self.operand(inner)? {
                Operand::Scalar(scalar) => self.negate(scalar).map(Operand::Scalar),
                vector => Ok(self.map(vector, MapStep::Negate)),
            },
            ExprKind::Binary(binary) => self.binary(binary, expr.span),
            ExprKind::Aggregate(aggregate) => self.aggregate(aggregate, expr.span),
            ExprKind::Call { function, args } => self.call(function.name, args, expr.span),
            ExprKind::Vector(selector) => {
                let window = Window::Instant { lookback_ms: self.context.lookback_ms };
                Ok(Operand::Chain(Box::new(self.fragment(selector, window, expr.span)?)))
            }
            ExprKind::String(_) | ExprKind::Bytes(_) => {
                Err(unsupported(expr.span, "a string here"))
            }
            ExprKind::Matrix { .. } | ExprKind::Subquery(_) => {
                Err(unsupported(expr.span, "a range vector here"))
            }
        }
    }

    /// What does not depend on the time, computed at one step.
    fn once(&mut self, expr: &Expr) -> Planned {
        let inner = Grid::instant(self.grid.start_ms);
        let mapping = self.counted.map(|mapping| mapping.once(self.grid.steps));
        Ok(match self.on_grid(inner, mapping, |planner| planner.operand(expr))? {
            scalar @ Operand::Scalar(_) => scalar,
            vector => {
                let inner_stage = Box::new(self.close(vector));
                Operand::Stage(FinalStage::Broadcast { grid: inner, inner: inner_stage })
            }
        })
    }

    /// Plans something at other times than those of the query.
    pub(super) fn on_grid<T>(
        &mut self,
        grid: Grid,
        counted: Option<StepMapping>,
        plan: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.looks = self.looks.max(self.grid.steps.saturating_mul(grid.steps));
        let outer_grid = std::mem::replace(&mut self.grid, grid);
        let outer_counted = std::mem::replace(&mut self.counted, counted);
        let planned = plan(self);
        (self.grid, self.counted) = (outer_grid, outer_counted);
        planned
    }

    /// A fragment of a selector and its window.
    pub(super) fn new_fragment(&self, selector: Selector, window: Window) -> Fragment {
        let PlanContext { tenant, removal, .. } = self.context;
        let fragment = Fragment::new((*tenant).clone(), self.grid, selector, window);
        Fragment { removal: *removal, counted: self.counted, ..fragment }
    }

    /// Counts one number for each step, which are computed now.
    pub(super) fn count_numbers(&mut self) -> Result<(), PlanError> {
        self.numbers = self.numbers.saturating_add(self.grid.steps);
        self.must_fit(self.numbers)
    }

    /// Refuses more numbers than the query has memory for.
    pub(super) fn must_fit(&self, numbers: usize) -> Result<(), PlanError> {
        let (rt, bytes) = (self.context.rt, numbers.saturating_mul(size_of::<f64>()));
        rt.reserve(bytes).map_err(|OpError { failure, .. }| PlanError::Refused { failure })?;
        rt.release(bytes);
        Ok(())
    }

    /// Plans a vector as a stage of its own, or the last one.
    pub(super) fn body(&mut self, expr: &Expr) -> Result<Body, PlanError> {
        let outer = std::mem::take(&mut self.fragments);
        let tree = self.operand(expr).map(|operand| self.close(operand));
        let fragments = std::mem::replace(&mut self.fragments, outer);
        Ok(Body { grid: self.grid, fragments, tree: tree? })
    }

    /// Plans a vector that the final stage works with.
    pub(super) fn stage(&mut self, expr: &Expr) -> Result<FinalStage, PlanError> {
        let operand = self.operand(expr)?;
        Ok(self.close(operand))
    }

    /// Ends a chain: what follows is computed in the final stage.
    pub(super) fn close(&mut self, operand: Operand) -> FinalStage {
        match operand {
            Operand::Stage(stage) => stage,
            Operand::Scalar(scalar) => FinalStage::Vector(scalar),
            Operand::Chain(fragment) => {
                let stage = FinalStage::of_fragment(self.fragments.len(), &fragment);
                self.fragments.push(*fragment);
                stage
            }
        }
    }

    /// Keeps a stage and returns its slot.
    pub(super) fn add_stage(&mut self, stage: Stage) -> usize {
        self.stages.push(stage);
        self.stages.len() - 1
    }

    /// One step per series, where the series are if that hides nothing.
    pub(super) fn map(&mut self, operand: Operand, step: MapStep) -> Operand {
        match operand {
            Operand::Chain(mut fragment) if self.takes_steps(&fragment) => {
                fragment.maps.push(step);
                Operand::Chain(fragment)
            }
            operand => {
                let inner = Box::new(self.close(operand));
                Operand::Stage(FinalStage::Map { step, inner })
            }
        }
    }

    /// Whether a further step may be computed in the partitions. It may not once two series may be
    /// alike there: the final stage has to notice it before anything filters or changes them.
    pub(super) fn takes_steps(&self, fragment: &Fragment) -> bool {
        fragment.aggregate.is_none() && fragment.can_aggregate() && self.is_pushing()
    }

    /// Whether partitions compute what they can.
    pub(super) fn is_pushing(&self) -> bool {
        self.context.pushdown != Pushdown::Nothing
    }
}

/// Something that nobody has built yet.
pub(super) fn unsupported(span: Span, what: impl Into<String>) -> PlanError {
    PlanError::Unsupported { span, what: what.into() }
}
