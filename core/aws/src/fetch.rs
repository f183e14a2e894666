//! Gets new credentials from their source, and assumes roles at STS. Token files are read each time, since they rotate.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method};
use model::Clock;
use serde::Deserialize;
use tokio::sync::OnceCell;
use url::Url;
use url::form_urlencoded::Serializer;

use crate::credentials::{Issued, IssuedFields, JsonObject};
use crate::files::read_text;
use crate::instance::InstanceMetadata;
use crate::profile::Options;
use crate::signature::{AwsScope, sign};
use crate::source::{Identity, Role, Source};
use crate::transport::{exchange, new_request, secret_value, successful_body};
use crate::{
    AwsCredentials, AwsRoute, AwsSettings, AwsTransport, ChainError, DefaultRegion, Result, process,
};

/// For a request to STS or to a container agent, which may have to call STS itself.
const TIMEOUT: Duration = Duration::from_secs(30);

const STS_VERSION: &str = "2011-06-15";
const SESSION_NAME: &str = "varve";

/// The shortest session that STS grants, and the SDK's default.
const SESSION_SECONDS_MIN: u32 = 900;

/// A chain's configuration with one version of the shared files.
pub(crate) struct Fetcher {
    pub settings: AwsSettings,
    pub options: Options,
    pub identity: Result<Identity>,
    pub transport: Arc<dyn AwsTransport>,
    pub clock: Arc<dyn Clock>,
    pub instance_region: OnceCell<String>,
}

/// What entitles the caller to a role.
#[derive(Clone, Copy)]
enum Proof<'a> {
    Signature(&'a AwsCredentials),
    WebToken(&'a str),
}

#[derive(Default, Deserialize)]
struct StsResponse {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    result: Option<StsResult>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StsResult {
    credentials: IssuedFields,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StsError {
    code: String,
    #[serde(default)]
    message: String,
}

impl StsError {
    /// Compatible servers differ in the elements around it.
    fn find(body: &[u8]) -> Option<Self> {
        let text = str::from_utf8(body).ok()?;
        quick_xml::de::from_str(&text[text.find("<Error>")?..]).ok()
    }
}

impl Fetcher {
    pub(crate) fn identity(&self) -> Result<&Identity> {
        self.identity.as_ref().map_err(Clone::clone)
    }

    /// The region, if it is known without a request.
    pub(crate) fn configured_region(&self) -> Result<Option<&str>> {
        if let Some(region) = &self.settings.region {
            return Ok(Some(region));
        }
        let default = match self.settings.default_region {
            DefaultRegion::Fixed(region) => Some(region),
            DefaultRegion::None | DefaultRegion::Instance => None,
        };
        let region = self.options.environment.either("AWS_REGION", "AWS_DEFAULT_REGION")?;
        Ok(region.or_else(|| self.options.profile.get("region")).or(default))
    }

    pub(crate) async fn region(&self) -> Result<&str> {
        const UNKNOWN: &str = "the region is unknown: set region";
        if let Some(region) = self.configured_region()? {
            return Ok(region);
        }
        // A profile that cannot be read is the more likely cause.
        self.identity()?;
        let metadata = match self.settings.default_region {
            DefaultRegion::Instance => InstanceMetadata::new(&self.settings, &self.options)?,
            DefaultRegion::None | DefaultRegion::Fixed(_) => None,
        };
        let metadata = metadata.ok_or_else(|| ChainError::Setting(UNKNOWN.to_owned()))?;
        let region =
            self.instance_region.get_or_try_init(|| metadata.region(&*self.transport)).await;
        region.map(String::as_str).map_err(failed(&format!("{UNKNOWN}; instance metadata")))
    }

    pub(crate) fn endpoint(&self, service: &str, region: &str) -> Result<Url> {
        self.options.endpoint(service, region, service == "sts" && self.settings.uses_fips_sts)
    }

    pub(crate) async fn fetch(&self) -> Result<Issued> {
        let Identity { source, roles } = self.identity()?;
        let mut issued = match source {
            Source::Keys(keys) => Issued { credentials: keys.clone(), expires_ms: None },
            Source::WebIdentity { token_file, role } => {
                let token = read_text(token_file).map_err(failed("web identity token"))?;
                self.assume(role, Proof::WebToken(token.trim())).await?
            }
            Source::Process { command } => {
                process::credentials(command).await.map_err(failed("credential_process failed"))?
            }
            Source::Container(url) => {
                self.container(url).await.map_err(failed("cannot get the container's credentials"))?
            }
            Source::Instance(metadata) => metadata.credentials(&*self.transport).await.map_err(failed(
                "no AWS credentials found: configure access keys or a profile, or attach an IAM role to this \
                 instance; instance metadata",
            ))?,
        };
        for role in roles {
            issued = self.assume(role, Proof::Signature(&issued.credentials)).await?;
        }
        Ok(issued)
    }

    async fn container(&self, url: &Url) -> Result<Issued, String> {
        let variable = |name| self.options.environment.get(name).map_err(|error| error.to_string());
        let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")? {
            Some(file) => Some(read_text(Path::new(file))?),
            None => variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")?.map(str::to_owned),
        };
        let mut request = new_request(Method::GET, url.as_str())?;
        request.headers_mut().insert(ACCEPT, HeaderValue::from_static("application/json"));
        if let Some(token) = token {
            request
                .headers_mut()
                .insert(AUTHORIZATION, secret_value("the authorization token", token.trim())?);
        }
        let response = exchange(&*self.transport, AwsRoute::Local, request, TIMEOUT).await?;
        JsonObject::parse(&successful_body(response)?)?.credentials()
    }

    async fn assume(&self, role: &Role, proof: Proof<'_>) -> Result<Issued> {
        let subject = format!("cannot assume the role {}", role.arn);
        let failed = failed(&subject);
        let region = self.region().await?;
        let mut request =
            new_request(Method::POST, self.endpoint("sts", region)?.as_str()).map_err(failed)?;
        request
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        *request.body_mut() = sts_form(role, proof);
        if let Proof::Signature(credentials) = proof {
            let scope = AwsScope { region, service: "sts" };
            sign(&mut request, credentials, scope, self.clock.now_ms()).map_err(failed)?;
        }
        let response =
            exchange(&*self.transport, AwsRoute::Remote, request, TIMEOUT).await.map_err(failed)?;
        let parsed: StsResponse =
            quick_xml::de::from_reader(&response.body()[..]).unwrap_or_default();
        if let Some(StsError { code, message }) = StsError::find(response.body()) {
            let message = without_token(&message, proof);
            return Err(ChainError::Rejected { role: role.arn.clone(), code, message });
        }
        successful_body(response).map_err(failed)?;
        let result =
            parsed.result.ok_or_else(|| "the response of STS has no credentials".to_owned());
        result.and_then(|result| result.credentials.validate()).map_err(failed)
    }
}

fn sts_form(role: &Role, proof: Proof<'_>) -> Bytes {
    let mut form = Serializer::new(String::new());
    match proof {
        Proof::WebToken(token) => {
            form.append_pair("Action", "AssumeRoleWithWebIdentity")
                .append_pair("WebIdentityToken", token);
        }
        Proof::Signature(_) => {
            let seconds = role.duration_seconds.unwrap_or_default().max(SESSION_SECONDS_MIN);
            form.append_pair("Action", "AssumeRole")
                .append_pair("DurationSeconds", &seconds.to_string());
            form.extend_pairs(role.external_id.iter().map(|id| ("ExternalId", id)));
        }
    }
    form.append_pair("RoleArn", &role.arn);
    form.append_pair("RoleSessionName", role.session_name.as_deref().unwrap_or(SESSION_NAME));
    form.append_pair("Version", STS_VERSION).finish().into()
}

/// The first line of an error message, which may quote the request.
fn without_token(message: &str, proof: Proof<'_>) -> String {
    let line = message.trim().lines().next().unwrap_or_default();
    let token = match proof {
        Proof::Signature(credentials) => credentials.token.as_deref().unwrap_or_default(),
        Proof::WebToken(token) => token,
    };
    if token.is_empty() { line.to_owned() } else { line.replace(token, "<secret>") }
}

fn failed(subject: &str) -> impl Fn(String) -> ChainError + Copy {
    move |reason| ChainError::Source(format!("{subject}: {reason}"))
}
