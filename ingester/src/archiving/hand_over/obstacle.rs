//! The failures that keep samples from being archived.

use std::mem::{Discriminant, discriminant};

use archive::ArchiveError;
use chassis::blocking::GivenUp;
use consensus::GroupError;
use model::failure::FailureCause;
use model::{Failure, PartitionId};

use crate::level::NotRaised;

/// Why samples stay for now.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandOverError {
    /// The store does not answer, is full or refuses, or has something damaged.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// Some node is too old to know what partitions would be told.
    #[error(transparent)]
    Level(#[from] NotRaised),
    /// Closed samples cannot be read, or the meta group has no leader.
    #[error(transparent)]
    Failure(#[from] Failure),
    /// The file in which series are sorted cannot be read.
    #[error("a temporary file in the data directory cannot be read: {0}")]
    SortFile(std::io::Error),
    /// It is not known whether the partition has heard it.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The partition does not answer.
    #[error("partition {} does not respond; a majority of its replicas may be down", partition.0)]
    NoMajority {
        /// Which.
        partition: PartitionId,
    },
    /// The node is stopping.
    #[error(transparent)]
    GivenUp(#[from] GivenUp),
}

/// The last look's failure, so that each kind is logged once.
#[derive(Debug, Default)]
pub(super) struct Obstacle(Option<(Discriminant<HandOverError>, String)>);

impl HandOverError {
    /// The failure, if the store is the cause.
    pub(super) fn into_store_failure(self) -> Option<Failure> {
        match self {
            Self::Archive(error) => Some(error.into()),
            Self::Failure(failure) if failure.is(FailureCause::ArchiveGone) => Some(failure),
            _ => None,
        }
    }

    /// Whether other partitions would fare no better at this moment.
    pub(super) const fn concerns_all(&self) -> bool {
        matches!(self, Self::Archive(_) | Self::Level(_) | Self::GivenUp(_))
    }
}

impl Obstacle {
    /// Whether there is one.
    pub(super) const fn is_there(&self) -> bool {
        self.0.is_some()
    }

    /// Takes note of how a look has ended. Returns what is new: an obstacle of another kind, or that there is none.
    pub(super) fn note(&mut self, error: Option<&HandOverError>) -> Option<Option<String>> {
        let now = error.map(|error| (discriminant(error), error.to_string()));
        let kind = |known: &Option<(Discriminant<HandOverError>, String)>| {
            known.as_ref().map(|(kind, _)| *kind)
        };
        let is_new = kind(&now) != kind(&self.0);
        self.0 = now;
        is_new.then(|| self.reason().map(str::to_owned))
    }

    /// The text of the failure.
    pub(super) fn reason(&self) -> Option<&str> {
        self.0.as_ref().map(|(_, text)| text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_obstacle_is_news_once_and_so_is_its_end() {
        let silent = |partition| HandOverError::NoMajority { partition: PartitionId(partition) };
        let mut obstacle = Obstacle::default();
        assert_eq!(obstacle.note(None), None);
        let text =
            "partition 1 does not respond; a majority of its replicas may be down".to_owned();
        assert_eq!(obstacle.note(Some(&silent(1))), Some(Some(text)));
        assert_eq!(obstacle.note(Some(&silent(2))), None);
        let stopping = "the operation was canceled: the node is stopping".to_owned();
        assert_eq!(obstacle.note(Some(&GivenUp.into())), Some(Some(stopping)));
        assert_eq!(obstacle.note(None), Some(None));
        assert_eq!(obstacle.note(None), None);
    }
}
