//! The global query endpoint, with real clusters, Prometheus servers and VictoriaMetrics as its sources.

#[path = "global/campaigns.rs"]
mod campaigns;
#[path = "global/fixtures.rs"]
mod fixtures;
#[path = "cluster/http.rs"]
mod http;
#[path = "global/sample_protocols.rs"]
mod sample_protocols;
#[path = "cluster/samples.rs"]
#[expect(dead_code, reason = "these tests write their own series")]
mod samples;
#[path = "global/source_config.rs"]
mod source_config;
#[path = "cluster/varve.rs"]
mod varve;
#[path = "global/varve_sources.rs"]
mod varve_sources;
