//! The acknowledged samples of a fleet.
//!
//! A host's requests are sent in order, each until it is acknowledged. Its ledger is therefore one range of ticks.

use std::ops::Range;
use std::sync::Mutex;

use model::Day;
use testkit::query::QueryClient;

use super::HOUR_MS;
use super::journal::{Journal, lock};
use crate::backfill::Backfill;
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::{Ledger, LoadPlan, RequestOutcome};
use crate::verify::{VerifyReport, verify_host};

/// Keeps samples off whole seconds, and so off the edges of days and of query windows.
pub(super) const OFFSET_MS: i64 = 500;

#[derive(Debug)]
pub(super) struct Samples {
    pub(super) fleet: Fleet,
    pub(super) cadence: Cadence,
    acknowledged: Mutex<Vec<Range<u32>>>,
}

/// A past day of floats and native histograms, with series of its own.
#[derive(Debug)]
pub(super) struct BackfilledDay {
    pub(super) day: Day,
    pub(super) parts: [Samples; 2],
}

impl Samples {
    pub(super) fn new(fleet: Fleet, cadence: Cadence) -> Self {
        let acknowledged = Mutex::new((0..fleet.hosts).map(|_| 0..0).collect());
        Self { fleet, cadence, acknowledged }
    }

    /// Records the next ticks of a host.
    pub(super) fn acknowledge(&self, host: u32, ticks: Range<u32>) {
        let mut all = lock(&self.acknowledged);
        let known = &mut all[host as usize];
        *known = if known.end == 0 { ticks } else { known.start..ticks.end };
    }

    /// The hosts that have samples up to `end_ms`, with those ticks.
    pub(super) fn hosts(&self, end_ms: i64) -> Vec<(u32, Range<u32>)> {
        let end = self.ticks_until(end_ms);
        let all = lock(&self.acknowledged);
        let ticks = all.iter().map(|ticks| ticks.start..ticks.end.min(end));
        (0..).zip(ticks).filter(|(_, ticks)| !ticks.is_empty()).collect()
    }

    /// The number of ticks up to and including `end_ms`.
    pub(super) fn ticks_until(&self, end_ms: i64) -> u32 {
        let ticks = (end_ms - self.cadence.start_ms).div_euclid(self.cadence.step_ms) + 1;
        u32::try_from(ticks.max(0)).unwrap_or(u32::MAX)
    }

    /// The number of samples up to `end_ms`.
    pub(super) fn count(&self, end_ms: i64) -> u64 {
        let ticks: usize = self.hosts(end_ms).iter().map(|(_, ticks)| ticks.len()).sum();
        ticks as u64 * u64::from(self.fleet.series_per_host)
    }

    pub(super) const fn series_of(&self, host: u32) -> Range<u32> {
        host * self.fleet.series_per_host..(host + 1) * self.fleet.series_per_host
    }

    /// Reads acknowledged ticks of a host, and returns the number of samples. Fails only if a query does.
    pub(super) fn read(
        &self,
        url: &str,
        host: u32,
        ticks: Range<u32>,
        journal: &Journal,
    ) -> anyhow::Result<u64> {
        let samples_per_request = self.fleet.series_per_host;
        let ledger = Ledger {
            load: LoadPlan {
                fleet: self.fleet.clone(),
                cadence: self.cadence,
                samples_per_request,
            },
            outcomes: ticks.clone().map(|tick| ((host, tick), RequestOutcome::Acked)).collect(),
            n_requests: ticks.len() as u64,
        };
        let mut report = VerifyReport::default();
        verify_host(&QueryClient::new(url), &ledger, host, ticks, &mut report)?;
        if !report.is_clean() {
            let detail = format!(
                "{} at {url}: {:?}, {:?}",
                self.fleet.run, report.violations, report.examples
            );
            journal.violation("samples differ from the acknowledged ones", &detail);
        }
        Ok(report.found)
    }
}

impl BackfilledDay {
    /// A day with 100 float series per host. `step_ms` must divide half an hour.
    pub(super) fn new(day: Day, hosts: u32, step_ms: i64) -> Self {
        let cadence = Cadence { start_ms: day.previous().end_ms() + OFFSET_MS, step_ms };
        let part = |name, shape, series_per_host| {
            let run = format!("{name}-{day}");
            Samples::new(Fleet { hosts, series_per_host, run, shape }, cadence)
        };
        Self {
            day,
            parts: [part("floats", Shape::Typical, 100), part("histograms", Shape::Histograms, 2)],
        }
    }

    /// Sends the next hours of the day by remote write.
    pub(super) fn send(&self, url: &str, hours: Range<u32>) -> anyhow::Result<()> {
        let cadence = self.parts[0].cadence;
        let per_hour = u32::try_from(HOUR_MS / cadence.step_ms)?;
        let ticks = hours.start * per_hour..hours.end * per_hour;
        let fleets = self.parts.each_ref().map(|part| part.fleet.clone());
        Backfill::open(url)?.send(&fleets, cadence, ticks.clone(), per_hour / 2)?;
        for part in &self.parts {
            (0..part.fleet.hosts).for_each(|host| part.acknowledge(host, ticks.clone()));
        }
        Ok(())
    }

    pub(super) fn count(&self) -> u64 {
        self.parts.iter().map(|part| part.count(i64::MAX)).sum()
    }
}
