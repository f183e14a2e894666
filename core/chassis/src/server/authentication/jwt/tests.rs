//! Tokens with real signatures, against an issuer whose response the test sets.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeySize, PublicKeyComponents};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair,
};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all, pending, ready};
use model::clock::ManualClock;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::*;
use crate::context::Context;
use crate::server::authentication::issuers::{KEY_LIFETIME_MS, PAUSE, REFRESH_INTERVAL};
use crate::server::logins::{IssuerSettings, KeySource};

const ISSUER: &str = "https://issuer.example";
const NOW_S: i64 = 1_800_000_000;

thread_local! {
    /// The issuer's response; it hangs without one. Each test has its own thread, which also runs its tasks.
    static RESPONSE: RefCell<Option<String>> = const { RefCell::new(None) };
    static DOWNLOADS: Cell<usize> = const { Cell::new(0) };
}

struct TestSource;

impl KeySource for TestSource {
    fn fetch(&self) -> BoxFuture<'_, Result<Vec<u8>, String>> {
        DOWNLOADS.set(DOWNLOADS.get() + 1);
        match RESPONSE.with_borrow(Clone::clone) {
            Some(text) => ready(Ok(text.into_bytes())).boxed(),
            None => pending().boxed(),
        }
    }
}

fn test_source(_: &IssuerSettings, _: &Context) -> Box<dyn KeySource> {
    Box::new(TestSource)
}

fn publish(keys: &[Value]) {
    RESPONSE.set(Some(json!({"keys": keys}).to_string()));
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

enum Signer {
    Rsa(RsaKeyPair),
    Ec(EcdsaKeyPair),
}

impl Signer {
    fn rsa() -> Self {
        Self::Rsa(RsaKeyPair::generate(KeySize::Rsa2048).unwrap())
    }

    fn ec() -> Self {
        Self::Ec(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
    }

    fn jwk(&self, id: &str) -> Value {
        match self {
            Self::Rsa(pair) => {
                let key = PublicKeyComponents::<Vec<u8>>::from(pair.public_key());
                json!({"kid": id, "kty": "RSA", "alg": "RS256", "n": encode(key.n), "e": encode(key.e)})
            }
            Self::Ec(pair) => {
                let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
                json!({"kid": id, "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)})
            }
        }
    }

    fn token(&self, id: &str, changes: &Value) -> String {
        let algorithm = if matches!(self, Self::Rsa(_)) { "RS256" } else { "ES256" };
        self.sign(&json!({"alg": algorithm, "kid": id}), changes)
    }

    fn sign(&self, header: &Value, changes: &Value) -> String {
        let (message, random) = (message(header, changes), SystemRandom::new());
        let signature = match self {
            Self::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &random, message.as_bytes(), &mut signature).unwrap();
                encode(signature)
            }
            Self::Ec(pair) => encode(pair.sign(&random, message.as_bytes()).unwrap()),
        };
        format!("{message}.{signature}")
    }
}

/// The header and valid claims, with `changes`.
fn message(header: &Value, changes: &Value) -> String {
    let mut claims = json!({"iss": ISSUER, "aud": "varve", "sub": "anna", "groups": ["dev"], "exp": NOW_S + 600});
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
}

/// The logins `ops` and `dev`, each for the group of its name.
struct Bench {
    logins: JwtLogins,
    issuers: Issuers,
    clock: Arc<ManualClock>,
}

impl Bench {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new(NOW_S * 1_000));
        let context = Context::new(Arc::<ManualClock>::clone(&clock));
        let issuers = Issuers::new(Some(test_source), &context);
        let mut bench = Self { logins: JwtLogins::new(issuers.clock()), issuers, clock };
        bench.reload(&["ops", "dev"]);
        bench
    }

    fn reload(&mut self, groups: &[&str]) {
        let (issuer, http_config) = (ISSUER.to_owned(), Default::default());
        self.issuers.update(&[IssuerSettings { issuer, jwks_url: None, http_config }]);
        self.logins = JwtLogins::new(self.issuers.clock());
        for &group in groups {
            let claims = [(vec!["groups".to_owned()], vec![group.to_owned()])].into();
            let settings =
                JwtSettings { issuer: ISSUER.to_owned(), audience: "varve".to_owned(), claims };
            let login = Login { name: group.into(), ..Login::anybody() };
            self.logins.add(&settings, Arc::new(login), &self.issuers);
        }
    }

    /// The name of the login.
    async fn log_in(&self, token: &str) -> Result<String, TokenError> {
        let login = match self.logins.cached(token.as_bytes()) {
            Some(login) => login,
            None => self.logins.verify(token.as_bytes()).await?,
        };
        Ok(login.name.to_string())
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_gets_the_first_login_that_accepts_its_claims() {
    let (rsa, ec) = (Signer::rsa(), Signer::ec());
    publish(&[json!(1), json!({"kty": "new"}), rsa.jwk("r"), ec.jwk("e")]);
    let bench = Bench::new();
    for (changes, expected) in [
        (json!({}), Ok("dev (anna)")),
        (json!({"groups": ["dev", "ops"], "aud": ["a", "varve"]}), Ok("ops (anna)")),
        (json!({"exp": NOW_S - 59, "nbf": NOW_S + 59, "sub": "a\nb"}), Ok("dev (ab)")),
        (json!({"exp": NOW_S - 60}), Err(TokenError::Expired)),
        (json!({"exp": null}), Err(TokenError::NoExpiry)),
        (json!({"nbf": NOW_S + 61}), Err(TokenError::NotYetValid)),
        (json!({"nbf": "soon"}), Err(TokenError::Malformed)),
        (json!({"aud": "other"}), Err(TokenError::Audience(r#""other""#.to_owned()))),
        (json!({"aud": null}), Err(TokenError::Audience("the claim is missing".to_owned()))),
        (json!({"iss": format!("{ISSUER}/")}), Err(TokenError::Issuer(format!("\"{ISSUER}/\"")))),
        (json!({"groups": []}), Err(TokenError::Claims { subject: "anna".to_owned() })),
        (json!({"a": "a".repeat(TOKEN_BYTES_MAX)}), Err(TokenError::Malformed)),
    ] {
        for token in [rsa.token("r", &changes), ec.token("e", &changes)] {
            assert_eq!(
                bench.log_in(&token).await,
                expected.clone().map(str::to_owned),
                "{changes}"
            );
            assert_eq!(bench.logins.cached(token.as_bytes()).is_some(), expected.is_ok());
        }
    }
    assert!(bench.log_in(&ec.sign(&json!({"alg": "ES256"}), &json!({}))).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn only_a_published_signing_key_with_its_own_algorithm_is_accepted() {
    let (rsa, other, none) = (Signer::rsa(), Signer::ec(), json!({}));
    let mut for_encryption = other.jwk("enc");
    for_encryption["use"] = json!("enc");
    publish(&[rsa.jwk("r"), for_encryption, json!({"kid": "h", "kty": "oct", "k": encode("k")})]);
    let bench = Bench::new();
    let valid = rsa.token("r", &none);
    bench.log_in(&valid).await.unwrap();
    let signature = valid.rsplit_once('.').unwrap().1;
    let with_signature = |header, changes| format!("{}.{signature}", message(&header, &changes));
    let embedded = json!({"alg": "ES256", "jwk": other.jwk("x")});
    for (token, expected) in [
        (message(&json!({"alg": "none"}), &none) + ".", TokenError::Unsigned),
        (with_signature(json!({"alg": "none"}), json!({})), TokenError::Algorithm),
        (with_signature(json!({"alg": "HS256", "kid": "h"}), json!({})), TokenError::Algorithm),
        (with_signature(json!({"alg": "PS256", "kid": "r"}), json!({})), TokenError::Algorithm),
        // It ends like the cached token.
        (
            with_signature(json!({"alg": "RS256", "kid": "r"}), json!({"groups": "ops"})),
            TokenError::Signature,
        ),
        (other.token("r", &none), TokenError::Algorithm),
        (other.token("enc", &none), TokenError::UnknownKey),
        (other.sign(&embedded, &none), TokenError::UnknownKey),
    ] {
        assert_eq!(bench.log_in(&token).await, Err(expected), "{token}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cached_token_ends_with_its_expiry_its_login_and_its_key() {
    let signer = Signer::ec();
    publish(&[signer.jwk("a")]);
    let (mut bench, token) = (Bench::new(), signer.token("a", &json!({})));
    bench.log_in(&token).await.unwrap();
    sleep(2 * REFRESH_INTERVAL).await;
    assert!(bench.logins.cached(token.as_bytes()).is_some(), "a refresh keeps the cache");
    bench.clock.advance(660_000);
    assert_eq!(bench.log_in(&token).await, Err(TokenError::Expired));
    bench.clock.set(NOW_S * 1_000);
    bench.reload(&["ops"]);
    assert!(matches!(bench.log_in(&token).await, Err(TokenError::Claims { .. })));
    bench.reload(&["dev"]);
    bench.log_in(&token).await.unwrap();
    publish(&[Signer::ec().jwk("b")]);
    sleep(REFRESH_INTERVAL + PAUSE).await;
    assert_eq!(bench.log_in(&token).await, Err(TokenError::UnknownKey));
}

#[tokio::test(start_paused = true)]
async fn unknown_keys_share_a_download_and_do_not_lock_out_a_new_key() {
    let (old, new) = (Signer::ec(), Signer::ec());
    publish(&[old.jwk("old")]);
    let bench = Bench::new();
    let forged: Vec<_> = (0..300).map(|id| new.token(&id.to_string(), &json!({}))).collect();
    let start = Instant::now();
    let results = join_all(forged.iter().map(|token| bench.log_in(token))).await;
    let unknown = results.iter().filter(|it| **it == Err(TokenError::UnknownKey)).count();
    assert!(unknown >= 256 && results.iter().all(Result::is_err));
    publish(&[new.jwk("new")]);
    bench.log_in(&new.token("new", &json!({}))).await.unwrap();
    let pauses = usize::try_from(start.elapsed().as_secs() / PAUSE.as_secs()).unwrap();
    assert!(DOWNLOADS.get() <= pauses + 1 && pauses <= 2, "{} in {pauses}", DOWNLOADS.get());
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_an_issuer_that_is_down_last_for_a_day() {
    let signer = Signer::ec();
    let token = |id: &str| signer.token(id, &json!({"exp": 2 * NOW_S}));
    RESPONSE.set(None);
    let mut bench = Bench::new();
    assert_eq!(bench.log_in(&token("a")).await, Err(TokenError::KeysUnavailable));
    publish(&[signer.jwk("a")]);
    sleep(Duration::from_secs(30)).await;
    assert_eq!(bench.issuers.problem(), None);
    RESPONSE.set(Some("<html>".to_owned()));
    assert_eq!(bench.log_in(&token("b")).await, Err(TokenError::KeysUnavailable));
    assert!(bench.issuers.problem().unwrap().contains("not a JSON Web Key Set"));
    bench.reload(&["dev"]);
    bench.clock.advance(KEY_LIFETIME_MS - 1);
    let known = token("a");
    bench.log_in(&known).await.unwrap();
    bench.clock.advance(1);
    assert_eq!(bench.log_in(&known).await, Err(TokenError::KeysUnavailable));
}
