//! What other nodes may ask of this one over gRPC.

pub(crate) mod access;

#[cfg(test)]
mod tests;
