//! `/debug/pprof/…`: what Go's tools ask a server for when it is slow, large or stuck.
//!
//! `promtool debug all` stops at the first answer that is not a profile. So what exists only in Go programs is an empty
//! profile here, with a note that says why.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use model::{Failure, FailureKind};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::access::Right;
use crate::context::Context;
use crate::form::{Form, bad_parameter};
use crate::profile::cpu::Sampling;
use crate::profile::{Kind, Profile};
use crate::readiness::{Phase, Readiness};
use crate::routes::Routes;
use crate::{allocator, blocking, process, status};

/// The time of a CPU profile that does not say how long; as in Go.
const SECONDS: u64 = 30;

/// The longest one.
const SECONDS_MAX: u64 = 300;

const INDEX: &str = "\
GET /debug/pprof/profile?seconds=30    where the CPU time goes, for `go tool pprof`
GET /debug/pprof/heap?debug=1          memory in use, and memory that the allocator keeps
GET /debug/pprof/goroutine?debug=1     running tasks, by name
GET /debug/pprof/threadcreate?debug=1  threads, by name
GET /debug/pprof/cmdline               the command line

promtool debug all URL                 saves all of this and the metrics in one archive
";

const NO_TRACE: &str = "Only Go programs have an execution trace. /debug/pprof/profile shows where the CPU time goes; the \
                        parameter trace=1 of a query shows where its time goes.";

/// In place of a profile with stacks: names with a number each, or nothing.
#[derive(Debug)]
struct Numbers {
    kind: Kind,
    /// What the numbers are, or why there are none.
    note: &'static str,
    numbers: BTreeMap<String, i64>,
}

/// The routes. Whoever has the permit of `turn` takes a CPU profile.
pub(super) fn routes(context: &Context, turn: &Arc<Semaphore>) -> Routes<Readiness> {
    let (tasks, turn) = (context.tasks.clone(), Arc::clone(turn));
    let cpu = async move |State(readiness): State<Readiness>, request: Request| {
        let profile = take_cpu(&turn, &readiness, request).await;
        profile.map_or_else(|failure| status::text(&failure), file)
    };
    Routes::new()
        .route("/debug/pprof/", Right::Cluster, get(async || INDEX))
        .route("/debug/pprof/profile", Right::Cluster, get(cpu))
        .route("/debug/pprof/heap", Right::Cluster, numbers(Numbers::of_memory))
        .route(
            "/debug/pprof/goroutine",
            Right::Cluster,
            numbers(move || Numbers::of_tasks(tasks.running())),
        )
        .route("/debug/pprof/threadcreate", Right::Cluster, numbers(Numbers::of_threads))
        .route("/debug/pprof/block", Right::Cluster, numbers(Numbers::of_waits))
        .route("/debug/pprof/mutex", Right::Cluster, numbers(Numbers::of_waits))
        .route("/debug/pprof/cmdline", Right::Cluster, get(async || process::command_line()))
        // Go's tools ask here for the names of addresses. Profiles have the names in them.
        .route("/debug/pprof/symbol", Right::Cluster, get(no_symbols).post(no_symbols))
        .route("/debug/pprof/trace", Right::Cluster, get(no_trace))
}

fn numbers(take: impl Fn() -> Numbers + Clone + Send + Sync + 'static) -> MethodRouter<Readiness> {
    get(async move |request: Request| take().answer(request).await)
}

/// Records stacks for as long as the request wants, or until the node stops. It also ends when the client disconnects:
/// then this future is dropped.
async fn take_cpu(
    turn: &Arc<Semaphore>,
    readiness: &Readiness,
    request: Request,
) -> Result<Profile, Failure> {
    let form = Form::read(request).await?;
    let duration = duration(form.first("seconds"))?;
    let busy = "the node is already taking a profile; retry when it has finished";
    let busy = Failure::new(FailureKind::Unavailable, "err-varve-profile-running", busy);
    let turn = Arc::clone(turn).try_acquire_owned().map_err(|_| busy)?;
    let sampling = blocking::run(Sampling::start).await.map_err(internal)?.map_err(internal)?;
    let begin = Instant::now();
    let mut phases = readiness.subscribe();
    let stopping = phases.wait_for(|phase| *phase == Phase::Stopping);
    // Whichever comes first.
    let _ = tokio::time::timeout(duration, stopping).await;
    let elapsed = begin.elapsed();
    let finish = move || {
        let profile = sampling.finish(elapsed);
        drop(turn);
        profile
    };
    blocking::run(finish).await.map_err(internal)?.map_err(internal)
}

fn duration(seconds: &str) -> Result<Duration, Failure> {
    let wanted = if seconds.is_empty() { Ok(SECONDS) } else { seconds.parse() };
    match wanted {
        Ok(seconds @ 1..=SECONDS_MAX) => Ok(Duration::from_secs(seconds)),
        _ => {
            let why = format!("{seconds:?} is not a whole number from 1 to {SECONDS_MAX}");
            Err(bad_parameter("seconds", why))
        }
    }
}

/// The profile as a file to download.
fn file(profile: Profile) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"profile.pb.gz\""),
    ];
    match profile.into_gzip() {
        Ok(bytes) => (headers, bytes).into_response(),
        Err(error) => status::text(&internal(error)),
    }
}

fn internal(error: impl ToString) -> Failure {
    Failure::new(FailureKind::Internal, "err-varve-internal", error.to_string())
}

async fn no_symbols() -> &'static str {
    "num_symbols: 0\n"
}

async fn no_trace() -> Response {
    status::text(&Failure::new(FailureKind::NotFound, "err-varve-no-such-path", NO_TRACE))
}

impl Numbers {
    fn of_tasks(running: BTreeMap<&'static str, usize>) -> Self {
        let numbers = running.into_iter().map(|(name, count)| (name.to_owned(), count as i64));
        let note = "Running tasks and threads, by name, in place of goroutines.";
        Self { kind: ("tasks", "count"), note, numbers: numbers.collect() }
    }

    fn of_threads() -> Self {
        let mut numbers = BTreeMap::new();
        for name in process::thread_names() {
            *numbers.entry(name).or_insert(0) += 1;
        }
        Self { kind: ("threads", "count"), note: "Threads, by name.", numbers }
    }

    fn of_memory() -> Self {
        let numbers = allocator::uses().into_iter();
        let numbers = numbers.map(|(name, bytes)| (name.to_owned(), bytes as i64)).collect();
        let note = "Memory in use, and memory that the allocator keeps. There are no stack traces of allocations.";
        Self { kind: ("inuse_space", "bytes"), note, numbers }
    }

    /// For Go's `block` and `mutex`.
    fn of_waits() -> Self {
        let note = "Varve does not measure how long threads wait for locks.";
        Self { kind: ("delay", "nanoseconds"), note, numbers: BTreeMap::new() }
    }

    async fn answer(self, request: Request) -> Response {
        match Form::read(request).await {
            Ok(form) if matches!(form.first("debug"), "" | "0") => file(self.into_profile()),
            Ok(_) => self.text().into_response(),
            Err(failure) => status::text(&failure),
        }
    }

    fn into_profile(self) -> Profile {
        let mut profile = Profile::new(&[self.kind]).with_note(self.note);
        self.numbers.iter().for_each(|(name, number)| profile.add_name(name, *number));
        profile
    }

    fn text(&self) -> String {
        let lines = self.numbers.iter().map(|(name, number)| format!("{number} {name}\n"));
        format!("# {}\n{}", self.note, lines.collect::<String>())
    }
}
