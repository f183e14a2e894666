//! Load and proof: sends identity-carrying samples and checks that none was lost, doubled or changed.
//!
//! ```text
//!  fleet ── labels ──┐
//!  identity ─ (s,q) ─┼─▶ template ─▶ blast ═══ remote write ═══▶ server
//!                    │   (patched)     │ ledger                    │
//!                    └─────────────────┴────▶ verify ◀══ queries ══┘
//!  kill: a blast at a server that is killed again and again, then verify
//!  chaos: the same with a cluster, whose nodes and links suffer whatever a seed draws
//!  archive: the same while samples leave for the archive, whose store is killed, too
//!  procedures: random sequences of the manual's procedures under a steady sender, checked against a model; lost zones; growth to 12 nodes
//!  qualification: a cluster with an archive, rules and dashboards, through an upgrade and a rollback, or through a soak
//!  year: what Grafana asks for, of a cluster with a year in its archive, and of a Prometheus
//!  old_graphs: the shipped dashboards over two years, from a node that has downsampled them and from a Prometheus
//!  alert_campaign: the same alerts from Varve and from Prometheus with Alertmanager, through outages and limits
//!  sick: writes, queries and pages of a cluster with a half-broken node or link, or under overload
//!  memory: nodes in memory cgroups through an explosion of series, its diagnosis, its removal and its merge
//!  alerts: what rules, alerts and notifications cost, and how long people wait for them
//!  scrape: the same targets for a node and a Prometheus, and then for three nodes that share them
//!  cluster: how costs grow with the number of nodes; the maximum rate of three, their restart, and the move of a partition
//!  growth: how costs grow with series, churn and partitions
//!  large: one node with millions of series, rules and churn, beside VictoriaMetrics
//!  peers: the same load, targets and queries for Varve, Prometheus and VictoriaMetrics in one run
//!  runner: loads a data set into several servers and times queries, for the next three
//!  history: a dashboard of hosts over a week, a month and a year, from a bucket, beside VictoriaMetrics
//!  ranges: queries over hours, days and a week, beside VictoriaMetrics
//!  kubernetes: the rules and dashboards of kube-prometheus beside VictoriaMetrics, and native histograms beside Prometheus
//!  global: several servers behind one endpoint against one cluster, an HA pair, and the cost of sources
//!  promqltest, fuzz: the commands of the PromQL oracle (`core/promql/oracle`), which servers are engines to, too
//! ```
//!
//! Everything a sample is follows from its series id `s` and its sequence number `q`, so the checker
//! needs no copy of the data: the ledger says which (s, q) were sent and acked, and [`identity`] says
//! what they must look like.

mod acks;
pub mod alert_campaign;
pub mod alerts;
pub mod answer;
pub mod archive;
mod askers;
mod backfill;
pub mod blast;
mod breaches;
pub mod chaos;
pub mod cluster;
mod comparison;
mod counters;
pub mod fleet;
pub mod fuzz;
pub mod global;
pub mod growth;
pub mod history;
pub mod http;
pub mod identity;
pub mod kill;
pub mod kubernetes;
pub mod large;
pub mod ledger;
pub mod memory;
pub mod native;
mod nodes;
pub mod old_graphs;
pub mod otlp_request;
mod overview;
pub mod pages;
pub mod peers;
pub mod procedures;
pub mod promqltest;
pub mod qualification;
pub mod ranges;
mod report;
pub mod rollup_archive;
mod runner;
pub mod scrape;
pub mod served;
pub mod server;
pub mod shim;
mod shipped;
pub mod sick;
pub mod small_load;
pub mod snappy;
pub mod splits;
pub mod template;
mod trials;
pub mod verify;
mod wires;
mod witness;
mod write_request;
pub mod year;
