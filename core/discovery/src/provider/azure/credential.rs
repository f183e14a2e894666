//! Access tokens for each `authentication_method`. `SDK` tries the sources of Azure's `DefaultAzureCredential` in order.

use std::process::Stdio;
use std::time::Duration;

use client::api::build_url;
use client::token::{Token, post_form, read_secret};
use client::{HttpClient, jwt};
use config::sections::client::{Http, HttpClient as ClientSettings};
use config::sections::discovery::cloud::{Azure, AzureLogin};
use serde_json::json;
use tokio::process::Command;
use url::Url;

use super::Cloud;
use super::managed_identity::ManagedIdentity;
use crate::provider::cloud::{Credential, proxy_from_environment};
use crate::provider::{Environment, non_empty};

const CLIENT_CREDENTIALS: (&str, &str) = ("grant_type", "client_credentials");
const JWT_ASSERTION: (&str, &str) =
    ("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer");

const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// The sources of `SDK`, each with the two values of `AZURE_TOKEN_CREDENTIALS` that select it.
const CHAIN: [(Source, &str, &str); 5] = [
    (Source::Variables, "EnvironmentCredential", "prod"),
    (Source::WorkloadIdentity, "WorkloadIdentityCredential", "prod"),
    (Source::ManagedIdentity, "ManagedIdentityCredential", "prod"),
    (Source::Cli, "AzureCLICredential", "dev"),
    (Source::DeveloperCli, "AzureDeveloperCLICredential", "dev"),
];

#[derive(Debug, Clone, Copy)]
enum Source {
    Variables,
    WorkloadIdentity,
    ManagedIdentity,
    Cli,
    DeveloperCli,
}

/// Why a source has no token.
#[derive(Debug, thiserror::Error)]
enum SourceError {
    /// It is not set up, so the next one is tried.
    #[error("{0}")]
    Unavailable(String),
    /// This ends the chain, because another identity may see other machines.
    #[error("{0}")]
    Failed(String),
}

#[derive(Debug)]
pub(super) struct AzureCredential {
    settings: Azure,
    cloud: Cloud,
    environment: Environment,
    /// For Microsoft Entra ID.
    client: HttpClient,
    managed_identity: ManagedIdentity,
}

impl From<String> for SourceError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl Credential for AzureCredential {
    async fn token(&self) -> Result<Token, String> {
        let Azure { tenant_id, client_id, client_secret, .. } = &self.settings;
        let (tenant, client) = (non_empty(tenant_id.as_ref()), non_empty(client_id.as_ref()));
        match self.settings.authentication_method.unwrap_or(AzureLogin::OAuth) {
            AzureLogin::OAuth => {
                let secret = non_empty(client_secret.as_ref()).ok_or("client_secret is empty")?;
                let grant = [CLIENT_CREDENTIALS, ("client_secret", secret)];
                self.exchange(tenant.unwrap_or_default(), client.unwrap_or_default(), &grant).await
            }
            AzureLogin::ManagedIdentity => self.managed_identity.token(client).await,
            AzureLogin::WorkloadIdentity => {
                self.workload_identity(None).await.map_err(|error| error.to_string())
            }
            AzureLogin::Sdk => self.chain(tenant).await,
        }
    }
}

impl AzureCredential {
    pub(super) fn new(
        settings: &Http<Azure>,
        cloud: Cloud,
        environment: &Environment,
    ) -> Result<Self, String> {
        let ClientSettings { proxy_url, no_proxy, proxy_connect_header, tls_config, .. } =
            settings.inline.clone();
        let client = match non_empty(proxy_url.as_ref()) {
            Some(_) => ClientSettings {
                proxy_url,
                no_proxy,
                proxy_connect_header,
                tls_config,
                ..ClientSettings::default()
            },
            None => proxy_from_environment(),
        };
        Ok(Self {
            settings: settings.own.clone(),
            cloud,
            environment: environment.clone(),
            client: environment.client(&client)?,
            managed_identity: ManagedIdentity::new(cloud.audience, environment)?,
        })
    }

    async fn chain(&self, tenant: Option<&str>) -> Result<Token, String> {
        let selected = self.environment.variable("AZURE_TOKEN_CREDENTIALS");
        let mut reasons = Vec::new();
        for (source, name, group) in CHAIN {
            if selected.is_some_and(|it| it != group && !it.eq_ignore_ascii_case(name)) {
                continue;
            }
            match self.try_source(source, tenant).await {
                Ok(token) => return Ok(token),
                Err(SourceError::Failed(reason)) => return Err(format!("{name}: {reason}")),
                Err(SourceError::Unavailable(reason)) => reasons.push(format!("{name}: {reason}")),
            }
        }
        if reasons.is_empty() {
            let names = CHAIN.map(|(_, name, _)| name).join(", ");
            return Err(format!("AZURE_TOKEN_CREDENTIALS must be prod, dev, or one of {names}"));
        }
        Err(reasons.join("; "))
    }

    async fn try_source(&self, source: Source, tenant: Option<&str>) -> Result<Token, SourceError> {
        let (audience, scope) = (self.cloud.audience, self.scope());
        match source {
            Source::Variables => self.variables().await,
            Source::WorkloadIdentity => self.workload_identity(tenant).await,
            Source::ManagedIdentity => {
                self.managed_identity.probe().await.map_err(SourceError::Unavailable)?;
                // The metadata service also responds on a machine that has no identity.
                let token =
                    self.managed_identity.token(self.environment.variable("AZURE_CLIENT_ID"));
                token.await.map_err(SourceError::Unavailable)
            }
            Source::Cli => {
                let mut arguments = vec!["account", "get-access-token", "--resource", audience];
                arguments.extend(tenant.into_iter().flat_map(|tenant| ["--tenant", tenant]));
                self.run("az", &arguments).await.map_err(SourceError::Unavailable)
            }
            Source::DeveloperCli => {
                let mut arguments = vec!["auth", "token", "--no-prompt", "--scope", &scope];
                arguments.extend(tenant.into_iter().flat_map(|tenant| ["--tenant-id", tenant]));
                self.run("azd", &arguments).await.map_err(SourceError::Unavailable)
            }
        }
    }

    async fn variables(&self) -> Result<Token, SourceError> {
        let (tenant, client) =
            (self.required("AZURE_TENANT_ID")?, self.required("AZURE_CLIENT_ID")?);
        let secret = self.required("AZURE_CLIENT_SECRET");
        let certificate = self.environment.variable("AZURE_CLIENT_CERTIFICATE_PATH");
        let assertion;
        let grant = match (secret, certificate, self.environment.variable("AZURE_USERNAME")) {
            (Err(_), Some(path), _) => {
                let signed = self.sign(tenant, client, &read_secret(path).await?);
                assertion = signed.map_err(|reason| format!("{path}: {reason}"))?;
                vec![CLIENT_CREDENTIALS, JWT_ASSERTION, ("client_assertion", &assertion)]
            }
            (Err(_), None, Some(user)) => {
                let password = self.required("AZURE_PASSWORD")?;
                vec![("grant_type", "password"), ("username", user), ("password", password)]
            }
            (secret, ..) => vec![CLIENT_CREDENTIALS, ("client_secret", secret?)],
        };
        Ok(self.exchange(tenant, client, &grant).await?)
    }

    fn sign(&self, tenant: &str, client: &str, pem: &str) -> Result<String, String> {
        let chain = self.environment.variable("AZURE_CLIENT_SEND_CERTIFICATE_CHAIN");
        let sends_chain = chain.is_some_and(|it| it == "1" || it.eq_ignore_ascii_case("true"));
        let (url, clock) = (self.token_url(tenant)?, &*self.environment.context.clock);
        let now = clock.now_ms() / 1_000;
        let claims = json!({"iss": client, "sub": client, "aud": url.as_str(), "nbf": now});
        jwt::sign(&jwt::certificate_header(pem, sends_chain)?, &claims, pem, clock)
    }

    async fn workload_identity(&self, tenant: Option<&str>) -> Result<Token, SourceError> {
        let path = self.required("AZURE_FEDERATED_TOKEN_FILE")?;
        let tenant = tenant.map_or_else(|| self.required("AZURE_TENANT_ID"), Ok)?;
        let (client, assertion) = (self.required("AZURE_CLIENT_ID")?, read_secret(path).await?);
        let grant = [CLIENT_CREDENTIALS, JWT_ASSERTION, ("client_assertion", &assertion)];
        Ok(self.exchange(tenant, client, &grant).await?)
    }

    async fn run(&self, program: &str, arguments: &[&str]) -> Result<Token, String> {
        let mut command = Command::new(program);
        command.args(arguments).args(["--output", "json"]).stdin(Stdio::null()).kill_on_drop(true);
        command.env_clear().envs(&*self.environment.variables).current_dir("/");
        let output = tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await;
        let output = output.map_err(|_| format!("{program} took more than {COMMAND_TIMEOUT:?}"))?;
        let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
        if !output.status.success() {
            let error = String::from_utf8_lossy(&output.stderr);
            return Err(format!("{program} failed: {:.512}", error.trim()));
        }
        Token::read(&output.stdout)
    }

    async fn exchange(
        &self,
        tenant: &str,
        client: &str,
        grant: &[(&str, &str)],
    ) -> Result<Token, String> {
        let scope = self.scope();
        let form = [grant, &[("client_id", client), ("scope", &scope)]].concat();
        Token::request(&self.client, post_form(self.token_url(tenant)?.as_str(), &form)).await
    }

    pub(super) fn token_url(&self, tenant: &str) -> Result<Url, String> {
        // As in the SDK, a configured cloud takes precedence.
        let host = self.environment.variable("AZURE_AUTHORITY_HOST");
        let host = host.filter(|_| non_empty(self.settings.environment.as_ref()).is_none());
        build_url(host.unwrap_or(self.cloud.authority), &[tenant, "oauth2", "v2.0", "token"], &[])
            .map_err(|reason| format!("AZURE_AUTHORITY_HOST: {reason}"))
    }

    fn scope(&self) -> String {
        format!("{}/.default", self.cloud.audience)
    }

    fn required(&self, name: &str) -> Result<&str, SourceError> {
        let value = self.environment.variable(name);
        value.ok_or_else(|| SourceError::Unavailable(format!("{name} is not set")))
    }
}
