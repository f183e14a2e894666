//! What the proposer of a command hears.

use model::records::RecordRefusal;

use crate::applied_frame::AppliedFrame;

/// What became of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HeadReply {
    /// Of each frame, in their order. None for commands without frames.
    Frames(Vec<AppliedFrame>),
    /// The revision of a write of records, or why it was refused.
    Records(Result<u64, RecordRefusal>),
}

impl Default for HeadReply {
    fn default() -> Self {
        Self::Frames(Vec::new())
    }
}
