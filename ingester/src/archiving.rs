//! How samples and state get from this node's partitions into the archive.

pub(crate) mod copies;
pub(crate) mod hand_over;
