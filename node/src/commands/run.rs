//! `varve run`: a node from its first log line to its exit code.

mod prometheus_data;

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use chassis::memory::ProcessMemory;
use chassis::open_files::OpenFileLimit;
use chassis::readiness::Phase;
use chassis::telemetry::{self, LogLevel};
use chassis::{Context, Readiness, blocking};
use sd_notify::NotifyState;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{debug, info, warn};

use crate::config::Config;
use crate::version::{Build, VERSION};
use crate::wiring::reload::Reloader;
use crate::wiring::roles::{Node, TASKS_DEADLINE};

/// The directives that are added to the global levels `warn`, `info` and `debug`. The `info` lines of some libraries help
/// only their authors, and openraft warns during every normal election. The audit log is also wanted at `warn`.
///
/// `openraft::raft` and the heartbeat worker log an error for each call to a replica that has stopped, also on a shutdown
/// or after a split. `openraft::raft` also logs one when a caller stops waiting, as a heartbeat does on a busy node. That
/// prefix includes `openraft::raft_state`, which logs no errors. A replica that fails is logged by `openraft::core`, and
/// by the ingester when it opens the replica again.
///
/// `object_store` logs each retry, and returns the final error to its caller.
const QUIET: [&str; 7] = [
    "openraft=error",
    "openraft::core::heartbeat::worker=off",
    "openraft::raft=off",
    "datafusion=warn",
    "hyper=warn",
    "object_store=warn",
    "varve::audit=info",
];

const WORKER_THREADS_MAX: usize = 4_096;

/// Runs a node until shutdown. `report_variables` logs unknown environment variables, once logging has started.
pub(crate) fn run(mut config: Config, report_variables: fn()) -> anyhow::Result<()> {
    check_storage_path(&config.storage.storage_path)?;
    config.read_zone_file()?;
    config.cluster.split_wait = duration_of_test("VARVE_TEST_SPLIT_WAIT_MS");
    if let Some(kept_for) = duration_of_test("VARVE_TEST_LOG_KEPT_MS") {
        config.cluster.log_kept_for = kept_for;
    }
    let limit_bytes = Some(config.ingester.memory_limit).filter(|bytes| *bytes > 0);
    config.querier.memory_limit_bytes = limit_bytes;
    let (runtime, log_level) = prepare(&config.log, config.querier.concurrency_max)?;
    let memory = ProcessMemory::new(limit_bytes);
    let context = Context { log_level: Some(log_level), memory, ..Context::system() };
    runtime.block_on(live(config, context, report_variables))
}

/// Starts the log of this process, and the threads for its nodes, which run at most `queries_max` queries at a time.
pub(crate) fn prepare(
    log: &telemetry::Config,
    queries_max: usize,
) -> anyhow::Result<(Runtime, LogLevel)> {
    let log_level = telemetry::init(log, &QUIET)?;
    check_cpu()?;
    check_worker_threads()?;
    report_slow_build();
    chassis::allocator::configure();
    OpenFileLimit::raise();
    // Each may have a thread, where it waits for its data. More than that many are refused in a moment.
    let queries_max = queries_max.min(1 << 16);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("varve-worker")
        .max_blocking_threads(blocking::THREADS_MAX + queries_max)
        // Reserved, and used only by a thread whose query is that deep.
        .thread_stack_size(promql::parse::STACK_BYTES)
        .build()
        .context("cannot start the runtime's threads")?;
    Ok((runtime, log_level))
}

/// Tests with real processes cannot wait many minutes for a split, or until a log is purged.
fn duration_of_test(variable: &str) -> Option<Duration> {
    let value = std::env::var_os(variable)?;
    value.to_str()?.parse().ok().map(Duration::from_millis)
}

/// Shells do not expand `--flag=~/data`. A directory that an earlier version created there stays in use.
fn check_storage_path(path: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        !path.starts_with("~") || path.exists(),
        "--storage.path={}: `~` is not expanded, so write the full path",
        path.display()
    );
    Ok(())
}

/// Tokio reads this variable itself, and panics unless it is a number of threads that it can start.
fn check_worker_threads() -> anyhow::Result<()> {
    let Some(value) = std::env::var_os("TOKIO_WORKER_THREADS") else { return Ok(()) };
    let threads = value.to_str().and_then(|text| text.parse::<usize>().ok());
    anyhow::ensure!(
        threads.is_some_and(|threads| (1..=WORKER_THREADS_MAX).contains(&threads)),
        "TOKIO_WORKER_THREADS must be a number between 1 and {WORKER_THREADS_MAX}; unset it for one thread per CPU"
    );
    Ok(())
}

/// The storage is compiled for what every x86-64 server has had since 2010 (`.cargo/config.toml`); an
/// emulated CPU may lack it, and the process would die of an illegal instruction.
#[cfg(target_arch = "x86_64")]
fn check_cpu() -> anyhow::Result<()> {
    let has_them = is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq");
    anyhow::ensure!(
        has_them,
        "this CPU lacks SSE 4.2 or PCLMULQDQ, which the storage needs; give a virtual machine the CPU \
         model of its host (QEMU: -cpu host)"
    );
    Ok(())
}

#[cfg(not(target_arch = "x86_64"))]
const fn check_cpu() -> anyhow::Result<()> {
    Ok(())
}

/// `cargo install --git` does not read `.cargo/config.toml`, which has RocksDB compiled with hardware checksums.
fn report_slow_build() {
    if let Some(caveat) = Build::of_this_program().caveat() {
        warn!("{caveat}");
    }
}

async fn live(config: Config, context: Context, report_variables: fn()) -> anyhow::Result<()> {
    let storage_path = absolute(&config.storage.storage_path);
    info!(version = VERSION, storage = %storage_path.display(), "starting");
    report_variables();
    let has_tenants = config.tenancy_enabled;
    let readiness = Readiness::new();
    context.tasks.spawn_until_stopping("trim", chassis::allocator::trim(context.memory.clone()));
    context.tasks.spawn("report-phase", report_phase(readiness.clone(), context.tasks.stopping()));
    // Asked for before anything is opened, so that no signal meets a half-started node unprepared.
    let mut stop = Stop::listen()?;
    // It would end the process without a drain. One that comes while the node starts is heard afterwards.
    let hangup = listen(SignalKind::hangup())?;
    let tasks = context.tasks.clone();
    let started = tokio::select! {
        started = Node::start_with(config, context, readiness.clone()) => Some(started),
        name = stop.asked() => {
            info!(signal = name, "shutdown requested during startup; exiting");
            None
        }
    };
    let node = match started {
        Some(Ok(node)) => node,
        ended => {
            // A process that ends under threads that still use the storage is aborted.
            if let Err(error) = tasks.drain(TASKS_DEADLINE).await {
                warn!(%error, "exiting anyway");
            }
            return ended.map_or(Ok(()), |started| started.map(drop).map_err(Into::into));
        }
    };
    announce(&node.url(), &storage_path, has_tenants);
    tasks.spawn("hear-hangup", hear_hangup(hangup, node.reloader().clone(), tasks.stopping()));
    let name = tokio::select! {
        name = stop.asked() => name,
        () = node.asked_to_quit() => "/-/quit",
        reason = readiness.restart_requested() => return Err(restart(&reason)),
    };
    info!(signal = name, "stopping: finishing requests, then writing the last checkpoint");
    tokio::select! {
        stopped = node.stop() => stopped?,
        name = stop.asked() => {
            anyhow::bail!("stopped immediately by a second {name}; the next start replays the log");
        }
    }
    info!("stopped");
    Ok(())
}

fn announce(url: &str, storage_path: &Path, has_tenants: bool) {
    if let Some(hint) = prometheus_data::import_hint(storage_path, url, has_tenants) {
        warn!("{hint}");
    }
    info!(url, write = format!("{url}/api/v1/write"), "ready");
}

/// Replaces this process with a new instance that has the same ID and arguments. Returns only if that fails.
///
/// Only a process without an ingester does this, after its cluster has gone, so there is nothing to drain or to store.
fn restart(reason: &str) -> anyhow::Error {
    warn!(reason, "restarting");
    // A package upgrade may have replaced the file.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    let mut arguments = std::env::args_os();
    let error = command.arg0(arguments.next().unwrap_or_default()).args(arguments).exec();
    anyhow::Error::new(error).context(format!("{reason}, and the process cannot restart itself"))
}

/// The two signals by which people and service managers ask a process to stop.
pub(crate) struct Stop {
    interrupt: Signal,
    terminate: Signal,
}

impl Stop {
    pub(crate) fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Completes with the signal's name.
    pub(crate) async fn asked(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}

fn listen(kind: SignalKind) -> anyhow::Result<Signal> {
    signal(kind).context("cannot listen for signals")
}

/// Has the configuration read again at this signal, as a Prometheus does. It also comes when a terminal closes.
async fn hear_hangup(mut hangup: Signal, reloader: Reloader, stopping: impl Future<Output = ()>) {
    tokio::pin!(stopping);
    loop {
        tokio::select! {
            heard = hangup.recv() => if heard.is_none() { return },
            () = &mut stopping => return,
        }
        info!(signal = "SIGHUP", "reloading the configuration");
        reloader.reload_for("SIGHUP").await;
    }
}

/// Logs each step of the start, and tells the service manager, if there is one.
async fn report_phase(readiness: Readiness, stopping: impl Future<Output = ()>) {
    let mut phases = readiness.subscribe();
    tokio::pin!(stopping);
    loop {
        let phase = phases.borrow_and_update().clone();
        let text = phase.text();
        match phase {
            Phase::Starting { .. } => {
                debug!("{text}");
                notify(&[NotifyState::Status(&text)]);
            }
            Phase::Ready => notify(&[NotifyState::Ready, NotifyState::Status(&text)]),
            Phase::Stopping => notify(&[NotifyState::Stopping, NotifyState::Status(&text)]),
        }
        tokio::select! {
            changed = phases.changed() => if changed.is_err() { return },
            () = &mut stopping => return,
        }
    }
}

/// Does nothing where no service manager listens.
fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        warn!(%error, "failed to notify the service manager");
    }
}

/// As the operator can find it again from anywhere; as given where the system does not tell.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
