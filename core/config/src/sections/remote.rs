//! `remote_write` and `remote_read`: other stores that get the samples, or are queried as well.

use serde::{Deserialize, Serialize};

use super::client::{Http, HttpClient, at_most_one, check_headers};
use super::relabel::Rules;
use crate::distinct::Named;
use crate::inline::Check;
use crate::values::{Count, HttpUrl, LabelSet, Parameters, Period, Secret, Text, is_given};

/// Where samples are sent on to.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RemoteWrite {
    #[serde(serialize_with = "HttpUrl::serialize_redacted")]
    pub url: HttpUrl,
    pub name: Option<String>,
    /// Thirty seconds unless given.
    pub remote_timeout: Option<Period>,
    pub headers: Option<Parameters>,
    pub write_relabel_configs: Option<Rules>,
    pub send_exemplars: Option<bool>,
    pub send_native_histograms: Option<bool>,
    pub round_robin_dns: Option<bool>,
    pub failed_request_logging: Option<bool>,
    pub protobuf_message: Option<ProtobufMessage>,
    pub queue_config: Option<Queue>,
    pub metadata_config: Option<Metadata>,
    pub sigv4: Option<SigV4>,
    pub azuread: Option<AzureAd>,
    pub google_iam: Option<GoogleIam>,
}

#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
pub enum ProtobufMessage {
    #[serde(rename = "prometheus.WriteRequest")]
    V1,
    #[serde(rename = "io.prometheus.write.v2.Request")]
    V2,
}

/// The queue in which samples wait to be sent.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Queue {
    pub capacity: Option<Count>,
    pub max_shards: Option<Count>,
    pub min_shards: Option<Count>,
    pub max_samples_per_send: Option<Count>,
    pub batch_send_deadline: Option<Period>,
    pub min_backoff: Option<Period>,
    pub max_backoff: Option<Period>,
    pub retry_on_http_429: Option<bool>,
    pub sample_age_limit: Option<Period>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Metadata {
    pub send: Option<bool>,
    pub send_interval: Option<Period>,
    pub max_samples_per_send: Option<Count>,
}

/// Requests signed as AWS wants them (see `client::AwsSigner`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SigV4 {
    pub region: Option<String>,
    pub access_key: Option<String>,
    pub secret_key: Option<Secret>,
    pub profile: Option<String>,
    pub role_arn: Option<String>,
    pub external_id: Option<String>,
    pub use_fips_sts_endpoint: Option<bool>,
    pub service_name: Option<String>,
}

/// A login at Azure.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AzureAd {
    pub cloud: Option<Text>,
    pub managed_identity: Option<AzureIdentity>,
    pub workload_identity: Option<AzureIdentity>,
    pub oauth: Option<AzureIdentity>,
    pub sdk: Option<AzureIdentity>,
    pub certificate: Option<AzureCertificate>,
    pub scope: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AzureIdentity {
    pub client_id: Option<String>,
    pub client_secret: Option<Secret>,
    pub tenant_id: Option<String>,
    pub token_file_path: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AzureCertificate {
    pub client_id: Option<String>,
    pub tenant_id: Option<String>,
    pub certificate_path: Option<String>,
    pub certificate_key_path: Option<String>,
    pub certificate_password: Option<Secret>,
    pub send_certificate_chain: Option<bool>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct GoogleIam {
    pub credentials_file: Option<String>,
}

/// A store that is queried as well.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RemoteRead {
    #[serde(serialize_with = "HttpUrl::serialize_redacted")]
    pub url: HttpUrl,
    pub name: Option<String>,
    /// A minute unless given.
    pub remote_timeout: Option<Period>,
    pub chunked_read_limit: Option<Count>,
    pub headers: Option<Parameters>,
    pub read_recent: Option<bool>,
    pub required_matchers: Option<LabelSet>,
    /// True unless given.
    pub filter_external_labels: Option<bool>,
}

impl Check<HttpClient> for RemoteWrite {
    fn check(&self, client: &HttpClient) -> Result<(), String> {
        let logins = [
            client.has_login(),
            self.sigv4.is_some(),
            self.azuread.is_some(),
            self.google_iam.is_some(),
        ];
        let names = "basic_auth, authorization, oauth2, sigv4, azuread or google_iam";
        at_most_one(names, &logins)?;
        self.sigv4.as_ref().map_or(Ok(()), |sigv4| sigv4.check(&()))?;
        check_headers(self.headers.iter().flat_map(|headers| headers.0.keys()))
    }
}

impl Named for Http<RemoteWrite> {
    const WHAT: &'static str = "remote write configs with job name";

    fn name(&self) -> Option<&str> {
        self.own.name.as_deref()
    }
}

impl Check for SigV4 {
    fn check(&self, (): &()) -> Result<(), String> {
        match is_given(self.access_key.as_ref()) == is_given(self.secret_key.as_ref()) {
            true => Ok(()),
            false => Err("must provide a AWS SigV4 Access key and Secret Key if credentials are specified in the \
                          SigV4 config"
                .to_owned()),
        }
    }
}

impl Check<HttpClient> for RemoteRead {
    fn check(&self, _: &HttpClient) -> Result<(), String> {
        check_headers(self.headers.iter().flat_map(|headers| headers.0.keys()))
    }
}

impl Named for Http<RemoteRead> {
    const WHAT: &'static str = "remote read configs with job name";

    fn name(&self) -> Option<&str> {
        self.own.name.as_deref()
    }
}
