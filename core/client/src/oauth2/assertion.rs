//! The assertion of the grant `urn:ietf:params:oauth:grant-type:jwt-bearer`: a token that the client signs itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use chassis::Context;
use config::sections::client::{OAuth2 as Settings, SignatureAlgorithm};
use model::Clock;
use serde_json::{Value, json};

use crate::from_files::{FromFiles, Source};
use crate::jwt;

/// Signs assertions of one client.
pub(super) struct Assertion {
    key: FromFiles<String>,
    header: Value,
    claims: Value,
    clock: Arc<dyn Clock>,
}

impl Assertion {
    pub(super) fn new(
        settings: &Settings,
        token_url: &str,
        scope: &str,
        context: &Context,
    ) -> Result<Self, String> {
        let key = Source::choose(
            "client_certificate_key",
            settings.client_certificate_key.as_ref(),
            settings.client_certificate_key_file.as_ref(),
            settings.client_certificate_key_ref.as_ref(),
        )?;
        let key = key.ok_or("oauth2: this grant_type needs client_certificate_key_file")?;
        let name = match settings.signature_algorithm {
            None | Some(SignatureAlgorithm::Rs256) => "RS256",
            Some(SignatureAlgorithm::Rs384) => "RS384",
            Some(SignatureAlgorithm::Rs512) => "RS512",
        };
        let mut header = json!({ "alg": name, "typ": "JWT" });
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        if let Some(id) = given(&settings.client_certificate_key_id) {
            header["kid"] = id.into();
        }
        let id = settings.client_id.clone().unwrap_or_default();
        let issuer = given(&settings.iss).unwrap_or_else(|| id.clone());
        let audience = given(&settings.audience).unwrap_or_else(|| token_url.to_owned());
        // Without a client's id, nobody is meant but the issuer: Google takes any other subject for a person.
        let claims = [("iss", issuer), ("sub", id), ("aud", audience)].into_iter();
        let claims = claims.filter(|(_, value)| !value.is_empty());
        let mut claims: BTreeMap<String, Value> =
            claims.map(|(name, value)| (name.to_owned(), value.into())).collect();
        if !scope.is_empty() {
            claims.insert("scope".to_owned(), scope.into());
        }
        claims.extend(settings.claims.clone().unwrap_or_default());
        let key = FromFiles::new([&key.clone()], move || key.read());
        let clock = Arc::clone(&context.clock);
        Ok(Self { key, header, claims: json!(claims), clock })
    }

    /// The client's key in PEM.
    pub(super) fn key(&self) -> Result<String, String> {
        self.key.get()
    }

    /// A new assertion, signed with `key`.
    pub(super) fn sign(&self, key: &str) -> Result<String, String> {
        jwt::sign(&self.header, &self.claims, key, &*self.clock)
            .map_err(|why| format!("oauth2: client_certificate_key: {why}"))
    }
}
