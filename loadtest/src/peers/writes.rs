//! The write loads, and what is measured while a server takes them.

use std::fmt;
use std::sync::atomic::AtomicBool;

use model::TimestampMs;
use serde::Serialize;
use testkit::clock::now_ms;
use testkit::process;
use testkit::query::Protocol;

use crate::backfill::Backfill;
use crate::blast::Blast;
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::runner::default_end_ms;
use crate::server::{Product, ServerProcess};

const STEP_MS: i64 = 15_000;
/// Ticks of the load `new` that are measured.
const NEW_TICKS: u32 = 60;
/// Ticks behind the queries: an hour, the rate's five minutes before it, and some for good measure.
const QUERY_TICKS: u32 = 270;
/// So many of these come in a request.
const BACKFILL_TICKS: u32 = 30;

/// A load of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
pub enum WriteLoad {
    /// 100 k new series, then 60 ticks.
    New,
    /// 20 k series, 1,440 ticks.
    Steady,
    /// The same in remote write 2.0, which no peer supports.
    SteadyV2,
    /// 1 M new series, 8 ticks.
    Million,
    /// 200 k series of one metric, 6 h at 30 s: what the wide query reads.
    Wide,
}

/// What one server did with one load.
#[derive(Debug, Serialize)]
pub struct WriteFigure {
    /// Whose server.
    pub product: Product,
    /// The load.
    pub load: WriteLoad,
    /// Samples acked.
    pub samples: u64,
    /// Server CPU in microseconds a sample.
    pub cpu_us_per_sample: f64,
    /// Acked samples a second, the sender on the same cores.
    pub samples_per_second: f64,
    /// 99th percentile of the time to an ack, milliseconds.
    pub ack_p99_ms: f64,
    /// Largest resident size, bytes.
    pub peak_bytes: u64,
    /// Bytes on disk a sample right after the load.
    pub disk_bytes_per_sample: f64,
    /// Seconds from the start after SIGKILL until it was ready.
    pub ready_after_kill_s: f64,
}

impl fmt::Display for WriteLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::New => "100 k new series × 60 ticks",
            Self::Steady => "20 k series × 1,440 ticks",
            Self::SteadyV2 => "20 k series × 1,440 ticks, remote write 2.0",
            Self::Million => "1 M new series × 8 ticks",
            Self::Wide => "200 k series × 720 ticks",
        })
    }
}

impl WriteLoad {
    /// Whether a server can take it.
    #[must_use]
    pub const fn is_for(self, product: Product) -> bool {
        !(product.is_peer() && matches!(self, Self::SteadyV2))
    }

    /// Whether there is something to ask about it.
    #[must_use]
    pub const fn has_queries(self) -> bool {
        matches!(self, Self::New | Self::Wide)
    }

    /// Continues the load, if need be, so that the queries have their hours. Returns the time of its last
    /// sample.
    ///
    /// # Errors
    /// The server refuses it.
    pub fn lengthen(self, server: &ServerProcess) -> anyhow::Result<TimestampMs> {
        match self {
            Self::New => lengthen(server),
            Self::Steady | Self::SteadyV2 | Self::Million | Self::Wide => Ok(self.end_ms()),
        }
    }

    fn end_ms(self) -> TimestampMs {
        match self {
            // Result caches leave out the last minutes, but could hold all of an older dashboard.
            Self::Steady | Self::SteadyV2 => now_ms() / STEP_MS * STEP_MS,
            Self::New | Self::Million | Self::Wide => default_end_ms(),
        }
    }

    /// Sends the load, kills the server, starts it again.
    ///
    /// # Errors
    /// The server refuses the load or does not come back.
    pub fn run(self, server: &mut ServerProcess) -> anyhow::Result<WriteFigure> {
        let (hosts, ticks, span) = match self {
            Self::New => (100, NEW_TICKS, QUERY_TICKS),
            Self::Steady | Self::SteadyV2 => (20, 1440, 1440),
            Self::Million => (1000, 8, 8),
            Self::Wide => (200, 720, 1440),
        };
        let start_ms = self.end_ms() - i64::from(span) * STEP_MS;
        let mut blast = blast(server, hosts, ticks, start_ms)?;
        if self == Self::Wide {
            blast.load.fleet.shape = Shape::Counters;
            blast.load.cadence.step_ms = 2 * STEP_MS;
        }
        if self == Self::SteadyV2 {
            blast.pace.protocol = Protocol::V2;
        }
        let report = blast.run(&AtomicBool::new(false))?;
        let pid = server.pid()?;
        let peak_bytes = process::peak_memory_bytes(pid)?;
        let disk_bytes = server.disk_bytes()?;
        server.kill()?;
        let ready = server.start()?;
        Ok(WriteFigure {
            product: server.product,
            load: self,
            samples: report.samples_acked,
            cpu_us_per_sample: report.server_cpu_us_per_sample.unwrap_or(f64::NAN),
            samples_per_second: report.samples_per_second,
            ack_p99_ms: report.latency_ms.p99,
            peak_bytes,
            disk_bytes_per_sample: disk_bytes as f64 / report.samples_acked as f64,
            ready_after_kill_s: ready.as_secs_f64(),
        })
    }
}

/// Continues the load `new` up to the end of the data.
fn lengthen(server: &ServerProcess) -> anyhow::Result<TimestampMs> {
    let ticks = QUERY_TICKS - NEW_TICKS;
    let start_ms = default_end_ms() - i64::from(ticks) * STEP_MS;
    let LoadPlan { fleet, cadence, .. } = blast(server, 100, ticks, start_ms)?.load;
    Backfill::open(&server.url)?.send(&[fleet], cadence, 0..ticks, BACKFILL_TICKS)?;
    Ok(start_ms + i64::from(ticks - 1) * STEP_MS)
}

/// Hosts of a thousand series, with a sample every 15 s.
pub(crate) fn blast(
    server: &ServerProcess,
    hosts: u32,
    ticks: u32,
    start_ms: i64,
) -> anyhow::Result<Blast> {
    let load = LoadPlan {
        fleet: Fleet { hosts, series_per_host: 1000, run: "a".to_owned(), shape: Shape::Node },
        cadence: Cadence { start_ms, step_ms: STEP_MS },
        samples_per_request: 2000,
    };
    Ok(Blast { server_pid: Some(server.pid()?), ..Blast::new(server.url.clone(), load, ticks) })
}
