//! Sends signed requests to the EC2 API.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::api::read_body;
use client::token::post_form;
use client::{AwsSigner, HttpClient};
use config::aws_error::AwsError;
use config::sections::client::Http;
use config::sections::discovery::aws::Ec2;
use http::StatusCode;
use tokio::time::Instant;

use crate::provider::Environment;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The errors for credentials that were revoked or have expired early.
const CREDENTIAL_ERRORS: [&str; 3] = ["AuthFailure", "ExpiredToken", "RequestExpired"];

/// The EC2 API of one section.
#[derive(Debug)]
pub(super) struct Api {
    client: HttpClient,
    signer: AwsSigner,
    /// If it is empty, the signer selects the endpoint.
    url: String,
}

impl Api {
    pub(super) fn new(settings: &Http<Ec2>, environment: &Environment) -> Result<Self, String> {
        let client = environment.client(&settings.inline)?;
        let value_of = |name: &str| environment.variables.get(name).cloned();
        let signer = AwsSigner::for_ec2(&settings.own, &client, value_of, &environment.context)?;
        let url = settings.own.endpoint.clone().unwrap_or_default();
        let is_host = !url.is_empty() && !url.contains("://");
        Ok(Self { client, signer, url: if is_host { format!("https://{url}") } else { url } })
    }

    /// The region of the section, the environment, the profile or the instance.
    pub(super) async fn region(&self) -> Result<String, String> {
        self.signer.region().await
    }

    /// Returns the body of a successful response.
    pub(super) async fn call(&self, form: &BTreeMap<&str, &str>) -> Result<Bytes, String> {
        let fields: Vec<_> = form.iter().map(|(name, value)| (*name, *value)).collect();
        let mut request = post_form(&self.url, &fields);
        self.signer.sign(&mut request).await?;
        let response = self.client.send_by(request, Instant::now() + TIMEOUT).await;
        let mut response = response.map_err(|error| error.to_string())?;
        let body = read_body(&mut response).await?;
        if response.status == StatusCode::OK {
            return Ok(body);
        }
        let Some(error) = AwsError::read(&String::from_utf8_lossy(&body)) else {
            return Err(format!("server returned HTTP status {}", response.status_text()));
        };
        // The instance may have got another role. The permission to list zones is optional.
        let is_denied = error.code == "UnauthorizedOperation"
            && form.get("Action") == Some(&"DescribeInstances");
        if is_denied || CREDENTIAL_ERRORS.contains(&error.code.as_str()) {
            self.signer.invalidate();
        }
        Err(error.to_string())
    }
}
