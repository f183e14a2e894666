//! The environment variables that AWS tools share. Errors name a variable and never show its value.

use std::collections::BTreeMap;
use std::fmt;

use crate::{AwsCredentials, ChainError, Result};

const VARIABLES: &[&str] = &[
    "AWS_ACCESS_KEY",
    "AWS_ACCESS_KEY_ID",
    "AWS_CONFIG_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_DEFAULT_PROFILE",
    "AWS_DEFAULT_REGION",
    "AWS_EC2_METADATA_DISABLED",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE",
    "AWS_EC2_METADATA_V1_DISABLED",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_EC2",
    "AWS_ENDPOINT_URL_S3",
    "AWS_ENDPOINT_URL_SNS",
    "AWS_ENDPOINT_URL_STS",
    "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
    "AWS_PROFILE",
    "AWS_REGION",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SECRET_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_USE_DUALSTACK_ENDPOINT",
    "AWS_USE_FIPS_ENDPOINT",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "HOME",
];

/// The variables that a chain may use. The default has none.
#[derive(Clone, Default)]
pub struct AwsEnvironment(BTreeMap<&'static str, String>);

impl AwsEnvironment {
    /// Copies the variables from `value_of`. Surrounding whitespace is removed, and an empty variable is unset.
    pub fn new(value_of: impl Fn(&str) -> Option<String>) -> Self {
        let values =
            VARIABLES.iter().filter_map(|name| Some((*name, value_of(name)?.trim().to_owned())));
        Self(values.filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Whether `AWS_EC2_METADATA_DISABLED` forbids requests for instance metadata.
    #[must_use]
    pub fn is_metadata_disabled(&self) -> bool {
        self.0
            .get("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn get(&self, name: &str) -> Result<Option<&str>> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        if value.chars().any(|c| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
            return Err(ChainError::Setting(format!(
                "{name} contains a line break, a control character or invalid UTF-8"
            )));
        }
        Ok(Some(value))
    }

    /// The value of `name`, or else of its older spelling.
    pub(crate) fn either(&self, name: &str, alias: &str) -> Result<Option<&str>> {
        self.get(if self.0.contains_key(name) { name } else { alias })
    }

    pub(crate) fn keys(&self) -> Result<Option<AwsCredentials>> {
        Ok(AwsCredentials::from_keys(
            self.either("AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY")?,
            self.either("AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY")?,
            self.get("AWS_SESSION_TOKEN")?,
        ))
    }
}

impl fmt::Debug for AwsEnvironment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
