//! Samples that are days old: what they take on disk, and how long queries of them take.
//!
//! Those of Varve have left for its archive by then. [`archiving`] measures what that costs.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::ensure;
use model::Day;
use serde::Serialize;
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::query::QueryClient;

use crate::archive::object_store::{ObjectStore, StoreProduct};
use crate::archive::verdict;
use crate::fleet::{Fleet, Shape};
use crate::http::{HttpConnection, PostResponse, PostTarget};
use crate::identity::Cadence;
use crate::peers::archiving::{self, ArchiveFigure};
use crate::peers::{queries, writes};
use crate::server::{Product, ServerProcess};
use crate::template::{Compression, RequestTemplate};

const HOUR_MS: i64 = 3_600_000;
pub(super) const STEP_MS: i64 = 15_000;
pub(super) const SERIES: u32 = 1_000;
/// Samples that one request has of each series: an hour's. They come as from a sender that was cut off for days.
const REQUEST_TICKS: u32 = 3_600 / 15;
/// Samples of each series: five days.
const TICKS: u32 = 5 * 24 * REQUEST_TICKS;
/// Hosts and samples of the load that tells what it takes to write one as usual.
const USUAL_LOAD: (u32, u32) = (20, 60);
const SAMPLES: f64 = SERIES as f64 * TICKS as f64;
/// What is asked: an hour of it.
const QUERY: &str = "rate(node_cpu_seconds_total[5m])";
/// How long servers have to finish what they put off while they took their load. Varve stores its state once a minute.
const SETTLE: Duration = Duration::from_secs(60);

/// What is measured, and with which programs.
#[derive(Debug)]
pub struct OldSamplesBench<'a> {
    /// Whose server.
    pub product: Product,
    /// Its program.
    pub binary: &'a Path,
    /// That of `SeaweedFS`, where Varve has its archive.
    pub weed: &'a Path,
    /// An empty or new folder.
    pub folder: &'a Path,
    /// How often a query is repeated.
    pub repetitions: usize,
}

/// What became of old samples at one server.
#[derive(Debug, Serialize)]
pub struct OldSamplesFigure {
    /// Whose server.
    pub product: Product,
    /// Bytes on disk a sample that was scraped from a usual fleet; in Varve's archive if it is its.
    pub scraped_bytes: f64,
    /// The same of the load that other tables have.
    pub load_bytes: f64,
    /// The first query of an hour four days ago after a start, milliseconds.
    pub cold_ms: f64,
    /// The median of its repetitions.
    pub warm_ms: f64,
    /// The same of the last hour.
    pub recent_ms: f64,
    /// What only Varve has.
    pub own: Option<OwnFigure>,
}

/// What the archive costs.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct OwnFigure {
    /// The query of the last hour while there was no archive.
    pub recent_ms: f64,
    /// Objects, or parts of them, that the first query took from the store for each file.
    pub requests_per_file: f64,
    /// Of the CPU that it takes to write a sample, how much it takes to ship it.
    pub shipment_share: f64,
    /// How the samples got there.
    pub archiving: ArchiveFigure,
}

/// A server that has taken five days of samples.
struct Filled {
    server: ServerProcess,
    times: RangeInclusive<i64>,
    shape: Shape,
}

/// The same when it has done all that it put off, and Varve's samples have left that can.
struct Settled {
    server: ServerProcess,
    bytes_per_sample: f64,
    /// Only Varve has one.
    archive: Option<(ObjectStore, ArchiveFigure)>,
}

/// What the load of other tables takes.
struct LoadCost {
    bytes: f64,
    /// Of the server, to write a sample.
    cpu_ns: f64,
}

impl OldSamplesBench<'_> {
    /// Measures it.
    ///
    /// # Errors
    /// The server refuses the load, does not come back, or does not answer.
    pub fn run(&self) -> anyhow::Result<OldSamplesFigure> {
        let load = self.load_cost()?;
        let filled = self.fill(Shape::Scrapes)?;
        let (start_ms, end_ms) = filled.times.clone().into_inner();
        // Others may show new samples only after a while.
        let recent_ms = match self.product {
            Product::Before | Product::Varve => self.median(&filled.server, end_ms)?,
            Product::Prometheus | Product::VictoriaMetrics => f64::NAN,
        };
        let Settled { mut server, bytes_per_sample, archive } = self.settle(filled)?;
        server.kill()?;
        server.start()?;
        if archive.is_some() {
            // Until the node has joined it, queries of archived days get 503.
            verdict(&server.url)?;
        }
        // Noon of the first whole day, four days ago. The first query ever is of another day: it also reads what all need.
        let noon_ms = Day::of(start_ms).end_ms() + 12 * HOUR_MS;
        let client = QueryClient::new(&server.url);
        ask(&client, noon_ms + 24 * HOUR_MS)?;
        let requests = || archive.as_ref().map(|(store, _)| store.reads()).transpose();
        let before = requests()?;
        let cold_ms = ask(&client, noon_ms)?;
        let after = requests()?;
        let own = archive.as_ref().map(|(_, archiving)| OwnFigure {
            recent_ms,
            requests_per_file: (after.unwrap_or_default() - before.unwrap_or_default()) as f64
                / archiving.files_per_day,
            shipment_share: archiving.shipment_cpu_ns / load.cpu_ns,
            archiving: *archiving,
        });
        let figure = OldSamplesFigure {
            product: self.product,
            scraped_bytes: bytes_per_sample,
            load_bytes: load.bytes,
            cold_ms,
            warm_ms: self.median(&server, noon_ms)?,
            recent_ms: self.median(&server, end_ms)?,
            own,
        };
        server.kill()?;
        server.remove()?;
        Ok(figure)
    }

    fn load_cost(&self) -> anyhow::Result<LoadCost> {
        // Its store runs until the end.
        let Settled { mut server, bytes_per_sample, archive: _store } =
            self.settle(self.fill(Shape::Node)?)?;
        let (hosts, ticks) = USUAL_LOAD;
        let start_ms = now_ms() / STEP_MS * STEP_MS - i64::from(ticks) * STEP_MS;
        let usual = writes::blast(&server, hosts, ticks, start_ms)?;
        let cpu_us = usual.run(&AtomicBool::new(false))?.server_cpu_us_per_sample;
        server.kill()?;
        server.remove()?;
        Ok(LoadCost { bytes: bytes_per_sample, cpu_ns: cpu_us.unwrap_or(f64::NAN) * 1e3 })
    }

    fn settle(&self, filled: Filled) -> anyhow::Result<Settled> {
        let Filled { server, times, shape } = filled;
        pause(SETTLE);
        if self.product.is_peer() {
            let bytes_per_sample = server.disk_bytes()? as f64 / SAMPLES;
            return Ok(Settled { server, bytes_per_sample, archive: None });
        }
        let folder = self.folder.join(format!("store-{shape:?}"));
        let mut store = ObjectStore::new(StoreProduct::SeaweedFs, self.weed, &folder)?;
        store.start()?;
        let (server, figure) = archiving::run(server, &store, self.binary, times)?;
        let bytes_per_sample = figure.bytes_per_sample;
        Ok(Settled { server, bytes_per_sample, archive: Some((store, figure)) })
    }

    /// Has a new server take its samples. Varve has no archive yet.
    fn fill(&self, shape: Shape) -> anyhow::Result<Filled> {
        let folder = self.folder.join("server");
        let mut server = ServerProcess::new(self.product, self.binary.to_owned(), folder)?;
        if !self.product.is_peer() {
            server = server.with_arguments(&["--archive.url=none"]);
        }
        server.start()?;
        let start_ms = now_ms() / STEP_MS * STEP_MS - i64::from(TICKS) * STEP_MS;
        let cadence = Cadence { start_ms, step_ms: STEP_MS };
        let fleet = Fleet { hosts: 1, series_per_host: SERIES, run: "old".to_owned(), shape };
        let compression = Compression::Patched;
        let mut requests = RequestTemplate::of_ticks(&fleet, 0..SERIES, REQUEST_TICKS, compression);
        let endpoint = PostTarget::new(&server.url, "/api/v1/write")?;
        let mut connection = HttpConnection::open(&endpoint)?;
        for q in (0..TICKS).step_by(REQUEST_TICKS as usize) {
            let PostResponse { status, text, .. } =
                connection.post(&endpoint, requests.at(cadence, q)?)?;
            ensure!((200..300).contains(&status), "{status} to sample {q}: {text}");
        }
        Ok(Filled { server, times: start_ms..=cadence.at(TICKS - 1), shape })
    }

    /// The median time of the query of the hour up to `end_ms`, after one to warm up.
    fn median(&self, server: &ServerProcess, end_ms: i64) -> anyhow::Result<f64> {
        let client = QueryClient::new(&server.url);
        let times = (0..=self.repetitions.max(1)).map(|_| ask(&client, end_ms));
        let mut times = times.skip(1).collect::<anyhow::Result<Vec<f64>>>()?;
        times.sort_by(f64::total_cmp);
        Ok(times[times.len() / 2])
    }
}

/// Asks for the hour up to `end_ms`; returns how long that took, in milliseconds.
fn ask(client: &QueryClient, end_ms: i64) -> anyhow::Result<f64> {
    let watch = Stopwatch::start();
    let (status, answer) = queries::ask_hour(client, QUERY, end_ms)?;
    let took_ms = watch.seconds() * 1_000.0;
    let series = answer.matches("\"metric\"").count();
    ensure!(status == 200 && series == SERIES as usize, "{status} with {series} series");
    Ok(took_ms)
}
