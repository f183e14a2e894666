//! `runtime`: settings of Go, which this program is not written in.

use serde::{Deserialize, Serialize};

/// How Go runs a Prometheus.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Runtime {
    pub gogc: Option<i64>,
}
