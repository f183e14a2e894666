//! The instance metadata service of EC2: version 2, or version 1 if no session token can be obtained.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode};
use url::Url;

use crate::credentials::{Issued, JsonObject};
use crate::endpoint::parse_endpoint;
use crate::profile::Options;
use crate::transport::{exchange, new_request, secret_value, successful_body};
use crate::{AwsRoute, AwsSettings, AwsTransport, ChainError, Result};

const ENDPOINT_IPV4: &str = "http://169.254.169.254";
const ENDPOINT_IPV6: &str = "http://[fd00:ec2::254]";

/// Short, because the response never reaches a container if the instance's hop limit is 1.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(5);

const TOKEN_TTL_SECONDS: u32 = 300;

/// A metadata service that may be contacted.
#[derive(PartialEq, Eq)]
pub(crate) struct InstanceMetadata {
    endpoint: Url,
    allows_v1: bool,
}

/// Requests that share a session token.
struct Session<'a> {
    metadata: &'a InstanceMetadata,
    transport: &'a dyn AwsTransport,
    token: Result<HeaderValue, String>,
}

impl InstanceMetadata {
    /// `None` if the environment disables the service.
    pub(crate) fn new(settings: &AwsSettings, options: &Options) -> Result<Option<Self>> {
        const ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        const MODE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE";
        if !settings.allows_instance {
            return Err(ChainError::InstanceNotAllowed);
        }
        if options.environment.is_metadata_disabled() {
            return Ok(None);
        }
        let default = match options.get(MODE)?.map(str::to_lowercase).as_deref() {
            None | Some("ipv4") => ENDPOINT_IPV4,
            Some("ipv6") => ENDPOINT_IPV6,
            Some(_) => return Err(ChainError::Setting(format!("{MODE} must be IPv4 or IPv6"))),
        };
        Ok(Some(Self {
            endpoint: parse_endpoint(ENDPOINT, options.get(ENDPOINT)?.unwrap_or(default))?,
            allows_v1: !options.is_enabled("AWS_EC2_METADATA_V1_DISABLED")?,
        }))
    }

    pub(crate) async fn credentials(&self, transport: &dyn AwsTransport) -> Result<Issued, String> {
        const ROLES: &str = "meta-data/iam/security-credentials/";
        let session = self.session(transport).await?;
        let role = first_word(&session.get(ROLES).await?).ok_or("the instance has no role")?;
        JsonObject::parse(&session.get(&format!("{ROLES}{role}")).await?)?.credentials()
    }

    pub(crate) async fn region(&self, transport: &dyn AwsTransport) -> Result<String, String> {
        let session = self.session(transport).await?;
        // Metadata proxies often serve only one of the two paths.
        let region = match session.get("meta-data/placement/region").await {
            Ok(body) => first_word(&body),
            Err(_) => JsonObject::parse(&session.get("dynamic/instance-identity/document").await?)?
                .text("region"),
        };
        region.ok_or_else(|| "the response has no region".to_owned())
    }

    async fn session<'a>(&'a self, transport: &'a dyn AwsTransport) -> Result<Session<'a>, String> {
        let mut request = new_request(Method::PUT, &self.url("api/token"))?;
        request
            .headers_mut()
            .insert("x-aws-ec2-metadata-token-ttl-seconds", TOKEN_TTL_SECONDS.into());
        request.headers_mut().insert("content-length", 0.into());
        let response = exchange(transport, AwsRoute::Local, request, TOKEN_TIMEOUT).await;
        let token = response.and_then(successful_body);
        match token
            .and_then(|body| secret_value("the token", String::from_utf8_lossy(&body).trim()))
        {
            Err(reason) if !self.allows_v1 => Err(token_failure(&reason)),
            token => Ok(Session { metadata: self, transport, token }),
        }
    }

    fn url(&self, path: &str) -> String {
        format!("{}/latest/{path}", self.endpoint.as_str().trim_end_matches('/'))
    }
}

impl Session<'_> {
    async fn get(&self, path: &str) -> Result<Bytes, String> {
        let mut request = new_request(Method::GET, &self.metadata.url(path))?;
        if let Ok(token) = &self.token {
            request.headers_mut().insert("x-aws-ec2-metadata-token", token.clone());
        }
        let response = exchange(self.transport, AwsRoute::Local, request, TIMEOUT).await?;
        match &self.token {
            Err(reason) if response.status() == StatusCode::UNAUTHORIZED => {
                Err(token_failure(reason))
            }
            _ => successful_body(response),
        }
    }
}

fn token_failure(reason: &str) -> String {
    format!("cannot get an IMDSv2 token (a container needs a hop limit of 2): {reason}")
}

fn first_word(body: &[u8]) -> Option<String> {
    String::from_utf8_lossy(body).split_whitespace().next().map(str::to_owned)
}
