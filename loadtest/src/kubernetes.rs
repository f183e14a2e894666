//! The rules and dashboards of a Kubernetes cluster beside `VictoriaMetrics`, and native histograms beside Prometheus.
//!
//! ```text
//!  metrics.txt ─► catalog ─┬─► dataset ─► each contender in turn ─► background work ends ─► CPU, disk
//!        topology, values ─┘                                                │
//!  manifests ─► queries ────────────────────────────────────────────────────┴─► totals, or results
//! ```
//!
//! All servers get the same samples and the same requests, and run with their defaults, but without result caches.

pub(crate) mod catalog;
mod dataset;
mod histograms;
pub(crate) mod manifests;
pub(crate) mod queries;
mod results;
mod short_pods;
mod sparse;
mod topology;
pub(crate) mod values;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::value_parser;
use serde::Serialize;
use testkit::clock::now_ms;

use crate::cluster::victoria_metrics;
use crate::report::Report;
use crate::runner::contender::{Contender, Entrant};
use crate::runner::query::QuerySet;
use crate::runner::table::Table;
use crate::runner::totals::{self, Timing};
use crate::runner::{self, Programs, Samples};
use crate::server::Product;
pub(crate) use dataset::put_label;
use dataset::{Batching, Content, Dataset};
use manifests::Manifests;
use queries::Workload;
use short_pods::ShortPods;
use sparse::SparseCluster;

/// Arguments of `kubernetes`.
#[derive(Debug, clap::Args)]
pub struct KubernetesArgs {
    /// A directory with PrometheusRule objects and Grafana dashboards, such as `manifests` of kube-prometheus.
    #[arg(long, value_name = "DIR")]
    manifests: PathBuf,
    #[command(flatten)]
    programs: Programs,
    /// A directory with vmstorage, vminsert and vmselect; without it, three nodes are compared with the single-node version.
    #[arg(long, value_name = "DIR", value_parser = victoria_metrics::programs)]
    victoria_metrics_cluster: Option<PathBuf>,
    /// The binary of Prometheus 3, for native histograms and for comparing results.
    #[arg(long)]
    prometheus: Option<PathBuf>,
    /// The parts to run. By default, the first four, and `results` if there is a Prometheus.
    #[arg(long, value_enum, value_delimiter = ',')]
    parts: Vec<Part>,
    /// Pods of the cluster. Nodes, namespaces and series grow with them.
    #[arg(long, default_value_t = 900, value_parser = value_parser!(u32).range(30..=30_000))]
    pods: u32,
    /// Numbers of pods in `short-pods` and `cluster-short-pods`.
    #[arg(long, value_delimiter = ',', default_value = "30000,100000", value_parser = value_parser!(u32).range(100..=1_000_000))]
    short_pods: Vec<u32>,
    /// Hours of samples.
    #[arg(long, default_value_t = 26, value_parser = value_parser!(u32).range(1..=336))]
    hours: u32,
    /// Hours of samples in `four-days` and `archive-results`.
    #[arg(long, default_value_t = 98, value_parser = value_parser!(u32).range(1..=336))]
    archive_hours: u32,
    /// Number of native histograms.
    #[arg(long, default_value_t = 2_000, value_parser = value_parser!(u32).range(1..=1_000_000))]
    histograms: u32,
    /// How often each query is measured on each server, after one run that is not. The median counts.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    repetitions: u32,
    /// Minute of the UTC day at which the samples end, as in `ranges`.
    #[arg(long, default_value_t = runner::END_MINUTE, value_parser = value_parser!(u32).range(..1440))]
    end_minute: u32,
    /// Keep the data of single servers in this directory, and reuse what is already loaded there, with the costs of that load.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Write each query with its times and result sizes to this file.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// After each part, leave its servers running until Enter is pressed, for profiling.
    #[arg(long)]
    wait: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Part {
    /// Rules, panels of 1 h and 24 h, label values, CPU per sample, memory and disk.
    OneNode,
    /// Rules, and panels of 1 h and 24 h.
    ThreeNodes,
    /// Panels of 96 h and disk, on one node with its local archive.
    FourDays,
    /// CPU per sample, and panels of 1 h and 6 h, whose results are also compared with Prometheus'.
    Histograms,
    /// Compare the results of `one-node`'s rules and panels with Prometheus'.
    Results,
    /// The same for `three-nodes`.
    ClusterResults,
    /// The same for `four-days`.
    ArchiveResults,
    /// CPU and memory of three queries over pods with three samples each, beside Prometheus.
    ShortPods,
    /// The same on three nodes.
    ClusterShortPods,
    /// The panels that fail over a day, with a sample every five minutes.
    SparseDay,
    /// The panels that fail over 30 days, with a sample every hour.
    SparseMonth,
}

/// The state of one run.
#[derive(Debug)]
struct Run<'a> {
    args: &'a KubernetesArgs,
    manifests: Manifests,
    folder: &'a Path,
    report: Report,
    timings: BTreeMap<Part, Vec<Timing>>,
    /// Queries that Varve has failed, or answered differently from Prometheus.
    failures: usize,
}

/// The samples of one part.
#[derive(Debug)]
struct PartSamples {
    dataset: Dataset,
    /// Whether `one-node` has the same data set. It may reuse the load, which therefore has to be batched as it is there.
    is_of_one_node: bool,
}

impl Part {
    const fn is_timed(self) -> bool {
        !matches!(self, Self::Results | Self::ClusterResults | Self::ArchiveResults)
    }

    const fn is_beside_prometheus(self) -> bool {
        !matches!(self, Self::OneNode | Self::ThreeNodes | Self::FourDays)
    }

    const fn nodes(self) -> usize {
        if matches!(self, Self::ThreeNodes | Self::ClusterResults | Self::ClusterShortPods) {
            3
        } else {
            1
        }
    }

    const fn title(self) -> &'static str {
        match self {
            Self::OneNode | Self::Results | Self::ShortPods | Self::SparseDay => "One node",
            Self::ThreeNodes | Self::ClusterResults | Self::ClusterShortPods => "Three nodes",
            Self::FourDays | Self::ArchiveResults | Self::SparseMonth => "One node with an archive",
            Self::Histograms => "Native histograms",
        }
    }
}

impl KubernetesArgs {
    /// Measures, and prints a table for each part.
    ///
    /// # Errors
    /// A server does not start or rejects samples, or Varve fails a query or differs from Prometheus. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let mut programs = self.programs.checked()?;
        programs.extend(self.prometheus.clone().map(|path| (Product::Prometheus, path)));
        let mut parts = self.parts.clone();
        if parts.is_empty() {
            parts = vec![Part::OneNode, Part::ThreeNodes, Part::FourDays, Part::Histograms];
            parts.extend(self.prometheus.as_ref().map(|_| Part::Results));
        }
        let can_run = self.prometheus.is_some() || parts.iter().all(|part| part.is_timed());
        ensure!(can_run, "comparing results needs --prometheus");
        let manifests = Manifests::read(&self.manifests)?;
        runner::print_versions(&programs, out)?;
        let temporary = tempfile::Builder::new().prefix("varve-kubernetes-").tempdir()?;
        let folder = self.keep.as_deref().unwrap_or(temporary.path());
        let report = Report::default();
        let timings = BTreeMap::new();
        let mut run = Run { args: self, manifests, folder, report, timings, failures: 0 };
        parts.into_iter().try_for_each(|part| run.part(part, out))?;
        ensure!(
            run.failures == 0,
            "{} queries have failed or differ from Prometheus",
            run.failures
        );
        Ok(())
    }

    /// Varve is first, so that the wait for its next checkpoint passes while the others are loaded.
    fn entrants(&self, part: Part) -> Vec<Entrant<'_>> {
        let nodes = part.nodes();
        let cluster = self.victoria_metrics_cluster.as_deref().filter(|_| nodes > 1);
        let peer = match cluster {
            _ if part.is_beside_prometheus() => {
                (Product::Prometheus, self.prometheus.as_deref(), 1)
            }
            Some(_) => (Product::VictoriaMetrics, cluster, nodes),
            None => (Product::VictoriaMetrics, self.programs.victoria_metrics.as_deref(), 1),
        };
        let before =
            (Product::Before, self.programs.before.as_deref().filter(|_| part.is_timed()), nodes);
        [(Product::Varve, Some(Path::new(&self.programs.varve)), nodes), before, peer]
            .into_iter()
            .filter_map(|(product, program, nodes)| {
                Some(Entrant { product, program: program?, nodes, flags: flags(product) })
            })
            .collect()
    }
}

const fn flags(product: Product) -> &'static [&'static str] {
    match product {
        // Versions before 3.9 need this flag, and later ones ignore it.
        Product::Prometheus => &["--enable-feature=native-histograms"],
        Product::VictoriaMetrics => &["-search.disableCache"],
        Product::Before | Product::Varve => &["--query.cache-bytes-max=0"],
    }
}

impl Samples for PartSamples {
    fn range_ms(&self) -> Range<i64> {
        self.dataset.start_ms()..self.dataset.end_ms
    }

    fn send(&self, entrant: Entrant<'_>, urls: &[String]) -> anyhow::Result<()> {
        let is_steady =
            self.is_of_one_node && entrant.nodes == 1 && entrant.product != Product::Prometheus;
        self.dataset.send(urls, if is_steady { Batching::Steady } else { Batching::Bulk })
    }
}

impl Run<'_> {
    fn part(&mut self, part: Part, out: &mut impl Write) -> anyhow::Result<()> {
        match part {
            Part::ShortPods | Part::ClusterShortPods => self.short_pods(part, out),
            Part::SparseDay => self.sparse(part, 24, 300, out),
            Part::SparseMonth => self.sparse(part, 720, 3_600, out),
            _ => self.workload(part, out),
        }
    }

    fn short_pods(&mut self, part: Part, out: &mut impl Write) -> anyhow::Result<()> {
        for &pods in &self.args.short_pods {
            let folder = self.folder.join(format!("{pods}-short-pods"));
            let end_ms = runner::end_ms(now_ms(), self.args.end_minute);
            let samples = runner::kept_or(&folder, ShortPods { pods, end_ms })?;
            let mut contenders =
                runner::load(self.args.entrants(part), &folder, &samples, &self.report)?;
            writeln!(out, "\n**{}**: {pods} short-lived pods.\n", part.title())?;
            self.failures += samples.measure(&mut contenders, self.args.repetitions, out)?;
            self.stop(contenders)?;
        }
        Ok(())
    }

    fn sparse(
        &mut self,
        part: Part,
        hours: u32,
        interval_s: u32,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let pods = self.args.pods;
        let folder = self.folder.join(format!("{pods}-pods-{hours}h-sparse"));
        // Only at this minute are hourly samples within the lookback of hourly steps.
        let end_ms = runner::end_ms(now_ms(), runner::END_MINUTE);
        let dataset = Dataset { content: Content::Cluster { pods }, hours, end_ms };
        let dataset = runner::kept_or(&folder, dataset)?;
        let cluster = SparseCluster { dataset, interval_s, manifests: &self.manifests };
        writeln!(out, "\n**{}**: {pods} pods at {interval_s} s for {hours} h.\n", part.title())?;
        let mut failed = Vec::new();
        for entrant in self.args.entrants(part) {
            let product = entrant.product;
            if product.is_peer() && failed.is_empty() {
                continue;
            }
            let entrant = Entrant { flags: sparse::flags(product), ..entrant };
            let contenders = runner::load([entrant], &folder, &cluster, &self.report)?;
            let server = &contenders[0];
            let queries =
                if product.is_peer() { failed.clone() } else { cluster.panels(server, out)? };
            let own = sparse::failures(queries, server, out)?;
            if product == Product::Varve {
                self.failures += own.len();
                failed = own;
            } else if product.is_peer() {
                self.failures -= own.len();
            }
            self.stop(contenders)?;
        }
        Ok(())
    }

    fn workload(&mut self, part: Part, out: &mut impl Write) -> anyhow::Result<()> {
        let (dataset, folder) = self.dataset(part)?;
        let samples = PartSamples { dataset, is_of_one_node: dataset.hours == self.args.hours };
        let contenders = runner::load(self.args.entrants(part), &folder, &samples, &self.report)?;
        writeln!(out, "\n**{}**: {dataset}.", part.title())?;
        let peer = contenders.iter().find(|contender| contender.product.is_peer());
        if part.nodes() > 1 && peer.is_some_and(|peer| peer.deployment.storage_urls().len() == 1) {
            writeln!(out, "The peer is a single server.")?;
        }
        let sets = self.query_sets(part, &dataset, &contenders[0], out)?;
        if part.is_timed() {
            self.measure(part, &dataset, &sets, &contenders, out)?;
        }
        if let Some(prometheus) = peer.filter(|peer| peer.product == Product::Prometheus) {
            self.report.tell("comparing results")?;
            self.failures += results::compare(&sets, &contenders[0], prometheus, out)?;
        }
        self.stop(contenders)
    }

    fn stop(&self, contenders: Vec<Contender>) -> anyhow::Result<()> {
        if self.args.wait {
            self.report.tell("press Enter to stop the servers")?;
            std::io::stdin().read_line(&mut String::new())?;
        }
        contenders.into_iter().try_for_each(Contender::stop)
    }

    /// The part's samples, and the folder of the servers that have them.
    fn dataset(&self, part: Part) -> anyhow::Result<(Dataset, PathBuf)> {
        let KubernetesArgs { pods, histograms, .. } = *self.args;
        let (content, hours) = match part {
            Part::Histograms => (Content::Histograms { series: histograms }, 7),
            Part::FourDays | Part::ArchiveResults => {
                (Content::Cluster { pods }, self.args.archive_hours)
            }
            _ => (Content::Cluster { pods }, self.args.hours),
        };
        let folder = self.folder.join(match content {
            Content::Cluster { pods } => format!("{pods}-pods-{hours}h"),
            Content::Histograms { series } => format!("{series}-histograms"),
        });
        let end_ms = runner::end_ms(now_ms(), self.args.end_minute);
        Ok((runner::kept_or(&folder, Dataset { content, hours, end_ms })?, folder))
    }

    fn query_sets(
        &self,
        part: Part,
        dataset: &Dataset,
        varve: &Contender,
        out: &mut impl Write,
    ) -> anyhow::Result<Vec<QuerySet>> {
        if part == Part::Histograms {
            return Ok(histograms::panels(dataset.end_ms));
        }
        let list =
            |selector: &str, label: &str| varve.current_values(selector, label, dataset.end_ms);
        let workload = Workload::new(&self.manifests, dataset.end_ms, list)?;
        if !workload.skipped.is_empty() {
            writeln!(
                out,
                "Skipped, since a variable has no values: {}.",
                workload.skipped.join(", ")
            )?;
        }
        let mut sets = match part {
            Part::FourDays => vec![workload.panels(96)],
            Part::ArchiveResults => vec![workload.rules(), workload.panels(96)],
            _ => vec![workload.rules(), workload.panels(1), workload.panels(24)],
        };
        sets.extend((part == Part::OneNode).then(|| workload.label_values()));
        Ok(sets)
    }

    fn measure(
        &mut self,
        part: Part,
        dataset: &Dataset,
        sets: &[QuerySet],
        contenders: &[Contender],
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let mut table = Table::default();
        let mut timings = Vec::new();
        for set in sets {
            self.report.tell(&format!("measuring {}", set.name))?;
            timings.extend(totals::measure(set, contenders, self.args.repetitions, &mut table)?);
        }
        for contender in contenders {
            if matches!(part, Part::OneNode | Part::Histograms) {
                let samples = dataset.active_series()? as f64 * f64::from(dataset.ticks());
                contender.add_cpu(samples, Some(0.33), &mut table);
                contender.add_load_memory(None, &mut table);
                contender.add_memory((part == Part::OneNode).then_some(0.8), &mut table)?;
            }
            match part {
                Part::OneNode => contender.add_disk(Some(0.9), &mut table)?,
                Part::FourDays => contender.add_disk(Some(1.2), &mut table)?,
                _ => {}
            }
        }
        writeln!(out, "Server CPU is in parentheses.\n")?;
        table.print(out)?;
        totals::print_findings(&timings, out)?;
        self.failures += timings.iter().filter(|timing| timing.has_varve_failed()).count();
        self.timings.insert(part, timings);
        if let Some(path) = &self.args.json {
            let json = serde_json::to_vec(&self.timings)?;
            fs::write(path, json).with_context(|| format!("write {}", path.display()))?;
        }
        Ok(())
    }
}
