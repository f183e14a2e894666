//! `tracing`: where a Prometheus sends traces of its own work.

use serde::{Deserialize, Serialize};

use super::client::{TlsConfig, check_headers};
use crate::inline::{Check, Checked};
use crate::values::{NonEmpty, Parameters, Period};

/// Where traces go.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Tracing {
    pub endpoint: NonEmpty,
    /// `grpc` unless given.
    pub client_type: Option<ClientType>,
    pub sampling_fraction: Option<f64>,
    pub insecure: Option<bool>,
    pub tls_config: Option<Checked<TlsConfig>>,
    pub headers: Option<Parameters>,
    pub compression: Option<Compression>,
    pub timeout: Option<Period>,
}

#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientType {
    Http,
    Grpc,
}

#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    #[serde(rename = "")]
    None,
    Gzip,
}

impl Check for Tracing {
    fn check(&self, (): &()) -> Result<(), String> {
        check_headers(self.headers.iter().flat_map(|headers| headers.0.keys()))
    }
}
