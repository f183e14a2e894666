//! Targets that run at a provider. Those of Amazon have a file of their own.

use serde::{Deserialize, Serialize};

use crate::inline::{Check, Checked};
use crate::sections::client::{HttpClient, TlsConfig, at_most_one};
use crate::values::{Count, LabelSet, NonEmpty, Period, Secret, Url, is_given};

/// Virtual machines at Azure.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Azure {
    pub environment: Option<String>,
    pub authentication_method: Option<AzureLogin>,
    pub subscription_id: NonEmpty,
    pub tenant_id: Option<String>,
    pub client_id: Option<String>,
    pub client_secret: Option<Secret>,
    pub resource_group: Option<String>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
pub enum AzureLogin {
    OAuth,
    ManagedIdentity,
    #[serde(rename = "SDK")]
    Sdk,
    WorkloadIdentity,
}

/// Droplets or databases at `DigitalOcean`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct DigitalOcean {
    pub role: Option<DigitalOceanRole>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DigitalOceanRole {
    Droplets,
    Databases,
}

/// Virtual machines at Google.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Gce {
    pub project: NonEmpty,
    pub zone: NonEmpty,
    pub filter: Option<String>,
    pub port: Option<u16>,
    pub tag_separator: Option<String>,
    pub refresh_interval: Option<Period>,
}

/// Servers at Hetzner.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Hetzner {
    pub role: HetznerRole,
    pub label_selector: Option<String>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum HetznerRole {
    Hcloud,
    Robot,
}

/// Servers at IONOS.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Ionos {
    pub datacenter_id: NonEmpty,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

/// Virtual machines at Linode.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Linode {
    pub region: Option<String>,
    pub port: Option<u16>,
    pub tag_separator: Option<String>,
    pub refresh_interval: Option<Period>,
}

/// Virtual machines at Oracle.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Oci {
    pub auth: Option<OciLogin>,
    pub tenancy: Option<String>,
    pub user: Option<String>,
    pub fingerprint: Option<String>,
    pub key_file: Option<String>,
    pub key_passphrase: Option<Secret>,
    pub key_passphrase_file: Option<String>,
    pub region: NonEmpty,
    pub compartments: Option<Vec<String>>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OciLogin {
    ApiKey,
    InstancePrincipal,
}

/// What an `OpenStack` runs.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct OpenStack {
    pub role: OpenStackRole,
    pub region: NonEmpty,
    pub identity_endpoint: Option<String>,
    pub username: Option<String>,
    pub userid: Option<String>,
    pub password: Option<Secret>,
    pub domain_name: Option<String>,
    pub domain_id: Option<String>,
    pub project_name: Option<String>,
    pub project_id: Option<String>,
    pub application_credential_name: Option<String>,
    pub application_credential_id: Option<String>,
    pub application_credential_secret: Option<Secret>,
    pub all_tenants: Option<bool>,
    pub port: Option<u16>,
    pub availability: Option<Availability>,
    pub tls_config: Option<Checked<TlsConfig>>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum OpenStackRole {
    Instance,
    Hypervisor,
    LoadBalancer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    Public,
    Admin,
    Internal,
}

/// Virtual machines at Outscale.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Outscale {
    pub endpoint: Option<String>,
    pub region: Option<NonEmpty>,
    pub access_key: NonEmpty,
    pub secret_key: Option<Secret>,
    pub secret_key_file: Option<String>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

/// Servers at OVH.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct OvhCloud {
    pub application_key: NonEmpty,
    pub application_secret: Secret,
    pub consumer_key: Secret,
    pub service: OvhService,
    pub endpoint: Option<NonEmpty>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OvhService {
    Vps,
    DedicatedServer,
}

/// Servers at Scaleway.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Scaleway {
    pub role: ScalewayRole,
    pub access_key: NonEmpty,
    pub secret_key: Option<Secret>,
    pub secret_key_file: Option<String>,
    pub project_id: NonEmpty,
    pub api_url: Option<Url>,
    pub zone: Option<String>,
    pub name_filter: Option<String>,
    pub tags_filter: Option<Vec<String>>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ScalewayRole {
    Instance,
    Baremetal,
}

/// Servers at STACKIT.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Stackit {
    pub project: NonEmpty,
    pub region: Option<String>,
    pub endpoint: Option<Url>,
    pub private_key: Option<Secret>,
    pub private_key_path: Option<String>,
    pub service_account_key: Option<Secret>,
    pub service_account_key_path: Option<String>,
    pub credentials_file_path: Option<String>,
    pub labels_regex: Option<LabelSet>,
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

/// Containers and compute nodes of a Triton.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Triton {
    pub account: NonEmpty,
    pub role: Option<TritonRole>,
    pub dns_suffix: NonEmpty,
    pub endpoint: NonEmpty,
    pub groups: Option<Vec<String>>,
    /// 9163 unless given.
    pub port: Option<u16>,
    pub version: Option<Count>,
    pub tls_config: Option<Checked<TlsConfig>>,
    pub refresh_interval: Option<Period>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum TritonRole {
    Container,
    Cn,
}

/// Virtual machines at Vultr.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Vultr {
    pub port: Option<u16>,
    pub refresh_interval: Option<Period>,
}

impl Check<HttpClient> for DigitalOcean {}
impl Check<HttpClient> for Hetzner {}
impl Check<HttpClient> for Ionos {}
impl Check<HttpClient> for Linode {}
impl Check<HttpClient> for Stackit {}
impl Check<HttpClient> for Vultr {}

impl Check<HttpClient> for Azure {
    fn check(&self, _: &HttpClient) -> Result<(), String> {
        if self.authentication_method.unwrap_or(AzureLogin::OAuth) != AzureLogin::OAuth {
            return Ok(());
        }
        for (key, is_given) in [
            ("tenant_id", is_given(self.tenant_id.as_ref())),
            ("client_id", is_given(self.client_id.as_ref())),
            ("client_secret", self.client_secret.is_some()),
        ] {
            if !is_given {
                return Err(format!("azure SD configuration requires a {key}"));
            }
        }
        Ok(())
    }
}

impl Check for OvhCloud {
    fn check(&self, (): &()) -> Result<(), String> {
        for (name, secret) in
            [("application secret", &self.application_secret), ("consumer key", &self.consumer_key)]
        {
            if !is_given(Some(secret)) {
                return Err(format!("{name} can not be empty"));
            }
        }
        Ok(())
    }
}

impl Check<HttpClient> for Oci {
    fn check(&self, _: &HttpClient) -> Result<(), String> {
        let of_a_key = [
            ("tenancy", &self.tenancy),
            ("user", &self.user),
            ("fingerprint", &self.fingerprint),
            ("key_file", &self.key_file),
        ];
        let needs_key = self.auth.unwrap_or(OciLogin::ApiKey) == OciLogin::ApiKey;
        match of_a_key.into_iter().find(|(_, value)| is_given(value.as_ref()) != needs_key) {
            Some((key, _)) if needs_key => {
                Err(format!("oci_sd: {key} is required for api_key auth"))
            }
            Some((key, _)) => {
                Err(format!("oci_sd: {key} must not be set with instance_principal auth"))
            }
            None => Ok(()),
        }
    }
}

/// One of a secret and a file with it has to be there.
fn check_secret(secret: Option<&Secret>, file: Option<&String>) -> Result<(), String> {
    let are_given = [is_given(secret), is_given(file)];
    if !are_given.contains(&true) {
        return Err("one of secret_key & secret_key_file must be configured".to_owned());
    }
    at_most_one("secret_key & secret_key_file", &are_given)
}

impl Check<HttpClient> for Outscale {
    fn check(&self, _: &HttpClient) -> Result<(), String> {
        check_secret(self.secret_key.as_ref(), self.secret_key_file.as_ref())
    }
}

impl Check<HttpClient> for Scaleway {
    fn check(&self, _: &HttpClient) -> Result<(), String> {
        check_secret(self.secret_key.as_ref(), self.secret_key_file.as_ref())
    }
}
