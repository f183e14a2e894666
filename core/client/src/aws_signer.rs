//! Signs requests for AWS, with the credential chain of the `aws` crate over this crate's client.
//!
//! A configuration that was uploaded over HTTP has only the keys in it: the node's variables, files and roles do not
//! belong to its author.

use std::sync::Arc;

use async_trait::async_trait;
use aws::{
    AwsCredentials, AwsEnvironment, AwsRoute, AwsSettings, AwsTransport, CredentialChain,
    DefaultRegion, RESPONSE_BYTES_MAX,
};
use bytes::Bytes;
use chassis::Context;
use chassis::egress::Egress;
use config::inline::Check;
use config::sections::client::HttpClient as Settings;
use config::sections::discovery::aws::Ec2;
use config::sections::remote::SigV4;
use http::{Request, Response};
use url::Url;

use super::address::Address;
use super::{ClientRequest, HttpClient};

/// Signs requests to one AWS service. Creating it reads no file and sends no request.
#[derive(Debug)]
pub struct AwsSigner {
    chain: CredentialChain,
    service: String,
}

/// Sends the chain's requests.
struct Transport {
    /// The client for STS. By default it uses the proxy of the environment, as the AWS SDK does.
    sts_client: Option<HttpClient>,
    context: Context,
}

impl AwsSigner {
    /// A signer for `service`, unless the section names another one.
    ///
    /// # Errors
    /// When the section is invalid, or was uploaded over HTTP and asks for the node's credentials.
    pub fn new(section: &SigV4, service: &str, context: &Context) -> Result<Self, String> {
        Self::for_section(section, service, None, context)
    }

    /// A signer for an SNS receiver, which reaches STS with the receiver's `client`.
    ///
    /// # Errors
    /// As [`AwsSigner::new`].
    pub fn for_sns(
        section: &SigV4,
        client: &HttpClient,
        context: &Context,
    ) -> Result<Self, String> {
        Self::for_section(section, "sns", Some(client), context)
    }

    /// A signer for EC2 discovery, which reaches STS with the section's `client`. `value_of` gives environment variables.
    ///
    /// # Errors
    /// As [`AwsSigner::new`].
    pub fn for_ec2(
        section: &Ec2,
        client: &HttpClient,
        value_of: impl Fn(&str) -> Option<String>,
        context: &Context,
    ) -> Result<Self, String> {
        let Ec2 { region, access_key, secret_key, profile, role_arn, external_id, .. } =
            section.clone();
        let section = SigV4 {
            region,
            access_key,
            secret_key,
            profile,
            role_arn,
            external_id,
            ..SigV4::default()
        };
        let settings =
            AwsSettings { default_region: DefaultRegion::Instance, ..settings(&section) };
        let chain = chain(settings, AwsEnvironment::new(value_of), Some(client), context)?;
        Ok(Self { chain, service: "ec2".to_owned() })
    }

    fn for_section(
        section: &SigV4,
        service: &str,
        sts_client: Option<&HttpClient>,
        context: &Context,
    ) -> Result<Self, String> {
        section.check(&())?;
        // Lossy, so that a value that is not UTF-8 is rejected by name instead of being ignored.
        let environment = AwsEnvironment::new(|name| {
            Some(std::env::var_os(name)?.to_string_lossy().into_owned())
        });
        let service =
            section.service_name.as_deref().filter(|name| !name.is_empty()).unwrap_or(service);
        Ok(Self {
            chain: chain(settings(section), environment, sts_client, context)?,
            service: service.to_owned(),
        })
    }

    /// Signs a request, which must not change afterwards. An empty URL is replaced by the service's endpoint.
    ///
    /// # Errors
    /// When there are no credentials at the moment, or the region is unknown.
    pub async fn sign(&self, request: &mut ClientRequest) -> Result<(), String> {
        // Boxed, so that the futures of callers that never sign stay small.
        Box::pin(self.add_signature(request)).await.map_err(|reason| format!("sigv4: {reason}"))
    }

    async fn add_signature(&self, request: &mut ClientRequest) -> Result<(), String> {
        if request.url.is_empty() {
            let endpoint = self.chain.endpoint(&self.service, &self.region().await?);
            request.url = endpoint.map_err(|error| error.to_string())?.into();
        }
        normalize_path(&mut request.url);
        let mut signed = Request::new(request.body.clone());
        *signed.method_mut() = request.method.clone();
        *signed.uri_mut() = Address::read(&request.url)?.absolute();
        *signed.headers_mut() = request.headers.clone();
        self.chain.sign(&self.service, &mut signed).await.map_err(|error| error.to_string())?;
        request.headers = signed.into_parts().0.headers;
        Ok(())
    }

    /// The region that requests are signed for.
    ///
    /// # Errors
    /// When it is unknown.
    pub async fn region(&self) -> Result<String, String> {
        self.chain.region().await.map_err(|error| error.to_string())
    }

    /// Discards the cached credentials, after the service has rejected them.
    pub fn invalidate(&self) {
        self.chain.invalidate();
    }
}

fn settings(section: &SigV4) -> AwsSettings {
    let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let secret = section.secret_key.as_ref().map(AsRef::as_ref);
    AwsSettings {
        keys: AwsCredentials::from_keys(section.access_key.as_deref(), secret, None),
        profile: given(&section.profile),
        role_arn: given(&section.role_arn),
        external_id: given(&section.external_id),
        region: given(&section.region),
        uses_fips_sts: section.use_fips_sts_endpoint == Some(true),
        ..AwsSettings::default()
    }
}

/// Every chain is made here, which decides whether it may use what belongs to the node.
fn chain(
    settings: AwsSettings,
    environment: AwsEnvironment,
    sts_client: Option<&HttpClient>,
    context: &Context,
) -> Result<CredentialChain, String> {
    let denied = |what| {
        format!(
            "sigv4: a configuration uploaded over HTTP cannot use {what}; set access_key and secret_key"
        )
    };
    let (settings, environment) = match context.egress {
        Egress::Anywhere => (AwsSettings { allows_instance: true, ..settings }, environment),
        Egress::PublicOnly if settings.profile.is_some() => return Err(denied("a profile")),
        Egress::PublicOnly if settings.role_arn.is_some() && settings.keys.is_none() => {
            return Err(denied("the node's credentials for role_arn"));
        }
        Egress::PublicOnly => (settings, AwsEnvironment::default()),
    };
    let transport = Transport { sts_client: sts_client.cloned(), context: context.clone() };
    Ok(CredentialChain::new(settings, environment, Arc::new(transport), Arc::clone(&context.clock)))
}

/// Removes `//`, `.` and `..`, as Prometheus does: a workspace's URL ends in a slash, and people append `/api/…` to it.
fn normalize_path(url: &mut String) {
    let Ok(mut parsed) = Url::parse(url) else { return };
    while parsed.path().contains("//") {
        parsed.set_path(&parsed.path().replace("//", "/"));
    }
    *url = parsed.into();
}

impl Transport {
    /// Clients are not kept: requests are minutes apart, and a signer with static keys needs none.
    fn client(&self, route: AwsRoute) -> Result<HttpClient, String> {
        let is_remote = route == AwsRoute::Remote;
        if let Some(client) = self.sts_client.as_ref().filter(|_| is_remote) {
            return Ok(client.clone());
        }
        let settings = Settings {
            follow_redirects: Some(false),
            proxy_from_environment: Some(is_remote && self.context.egress == Egress::Anywhere),
            ..Settings::default()
        };
        HttpClient::new(&settings, &self.context).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl AwsTransport for Transport {
    async fn send(
        &self,
        route: AwsRoute,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, String> {
        let (head, body) = request.into_parts();
        let (method, url, headers) = (head.method, head.uri.to_string(), head.headers);
        let request = ClientRequest { method, url, unix_socket: None, headers, body };
        let client = self.client(route)?;
        let mut response = client.send(request).await.map_err(|error| error.to_string())?;
        let body =
            response.body_within(RESPONSE_BYTES_MAX).await.map_err(|error| error.to_string())?;
        let body =
            body.ok_or_else(|| format!("the response is longer than {RESPONSE_BYTES_MAX} bytes"))?;
        Response::builder().status(response.status).body(body).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use config::yaml;
    use http::header::AUTHORIZATION;
    use http::{HeaderMap, Method};
    use model::clock::ManualClock;

    use super::*;

    /// The URL, key and scope of a request that is signed on a node with keys in its environment. Nothing is sent.
    async fn signed(section: &str, url: &str, egress: Egress) -> Result<String, String> {
        let context = Context { egress, ..Context::new(Arc::new(ManualClock::new(0))) };
        let environment = AwsEnvironment::new(|name| match name {
            "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" | "AWS_REGION" => Some("node".to_owned()),
            "AWS_ENDPOINT_URL" => Some("http://127.0.0.1:1".to_owned()),
            "AWS_EC2_METADATA_DISABLED" => Some("true".to_owned()),
            _ => None,
        });
        let chain = chain(settings(&yaml::read(section).unwrap()), environment, None, &context)?;
        let mut request = ClientRequest {
            method: Method::POST,
            url: url.to_owned(),
            unix_socket: None,
            headers: HeaderMap::new(),
            body: Bytes::new(),
        };
        chain.check().map_err(|error| error.to_string())?;
        AwsSigner { chain, service: "sns".to_owned() }.sign(&mut request).await?;
        let scope = request.headers[AUTHORIZATION].to_str().unwrap().split(['=', ',']).nth(1);
        Ok(format!("{} {}", request.url, scope.unwrap()))
    }

    #[tokio::test]
    async fn a_configuration_file_uses_the_environment() {
        for (url, expected) in [
            ("", "http://127.0.0.1:1/"),
            ("http://a/ws///api/./b/?c=//", "http://a/ws/api/b/?c=//"),
        ] {
            let signed = signed("{profile: '', role_arn: ''}", url, Egress::Anywhere).await;
            assert_eq!(signed, Ok(format!("{expected} node/19700101/node/sns/aws4_request")));
        }
    }

    #[tokio::test]
    async fn an_uploaded_configuration_has_only_its_own_keys() {
        for (section, expected) in [
            ("{profile: prod}", "cannot use a profile"),
            ("{region: r, role_arn: a}", "cannot use the node's credentials"),
            ("{region: r}", "there are no credentials"),
            ("{region: r, access_key: ' ', secret_key: ' '}", "there are no credentials"),
            ("{access_key: a, secret_key: s}", "the region is unknown"),
        ] {
            let error = signed(section, "", Egress::PublicOnly).await.unwrap_err();
            assert!(error.contains(expected), "{section}: {error}");
        }
        let own = signed("{region: r, access_key: a, secret_key: s}", "", Egress::PublicOnly).await;
        assert_eq!(own.unwrap(), "https://sns.r.amazonaws.com/ a/19700101/r/sns/aws4_request");
    }
}
