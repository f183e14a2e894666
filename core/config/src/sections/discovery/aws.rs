//! Targets that run at Amazon. Services have a section each (`ec2_sd_configs`); `aws_sd_configs` covers all of them.

use serde::{Deserialize, Serialize};

use crate::inline::{Check, Checked};
use crate::sections::client::HttpClient;
use crate::values::{Count, Period, Secret};

/// What a listing is narrowed to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Filter {
    pub name: Option<String>,
    pub values: Option<Vec<String>>,
}

/// Declares sections with the settings that all services share, beside their own.
macro_rules! services {
    ($($(#[$about:meta])* $name:ident { $($key:ident: $value:ty,)* })*) => {$(
        $(#[$about])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            $(pub $key: $value,)*
            pub region: Option<String>,
            pub endpoint: Option<String>,
            pub access_key: Option<String>,
            pub secret_key: Option<Secret>,
            pub profile: Option<String>,
            pub role_arn: Option<String>,
            pub external_id: Option<String>,
            pub refresh_interval: Option<Period>,
            pub port: Option<u16>,
        }

        impl Check<HttpClient> for $name {}
    )*};
}

services! {
    /// Any of the services, by its role.
    Aws {
        role: Role,
        request_concurrency: Option<Count>,
        filters: Option<Vec<Checked<Filter>>>,
        clusters: Option<Vec<String>>,
    }

    /// Virtual machines.
    Ec2 {
        filters: Option<Vec<Checked<Filter>>>,
    }

    /// Small virtual machines.
    Lightsail {}

    /// What runs in clusters: containers, databases, caches, brokers.
    Clusters {
        request_concurrency: Option<Count>,
        filters: Option<Vec<Checked<Filter>>>,
        clusters: Option<Vec<String>>,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Ec2,
    Ecs,
    Elasticache,
    Lightsail,
    Mq,
    Msk,
    Rds,
}

impl Check for Filter {
    fn check(&self, (): &()) -> Result<(), String> {
        match self.values.as_ref().is_none_or(Vec::is_empty) {
            true => Err("filter values cannot be empty".to_owned()),
            false => Ok(()),
        }
    }
}
