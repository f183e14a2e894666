//! How YAML is read.

use serde::de::DeserializeOwned;
use serde_saphyr::{Error, Options, budget, options};

/// The most texts, lists and mappings of a file. The reader's own limit is meant for what people write; the files of
/// an operator have thousands of jobs.
const NODES_MAX: usize = 10_000_000;

/// Reads the text of a file, which has one document.
///
/// # Errors
/// For the first thing that has no place in a `T`.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    serde_saphyr::from_str_with_options(text, limits())
}

/// The options that every file is read with: how large it may be.
#[must_use]
pub fn limits() -> Options {
    options! {
        budget: budget! { max_nodes: NODES_MAX, max_events: 2 * NODES_MAX },
    }
}
