//! An HA pair and a third server with sidecars, and their bucket of 50 days, which `thanos compact` has downsampled.

use std::fs;

use anyhow::ensure;
use model::Tier;
use serde_json::{Value, json};
use testkit::query::{LabelMap, QueryClient};
use testkit::wait::await_true;
use tsdb::BlockMeta;

use super::answers::{Graph, GraphAnswer};
use super::components::{Component, write_block};
use super::history::{DAY_MS, HOUR_MS, History, MINUTE_MS, SCRAPERS};
use super::outages::{Expectation, Outage, Readers};
use super::{Findings, Setup, TIMEOUT, addresses, store_source};
use crate::server::ServerProcess;

/// The days at which blocks start and end, before the end of the bucket. Each block is long enough to be downsampled to 1h,
/// and no two fit into one, so the layout does not depend on the date.
pub(super) const BLOCK_EDGES: [i64; 5] = [50, 38, 25, 11, 0];
/// The finest resolution that retention leaves of each block.
const FINEST: [Tier; 4] = [Tier::OneHour, Tier::OneHour, Tier::FiveMinutes, Tier::Raw];

/// `$range` stands for the step.
const QUERIES: [&str; 10] = [
    "increase(requests_total[$range])",
    "rate(crashing_total[$range])",
    "max_over_time(spiky[$range])",
    "avg_over_time(spiky[$range])",
    "delta(free_bytes[$range])",
    "count_over_time(alive[$range])",
    "histogram_count(rate(latency[$range]))",
    "histogram_quantile(0.9, rate(latency[$range]))",
    "sum(alive)",
    "min_over_time(spiky{cluster='eu'}[$range])",
];

/// Routes, and the key of their entries.
const LISTS: [(&str, &str); 3] = [
    ("/api/v1/rules", "groups"),
    ("/api/v1/alerts", "alerts"),
    ("/api/v1/targets", "activeTargets"),
];

/// The running servers.
#[derive(Debug)]
pub(super) struct ThanosFleet {
    /// A Prometheus with all raw samples.
    raw: QueryClient,
    /// Thanos Query over the sidecars and `gateways`.
    query: Component,
    /// The results of these two.
    pub(super) expectations: Vec<Expectation>,
    sidecars: Vec<Component>,
    /// Each has the whole bucket.
    gateways: Vec<Component>,
    /// A regular expression for the IDs of the raw blocks.
    raw_blocks: String,
    _servers: Vec<ServerProcess>,
}

impl ThanosFleet {
    pub(super) fn start(setup: &Setup<'_>) -> anyhow::Result<Self> {
        let (history, thanos) = (setup.history, &setup.thanos);
        let raw_blocks = fill_bucket(setup)?;
        let all = history.day(BLOCK_EDGES[0])..history.end_ms;
        write_block(&setup.directory.join("raw/data"), all.clone(), history.complete(all))?;
        let mut servers = vec![setup.prometheus("raw", &json!({}))?];
        let raw = QueryClient::new(&servers[0].url);
        let target = servers[0].url.trim_start_matches("http://").to_owned();
        let group = json!({"name": "fleet", "rules": [{"alert": "Always", "expr": "vector(1)"}]});
        let (rules, mut sidecars) = (setup.rule_file("fleet", &group)?, Vec::new());
        for scraper in SCRAPERS {
            let suffix = format!("{}-{}", scraper.cluster, scraper.replica);
            let (name, recent) = (format!("prometheus-{suffix}"), history.day(1)..history.end_ms);
            let data = setup.directory.join(&name).join("data");
            write_block(&data, recent.clone(), history.scraped(scraper, recent))?;
            let labels = json!({"cluster": scraper.cluster, "replica": scraper.replica});
            let config = json!({
                "global": {"evaluation_interval": "1s", "external_labels": labels},
                "rule_files": [rules],
                "scrape_configs": [{"job_name": "raw", "static_configs": [{"targets": [target]}]}],
            });
            let server = setup.prometheus(&name, &config)?;
            sidecars.push(thanos.sidecar(&format!("sidecar-{suffix}"), &server.url)?);
            servers.push(server);
        }
        let gateways = vec![thanos.gateway("gateway-0", &[])?, thanos.gateway("gateway-1", &[])?];
        let query = thanos.query("query", &addresses(sidecars.iter().chain(&gateways)))?;
        let expectations = expectations(history, &query.client, &raw)?;
        Ok(Self { raw, query, expectations, sidecars, gateways, raw_blocks, _servers: servers })
    }

    /// The gateways are declared as alternatives.
    pub(super) fn check_replicas(
        &mut self,
        setup: &Setup<'_>,
        findings: &mut Findings,
    ) -> anyhow::Result<()> {
        let mut bucket = store_source("bucket", &self.gateways);
        bucket["replication_factor"] = json!(2);
        let sources = [store_source("sidecars", &self.sidecars), bucket];
        let node = setup.varve("varve-stores", &json!({"query": {"sources": sources}}), &[])?;
        let source = json!({
            "name": "thanos", "type": "query_api", "urls": [self.query.url], "match": "{site=\"\"}",
        });
        let config = json!({"query": {"labels": {"site": "central"}, "sources": [source]}});
        let other = setup.varve("varve-query-api", &config, &[])?;
        let (varve, through_query) = (QueryClient::new(&node.url), QueryClient::new(&other.url));

        self.check_exact_values(setup.history, &varve, findings)?;
        findings.add("storeMatch[]".to_owned(), self.check_store_match(setup.history, &varve));
        for (path, list) in LISTS {
            findings.add(format!("{path}?sources=all"), self.check_list(&varve, path, list));
        }
        let sidecars = self.sidecars.iter_mut().zip(SCRAPERS).map(|(store, scraper)| Outage {
            store,
            clusters: if scraper.cluster == "us" { &["us"] } else { &[] },
            times: setup.history.day(1)..=i64::MAX,
        });
        let gateways = self.gateways.iter_mut().map(|store| Outage {
            store,
            clusters: &[],
            times: 0..=setup.history.bucket_end_ms,
        });
        let readers = Readers {
            thanos: &self.query.client,
            varve: &varve,
            through_query: Some(&through_query),
        };
        readers.check(&self.expectations, sidecars.chain(gateways).collect(), findings)
    }

    /// One gateway has the raw blocks, and another one their downsampled copies. All stores are in one source.
    pub(super) fn check_shards(
        &self,
        setup: &Setup<'_>,
        findings: &mut Findings,
    ) -> anyhow::Result<()> {
        let shard = |name: &str, action: &str| {
            let rule = json!({"action": action, "source_labels": ["__block_id"], "regex": self.raw_blocks});
            setup.thanos.gateway(name, &[format!("--selector.relabel-config=[{rule}]").as_str()])
        };
        let mut shards = [shard("shard-raw", "keep")?, shard("shard-downsampled", "drop")?];
        let query =
            setup.thanos.query("query-shards", &addresses(self.sidecars.iter().chain(&shards)))?;
        let source = store_source("thanos", self.sidecars.iter().chain(&shards));
        let config = json!({"query": {"labels": {"cluster": "central"}, "sources": [source]}});
        let node = setup.varve("varve-shards", &config, &[])?;
        let varve = QueryClient::new(&node.url);

        let outages =
            shards.iter_mut().zip([BLOCK_EDGES[3], BLOCK_EDGES[0]]).map(|(store, days)| Outage {
                store,
                clusters: &["eu", "us"],
                times: setup.history.day(days)..=setup.history.bucket_end_ms,
            });
        let readers = Readers { thanos: &query.client, varve: &varve, through_query: None };
        readers.check(&self.expectations, outages.collect(), findings)?;

        // A gateway's compatibility label set must not count as series of any cluster.
        let (_, plan) = varve.get("/api/v1/query_explain", &[("query", "sum(alive)")])?;
        let is_separate =
            plan.contains("samples of source thanos") && !plan.contains("no label separates");
        findings.expect("local series are aggregated in their partitions", is_separate, &plan);
        shards[0].kill();
        let local = Graph::at("alive{cluster='central'}", setup.history.day(1)).ask(&varve, &[]);
        let local = local.and_then(GraphAnswer::without_warnings);
        findings.add("a local query while a gateway is down".to_owned(), local.map(drop));
        Ok(())
    }

    /// The bucket has these values, although Thanos Query does not return all of them.
    pub(super) fn check_exact_values(
        &self,
        history: History,
        varve: &QueryClient,
        findings: &mut Findings,
    ) -> anyhow::Result<()> {
        let (outage, restart) = (history.outage_day(), history.restart_day());
        for (query, time_ms) in [
            ("max_over_time(peak[1d])", outage + DAY_MS),
            ("count_over_time(alive[4h])", outage + 4 * HOUR_MS),
            ("increase(requests_total[4h])", outage + 4 * HOUR_MS),
            ("delta(free_bytes[2h])", restart),
            ("deriv(free_bytes[4h])", restart),
            ("deriv(free_bytes[1h])", restart),
            ("increase(crashing_total[50d])", history.bucket_end_ms),
            ("histogram_count(increase(latency[50d]))", history.bucket_end_ms),
        ] {
            let graph = Graph::at(query, time_ms);
            let expected = graph.ask(&self.raw, &[])?;
            let checked = graph.ask(varve, &[]).and_then(|it| it.check_equals(&expected));
            findings.add(format!("compared with raw samples, {graph}"), checked);
        }
        Ok(())
    }

    fn check_store_match(&self, history: History, varve: &QueryClient) -> anyhow::Result<()> {
        let selector = format!("{{__address__={:?}}}", self.sidecars[2].grpc_address);
        let params = [("storeMatch[]", selector.as_str())];
        let graph = Graph::at("alive", history.end_ms);
        let expected = graph.ask(&self.query.client, &params)?;
        ensure!(expected.points.len() == 1, "Thanos Query returns {expected:?}");
        graph.ask(varve, &params)?.without_warnings()?.check_equals(&expected)
    }

    /// Each cluster has one rule, alert and target, whatever its number of replicas.
    fn check_list(&self, varve: &QueryClient, path: &str, list: &str) -> anyhow::Result<()> {
        let labels = |client: &QueryClient, params: &[(&str, &str)]| {
            let data: Value = client.data(path, params)?;
            let entries = data[list].as_array().into_iter().flatten();
            let entries = entries
                .flat_map(|it| it["rules"].as_array().cloned().unwrap_or_else(|| vec![it.clone()]));
            let labels = entries.map(|it| serde_json::from_value::<LabelMap>(it["labels"].clone()));
            let mut labels = labels.collect::<Result<Vec<_>, _>>()?;
            labels.sort();
            anyhow::Ok(labels)
        };
        let thanos = || labels(&self.query.client, &[]);
        await_true(TIMEOUT, || thanos().is_ok_and(|it| it.len() == 2));
        let (expected, found) = (thanos()?, labels(varve, &[("sources", "all")])?);
        // Thanos Query omits the external labels of alerts.
        let add_cluster = |(mut labels, cluster): (LabelMap, &str)| {
            labels.entry("cluster".to_owned()).or_insert_with(|| cluster.to_owned());
            labels
        };
        let expected: Vec<_> = expected.into_iter().zip(["eu", "us"]).map(add_cluster).collect();
        ensure!(found.len() == 2 && found == expected, "{found:?} instead of {expected:?}");
        Ok(())
    }
}

/// Returns a regular expression for the IDs of the raw blocks that remain.
fn fill_bucket(setup: &Setup<'_>) -> anyhow::Result<String> {
    let history = setup.history;
    for scraper in SCRAPERS {
        let labels = [("cluster", scraper.cluster), ("replica", scraper.replica)];
        for edges in BLOCK_EDGES.windows(2) {
            let range = history.day(edges[0])..history.day(edges[1]);
            setup.thanos.write_block(&labels, range.clone(), history.scraped(scraper, range))?;
        }
    }
    setup.thanos.compact(10, 24)?;
    let mut blocks = Vec::new();
    for entry in fs::read_dir(setup.thanos.bucket())? {
        let path = entry?.path().join(BlockMeta::FILE);
        if path.exists() {
            blocks.push(BlockMeta::parse(&fs::read(path)?)?);
        }
    }
    for (days, expected) in BLOCK_EDGES.into_iter().zip(FINEST) {
        let tiers =
            blocks.iter().filter(|it| it.min_time == history.day(days)).map(BlockMeta::tier);
        let finest = tiers.min();
        ensure!(
            finest == Some(expected),
            "thanos compact left {finest:?} of the block from day -{days}"
        );
    }
    let raw = blocks.iter().filter(|it| it.tier() == Tier::Raw).map(|it| it.ulid.to_string());
    Ok(raw.collect::<Vec<_>>().join("|"))
}

/// Each query over the sidecars' time, over each resolution, and over everything.
fn expectations(
    history: History,
    thanos: &QueryClient,
    raw: &QueryClient,
) -> anyhow::Result<Vec<Expectation>> {
    let mut graphs = vec![
        (Graph::at("increase(requests_total[30d])", history.bucket_end_ms), false),
        (Graph::at("changes(start_time[1d])", history.restart_day() + DAY_MS), false),
    ];
    for (start_ms, end_ms, step_ms, resolution, is_repeated) in [
        (history.end_ms - 6 * HOUR_MS, history.end_ms, 10 * MINUTE_MS, "0s", true),
        (history.day(10), history.day(2), HOUR_MS, "0s", false),
        (history.day(24), history.day(12), 6 * HOUR_MS, "5m", false),
        (history.day(48), history.day(26), DAY_MS, "1h", false),
        (history.day(49), history.end_ms, DAY_MS, "1h", true),
    ] {
        for query in QUERIES {
            let query = query.replace("$range", &format!("{}m", step_ms / MINUTE_MS));
            graphs.push((Graph { query, start_ms, end_ms, step_ms, resolution }, is_repeated));
        }
    }
    graphs
        .into_iter()
        .map(|(graph, is_repeated)| Expectation::new(graph, is_repeated, thanos, raw))
        .collect()
}
