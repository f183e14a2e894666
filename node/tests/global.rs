//! The global query endpoint, with real clusters, Prometheus servers and VictoriaMetrics as its sources.

#[path = "global/cached.rs"]
mod cached;
#[path = "global/campaigns.rs"]
mod campaigns;
#[path = "global/downsampled.rs"]
mod downsampled;
#[path = "global/fixtures.rs"]
mod fixtures;
#[path = "global/inventory.rs"]
mod inventory;
#[path = "global/lists.rs"]
mod lists;
#[path = "global/replica_matchers.rs"]
mod replica_matchers;
#[path = "global/rules.rs"]
mod rules;
#[path = "global/sample_protocols.rs"]
mod sample_protocols;
#[path = "global/settings.rs"]
mod settings;
#[path = "global/source_config.rs"]
mod source_config;
#[path = "global/store_api.rs"]
mod store_api;
#[path = "global/store_failures.rs"]
mod store_failures;
#[path = "global/terminal.rs"]
mod terminal;
#[path = "global/thanos.rs"]
mod thanos;
#[path = "global/varve_sources.rs"]
mod varve_sources;
