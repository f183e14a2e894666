//! The parameters of `topk`, `bottomk`, `limitk`, `limit_ratio` and `quantile`: what Prometheus says
//! about odd ones (`promql/engine.go`: `rangeEvalAgg`).

use model::FailureKind;
use model::histogram::GoFloat;

use super::function::{go_max, go_min};
use crate::annotation::parameter::{bad_quantile, bad_ratio};
use crate::ast::Span;
use crate::fragment::ScalarOperand;
use crate::op::{OpError, OperatorRuntime};

/// The numbers that Prometheus takes to be beyond Go's `int64`: from these on, themselves among them.
const OVERFLOW: f64 = 9_223_372_036_854_774_784.0;
const UNDERFLOW: f64 = -9_223_372_036_854_775_808.0;

/// A parameter at all steps.
#[derive(Debug, Clone)]
pub(crate) struct Limit {
    parameter: ScalarOperand,
    /// Whether there is a result at all.
    pub(crate) has_result: bool,
    /// Why there is none. Prometheus evaluates the operand first, which may fail itself.
    error: Option<OpError>,
}

/// The least and the greatest of a parameter's values, as Go finds them: NaN if any is, unless another
/// one is infinite.
struct Extremes {
    least: f64,
    greatest: f64,
    has_nan: bool,
}

impl Extremes {
    fn of(parameter: &ScalarOperand, steps: usize) -> Self {
        let none = Self { least: f64::MAX, greatest: f64::MIN, has_nan: false };
        (0..steps).map(|step| parameter.at(step)).fold(none, |extremes, value| Self {
            least: go_min(extremes.least, value),
            greatest: go_max(extremes.greatest, value),
            has_nan: extremes.has_nan || value.is_nan(),
        })
    }
}

impl Limit {
    /// `k` of `topk` and its like; wrong when it is NaN or no integer of Go at any step. Texts of
    /// Prometheus.
    pub(crate) fn number(parameter: &ScalarOperand, steps: usize) -> Self {
        let Extremes { least, greatest, has_nan } = Extremes::of(parameter, steps);
        let error = if greatest < 1.0 {
            None
        } else if has_nan {
            Some("Parameter value is NaN".to_owned())
        } else if least <= UNDERFLOW {
            Some(format!("Scalar value {} underflows int64", GoFloat(least)))
        } else if greatest >= OVERFLOW {
            Some(format!("Scalar value {} overflows int64", GoFloat(greatest)))
        } else {
            None
        };
        Self {
            parameter: parameter.clone(),
            has_result: error.is_none() && greatest >= 1.0,
            error: error.map(wrong),
        }
    }

    /// The ratio of `limit_ratio`, which stands at `span`; wrong when it is NaN at any step. Text of
    /// Prometheus.
    pub(crate) fn ratio(
        parameter: &ScalarOperand,
        span: Span,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Self {
        let Extremes { least, greatest, has_nan } = Extremes::of(parameter, steps);
        let error = has_nan.then(|| wrong("Ratio value is NaN".to_owned()));
        if greatest > 1.0 && !has_nan {
            rt.annotate(bad_ratio(span, greatest, 1.0));
        }
        if least < -1.0 && !has_nan {
            rt.annotate(bad_ratio(span, least, -1.0));
        }
        let has_result = error.is_none() && (least != 0.0 || greatest != 0.0);
        Self { parameter: parameter.clone(), has_result, error }
    }

    /// Whether the parameter is right; asked once the operand has ended.
    ///
    /// # Errors
    /// When it is not.
    pub(crate) fn check(&self) -> Result<(), OpError> {
        self.error.clone().map_or(Ok(()), Err)
    }

    /// Warns about the φ of `quantile`, which stands at `span`.
    pub(crate) fn check_quantile(
        parameter: &ScalarOperand,
        span: Span,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) {
        let Extremes { least, greatest, has_nan } = Extremes::of(parameter, steps);
        let nan = has_nan.then_some(f64::NAN);
        let (high, low) = ((greatest > 1.0).then_some(greatest), (least < 0.0).then_some(least));
        for phi in [nan, high, low].into_iter().flatten() {
            rt.annotate(bad_quantile(span, phi));
        }
    }

    /// How many are wanted at a step.
    pub(crate) fn number_at(&self, step: usize) -> usize {
        let number = self.parameter.at(step);
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "saturates; there are fewer series than that"
        )]
        if number >= 1.0 { number as usize } else { 0 }
    }

    /// Whether a series whose labels have this hash is chosen at a step.
    pub(crate) fn chooses(&self, hash: u64, step: usize) -> bool {
        #[expect(clippy::cast_precision_loss, reason = "Prometheus loses the same bits")]
        let offset = hash as f64 / u64::MAX as f64;
        let ratio = self.parameter.at(step).clamp(-1.0, 1.0);
        if ratio >= 0.0 { offset < ratio } else { offset >= 1.0 + ratio }
    }
}

fn wrong(message: String) -> OpError {
    OpError::new(FailureKind::Execution, "err-varve-parameter", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(value: f64) -> String {
        Limit::number(&ScalarOperand::Constant(value), 1).check().unwrap_err().to_string()
    }

    #[test]
    fn numbers_are_integers_of_go() {
        assert_eq!(error(f64::NAN), "Parameter value is NaN");
        assert_eq!(error(f64::INFINITY), "Scalar value +Inf overflows int64");
        assert_eq!(error(OVERFLOW), "Scalar value 9.223372036854775e+18 overflows int64");
        let steps = ScalarOperand::PerStep([2.9, -1e30].into());
        let error = Limit::number(&steps, 2).check().unwrap_err().to_string();
        assert_eq!(error, "Scalar value -1e+30 underflows int64");
        let limit = Limit::number(&ScalarOperand::PerStep([2.9, 0.5].into()), 2);
        assert_eq!([limit.number_at(0), limit.number_at(1)], [2, 0]);
        let limit = Limit::number(&ScalarOperand::Constant(0.9), 1);
        assert!(!limit.has_result && limit.check().is_ok());
    }

    #[test]
    fn negative_ratios_choose_the_others() {
        let limit = |ratio| Limit {
            parameter: ScalarOperand::Constant(ratio),
            has_result: true,
            error: None,
        };
        for hash in [0, u64::MAX / 4, u64::MAX / 2, u64::MAX] {
            assert_ne!(limit(0.3).chooses(hash, 0), limit(-0.7).chooses(hash, 0));
        }
    }
}
