//! What other nodes may ask of this one over gRPC, and how they join its cluster.

pub(crate) mod access;
pub(crate) mod archive;

#[cfg(test)]
mod tests;
