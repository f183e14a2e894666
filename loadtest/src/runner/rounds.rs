//! Times a set of queries as a whole, over several connections. The servers alternate in each round, so that other
//! activity on the machine affects them alike.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::Context;
use testkit::clock::Stopwatch;
use testkit::query::QueryClient;

use super::contender::Contender;
use super::query::{Query, QuerySet};
use super::responses;
use super::table::{Better, Table};
use crate::blast::join;
use crate::report::median;
use crate::server::Product;

/// The kernel reports CPU time in steps of 10 ms.
const ROUND_CPU_S_MIN: f64 = 0.1;

/// The way in which a set is timed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rounds {
    pub(crate) count: u32,
    /// The minimum number of repetitions in a warm round.
    pub(crate) repetitions: u32,
    /// The minimum duration of a warm round.
    pub(crate) duration_s: f64,
    /// The number of queries that are sent at a time.
    pub(crate) connections: usize,
    /// Whether each round is a single run after a restart with an empty page cache.
    pub(crate) is_cold: bool,
}

/// One server's figures in one round.
#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) median_ms: f64,
    pub(crate) cpu_ms: f64,
    pub(crate) repetitions: usize,
    /// The responses of the last repetition.
    pub(crate) bodies: Vec<String>,
}

impl Rounds {
    /// Adds the set's row to `table`, if the servers agree in every round.
    pub(crate) fn measure(
        self,
        set: &QuerySet,
        contenders: &mut [Contender],
        table: &mut Table,
    ) -> anyhow::Result<()> {
        if !self.is_cold {
            for contender in &*contenders {
                self.repeat(contender, &set.queries, 1, 0.0, 0.0)?;
            }
        }
        self.record(set, contenders, table, |contender| {
            if self.is_cold {
                contender.restart_cold()?;
            }
            self.once(contender, &set.queries)
        })
    }

    /// Adds a row for a single run, without a warm-up or a restart.
    pub(crate) fn measure_first(
        self,
        set: &QuerySet,
        contenders: &mut [Contender],
        table: &mut Table,
    ) -> anyhow::Result<()> {
        let single = Self { count: 1, ..self };
        single.record(set, contenders, table, |it| self.repeat(it, &set.queries, 1, 0.0, 0.0))
    }

    fn record(
        self,
        set: &QuerySet,
        contenders: &mut [Contender],
        table: &mut Table,
        run: impl Fn(&mut Contender) -> anyhow::Result<Round>,
    ) -> anyhow::Result<()> {
        let mut figures = Vec::new();
        for _ in 0..self.count {
            let mut responses = Vec::new();
            for contender in &mut *contenders {
                let round = run(contender)?;
                figures.push((contender.product, round.median_ms, round.cpu_ms));
                responses.push((contender.product, round.bodies));
            }
            for (index, query) in set.queries.iter().enumerate() {
                let bodies = responses.iter().map(|(product, bodies)| (*product, &*bodies[index]));
                responses::check(bodies).with_context(|| format!("{:?}", query.params))?;
            }
        }
        for (product, median_ms, cpu_ms) in figures {
            table.add(&set.name, Better::Less, product, Some(median_ms));
            table.add_detail(&set.name, product, cpu_ms);
        }
        table.set_target(&set.name, set.target);
        Ok(())
    }

    /// One server's round. The caller restarts the server before a cold one, and checks the responses.
    pub(crate) fn once(self, contender: &Contender, queries: &[Query]) -> anyhow::Result<Round> {
        if self.is_cold {
            self.repeat(contender, queries, 1, 0.0, 0.0)
        } else {
            self.repeat(contender, queries, self.repetitions, ROUND_CPU_S_MIN, self.duration_s)
        }
    }

    fn repeat(
        self,
        contender: &Contender,
        queries: &[Query],
        repetitions: u32,
        cpu_s_min: f64,
        duration_s_min: f64,
    ) -> anyhow::Result<Round> {
        let deployment = &contender.deployment;
        let connect = |_| deployment.query_clients().swap_remove(0);
        let clients: Vec<_> = (0..self.connections.min(queries.len())).map(connect).collect();
        let mut times_ms = Vec::new();
        let before_s = deployment.cpu_seconds()?;
        let started = Stopwatch::start();
        loop {
            let watch = Stopwatch::start();
            let bodies =
                send_all(contender.product, &clients, queries).context(contender.product)?;
            times_ms.push(watch.seconds() * 1e3);
            let cpu_s = deployment.cpu_seconds()? - before_s;
            let is_long_enough = cpu_s >= cpu_s_min && started.seconds() >= duration_s_min;
            if times_ms.len() >= repetitions as usize && is_long_enough {
                let cpu_ms = cpu_s * 1e3 / times_ms.len() as f64;
                return Ok(Round {
                    median_ms: median(&times_ms),
                    cpu_ms,
                    repetitions: times_ms.len(),
                    bodies,
                });
            }
        }
    }
}

/// Sends each query over the next free connection. Returns the bodies in the order of the queries.
fn send_all(
    product: Product,
    clients: &[QueryClient],
    queries: &[Query],
) -> anyhow::Result<Vec<String>> {
    let next = AtomicUsize::new(0);
    let work = |client: &QueryClient| {
        let mut bodies = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(query) = queries.get(index) else { return anyhow::Ok(bodies) };
            let body =
                query.send(client, product).with_context(|| format!("{:?}", query.params))?;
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
