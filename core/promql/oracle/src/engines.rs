//! Engines by name, for commands that let one choose.
//!
//! This crate has `reference`, the naive evaluator; [`HEADS`]; and `local:4`, the product's planner and
//! kernels over four partitions in memory; `local:4:whole` is the same without aggregating in them.
//! A program that knows more engines has a [`StartEngine`] of its own, which falls back to [`start`].

use anyhow::{Context, bail};

use crate::engine::{Engine, MetricNameRemoval};
use crate::product::{HeadEngine, Layout, LocalEngine, Pushdown};
use crate::reference::ReferenceEngine;

/// Starts the engine of a name, without series.
pub type StartEngine = fn(&str, MetricNameRemoval) -> anyhow::Result<Box<dyn Engine>>;

/// The product over 1, 2 and 4 partitions, with and without aggregating in them.
pub const LOCAL: [&str; 5] = ["local:1", "local:2", "local:4", "local:1:whole", "local:4:whole"];

/// The product over real heads, with samples in chunks, in blocks, and in a mix that includes out-of-order samples.
pub const HEADS: [&str; 3] = ["head:chunks", "head:blocks", "head:mixed"];

/// The [`StartEngine`] of this crate's engines.
///
/// # Errors
/// When there is no such engine.
pub fn start(name: &str, name_removal: MetricNameRemoval) -> anyhow::Result<Box<dyn Engine>> {
    let (partitions, pushdown) = match name.split(':').collect::<Vec<_>>()[..] {
        ["reference"] => return Ok(Box::new(ReferenceEngine::new(name_removal))),
        ["head", "chunks"] => return Ok(Box::new(HeadEngine::new(Layout::Chunks, name_removal))),
        ["head", "blocks"] => return Ok(Box::new(HeadEngine::new(Layout::Blocks, name_removal))),
        ["head", "mixed"] => return Ok(Box::new(HeadEngine::new(Layout::Mixed, name_removal))),
        ["local", partitions] => (partitions, Pushdown::All),
        ["local", partitions, "whole"] => (partitions, Pushdown::Nothing),
        _ => bail!(
            "no engine is called {name:?}; there are reference, {}, {}",
            LOCAL.join(", "),
            HEADS.join(", ")
        ),
    };
    let partitions = partitions.parse().with_context(|| format!("partitions of {name:?}"))?;
    Ok(Box::new(LocalEngine::new(partitions, pushdown, name_removal)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_that_there_is_not_is_named() {
        assert!(LOCAL.iter().all(|name| start(name, MetricNameRemoval::Delayed).is_ok()));
        for name in ["", "local", "local:x", "local:1:half"] {
            let error = start(name, MetricNameRemoval::Delayed).unwrap_err();
            assert!(error.to_string().contains(&format!("{name:?}")), "{error}");
        }
    }
}
