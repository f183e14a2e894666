//! Measures one row on all servers. They alternate, so that other activity on the machine affects them alike.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, ensure};
use testkit::clock::Stopwatch;
use testkit::process;
use testkit::query::QueryClient;

use super::Options;
use super::contender::Contender;
use super::dataset::Dataset;
use super::responses;
use super::rows::{Request, Row};
use crate::blast::join;
use crate::peers::table::{Better, Table};
use crate::report::median;
use crate::server::ServerProcess;

/// What a browser opens to one host with HTTP/1.1.
const CONNECTIONS: usize = 6;
/// The kernel reports CPU time in steps of 10 ms.
const ROUND_CPU_S_MIN: f64 = 0.1;

/// One server's figures in one round.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) median_ms: f64,
    cpu_ms: f64,
    /// Of the last repetition.
    bodies: Vec<String>,
}

/// Adds the row to `table`, if the servers agree in every round.
pub(super) fn measure(
    row: &Row,
    dataset: &Dataset,
    contenders: &mut [Contender],
    options: &Options,
    table: &mut Table,
) -> anyhow::Result<()> {
    let (requests, mut figures) = (row.requests(dataset), Vec::new());
    if !row.is_cold {
        for contender in &*contenders {
            repeat(&contender.server, &requests, 1, 0.0)?;
        }
    }
    for _ in 0..options.rounds {
        let mut responses = Vec::new();
        for contender in &mut *contenders {
            let round = if row.is_cold {
                contender.restart_cold()?;
                repeat(&contender.server, &requests, 1, 0.0)?
            } else {
                repeat(&contender.server, &requests, options.repetitions, ROUND_CPU_S_MIN)?
            };
            figures.push((contender.server.product, round.median_ms, round.cpu_ms));
            responses.push((contender.server.product, round.bodies));
        }
        for (index, request) in requests.iter().enumerate() {
            let bodies = responses.iter().map(|(product, bodies)| (*product, &*bodies[index]));
            responses::check(bodies).with_context(|| format!("{:?}", request.params))?;
        }
    }
    let name = row.name();
    for (product, median_ms, cpu_ms) in figures {
        table.add(&name, Better::Less, product, Some(median_ms));
        table.add_detail(&name, product, cpu_ms);
    }
    table.set_target(&name, row.target);
    Ok(())
}

pub(super) fn repeat(
    server: &ServerProcess,
    requests: &[Request],
    repetitions: u32,
    cpu_s_min: f64,
) -> anyhow::Result<Round> {
    let clients: Vec<_> =
        requests.iter().take(CONNECTIONS).map(|_| QueryClient::new(&server.url)).collect();
    let (pid, mut times_ms) = (server.pid()?, Vec::new());
    let before_s = process::cpu_seconds(pid)?;
    loop {
        let watch = Stopwatch::start();
        let bodies = send_all(&clients, requests).context(server.product)?;
        times_ms.push(watch.seconds() * 1e3);
        let cpu_s = process::cpu_seconds(pid)? - before_s;
        if times_ms.len() >= repetitions as usize && cpu_s >= cpu_s_min {
            let cpu_ms = cpu_s * 1e3 / times_ms.len() as f64;
            return Ok(Round { median_ms: median(&times_ms), cpu_ms, bodies });
        }
    }
}

/// Sends each request over the next free connection. Returns the bodies in the order of the requests.
fn send_all(clients: &[QueryClient], requests: &[Request]) -> anyhow::Result<Vec<String>> {
    let next = AtomicUsize::new(0);
    let work = |client: &QueryClient| {
        let mut bodies = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(Request { path, params }) = requests.get(index) else { return Ok(bodies) };
            let params: Vec<_> = params.iter().map(|(name, text)| (*name, text.as_str())).collect();
            let (status, body) = client.get(path, &params)?;
            ensure!(status == 200, "{params:?}: {status} {body:.300}");
            bodies.push((index, body));
        }
    };
    let mut bodies = thread::scope(|scope| {
        let others: Vec<_> = clients[1..].iter().map(|it| scope.spawn(|| work(it))).collect();
        let mut bodies = work(&clients[0])?;
        for other in others {
            bodies.extend(join(other)?);
        }
        anyhow::Ok(bodies)
    })?;
    bodies.sort_by_key(|(index, _)| *index);
    Ok(bodies.into_iter().map(|(_, body)| body).collect())
}
