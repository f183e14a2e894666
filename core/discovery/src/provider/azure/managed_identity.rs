//! Access tokens of a managed identity. Each kind of Azure host has its own local endpoint, and announces it in environment
//! variables. Without them, the host is a virtual machine.

use std::path::Path;
use std::time::Duration;

use client::api::{build_url, get, secret_header};
use client::token::{Token, post_form, read_secret, send};
use client::{ClientRequest, HttpClient};
use config::sections::client::HttpClient as ClientSettings;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use tokio::time::Instant;

use crate::provider::Environment;

const METADATA_SERVICE: &str = "http://169.254.169.254";
const TOKEN_PATH: &str = "/metadata/identity/oauth2/token";

/// Outside Azure, a connection to the metadata service usually hangs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

const ARC_AGENT: &str = "/opt/azcmagent/bin/himds";
const ARC_SERVICE: &str = "http://127.0.0.1:40342";
const ARC_KEYS: &str = "/var/opt/azcmagent/tokens";

#[derive(Debug)]
pub(super) struct ManagedIdentity {
    /// Never uses a proxy, which would get the identity of its own machine.
    client: HttpClient,
    audience: &'static str,
    environment: Environment,
    /// The only directory from which a file is sent to the Arc agent.
    pub(super) arc_keys: String,
}

/// A kind of host, with the secret that its endpoint requires.
enum Host<'a> {
    VirtualMachine,
    /// Also Container Apps and Service Fabric.
    AppService(&'a str),
    MachineLearning(&'a str),
    CloudShell,
    Arc,
}

impl ManagedIdentity {
    pub(super) fn new(audience: &'static str, environment: &Environment) -> Result<Self, String> {
        let direct = ClientSettings { follow_redirects: Some(false), ..ClientSettings::default() };
        let client = environment.client(&direct)?;
        Ok(Self { client, audience, environment: environment.clone(), arc_keys: ARC_KEYS.into() })
    }

    /// Fails quickly outside Azure.
    pub(super) async fn probe(&self) -> Result<(), String> {
        let (Host::VirtualMachine, endpoint) = self.host() else { return Ok(()) };
        let sent = self.client.send_by(get(endpoint), Instant::now() + PROBE_TIMEOUT).await;
        sent.map(drop).map_err(|error| error.to_string())
    }

    /// `client_id` selects a user-assigned identity.
    pub(super) async fn token(&self, client_id: Option<&str>) -> Result<Token, String> {
        let (host, endpoint) = self.host();
        let (resource, metadata) = (("resource", self.audience), ("metadata", "true"));
        let query = |version: &str, key: &str, id: Option<&str>| {
            let query = [("api-version", version), resource, (key, id.unwrap_or_default())];
            build_url(&endpoint, &[], &query).map(|url| get(url.into()))
        };
        let is_fabric = self.environment.variable("IDENTITY_SERVER_THUMBPRINT").is_some();
        let (mut request, (name, value)) = match host {
            Host::VirtualMachine => (query("2018-02-01", "client_id", client_id)?, metadata),
            Host::AppService(secret) if !is_fabric => {
                (query("2019-08-01", "client_id", client_id)?, ("x-identity-header", secret))
            }
            Host::MachineLearning(secret) => {
                let id = client_id.or(self.environment.variable("DEFAULT_IDENTITY_CLIENT_ID"));
                (query("2017-09-01", "clientid", id)?, ("secret", secret))
            }
            _ if client_id.is_some() => {
                return Err(
                    "this host has no user-assigned identities: remove the client ID".into()
                );
            }
            Host::AppService(secret) => {
                (query("2019-07-01-preview", "", None)?, ("secret", secret))
            }
            Host::CloudShell => (post_form(&endpoint, &[resource]), metadata),
            Host::Arc => (query("2020-06-01", "", None)?, metadata),
        };
        request.headers.insert(name, secret_header(value)?);
        if matches!(host, Host::Arc) {
            let key = self.arc_key(request.clone()).await?;
            request.headers.insert(AUTHORIZATION, secret_header(&format!("Basic {key}"))?);
        }
        Token::request(&self.client, request).await
    }

    /// The kind of host, and its token endpoint.
    fn host(&self) -> (Host<'_>, String) {
        let variable = |name| self.environment.variable(name);
        let has_arc = Path::new(ARC_AGENT).exists();
        match ["IDENTITY_ENDPOINT", "IDENTITY_HEADER", "MSI_ENDPOINT"].map(variable) {
            [Some(url), Some(secret), _] => (Host::AppService(secret), url.to_owned()),
            [.., Some(url)] => {
                (variable("MSI_SECRET").map_or(Host::CloudShell, Host::MachineLearning), url.into())
            }
            [Some(url), ..] if has_arc || variable("IMDS_ENDPOINT").is_some() => {
                (Host::Arc, url.to_owned())
            }
            _ => {
                let (host, server) = match variable("AZURE_POD_IDENTITY_AUTHORITY_HOST") {
                    None if has_arc => (Host::Arc, ARC_SERVICE),
                    server => (Host::VirtualMachine, server.unwrap_or(METADATA_SERVICE)),
                };
                (host, format!("{}{TOKEN_PATH}", server.trim_end_matches('/')))
            }
        }
    }

    /// The Arc agent challenges its client to read a file that only privileged users can read.
    async fn arc_key(&self, request: ClientRequest) -> Result<String, String> {
        let headers = send(&self.client, request).await?.headers;
        let challenge = headers.get(WWW_AUTHENTICATE).and_then(|value| value.to_str().ok());
        let path = challenge.and_then(|it| it.strip_prefix("Basic realm=")).unwrap_or_default();
        if !path.ends_with(".key") || Path::new(path).parent() != Some(self.arc_keys.as_ref()) {
            return Err(format!("the Azure Arc agent named no key file in {}", self.arc_keys));
        }
        read_secret(path).await
    }
}
