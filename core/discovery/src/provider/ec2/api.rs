//! Asks Amazon's services, wherever they are, in the name of whoever the section or this machine is.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use client::aws_signature::{self, AwsCredentials, AwsScope};
use client::{ClientRequest, HttpClient};
use config::aws_error::AwsError;
use config::sections::client::{Http, HttpClient as ClientSettings};
use config::sections::discovery::aws::Ec2;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use tokio::time::Instant;
use url::Url;
use url::form_urlencoded::Serializer;

use crate::provider::Environment;
use crate::provider::answer::read_body;

const TIMEOUT: Duration = Duration::from_secs(30);

const FORM: HeaderValue = HeaderValue::from_static("application/x-www-form-urlencoded");

/// Where a machine at Amazon learns about itself. No other machine has anything there.
const METADATA: &str = "http://169.254.169.254";

/// How to reach Amazon.
#[derive(Debug)]
pub(super) struct Api {
    pub settings: Ec2,
    pub context: Context,
    pub client: HttpClient,
    /// Goes to addresses of the machine itself, never through a proxy.
    pub local_client: HttpClient,
    /// Of the process: `AWS_REGION` and others.
    pub variables: Arc<HashMap<String, String>>,
    region: Option<String>,
    pub credentials: Option<(Instant, AwsCredentials)>,
}

impl Api {
    pub(super) fn new(settings: &Http<Ec2>, environment: &Environment) -> Result<Self, String> {
        let context = environment.context.clone();
        let client = |settings: &ClientSettings| {
            HttpClient::new(settings, &context).map_err(|error| error.to_string())
        };
        Ok(Self {
            client: client(&settings.inline)?,
            local_client: client(&ClientSettings::default())?,
            settings: settings.own.clone(),
            variables: Arc::clone(&environment.variables),
            region: None,
            credentials: None,
            context,
        })
    }

    /// A variable of the process, unless it is empty.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The region of the section, of this process, or of this machine.
    pub(super) async fn region(&mut self) -> Result<String, String> {
        if let Some(region) = &self.region {
            return Ok(region.clone());
        }
        let own = self.settings.region.as_deref().filter(|region| !region.is_empty());
        let given = own
            .or_else(|| self.variable("AWS_REGION"))
            .or_else(|| self.variable("AWS_DEFAULT_REGION"));
        let region = match given.map(str::to_owned) {
            Some(region) => region,
            None => match self.profile().await?.remove("region") {
                Some(region) => region,
                None => self.metadata("placement/region").await.map_err(|reason| {
                    format!(
                        "the region is unknown: set 'region', as instance metadata does not provide it: {reason}"
                    )
                })?,
            },
        };
        self.region = Some(region.clone());
        Ok(region)
    }

    /// Calls EC2.
    pub(super) async fn ec2(&mut self, form: &BTreeMap<&str, &str>) -> Result<Bytes, String> {
        let credentials = self.current_credentials().await?;
        let endpoint = self.settings.endpoint.clone().filter(|endpoint| !endpoint.is_empty());
        let answer = self.call("ec2", endpoint, form, Some(&credentials)).await;
        if answer.is_err() {
            // They may have ended early.
            self.credentials = None;
        }
        answer
    }

    /// Calls a service. Only whoever asks for credentials has none.
    pub(super) async fn call(
        &mut self,
        service: &str,
        endpoint: Option<String>,
        form: &BTreeMap<&str, &str>,
        credentials: Option<&AwsCredentials>,
    ) -> Result<Bytes, String> {
        let region = self.region().await?;
        let variable = format!("AWS_ENDPOINT_URL_{}", service.to_uppercase());
        let endpoint = endpoint.or_else(|| self.variable(&variable).map(str::to_owned));
        let url = url_of(&endpoint.unwrap_or_else(|| {
            let domain =
                if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
            format!("{service}.{region}.{domain}")
        }))?;
        let body = Serializer::new(String::new()).extend_pairs(form).finish();
        let mut request = ClientRequest {
            method: Method::POST,
            url: url.to_string(),
            unix_socket: None,
            headers: HeaderMap::from_iter([(header::CONTENT_TYPE, FORM)]),
            body: body.into(),
        };
        if let Some(credentials) = credentials {
            let scope = AwsScope { region: &region, service };
            aws_signature::sign(&mut request, credentials, scope, self.context.clock.now_ms())?;
        }
        let action = form.get("Action").copied().unwrap_or_default();
        ask(&self.client, request).await.map_err(|reason| format!("{action}: {reason}"))
    }

    /// What this machine knows about itself under `path`.
    pub(super) async fn metadata(&self, path: &str) -> Result<String, String> {
        let server = self.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT").unwrap_or(METADATA);
        let server = server.trim_end_matches('/');
        let request = |method, path: &str| ClientRequest {
            method,
            url: format!("{server}/latest/{path}"),
            unix_socket: None,
            headers: HeaderMap::new(),
            body: Bytes::new(),
        };
        let mut token = request(Method::PUT, "api/token");
        token.headers.insert("x-aws-ec2-metadata-token-ttl-seconds", 60.into());
        let token = ask(&self.local_client, token).await?;
        let token = HeaderValue::from_maybe_shared(token).map_err(|error| error.to_string())?;
        let mut question = request(Method::GET, &format!("meta-data/{path}"));
        question.headers.insert("x-aws-ec2-metadata-token", token);
        text(ask(&self.local_client, question).await?)
    }
}

/// An endpoint may be given as a host.
fn url_of(endpoint: &str) -> Result<Url, String> {
    let has_scheme = endpoint.contains("://");
    let url = if has_scheme { endpoint.to_owned() } else { format!("https://{endpoint}") };
    url.parse().map_err(|error| format!("endpoint {endpoint:?}: {error}"))
}

/// Sends a request, and returns the body of a good answer. Others have their code and reason in XML.
pub(super) async fn ask(client: &HttpClient, request: ClientRequest) -> Result<Bytes, String> {
    let answer = client.send_by(request, Instant::now() + TIMEOUT).await;
    let mut response = answer.map_err(|error| error.to_string())?;
    let body = read_body(&mut response).await?;
    if response.status == StatusCode::OK {
        return Ok(body);
    }
    match AwsError::read(&String::from_utf8_lossy(&body)) {
        Some(error) => Err(error.to_string()),
        None => Err(format!("server returned HTTP status {}", response.status_text())),
    }
}

pub(super) fn text(body: Bytes) -> Result<String, String> {
    String::from_utf8(body.into()).map_err(|_| "the response is not valid UTF-8".to_owned())
}
