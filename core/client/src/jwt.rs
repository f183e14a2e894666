//! JSON Web Tokens that a client signs with its RSA key, to exchange them for access tokens.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use aws_lc_rs::signature::{
    KeyPair as _, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RSA_PSS_SHA256,
    RsaEncoding, RsaKeyPair,
};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use model::Clock;
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

/// How long a token is valid.
const LIFETIME_SECONDS: i64 = 600;

/// Signs `claims` with the algorithm in `header`. Adds `jti`, `iat` and `exp` unless they are set.
///
/// # Errors
/// When `pem` has no usable RSA key.
pub fn sign(
    header: &Value,
    claims: &Value,
    pem: &str,
    clock: &dyn Clock,
) -> Result<String, String> {
    let algorithm: &'static dyn RsaEncoding = match header["alg"].as_str().unwrap_or_default() {
        "RS256" => &RSA_PKCS1_SHA256,
        "RS384" => &RSA_PKCS1_SHA384,
        "RS512" => &RSA_PKCS1_SHA512,
        "PS256" => &RSA_PSS_SHA256,
        other => return Err(format!("unsupported signature algorithm {other:?}")),
    };
    let (random, mut id) = (SystemRandom::new(), [0; 16]);
    random.fill(&mut id).map_err(|_| "failed to generate random numbers")?;
    let (id, now) = (BASE64_URL_SAFE_NO_PAD.encode(id), clock.now_ms() / 1_000);
    let mut all = json!({"jti": id, "iat": now, "exp": now + LIFETIME_SECONDS});
    for (name, value) in claims.as_object().into_iter().flatten() {
        all[name] = value.clone();
    }
    let signed = [header, &all].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
    let key = read_key(pem).map_err(|why| format!("not an RSA key in PEM format: {why}"))?;
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(algorithm, &random, signed.as_bytes(), &mut signature)
        .map_err(|_| "cannot sign with this key")?;
    Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

/// A header that identifies the key in `pem` by its certificate, which is in `pem` too.
///
/// # Errors
/// When the key or its certificate is missing.
pub fn certificate_header(pem: &str, includes_chain: bool) -> Result<Value, String> {
    let key =
        read_key(pem).map_err(|why| format!("no unencrypted RSA key in PEM format: {why}"))?;
    let public = key.public_key().as_ref();
    let mut chain = x509::certificates(pem.as_bytes());
    let leaf = chain.iter().position(|der| der.windows(public.len()).any(|part| part == public));
    chain[..=leaf.ok_or("no certificate matches the private key")?].rotate_right(1);
    let thumbprint = BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, &chain[0]));
    let mut header = json!({"alg": "PS256", "typ": "JWT", "x5t#S256": thumbprint});
    if includes_chain {
        header["x5c"] = chain.iter().map(|der| BASE64_STANDARD.encode(der)).collect();
    }
    Ok(header)
}

fn read_key(pem: &str) -> Result<RsaKeyPair, String> {
    match x509::private_key(pem.as_bytes())? {
        PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()),
        PrivateKeyDer::Pkcs8(key) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()),
        _ => return Err("wrong key type".to_owned()),
    }
    .map_err(|error| error.to_string())
}
