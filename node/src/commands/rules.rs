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
    /// Evaluate recording rules over a past time range, and store the results.
    ///
    /// Run this before a node evaluates the rules: a series rejects samples outside the out-of-order
    /// window. Run it again afterwards to fill the gap; existing samples are unchanged. Alerting rules are skipped.
    Backfill(Backfill),
}

impl Rules {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Backfill(backfill) => backfill.run(SystemClock.now_ms(), &mut io::stdout()),
        }
    }
}
