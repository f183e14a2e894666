//! Access keys, and the format in which services issue temporary ones.

use std::fmt;

use chrono::DateTime;
use model::TimestampMs;
use serde::Deserialize;
use serde_json::{Map, Value};

/// What requests are signed with.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsCredentials {
    /// The access key ID, which is sent with each request.
    pub key_id: String,
    /// The secret access key.
    pub secret: String,
    /// The session token of temporary credentials.
    pub token: Option<String>,
}

/// Credentials with their expiry, if they have one.
pub(crate) struct Issued {
    pub credentials: AwsCredentials,
    pub expires_ms: Option<TimestampMs>,
}

/// Credentials as a response has them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct IssuedFields {
    access_key_id: Option<String>,
    secret_access_key: Option<String>,
    session_token: Option<String>,
    expiration: Option<String>,
}

/// A JSON object whose keys match in any case, as in Go.
pub(crate) struct JsonObject(Map<String, Value>);

impl AwsCredentials {
    /// Credentials, if both keys are given. Surrounding whitespace is removed, and an empty value counts as missing.
    #[must_use]
    pub fn from_keys(
        key_id: Option<&str>,
        secret: Option<&str>,
        token: Option<&str>,
    ) -> Option<Self> {
        let [key_id, secret, token] = [key_id, secret, token]
            .map(|text| text.map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned));
        Some(Self { key_id: key_id?, secret: secret?, token })
    }
}

impl fmt::Debug for AwsCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AwsCredentials").field("key_id", &self.key_id).finish_non_exhaustive()
    }
}

impl IssuedFields {
    pub(crate) fn validate(self) -> Result<Issued, String> {
        let credentials = AwsCredentials::from_keys(
            self.access_key_id.as_deref(),
            self.secret_access_key.as_deref(),
            self.session_token.as_deref(),
        );
        let credentials = credentials.ok_or("the response lacks AccessKeyId or SecretAccessKey")?;
        // STS may omit the zone, which then is UTC.
        let parse = |text: &str| {
            DateTime::parse_from_rfc3339(text)
                .or_else(|_| DateTime::parse_from_rfc3339(&format!("{text}Z")))
        };
        let expires = self.expiration.as_deref().map(str::trim).map(parse).transpose();
        let expires = expires.map_err(|_| "Expiration is not a time like 2030-01-02T03:04:05Z")?;
        Ok(Issued { credentials, expires_ms: expires.map(|time| time.timestamp_millis()) })
    }
}

impl JsonObject {
    pub(crate) fn parse(body: &[u8]) -> Result<Self, String> {
        // The parser's error may quote a secret.
        serde_json::from_slice(body)
            .map(Self)
            .map_err(|_| "the response is not a JSON object".to_owned())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.get(name)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
    }

    /// The error that the object describes, if it is one.
    pub(crate) fn error(&self) -> Option<String> {
        let code = self.text("Code").filter(|code| !code.eq_ignore_ascii_case("Success"))?;
        Some(format!("{code}: {}", self.text("Message").unwrap_or_default()))
    }

    pub(crate) fn credentials(&self) -> Result<Issued, String> {
        let fields = IssuedFields {
            access_key_id: self.text("AccessKeyId"),
            secret_access_key: self.text("SecretAccessKey"),
            session_token: self.text("Token").or_else(|| self.text("SessionToken")),
            expiration: self.text("Expiration"),
        };
        fields.validate().map_err(|reason| self.error().unwrap_or(reason))
    }
}
