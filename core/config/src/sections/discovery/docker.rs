//! Targets that Docker runs, on one machine or in a swarm.

use serde::{Deserialize, Serialize};

use super::aws::Filter;
use crate::inline::Check;
use crate::sections::client::HttpClient;
use crate::values::{Period, Url, is_given};

/// Containers of a Docker engine.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Docker {
    pub host: Url,
    pub port: Option<u16>,
    pub filters: Option<Vec<Filter>>,
    /// `localhost` unless given.
    pub host_networking_host: Option<String>,
    /// True unless given.
    pub match_first_network: Option<bool>,
    pub refresh_interval: Option<Period>,
}

/// What a Docker Swarm runs.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Swarm {
    pub host: Url,
    pub role: Role,
    pub port: Option<u16>,
    pub filters: Option<Vec<Filter>>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Services,
    Tasks,
    Nodes,
}

impl Check<HttpClient> for Docker {
    fn check(&self, _: &HttpClient) -> Result<(), String> {
        check_host(&self.host)
    }
}

impl Check<HttpClient> for Swarm {
    fn check(&self, _: &HttpClient) -> Result<(), String> {
        check_host(&self.host)
    }
}

fn check_host(host: &Url) -> Result<(), String> {
    if is_given(Some(host)) { Ok(()) } else { Err("host missing".to_owned()) }
}
