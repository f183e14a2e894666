//! Times the rows of one data set, and prints its table.
//!
//! An untimed run warms the caches, and finds the queries that every server answers with a result of about the same size.
//! Only those are timed. Values are not compared, because downsampled results are approximate.

use std::io::Write;

use anyhow::{Context, ensure};

use super::bucket::Bucket;
use super::latency::LATENCY;
use super::queries::DashboardQueries;
use super::rows::{Row, Subject};
use crate::runner::contender::Contender;
use crate::runner::query::Query;
use crate::runner::rounds::Rounds;
use crate::runner::table::{Better, Table};
use crate::runner::totals::{self, Timing};
use crate::server::Product;

const CONNECTIONS: usize = 8;

#[derive(Debug)]
pub(super) struct Measurement<'a> {
    contenders: &'a mut [Contender],
    buckets: &'a [Bucket],
    rounds: u32,
    table: Table,
    checks: Vec<Timing>,
    /// Of each contender, over all its restarts.
    peak_bytes: Vec<u64>,
}

/// One server's cost of loading a row once.
#[derive(Debug)]
struct Cost {
    product: Product,
    time_ms: f64,
    cpu_ms: f64,
    bucket_requests: Option<f64>,
}

impl<'a> Measurement<'a> {
    pub(super) fn new(contenders: &'a mut [Contender], buckets: &'a [Bucket], rounds: u32) -> Self {
        let peak_bytes = vec![0; contenders.len()];
        Self {
            contenders,
            buckets,
            rounds,
            table: Table::default(),
            checks: Vec::new(),
            peak_bytes,
        }
    }

    /// Fails if the row has no figures, or lacks a query through Varve's fault.
    pub(super) fn add_row(
        &mut self,
        row: Row,
        dashboard: &DashboardQueries<'_>,
    ) -> anyhow::Result<()> {
        let set = &dashboard.of(row);
        // A dashboard need not have variables.
        if set.queries.is_empty() {
            return Ok(());
        }
        let contenders = &*self.contenders;
        let checks: Vec<_> =
            set.queries.iter().map(|it| Timing::check(set, it, contenders)).collect();
        let failed = checks.iter().filter(|check| check.has_varve_failed_alone()).count();
        let counted: Vec<_> = checks.iter().filter(|check| check.has_result()).collect();
        let name = format!("{}: queries timed, of {}", set.name, checks.len());
        for contender in contenders {
            self.table.add(&name, Better::Neither, contender.product, Some(counted.len() as f64));
        }
        let mut earlier_view = Vec::new();
        if row.subject == Subject::Another {
            let panels = dashboard.of(Row { subject: Subject::One, ..row }).queries.into_iter();
            earlier_view.extend(panels.zip(&checks).filter(|it| it.1.has_result()).map(|it| it.0));
        }
        let costs = self.time(row, &earlier_view, &counted);
        self.checks.extend(checks);
        let time = time_name(row);
        let cpu = format!("{}: CPU, ms", set.name);
        let requests = format!("{}: requests to the bucket", set.name);
        for cost in costs? {
            self.table.add(&time, Better::Less, cost.product, Some(cost.time_ms));
            self.table.add(&cpu, Better::Less, cost.product, Some(cost.cpu_ms));
            self.table.add(&requests, Better::Neither, cost.product, cost.bucket_requests);
        }
        // Refusing the most expensive queries must not meet a target.
        ensure!(failed == 0, "Varve fails {failed} queries");
        let peer_ms = self.table.median(&time, Product::VictoriaMetrics);
        self.table.set_target(&time, row.time_target(peer_ms));
        self.table.set_target(&cpu, row.cpu_target);
        Ok(())
    }

    fn time(
        &mut self,
        row: Row,
        earlier_view: &[Query],
        counted: &[&Timing],
    ) -> anyhow::Result<Vec<Cost>> {
        ensure!(!counted.is_empty(), "no query has a result on all servers");
        let is_cold = matches!(row.subject, Subject::Another | Subject::Cold);
        let rounds = Rounds {
            count: self.rounds,
            repetitions: 1,
            duration_s: 0.0,
            connections: CONNECTIONS,
            is_cold,
        };
        let mut costs = Vec::new();
        for _ in 0..rounds.count {
            for index in 0..self.contenders.len() {
                if is_cold {
                    self.restart(rounds, index, earlier_view)?;
                }
                costs.push(self.round(rounds, index, counted)?);
            }
        }
        Ok(costs)
    }

    /// Leaves a server with the caches of an `earlier_view`. Without one, the page cache is emptied too.
    fn restart(
        &mut self,
        rounds: Rounds,
        index: usize,
        earlier_view: &[Query],
    ) -> anyhow::Result<()> {
        let contender = &mut self.contenders[index];
        self.peak_bytes[index] = self.peak_bytes[index].max(contender.peak_bytes()?);
        if earlier_view.is_empty() {
            return contender.restart_cold();
        }
        contender.restart_without_caches()?;
        rounds.once(contender, earlier_view)?;
        contender.await_idle()
    }

    fn round(&self, rounds: Rounds, index: usize, counted: &[&Timing]) -> anyhow::Result<Cost> {
        let contender = &self.contenders[index];
        let product = contender.product;
        let queries: Vec<_> = counted.iter().map(|check| check.query.clone()).collect();
        let bucket = Bucket::of(self.buckets, product);
        let before = bucket.map_or(0, |it| it.proxy.requests());
        let round = rounds.once(contender, &queries)?;
        let bucket_requests =
            bucket.map(|it| (it.proxy.requests() - before) as f64 / round.repetitions as f64);
        for (check, body) in counted.iter().zip(&round.bodies) {
            let subject = || format!("{product}, {}", check.query.describe());
            check.confirm(index, body).with_context(subject)?;
        }
        Ok(Cost { product, time_ms: round.median_ms, cpu_ms: round.cpu_ms, bucket_requests })
    }

    pub(super) fn varve_ms(&self, row: Row) -> Option<f64> {
        self.table.median(&time_name(row), Product::Varve)
    }

    pub(super) fn print(mut self, out: &mut impl Write) -> anyhow::Result<()> {
        for (contender, earlier) in self.contenders.iter().zip(self.peak_bytes) {
            // The table is still useful if a server has crashed.
            let peak = contender.peak_bytes().ok().map(|bytes| bytes.max(earlier) as f64 / 1e6);
            self.table.add("peak memory of the queries, MB", Better::Less, contender.product, peak);
        }
        for contender in &*self.contenders {
            let product = contender.product;
            let bucket = Bucket::of(self.buckets, product);
            let bytes = match bucket {
                Some(bucket) => describe(bucket, out)?,
                None => contender.disk_bytes()?,
            };
            // Separate rows have no ratio: only the peer's size includes all raw samples.
            let name = if bucket.is_some() { "archive, MB" } else { "disk, MB" };
            self.table.add(name, Better::Less, product, Some(bytes as f64 / 1e6));
        }
        writeln!(out)?;
        self.table.print(out)?;
        totals::print_omissions(&self.checks, out)
    }
}

fn time_name(row: Row) -> String {
    format!("{}: time, ms", row.id())
}

/// Prints the tiers of a bucket and whether its store has kept up. Returns the size of its archive.
fn describe(bucket: &Bucket, out: &mut impl Write) -> anyhow::Result<u64> {
    let listing = bucket.listing()?;
    let late = bucket.proxy.late_responses();
    let requests = bucket.proxy.requests();
    writeln!(out, "- {}: {listing}.", bucket.product)?;
    writeln!(out, "  The store took longer than {LATENCY:?} for {late} of {requests} requests.")?;
    Ok(listing.bytes())
}
