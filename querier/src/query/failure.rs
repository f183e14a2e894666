//! Failures that all layers share. They are carried through DataFusion's error type, so that users read our text and not
//! DataFusion's.

use datafusion::error::DataFusionError;
use model::failure::FailureCause;
use model::{Failure, FailureKind};

/// Wraps a failure for a stream of DataFusion.
pub(crate) fn to_datafusion(failure: Failure) -> DataFusionError {
    DataFusionError::External(Box::new(failure))
}

/// The failure inside an error of DataFusion, or one that quotes it.
pub(crate) fn from_datafusion(error: &DataFusionError) -> Failure {
    match error.find_root() {
        DataFusionError::External(inner) if inner.is::<Failure>() => {
            inner.downcast_ref::<Failure>().cloned().expect("the guard has looked at the type")
        }
        other => Failure::new(
            FailureKind::Internal,
            "err-varve-datafusion",
            format!("query runtime failed: {other}"),
        ),
    }
}

/// Whether a query has exceeded its own memory limit, or that of all queries.
pub(crate) fn is_out_of_memory(failure: &Failure) -> bool {
    failure.is_any(&[FailureCause::QueryMemory, FailureCause::TotalQueryMemory])
}

/// A source did not send everything.
pub(crate) fn cut_off() -> Failure {
    Failure::new(
        FailureKind::Unavailable,
        "err-varve-fragment-cut-off",
        "a partition stopped before it had sent everything; please retry",
    )
}

/// Other partitions have answered than were expected.
pub(crate) fn routes_changed() -> Failure {
    Failure::new(
        FailureKind::Unavailable,
        "err-varve-routes-changed",
        "a partition was split while the query was running; please retry",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_come_back_as_they_went() {
        let failure = Failure::new(FailureKind::Execution, "err-varve-test", "no");
        let wrapped = to_datafusion(failure.clone()).context("while reading");
        assert_eq!(from_datafusion(&wrapped), failure);
        let foreign = DataFusionError::Internal("odd".to_owned());
        assert_eq!(from_datafusion(&foreign).kind, FailureKind::Internal);
    }
}
