//! The AWS credential chain for a bucket.
//!
//! An upgrade must not change the identity or the endpoint of an archive, and earlier versions read no profiles. So if a
//! source that they knew is configured, the variables that would take precedence over it are hidden from the chain.
//! `--archive.aws-profile` hides nothing.

use std::sync::Arc;

use async_trait::async_trait;
use aws::{
    AwsEnvironment, AwsRoute, AwsSettings, AwsTransport, ChainError, CredentialChain,
    DefaultRegion, RESPONSE_BYTES_MAX,
};
use bytes::Bytes;
use chassis::clock::SystemClock;
use http::{Request, Response};
use http_body_util::{BodyExt, Limited};
use object_store::aws::AwsCredential;
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientOptions, CredentialProvider};
use tracing::warn;

use super::REGION;
use crate::store::bucket::{Access, invalid};
use crate::store::location::Bucket;
use crate::store::{Error, credentials};

const PROFILE: &str = "AWS_PROFILE";
const WEB_TOKEN: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const TASK_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const AGENT_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

/// The variables for profiles, and the older names of the keys.
const LATER_VARIABLES: [&str; 7] = [
    PROFILE,
    "AWS_DEFAULT_PROFILE",
    "AWS_CONFIG_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "HOME",
    "AWS_ACCESS_KEY",
    "AWS_SECRET_KEY",
];

/// The default session name of a web identity. It is part of the session's ARN, which policies may name.
const SESSION_NAME: &str = "WebIdentitySession";

/// The chain as `object_store` uses it.
#[derive(Debug)]
pub(super) struct ChainProvider(pub(super) CredentialChain);

struct Transport {
    remote: HttpClient,
    local: HttpClient,
}

impl Access<'_> {
    pub(super) fn aws_chain(&self, bucket: &Bucket) -> Result<CredentialChain, Error> {
        let profile = self.config.aws_profile.clone().filter(|name| !name.is_empty());
        let hidden = if profile.is_some() { Vec::new() } else { self.hidden_variables()? };
        let environment = AwsEnvironment::new(|name| match name {
            _ if hidden.contains(&name) => None,
            "AWS_ROLE_SESSION_NAME" if !self.is_set(name) => Some(SESSION_NAME.to_owned()),
            _ => (self.value_of)(name),
        });
        let settings = AwsSettings {
            profile,
            region: bucket.region.clone(),
            default_region: DefaultRegion::Fixed(REGION),
            allows_instance: self.config.instance_credentials,
            ..AwsSettings::default()
        };
        // The chain uses plain HTTP only for local services, and for an endpoint that is configured so.
        let options = ClientOptions::new().with_allow_http(true);
        let transport = Transport {
            remote: self.connections.connect(&options).map_err(|error| self.unusable(&error))?,
            local: self.direct.connect(&options).map_err(|error| self.unusable(&error))?,
        };
        Ok(CredentialChain::new(settings, environment, Arc::new(transport), Arc::new(SystemClock)))
    }

    fn hidden_variables(&self) -> Result<Vec<&'static str>, Error> {
        let has_keys = self.config.credentials_file.is_some()
            || credentials::s3(self.value_of).map_err(|reason| self.lacking(reason))?.is_some();
        if has_keys || (self.is_set(WEB_TOKEN) && self.is_set("AWS_ROLE_ARN")) {
            return Ok(LATER_VARIABLES.to_vec());
        }
        // The operator has excluded the instance's role, and named another source.
        let is_instance_replaced = AwsEnvironment::new(self.value_of).is_metadata_disabled()
            && !self.is_set(TASK_PATH)
            && (self.is_set(PROFILE) || self.is_set(AGENT_URL));
        let (source, rival) =
            if self.is_set(AGENT_URL) && self.is_set("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
                ("EKS Pod Identity", TASK_PATH)
            } else if self.config.instance_credentials && !is_instance_replaced {
                ("--archive.instance-credentials", AGENT_URL)
            } else {
                return Ok(Vec::new());
            };
        for variable in [PROFILE, WEB_TOKEN, rival].into_iter().filter(|name| self.is_set(name)) {
            warn!(
                archive = self.archive,
                variable,
                source,
                "the archive ignores this variable in favor of another source; --archive.aws-profile overrides both"
            );
        }
        Ok([&LATER_VARIABLES[..], &[WEB_TOKEN, rival]].concat())
    }

    pub(super) fn chain_error(&self, error: ChainError) -> Error {
        match error {
            ChainError::Setting(reason) => invalid(reason),
            ChainError::InstanceNotAllowed => {
                let profiles = [self.config.aws_profile.clone(), (self.value_of)(PROFILE)];
                match profiles.into_iter().flatten().find(|name| !name.is_empty()) {
                    Some(name) => self.lacking(format!(
                        "the AWS profile {name} needs the credentials of the EC2 instance or ECS task; set both \
                         --archive.aws-profile and --archive.instance-credentials"
                    )),
                    None => self.lacking("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set"),
                }
            }
            ChainError::Source(_) | ChainError::Rejected { .. } => self.lacking(error.to_string()),
        }
    }
}

#[async_trait]
impl CredentialProvider for ChainProvider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let found = self.0.credentials().await.map_err(|error| {
            // `store::Error` recognizes a rejected role by this source, and adds the remedy.
            object_store::Error::Generic { store: "credentials", source: error.into() }
        })?;
        Ok(Arc::new(AwsCredential {
            key_id: found.key_id,
            secret_key: found.secret,
            token: found.token,
        }))
    }
}

#[async_trait]
impl AwsTransport for Transport {
    async fn send(
        &self,
        route: AwsRoute,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, String> {
        let client = match route {
            AwsRoute::Remote => &self.remote,
            AwsRoute::Local => &self.local,
        };
        let response = client.execute(request.map(Into::into)).await;
        let (head, body) = response.map_err(|error| error.to_string())?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        Ok(Response::from_parts(head, body.map_err(|error| error.to_string())?.to_bytes()))
    }
}
