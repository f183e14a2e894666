//! In whose name a section asks. The first of these that there is:
//!
//! 1. the keys of the section, or of the `profile` that it names
//! 2. the variables `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`
//! 3. the role of a pod: `AWS_WEB_IDENTITY_TOKEN_FILE` and `AWS_ROLE_ARN`
//! 4. the usual profile: `AWS_PROFILE`, or `default`
//! 5. the role of a container: `AWS_CONTAINER_CREDENTIALS_FULL_URI`, or `…_RELATIVE_URI`
//! 6. the role of this machine
//!
//! With `role_arn`, they only serve to take on that role.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use client::aws_profile;
use client::aws_signature::AwsCredentials;
use http::{HeaderValue, header};
use serde::Deserialize;
use tokio::time::Instant;

use super::api::{Api, ask, text};
use crate::provider::answer::get;

/// How long credentials are used before they are asked for again. Those of a machine last for at least five minutes
/// more when they are given out.
const LIFETIME: Duration = Duration::from_secs(240);

/// Where containers learn about their role, when they are told only the path.
const CONTAINER: &str = "http://169.254.170.2";

/// The version of the API for roles.
const VERSION: &str = "2011-06-15";

/// What machines and containers are told of their role.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleCredentials {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "SessionToken")]
    token: Option<String>,
}

/// The answer to whoever takes on a role.
#[derive(Deserialize)]
struct AssumedRole {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    result: AssumedRoleResult,
}

#[derive(Deserialize)]
struct AssumedRoleResult {
    #[serde(rename = "Credentials")]
    credentials: RoleCredentials,
}

impl Api {
    pub(super) async fn current_credentials(&mut self) -> Result<AwsCredentials, String> {
        if let Some((since, credentials)) = &self.credentials
            && since.elapsed() < LIFETIME
        {
            return Ok(credentials.clone());
        }
        let mut credentials = self.own_credentials().await?;
        if let Some(role) = self.settings.role_arn.clone().filter(|role| !role.is_empty()) {
            let external_id = self.settings.external_id.clone().filter(|id| !id.is_empty());
            let mut form = BTreeMap::from([("Action", "AssumeRole"), ("RoleArn", &role)]);
            form.extend(external_id.as_deref().map(|id| ("ExternalId", id)));
            credentials = self.assume(form, Some(&credentials)).await?;
        }
        self.credentials = Some((Instant::now(), credentials.clone()));
        Ok(credentials)
    }

    async fn own_credentials(&mut self) -> Result<AwsCredentials, String> {
        let settings = &self.settings;
        let secret = settings.secret_key.as_ref().map(|secret| secret.as_ref().to_owned());
        if let Some(credentials) =
            AwsCredentials::of_keys(settings.access_key.clone(), secret, None)
        {
            return Ok(credentials);
        }
        let mut profile = self.profile().await?;
        let mut take = |name| profile.remove(name);
        let of_profile = AwsCredentials::of_keys(
            take("aws_access_key_id"),
            take("aws_secret_access_key"),
            take("aws_session_token"),
        );
        if let Some(name) = settings.profile.as_ref().filter(|name| !name.is_empty()) {
            return of_profile.ok_or_else(|| {
                format!("profile {name:?} has no aws_access_key_id and aws_secret_access_key")
            });
        }
        let variable = |name| self.variable(name).map(str::to_owned);
        let of_variables = AwsCredentials::of_keys(
            variable("AWS_ACCESS_KEY_ID"),
            variable("AWS_SECRET_ACCESS_KEY"),
            variable("AWS_SESSION_TOKEN"),
        );
        if let Some(credentials) = of_variables {
            return Ok(credentials);
        }
        let pod = variable("AWS_WEB_IDENTITY_TOKEN_FILE").zip(variable("AWS_ROLE_ARN"));
        if let Some((file, role)) = pod {
            let token = read(&file).await?;
            let form = BTreeMap::from([
                ("Action", "AssumeRoleWithWebIdentity"),
                ("RoleArn", &role),
                ("WebIdentityToken", token.trim()),
            ]);
            return self.assume(form, None).await;
        }
        match of_profile {
            Some(credentials) => Ok(credentials),
            None => self.given_role().await,
        }
    }

    /// The role that this container or machine has.
    async fn given_role(&self) -> Result<AwsCredentials, String> {
        let path = self.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let url = self.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI").map(str::to_owned);
        let answer = match path.map(|path| format!("{CONTAINER}{path}")).or(url) {
            Some(url) => {
                let mut request = get(url);
                let token = match self.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
                    Some(file) => Some(read(file).await?),
                    None => self.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned),
                };
                if let Some(token) = token {
                    let token = HeaderValue::from_str(token.trim()).map_err(|error| error.to_string())?;
                    request.headers.insert(header::AUTHORIZATION, token);
                }
                text(ask(&self.local_client, request).await?)?
            }
            None => self.machine_role().await.map_err(|reason| {
                format!(
                    "no credentials found: set 'access_key' and 'secret_key', or attach an IAM role to this \
                     instance: {reason}"
                )
            })?,
        };
        let role: RoleCredentials = serde_json::from_str(&answer)
            .map_err(|error| format!("instance role credentials: {error}"))?;
        Ok(role.into())
    }

    async fn machine_role(&self) -> Result<String, String> {
        let path = "iam/security-credentials/";
        let roles = self.metadata(path).await?;
        let role = roles.lines().next().unwrap_or_default().trim();
        self.metadata(&format!("{path}{role}")).await
    }

    async fn assume(
        &mut self,
        mut form: BTreeMap<&str, &str>,
        credentials: Option<&AwsCredentials>,
    ) -> Result<AwsCredentials, String> {
        form.extend([("Version", VERSION), ("RoleSessionName", "varve")]);
        let answer = self.call("sts", None, &form, credentials).await?;
        let role: AssumedRole =
            quick_xml::de::from_reader(&*answer).map_err(|error| error.to_string())?;
        Ok(role.result.credentials.into())
    }

    /// The settings of a profile, from both files that may have them.
    pub(super) async fn profile(&self) -> Result<HashMap<String, String>, String> {
        let own = self.settings.profile.as_deref().filter(|name| !name.is_empty());
        let name = own.or_else(|| self.variable("AWS_PROFILE")).unwrap_or("default");
        let home = self.variable("HOME").unwrap_or_default();
        let mut settings = HashMap::new();
        for (variable, usual) in
            [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
        {
            let usual = format!("{home}/.aws/{usual}");
            let file = self.variable(variable).unwrap_or(&usual);
            match tokio::fs::read_to_string(file).await {
                Ok(text) => settings.extend(aws_profile(&text, name)),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(format!("{file}: {error}")),
            }
        }
        Ok(settings)
    }
}

async fn read(file: &str) -> Result<String, String> {
    tokio::fs::read_to_string(file).await.map_err(|error| format!("{file}: {error}"))
}

impl From<RoleCredentials> for AwsCredentials {
    fn from(role: RoleCredentials) -> Self {
        Self { key_id: role.access_key_id, secret: role.secret_access_key, token: role.token }
    }
}
