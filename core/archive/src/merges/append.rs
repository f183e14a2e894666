//! Appends a step to the archive's log. Of several steps with one number, the first to be stored counts.

use model::failure::FailureCause;
use model::{Failure, FailureKind};

use super::{MergePlan, Merges};
use crate::error::ArchiveError;
use crate::hand_over::{ArchiveStep, FinishedMerge};

/// The record that has the number of an appended step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendedStep {
    /// The state after the step that was first.
    pub merge: FinishedMerge,
    /// Whether that was this step, or one with the same result.
    pub is_ours: bool,
}

/// Why a step was not appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The step has to wait for the merge with this number.
    #[error("merge {0} of the archive is in progress; retry when it has finished")]
    UnderWay(u64),
    /// The store has failed. The step may be stored nevertheless.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
}

impl From<AppendError> for Failure {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Archive(error) => error.into(),
            AppendError::UnderWay(_) => {
                let id = FailureCause::ArchiveConflict.id();
                Self::new(FailureKind::Unavailable, id, error.to_string())
            }
        }
    }
}

/// The open merges that a step may end. One that is ended by another step gives no receipts, so its work is repeated.
#[derive(Debug, Clone, Copy)]
enum Ends {
    /// The step is the result of the open merge.
    OwnWork,
    OwnReservation,
    AnyWithoutDay,
    Any,
}

impl Ends {
    const fn of(step: &ArchiveStep) -> Self {
        match step {
            ArchiveStep::Day(_)
            | ArchiveStep::AbandonDay(_)
            | ArchiveStep::Import(_)
            | ArchiveStep::Purge(_)
            | ArchiveStep::AbandonPurge(_) => Self::OwnWork,
            ArchiveStep::EndRestore => Self::OwnReservation,
            ArchiveStep::AnnounceGaps
            | ArchiveStep::CatchUp { .. }
            | ArchiveStep::AcceptLoss(_) => Self::AnyWithoutDay,
            // The compactor of the open merge may be lost.
            ArchiveStep::BeginRestore { .. } | ArchiveStep::Transfer { .. } => Self::Any,
        }
    }
}

impl Merges {
    /// Appends `step` to the log whose last record is `newest`. The merge of a day, an import or a purge must have
    /// [begun](Self::begin); other steps reserve their number here.
    ///
    /// # Errors
    /// When the store does not answer, or the step has to wait for a merge.
    #[chassis::boxed]
    pub async fn append(
        &self,
        newest: Option<&FinishedMerge>,
        step: ArchiveStep,
    ) -> Result<AppendedStep, AppendError> {
        let ends = Ends::of(&step);
        let next = newest.unwrap_or(&FinishedMerge::default()).apply(step);
        let reservation = MergePlan::Reserved { number: next.number, archived: next.archived };
        let reserve = || self.begin(reservation.clone());
        let may_end = match ends {
            Ends::OwnWork => true,
            Ends::OwnReservation => reserve().await? == reservation,
            Ends::AnyWithoutDay => {
                matches!(reserve().await?, MergePlan::Reserved { .. } | MergePlan::Purge { .. })
            }
            Ends::Any => reserve().await.map(|_| true)?,
        };
        if !may_end {
            return Err(AppendError::UnderWay(next.number));
        }
        let merge = self.create(&next).await?;
        Ok(AppendedStep { is_ours: merge == next, merge })
    }
}

#[cfg(test)]
mod tests;
