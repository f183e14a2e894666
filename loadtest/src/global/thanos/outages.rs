//! Compares Varve with Thanos Query over the same stores: with all of them up, and with each stopped in turn.
//!
//! An answer without a warning is compared with the one that Thanos gave while all stores were up. So it cannot be
//! incomplete without saying so.

use std::ops::RangeInclusive;

use anyhow::{Context, ensure};
use testkit::query::QueryClient;
use testkit::wait::await_true;

use super::answers::{Graph, GraphAnswer};
use super::components::Component;
use super::{Findings, TIMEOUT};

/// A graph, with its results while all stores are up.
#[derive(Debug)]
pub(super) struct Expectation {
    pub(super) graph: Graph,
    thanos: GraphAnswer,
    raw: GraphAnswer,
    /// Whether it is repeated while a store is down.
    is_repeated: bool,
}

/// A store to stop, and which queries may then be incomplete.
#[derive(Debug)]
pub(super) struct Outage<'a> {
    pub(super) store: &'a mut Component,
    /// The clusters for which no other store replaces it.
    pub(super) clusters: &'a [&'a str],
    /// The times that it has.
    pub(super) times: RangeInclusive<i64>,
}

/// The readers of one set of stores.
#[derive(Debug)]
pub(super) struct Readers<'a> {
    pub(super) thanos: &'a QueryClient,
    /// Varve with sources of type `thanos_store`.
    pub(super) varve: &'a QueryClient,
    /// Varve with that Thanos Query as a source of type `query_api`.
    pub(super) through_query: Option<&'a QueryClient>,
}

impl Expectation {
    pub(super) fn new(
        graph: Graph,
        is_repeated: bool,
        thanos: &QueryClient,
        raw: &QueryClient,
    ) -> anyhow::Result<Self> {
        let answer = graph.ask_thanos(thanos).and_then(GraphAnswer::without_warnings);
        let thanos = answer.with_context(|| graph.to_string())?;
        let raw = graph.ask(raw, &[]).with_context(|| format!("raw samples of {graph}"))?;
        ensure!(!thanos.points.is_empty() && !raw.points.is_empty(), "{graph} is empty");
        Ok(Self { graph, thanos, raw, is_repeated })
    }

    pub(super) fn check_complete(&self, answer: anyhow::Result<GraphAnswer>) -> anyhow::Result<()> {
        answer?.without_warnings()?.check_matches(&self.thanos, &self.raw)
    }
}

impl Outage<'_> {
    fn affects(&self, graph: &Graph) -> bool {
        let is_selected = |name: &&str| {
            !graph.query.contains("cluster=") || graph.query.contains(&format!("cluster='{name}'"))
        };
        // Repeated graphs have no range that is longer than their step.
        self.clusters.iter().any(is_selected)
            && graph.start_ms - graph.step_ms <= *self.times.end()
            && graph.end_ms >= *self.times.start()
    }
}

impl Readers<'_> {
    pub(super) fn check(
        &self,
        expectations: &[Expectation],
        outages: Vec<Outage<'_>>,
        findings: &mut Findings,
    ) -> anyhow::Result<()> {
        for it in expectations {
            let checked = it.check_complete(it.graph.ask(self.varve, &[]));
            findings.add(format!("thanos_store, {}", it.graph), checked);
            if let Some(client) = self.through_query {
                let checked = it.check_complete(it.graph.ask(client, &[]));
                findings.add(format!("query_api, {}", it.graph), checked);
            }
        }
        let repeated: Vec<_> = expectations.iter().filter(|it| it.is_repeated).collect();
        for outage in outages {
            outage.store.kill();
            for it in &repeated {
                self.check_during(&outage, it, findings);
            }
            outage.store.start()?;
            self.await_recovery(&repeated)
                .with_context(|| format!("{} is back", outage.store.name))?;
        }
        Ok(())
    }

    fn check_during(&self, outage: &Outage<'_>, it: &Expectation, findings: &mut Findings) {
        let what = |kind: &str| format!("{} is down, {kind}, {}", outage.store.name, it.graph);
        let is_affected = outage.affects(&it.graph);
        let checked = match it.graph.ask(self.varve, &[("partial_response", "true")]) {
            Ok(partial) if is_affected && !partial.warnings.is_empty() => {
                self.check_partial(&partial, outage.store, it)
            }
            answer => it.check_complete(answer),
        };
        findings.add(what("partial_response=true"), checked);

        // Thanos Query is a single source, and does not know which of its stores replace each other.
        let clients = [("thanos_store", self.varve, is_affected)].into_iter();
        for (kind, client, may_fail) in
            clients.chain(self.through_query.map(|it| ("query_api", it, true)))
        {
            let checked = match it.graph.ask(client, &[]) {
                Err(error) if may_fail && error.to_string().starts_with("503") => Ok(()),
                answer => it.check_complete(answer),
            };
            findings.add(what(kind), checked);
        }
    }

    fn check_partial(
        &self,
        partial: &GraphAnswer,
        store: &Component,
        it: &Expectation,
    ) -> anyhow::Result<()> {
        let is_named = partial.warnings.iter().all(|text| text.contains(&store.grpc_address));
        ensure!(is_named, "a warning does not name {}: {:?}", store.grpc_address, partial.warnings);
        partial.check_matches(&it.graph.ask_thanos(self.thanos)?, &it.raw)
    }

    fn await_recovery(&self, expectations: &[&Expectation]) -> anyhow::Result<()> {
        let longest =
            expectations.iter().map(|it| &it.graph).max_by_key(|it| it.end_ms - it.start_ms);
        let graph = longest.context("no graph is repeated")?;
        let attempt = || {
            graph.ask_thanos(self.thanos)?.without_warnings()?;
            for client in [self.varve].into_iter().chain(self.through_query) {
                graph.ask(client, &[])?;
            }
            anyhow::Ok(())
        };
        await_true(TIMEOUT, || attempt().is_ok());
        attempt()
    }
}
