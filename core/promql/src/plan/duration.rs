//! Durations that are computed when the query is known: `[5m + step()]`.

use super::PlanError;
use super::planner::Planner;
use crate::ast::{DurationExpr, DurationKind, DurationOp};

impl Planner<'_> {
    /// An offset in milliseconds; 0 without one.
    pub(super) fn offset_ms(&self, offset: Option<&DurationExpr>) -> Result<i64, PlanError> {
        offset.map_or(Ok(0), |offset| self.duration_ms(offset))
    }

    /// A width or step in milliseconds, which must be positive.
    pub(super) fn width_ms(&self, duration: &DurationExpr) -> Result<i64, PlanError> {
        let is_literal = matches!(duration.kind, DurationKind::Literal(_));
        match self.duration_ms(duration)? {
            ms if ms <= 0 && !is_literal => {
                Err(refused(duration, "duration must be greater than 0"))
            }
            ms => Ok(ms),
        }
    }

    fn duration_ms(&self, duration: &DurationExpr) -> Result<i64, PlanError> {
        if let DurationKind::Literal(ms) = duration.kind {
            return Ok(ms);
        }
        // As many seconds as Prometheus' nanoseconds can count.
        const SECONDS_MAX: f64 = 9_223_372_036.0;
        let seconds = self.seconds(duration)?;
        if seconds.is_nan() || seconds.abs() > SECONDS_MAX {
            return Err(refused(duration, "duration is out of range"));
        }
        #[expect(clippy::cast_possible_truncation, reason = "the range was checked above")]
        Ok((seconds * 1000.0) as i64)
    }

    fn seconds(&self, duration: &DurationExpr) -> Result<f64, PlanError> {
        Ok(match &duration.kind {
            DurationKind::Literal(ms) => seconds(*ms),
            DurationKind::Number { value, .. } => *value,
            DurationKind::Step => self.query_step(),
            DurationKind::Range => self.query_range(),
            DurationKind::Paren(inner) => self.seconds(inner)?,
            DurationKind::Negate(inner) => -self.seconds(inner)?,
            DurationKind::Compute { op, left, right } => {
                let (a, b) = (self.seconds(left)?, self.seconds(right)?);
                match op {
                    DurationOp::Add => a + b,
                    DurationOp::Sub => a - b,
                    DurationOp::Mul => a * b,
                    DurationOp::Div if b == 0.0 => {
                        return Err(refused(duration, "division by zero"));
                    }
                    DurationOp::Div => a / b,
                    DurationOp::Mod if b == 0.0 => {
                        return Err(refused(duration, "modulo by zero"));
                    }
                    DurationOp::Mod => a % b,
                    DurationOp::Pow => a.powf(b),
                    DurationOp::MinOf => a.min(b),
                    DurationOp::MaxOf => a.max(b),
                }
            }
        })
    }

    /// `step()` in seconds; 0 for an instant query.
    pub(super) fn query_step(&self) -> f64 {
        if self.context.is_range { seconds(self.context.grid.step_ms) } else { 0.0 }
    }

    /// `range()` in seconds.
    pub(super) fn query_range(&self) -> f64 {
        seconds(self.context.end_ms.saturating_sub(self.context.grid.start_ms))
    }
}

/// Milliseconds in seconds.
pub(super) const fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

fn refused(duration: &DurationExpr, text: &'static str) -> PlanError {
    PlanError::Duration { span: duration.span, text }
}
