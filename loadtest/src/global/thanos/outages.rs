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

/// How Varve's warnings begin for the source of type `query_api`.
const QUERY_SOURCE: &str = "source \"thanos\": ";

/// How far a rate of downsampled histograms may be from the raw data through `query_api`, which warns about it. That is three
/// windows of a day. A false reset adds many more.
const ESTIMATE_TOLERANCE: f64 = 0.125;

/// A graph, with its results while all stores are up.
#[derive(Debug)]
pub(super) struct Expectation {
    pub(super) graph: Graph,
    thanos: GraphAnswer,
    pub(super) raw: GraphAnswer,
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

    /// Checks an answer through `query_api`, while the store `stopped` is down.
    ///
    /// Thanos Query reports a store that it cannot connect to as a warning, even with `partial_response=false`: its proxy fails
    /// only for `PartialResponseDisabled`, which its querier never sets. Such an answer is incomplete, and says so.
    fn check_through_query(
        &self,
        mut answer: GraphAnswer,
        stopped: Option<&Component>,
    ) -> anyhow::Result<()> {
        let reads_histograms =
            self.graph.query.contains("latency") && self.graph.resolution != "0s";
        let mut take = |text: &str| {
            let matches = |it: &mut String| it.starts_with(QUERY_SOURCE) && it.contains(text);
            answer.warnings.extract_if(.., matches).count() > 0
        };
        let is_estimated = reads_histograms && take("use type: thanos_store");
        if stopped.is_some_and(|store| take(&store.grpc_address)) {
            return answer.without_warnings().map(drop);
        }
        if is_estimated && self.graph.is_histogram_rate() {
            answer = answer.rounded_to(&self.raw, |_| ESTIMATE_TOLERANCE);
        }
        self.check_complete(Ok(answer))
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
                let answer = it.graph.ask(client, &[]);
                let checked = answer.and_then(|answer| it.check_through_query(answer, None));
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

        let is_unavailable = |error: &anyhow::Error| error.to_string().starts_with("503");
        let checked = match it.graph.ask(self.varve, &[]) {
            Err(error) if is_affected && is_unavailable(&error) => Ok(()),
            answer => it.check_complete(answer),
        };
        findings.add(what("thanos_store"), checked);

        // Thanos Query is a single source, and does not know which of its stores replace each other.
        let Some(client) = self.through_query else { return };
        let checked = match it.graph.ask(client, &[]) {
            Err(error) if is_unavailable(&error) => Ok(()),
            answer => answer.and_then(|found| it.check_through_query(found, Some(&*outage.store))),
        };
        findings.add(what("query_api"), checked);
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
        // Thanos Query reconnects after a backoff. Only a graph of all clusters and times needs every store.
        let graphs =
            expectations.iter().map(|it| &it.graph).filter(|it| !it.query.contains("cluster="));
        // Histograms cause a warning through `query_api`.
        let floats = graphs.filter(|it| !it.query.contains("latency"));
        let longest = floats.max_by_key(|it| it.end_ms - it.start_ms);
        let graph = longest.context("no graph of all clusters is repeated")?;
        let attempt = || {
            graph.ask_thanos(self.thanos)?.without_warnings()?;
            for client in [self.varve].into_iter().chain(self.through_query) {
                graph.ask(client, &[])?.without_warnings()?;
            }
            anyhow::Ok(())
        };
        await_true(TIMEOUT, || attempt().is_ok());
        attempt()
    }
}
