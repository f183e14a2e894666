//! Loads of the size that a test needs.

use std::path::Path;

use testkit::clock::this_second_ms;

use crate::blast::{Blast, Pace};
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::verify::{VerifyReport, verify};

/// A load of `hosts` × 1,000 series, one sample a second each, whose last sample is `ticks` after the
/// first, which is an hour ago.
pub fn blast(url: &str, hosts: u32, ticks: u32, ledger: &Path) -> Blast {
    let load = LoadPlan {
        fleet: Fleet { hosts, series_per_host: 1000, run: "a".to_owned(), shape: Shape::Node },
        cadence: Cadence { start_ms: this_second_ms() - 3_600_000, step_ms: 1000 },
        samples_per_request: 500,
    };
    Blast {
        pace: Pace { resend_percent: 5, ..Pace::default() },
        ledger: Some(ledger.to_owned()),
        ..Blast::new(url.to_owned(), load, ticks)
    }
}

/// Reads everything back; fails on the first broken rule.
pub fn assert_all_there(url: &str, ledger: &Path) -> VerifyReport {
    let verdict = verify(url, ledger).expect("the node answers queries");
    assert!(verdict.is_clean(), "{verdict:#?}");
    verdict
}
