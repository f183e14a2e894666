//! The assertion of the grant `urn:ietf:params:oauth:grant-type:jwt-bearer`: a token that the client signs itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chassis::Context;
use config::sections::client::{OAuth2 as Settings, SignatureAlgorithm};
use model::Clock;
use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::{
    RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RsaEncoding, RsaKeyPair,
};
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use crate::from_files::{FromFiles, Source};

/// How long an assertion is good for.
const LIFETIME_SECONDS: i64 = 600;

/// Signs assertions of one client.
pub(super) struct Assertion {
    key: FromFiles<String>,
    header: Value,
    algorithm: &'static dyn RsaEncoding,
    /// Those that are always the same.
    claims: BTreeMap<String, Value>,
    /// Those of the configuration, which win.
    given_claims: BTreeMap<String, Value>,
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
        let (name, algorithm): (_, &'static dyn RsaEncoding) = match settings.signature_algorithm {
            None | Some(SignatureAlgorithm::Rs256) => ("RS256", &RSA_PKCS1_SHA256),
            Some(SignatureAlgorithm::Rs384) => ("RS384", &RSA_PKCS1_SHA384),
            Some(SignatureAlgorithm::Rs512) => ("RS512", &RSA_PKCS1_SHA512),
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
        let given_claims = settings.claims.clone().unwrap_or_default();
        let key = FromFiles::new([&key.clone()], move || key.read());
        let clock = Arc::clone(&context.clock);
        Ok(Self { key, header, algorithm, claims, given_claims, clock })
    }

    /// The client's key in PEM.
    pub(super) fn key(&self) -> Result<String, String> {
        self.key.get()
    }

    /// A new assertion, signed with `key`.
    pub(super) fn sign(&self, key: &str) -> Result<String, String> {
        let random = SystemRandom::new();
        let mut id = [0; 16];
        random.fill(&mut id).map_err(|_| "oauth2: failed to generate random numbers")?;
        let now = self.clock.now_ms() / 1_000;
        let mut claims = self.claims.clone();
        claims.extend([
            ("jti".to_owned(), BASE64_URL_SAFE_NO_PAD.encode(id).into()),
            ("iat".to_owned(), now.into()),
            ("exp".to_owned(), (now + LIFETIME_SECONDS).into()),
        ]);
        claims.extend(self.given_claims.clone());
        let encoded = |part: Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
        let claims = Value::Object(claims.into_iter().collect());
        let signed = format!("{}.{}", encoded(self.header.clone()), encoded(claims));
        let key = read_key(key)?;
        let mut signature = vec![0; key.public().modulus_len()];
        key.sign(self.algorithm, &random, signed.as_bytes(), &mut signature)
            .map_err(|_| "oauth2: cannot sign with the client_certificate_key")?;
        Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }
}

fn read_key(pem: &str) -> Result<RsaKeyPair, String> {
    let wrong = |why: &dyn std::fmt::Display| {
        format!("oauth2: the client_certificate_key is not an RSA key in PEM format: {why}")
    };
    match PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| wrong(&error))? {
        PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()),
        PrivateKeyDer::Pkcs8(key) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()),
        _ => return Err(wrong(&"wrong key type")),
    }
    .map_err(|error| wrong(&error))
}
