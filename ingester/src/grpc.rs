//! What other nodes may ask of this one over gRPC, and how they join its cluster.

pub(crate) mod access;
pub(crate) mod archive;
pub(crate) mod meta;
pub(crate) mod standalone_querier;

#[cfg(test)]
mod tests;
