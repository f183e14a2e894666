//! OTLP, Influx lines and pushed text, from real client libraries to real nodes.

#[path = "protocols/delta_alerts.rs"]
mod delta_alerts;
#[path = "protocols/deltas.rs"]
mod deltas;
#[path = "protocols/drop_rules.rs"]
mod drop_rules;
#[path = "protocols/lines.rs"]
mod lines;
#[path = "protocols/otlp_sdks.rs"]
mod otlp_sdks;
#[path = "protocols/otlp_transport.rs"]
mod otlp_transport;
#[path = "protocols/senders.rs"]
mod senders;
