//! Why the answers of a process may lack samples, although no read has failed.

/// What a process knows about samples that its queries may not find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IncompleteReason {
    /// The cluster has no archive yet, and the configured store, which may have an earlier cluster's, is unreachable.
    ArchiveUnreached,
    /// The data directory is a copy, whose original may have accepted more samples.
    OutdatedCopy,
    /// Recovery copies are not merged yet.
    Restoring,
    /// The recovery of a partition has not ended. This also concerns recent samples, and fails no read.
    PartitionRecovered,
}

impl IncompleteReason {
    /// The warning in responses.
    #[must_use]
    pub const fn warning(self) -> &'static str {
        match self {
            Self::ArchiveUnreached => {
                "this cluster has never reached its --archive.url, so samples that an earlier cluster has stored there \
                 are missing"
            }
            Self::OutdatedCopy => {
                "this node runs on a copy or a backup of its data, so samples that the original has accepted since may \
                 be missing; see varve cluster status"
            }
            Self::Restoring | Self::PartitionRecovered => {
                "a restore or recovery is in progress, so older samples may still be missing"
            }
        }
    }
}
