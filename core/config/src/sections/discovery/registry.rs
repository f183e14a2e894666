//! Targets from service registries and inventories.

use serde::{Deserialize, Serialize};

use crate::inline::Check;
use crate::sections::client::{HttpClient, at_most_one};
use crate::values::{HttpUrl, LabelSet, NonEmpty, Period, Secret, is_given};

/// Services of a Consul.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Consul {
    /// `localhost:8500` unless given.
    pub server: Option<NonEmpty>,
    pub path_prefix: Option<String>,
    pub token: Option<Secret>,
    pub datacenter: Option<String>,
    pub namespace: Option<String>,
    pub partition: Option<String>,
    pub scheme: Option<String>,
    pub username: Option<String>,
    pub password: Option<Secret>,
    pub services: Option<Vec<String>>,
    pub filter: Option<String>,
    pub health_filter: Option<String>,
    pub tags: Option<Vec<String>>,
    pub node_meta: Option<LabelSet>,
    /// `,` unless given.
    pub tag_separator: Option<String>,
    /// True unless given.
    pub allow_stale: Option<bool>,
    pub refresh_interval: Option<Period>,
}

/// Instances of a Eureka.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Eureka {
    pub server: HttpUrl,
    pub refresh_interval: Option<Period>,
}

/// Proxies of a Kuma mesh.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Kuma {
    pub server: HttpUrl,
    pub client_id: Option<String>,
    pub refresh_interval: Option<Period>,
    pub fetch_timeout: Option<Period>,
}

/// Tasks of a Marathon.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Marathon {
    pub servers: Vec<String>,
    pub auth_token: Option<Secret>,
    pub auth_token_file: Option<String>,
    pub refresh_interval: Option<Period>,
}

/// Members that are entered in a ZooKeeper, by Nerve or as a Serverset.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ZooKeeper {
    pub servers: Vec<String>,
    pub paths: Vec<String>,
    pub timeout: Option<Period>,
}

/// Services of a Nomad.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Nomad {
    pub server: Option<NonEmpty>,
    pub namespace: Option<String>,
    pub region: Option<String>,
    pub tag_separator: Option<String>,
    pub allow_stale: Option<bool>,
    pub refresh_interval: Option<Period>,
}

/// Resources of a `PuppetDB`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PuppetDb {
    pub url: HttpUrl,
    pub query: NonEmpty,
    pub include_parameters: Option<bool>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

/// Systems that a Uyuni looks after.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Uyuni {
    pub server: HttpUrl,
    pub username: NonEmpty,
    pub password: Secret,
    pub entitlement: Option<String>,
    pub separator: Option<String>,
    pub refresh_interval: Option<Period>,
}

impl Check<HttpClient> for Consul {
    fn check(&self, client: &HttpClient) -> Result<(), String> {
        if self.server.as_ref().is_some_and(|server| server.0.trim().is_empty()) {
            return Err("consul SD configuration requires a server address".to_owned());
        }
        let has_login = is_given(self.username.as_ref()) || is_given(self.password.as_ref());
        if has_login && client.basic_auth.is_some() {
            let text = "at most one of consul SD configuration username and password and basic auth can \
                        be configured";
            return Err(text.to_owned());
        }
        let has_other = client.authorization.is_some() || client.oauth2.is_some();
        if is_given(self.token.as_ref()) && has_other {
            let text = "at most one of consul SD token, authorization, or oauth2 can be configured";
            return Err(text.to_owned());
        }
        Ok(())
    }
}

impl Check<HttpClient> for Marathon {
    fn check(&self, client: &HttpClient) -> Result<(), String> {
        if self.servers.is_empty() {
            return Err("marathon_sd: must contain at least one Marathon server".to_owned());
        }
        let ways = [
            self.auth_token.is_some(),
            is_given(self.auth_token_file.as_ref()),
            client.basic_auth.is_some() || client.has_token(),
        ];
        at_most_one("basic_auth, authorization, bearer_token, auth_token & auth_token_file", &ways)
            .map_err(|reason| format!("marathon_sd: {reason}"))
    }
}

impl Check for ZooKeeper {
    fn check(&self, (): &()) -> Result<(), String> {
        if self.servers.is_empty() || self.paths.is_empty() {
            return Err("must contain at least one Zookeeper server and one path".to_owned());
        }
        match self.paths.iter().find(|path| !path.starts_with('/')) {
            Some(path) => Err(format!("paths must begin with '/': {path}")),
            None => Ok(()),
        }
    }
}

impl Check<HttpClient> for Eureka {}
impl Check<HttpClient> for Kuma {}
impl Check<HttpClient> for Nomad {}
impl Check<HttpClient> for PuppetDb {}
impl Check<HttpClient> for Uyuni {}
