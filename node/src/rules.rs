//! `varve rules …`: what people do with the rules of a running cluster.

mod backfill;

use std::io;

use chassis::SystemClock;
use clap::Subcommand;
use model::Clock;

use backfill::Backfill;

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Rules {
    /// Evaluate recording rules for the past, and store the results.
    ///
    /// Do this before a node evaluates the rules: a series takes no samples that are more than two hours older than its
    /// newest one. Do it again once a node does, to fill the gap in between: samples that are there stay as they are.
    /// Alerting rules are passed over.
    Backfill(Backfill),
}

impl Rules {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Backfill(backfill) => backfill.run(SystemClock.now_ms(), &mut io::stdout()),
        }
    }
}
