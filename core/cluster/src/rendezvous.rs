//! Gives each key an owner among processes, by their names: the one whose name has the highest hash in common with the key.
//!
//! So a process that comes or goes takes or leaves its own share, and nothing else moves. Processes of all versions have to
//! agree: the hashes never change.

use std::sync::Arc;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Processes among which keys are shared.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rendezvous(Vec<Candidate>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Candidate {
    name: Arc<str>,
    /// The hash of its name.
    seed: u64,
}

impl Rendezvous {
    /// The processes.
    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter().map(|candidate| &candidate.name)
    }

    /// The owner of `key`; `None` without any process.
    #[must_use]
    pub fn owner(&self, key: &str) -> Option<&Arc<str>> {
        let score = |candidate: &&Candidate| xxh3_64_with_seed(key.as_bytes(), candidate.seed);
        self.0.iter().max_by_key(score).map(|candidate| &candidate.name)
    }
}

impl FromIterator<Arc<str>> for Rendezvous {
    fn from_iter<I: IntoIterator<Item = Arc<str>>>(names: I) -> Self {
        let candidate = |name: Arc<str>| Candidate { seed: xxh3_64(name.as_bytes()), name };
        Self(names.into_iter().map(candidate).collect())
    }
}
