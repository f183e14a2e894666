//! Bugs that can be switched on, to see whether the simulation finds them.
//!
//! Each stands at the place where somebody might make it, or between consensus and the stores that it is given in a
//! simulation. Only test programs contain them: elsewhere [`has`] is `false` before the program is compiled, and nothing
//! is left of them.

/// A bug that the simulation has to find. What is said to find it is what should notice first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(test), expect(dead_code, reason = "some are planted in the stores of a simulation"))]
pub(crate) enum Bug {
    /// A write is acknowledged before a majority has it. Reads miss it.
    AckBeforeCommit,
    /// The log says that entries are durable before they are synced. A killed node lacks what its leader knows it to
    /// have.
    AckBeforeSync,
    /// The entries of several groups that share a sync are all acknowledged once those of the first group are synced. A
    /// killed node lacks what the leaders of the others know it to have.
    AckWithFirstGroup,
    /// A vote is given before it is on disk. An ambush behind votes kills a node that forgets its own.
    VoteBeforeSync,
    /// Any replica answers reads that want the newest state. Reads miss what was acknowledged.
    ReadWithoutMajority,
    /// Any vote confirms a leader to a reader. Reads miss what was acknowledged by the next leader.
    VotesNotCompared,
    /// The log is purged behind a checkpoint that is not on disk, and another replica's is used before it is. A node that
    /// was killed does not start from that.
    PurgeBeforeFlush,
    /// A checkpoint from another replica is taken although rows are missing. Replicas never agree.
    PartialCheckpoint,
    /// A write whose outcome is unknown is refused for good. Its writer hears that.
    UnknownIsRefused,
    /// A checkpoint leaves a page as the one before had it. Replicas never agree.
    PageForgotten,
    /// A restart gives refs a second time. Replicas never agree.
    RefsGivenTwice,
    /// The last entry is forgotten at a restart. Acknowledged samples go with it.
    LastForgotten,
    /// A replica without a log founds its group, whoever else is there. Each commits entries of its own.
    EveryoneFounds,
    /// A leader answers by its lease however long ago the others have heard it. Reads miss what was acknowledged
    /// by the next one.
    EndlessLease,
    /// A quiescent follower does not wake when heartbeats no longer list its leader. The group never gets another one.
    LostWakeUp,
    /// A writer is told the refs of another one's series. Samples are found in series that nobody wrote them to.
    RefsOfAnother,
    /// A partition goes on taking samples for slots that it has given away. They are lost in the end.
    TakesWhatHasLeft,
    /// A partition's leader changes its members by a table that is older than they are. Whoever was let go by mistake
    /// never comes back.
    MembersByOldTable,
    /// A node that has lost its disk gets its old ids again. Its replicas lack what their leaders know them to have.
    OldIdsAgain,
    /// A replica is deleted by a table that is not on disk yet. After a restart it is there again, empty, and votes.
    DeletesByMemory,
    /// What a partition has shipped is said to have the series of all slots. A day is archived without those of others.
    ShipsForAllSlots,
    /// A shipment is said to have its slots for all keys. A day is archived without the series of other key ranges.
    CoverageBySlots,
    /// A reader does not ask a partition that has no region yet. Reads near the end of a split miss its series.
    PrunesByWriteOwnership,
    /// A writer takes the key from the metric's name instead of its family. Parts of histograms reach the wrong partition.
    KeyFromName,
    /// What is in the archive's inbox leaves the partition, whether it has been merged or not. Reads miss it meanwhile.
    LeavesBeforeMerge,
    /// A partition says that it has every sample of days that have left it. Reads do not look at the archive.
    CompleteWithoutWhatLeft,
    /// A round of the retention counts without a majority. A node that is cut off deletes samples that the others keep.
    RetentionByMinority,
    /// A write is acknowledged without a membership lease. Reads miss the writes of cut-off nodes after their removal.
    AckWithoutMembership,
    /// Deltas are summed while an earlier entry is in flight. Totals lack its deltas. The tests of the appender find it, since
    /// the simulation sends no deltas.
    DeltasBesideEntryInFlight,
    /// A configuration that cannot be decrypted is kept only if the cluster has none. An older one stays in effect.
    OlderSecretsWin,
    /// No configuration that cannot be decrypted is kept. It does not return with the key.
    UnreadSecretsDropped,
    /// A stopping replica supersedes the state of any shorter log. A removed node brings back deleted records.
    StoppedReplicaSupersedes,
    /// A merge takes the last election for the point where the logs part. After a second start, it undoes newer edits.
    PartsAtLastElection,
    /// A process checks the stored state only before its first copy. A former leader supersedes a lost one.
    JudgesOncePerProcess,
    /// A ruler's placeholder counts as an edit. It hides the lost configuration.
    PlaceholderWins,
}

/// Whether somebody has switched it on.
#[cfg(not(test))]
pub(crate) const fn has(_: Bug) -> bool {
    false
}

#[cfg(test)]
pub(crate) use switch::{has, has_by_chance, plant};

#[cfg(test)]
mod switch {
    use std::cell::Cell;

    use consensus::simulation::SimulatedRng;
    use rand::RngExt;

    use super::Bug;

    thread_local! {
        /// A simulation runs on one thread; other tests stay healthy.
        static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
    }

    /// Whether somebody has switched it on.
    pub(crate) fn has(bug: Bug) -> bool {
        PLANTED.get() == Some(bug)
    }

    /// As [`has`], but only one time in a hundred.
    pub(crate) fn has_by_chance(bug: Bug) -> bool {
        has(bug) && SimulatedRng.random_bool(0.01)
    }

    /// Has this thread live with `bug` from now on, or without any.
    pub(crate) fn plant(bug: Option<Bug>) {
        PLANTED.set(bug);
    }

    impl Bug {
        /// The bugs that only a cluster finds that goes back in time.
        pub(crate) const OF_GOING_BACK: [Self; 6] = [
            Self::OlderSecretsWin,
            Self::UnreadSecretsDropped,
            Self::StoppedReplicaSupersedes,
            Self::PartsAtLastElection,
            Self::JudgesOncePerProcess,
            Self::PlaceholderWins,
        ];

        /// The bugs that random seeds can find. [`Self::RetentionByMinority`] needs its fixed case.
        pub(crate) const ALL: [Self; 27] = [
            Self::AckBeforeCommit,
            Self::AckBeforeSync,
            Self::AckWithFirstGroup,
            Self::VoteBeforeSync,
            Self::ReadWithoutMajority,
            Self::VotesNotCompared,
            Self::PurgeBeforeFlush,
            Self::PartialCheckpoint,
            Self::UnknownIsRefused,
            Self::PageForgotten,
            Self::RefsGivenTwice,
            Self::LastForgotten,
            Self::EveryoneFounds,
            Self::EndlessLease,
            Self::LostWakeUp,
            Self::RefsOfAnother,
            Self::TakesWhatHasLeft,
            Self::MembersByOldTable,
            Self::OldIdsAgain,
            Self::DeletesByMemory,
            Self::ShipsForAllSlots,
            Self::CoverageBySlots,
            Self::PrunesByWriteOwnership,
            Self::KeyFromName,
            Self::LeavesBeforeMerge,
            Self::CompleteWithoutWhatLeft,
            Self::AckWithoutMembership,
        ];
    }
}
