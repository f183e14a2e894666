//! What a client shows of itself, and to whom.

use std::sync::Mutex;

use aws_lc_rs::signature::{
    KeyPair, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA512, RsaKeyPair, UnparsedPublicKey,
};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::Uri;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use url::form_urlencoded;

use super::*;

const SHOWN: &[&str] = &["authorization", "cookie", "x-a", "user-agent"];

#[tokio::test]
async fn settings_become_headers() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("secret");
    std::fs::write(&file, " of-file\n").unwrap();
    let site = Site::start(mirror(SHOWN)).await;
    let agent = concat!("user-agent: Varve/", env!("CARGO_PKG_VERSION"));
    for (yaml, shown) in [
        ("{}", ""),
        ("basic_auth: {username: a, password: 'b:é'}", "authorization: Basic YTpiOsOp"),
        ("basic_auth: {username: a, password_file: FILE}", "authorization: Basic YTpvZi1maWxl"),
        ("authorization: {credentials: a}", "authorization: Bearer a"),
        ("authorization: {type: Token, credentials_file: FILE}", "authorization: Token of-file"),
        ("http_headers: {X-A: {values: [Zürich]}}", "x-a: Zürich"),
        ("bearer_token: a", "authorization: Bearer a"),
        ("bearer_token_file: FILE", "authorization: Bearer of-file"),
        (
            "http_headers: {X-A: {values: [a, b], secrets: [c], files: [FILE]}}",
            "x-a: a\nx-a: b\nx-a: c\nx-a: of-file",
        ),
    ] {
        let client = client(&yaml.replace("FILE", file.to_str().unwrap()));
        let expected =
            if shown.is_empty() { agent.to_owned() } else { format!("{shown}\n{agent}") };
        assert_eq!(ask(&client, site.url("/")).await.unwrap(), expected, "{yaml}");
    }
    let in_url = format!("http://me:pw@{}/", site.address);
    let shown = ask(&client("bearer_token: a"), in_url).await.unwrap();
    assert!(shown.starts_with("authorization: Basic bWU6cHc="), "{shown}");
}

#[tokio::test]
async fn a_rotated_token_is_shown_a_second_later() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    let site = Site::start(mirror(&["authorization"])).await;
    let client = client(&format!("bearer_token_file: {}", file.display()));
    let error = ask(&client, site.url("/")).await.unwrap_err();
    assert_eq!(
        error,
        format!(
            "Get \"{}\": unable to read authorization credentials: unable to read file {1}: open {1}: \
             no such file or directory",
            site.url("/"),
            file.display()
        )
    );
    for token in ["first", "second"] {
        std::fs::write(&file, token).unwrap();
        a_second_later().await;
        let shown = ask(&client, site.url("/")).await.unwrap();
        assert_eq!(shown, format!("authorization: Bearer {token}"));
    }
    assert_eq!(site.accepted(), 1, "a new token needs no new connection");
}

#[tokio::test]
async fn secrets_stay_away_from_other_hosts() {
    let other = Site::start_at("127.0.0.2:0", mirror(SHOWN), None).await;
    let here = Site::start(mirror(SHOWN)).await;
    let (to_other, to_here) = (other.url("/"), here.url("/"));
    let lead = move |uri: Uri| async move {
        let location = if uri.path() == "/other" { to_other } else { to_here };
        (StatusCode::FOUND, [("location", location)])
    };
    let site = Site::start(Router::new().fallback(any(lead))).await;
    let client = client(
        "{bearer_token: a, http_headers: {X-A: {values: [plain], secrets: [secret]}, Cookie: {values: [c]}}}",
    );
    let agent = concat!("user-agent: Varve/", env!("CARGO_PKG_VERSION"));
    for (path, shown) in [
        ("/here", "authorization: Bearer a\ncookie: c\nx-a: plain\nx-a: secret"),
        ("/other", "x-a: plain"),
    ] {
        assert_eq!(ask(&client, site.url(path)).await.unwrap(), format!("{shown}\n{agent}"));
    }
}

/// A token server: what it was asked, and what it answers.
struct TokenServer {
    site: Site,
    asked: Arc<Mutex<Vec<String>>>,
}

impl TokenServer {
    /// Knows clients by the form only if `wants_form`, otherwise by the header.
    async fn start(wants_form: bool, lifetime: &'static str) -> Self {
        let asked = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&asked);
        let answer = move |headers: HeaderMap, form: String| {
            let login =
                headers.get("authorization").map(|login| login.to_str().unwrap().to_owned());
            let is_known = login.is_some() != wants_form;
            let mut heard = heard.lock().unwrap();
            heard.push(format!("{} {form}", login.unwrap_or_default()));
            let token = format!(
                r#"{{"access_token":"t{}","token_type":"bearer","expires_in":{lifetime}}}"#,
                heard.len()
            );
            async move {
                match is_known {
                    true => (StatusCode::OK, token),
                    false => (StatusCode::UNAUTHORIZED, "who?".to_owned()),
                }
            }
        };
        Self { site: Site::start(Router::new().route("/token", any(answer))).await, asked }
    }

    fn client(&self, settings: &str) -> HttpClient {
        client(&format!(
            "oauth2: {{client_id: 'a b', token_url: '{}', {settings}}}",
            self.site.url("/token")
        ))
    }

    fn asked(&self) -> Vec<String> {
        std::mem::take(&mut *self.asked.lock().unwrap())
    }
}

#[tokio::test]
async fn a_token_is_asked_for_once_until_it_expires() {
    let target = Site::start(mirror(&["authorization"])).await;
    let settings = "client_secret: 's+', scopes: [x, y], endpoint_params: {audience: z}";
    let form = "grant_type=client_credentials&scope=x+y&audience=z";
    let by_header = format!("Basic YStiOnMlMkI= {form}");
    let by_form = format!(" {form}&client_id=a+b&client_secret=s%2B");

    let server = TokenServer::start(false, "3600").await;
    let client = server.client(settings);
    let together = (0..4).map(|_| ask(&client, target.url("/")));
    for shown in futures::future::join_all(together).await {
        assert_eq!(shown.unwrap(), "authorization: Bearer t1");
    }
    assert_eq!(server.asked(), [by_header.as_str()]);

    // This one's tokens are over at once, and it reads only the form, which is found out once.
    let server = TokenServer::start(true, "\"5\"").await;
    let client = server.client(settings);
    for token in ["t2", "t3"] {
        let shown = ask(&client, target.url("/")).await.unwrap();
        assert_eq!(shown, format!("authorization: Bearer {token}"));
    }
    assert_eq!(server.asked(), [by_header.as_str(), &by_form, &by_form]);
}

#[tokio::test]
async fn a_token_server_that_refuses_is_quoted() {
    let target = Site::start(mirror(&[])).await;
    for (status, answer, why) in [
        (401, "who?", "oauth2: cannot fetch token: 401 Unauthorized\nResponse: who?"),
        (400, r#"{"error":"invalid_client"}"#, r#"oauth2: "invalid_client""#),
        (400, "error=invalid_scope&error_description=x+y", r#"oauth2: "invalid_scope" "x y""#),
        (200, "{}", "oauth2: server response missing access_token"),
    ] {
        let status = StatusCode::from_u16(status).unwrap();
        let routes = Router::new().fallback(any(move || async move { (status, answer) }));
        let server = Site::start(routes).await;
        let client = client(&format!("oauth2: {{client_id: a, token_url: '{}'}}", server.url("/")));
        let error = ask(&client, target.url("/")).await.unwrap_err();
        assert_eq!(error, format!("Get \"{}\": {why}", target.url("/")));
    }
}

#[tokio::test]
async fn an_assertion_is_signed_with_the_clients_key() {
    let (folder, pem) = (tempfile::tempdir().unwrap(), include_str!("rsa.pem"));
    let key = folder.path().join("client.key");
    std::fs::write(&key, pem).unwrap();
    let der = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).unwrap();
    let public = RsaKeyPair::from_pkcs8(der.secret_pkcs8_der()).unwrap();
    let public = public.public_key().as_ref().to_vec();
    let (target, server) =
        (Site::start(mirror(&["authorization"])).await, TokenServer::start(true, "60").await);
    for (algorithm, verification) in
        [("RS256", &RSA_PKCS1_2048_8192_SHA256), ("RS512", &RSA_PKCS1_2048_8192_SHA512)]
    {
        let client = server.client(&format!(
            "grant_type: 'urn:ietf:params:oauth:grant-type:jwt-bearer', client_certificate_key_file: {}, \
             client_certificate_key_id: k, signature_algorithm: {algorithm}, scopes: [x], claims: {{role: r}}",
            key.display()
        ));
        assert_eq!(ask(&client, target.url("/")).await.unwrap(), "authorization: Bearer t1");
        let asked = server.asked();
        let form: std::collections::HashMap<_, _> =
            form_urlencoded::parse(asked[0].trim().as_bytes()).into_owned().collect();
        assert_eq!(form["grant_type"], "urn:ietf:params:oauth:grant-type:jwt-bearer");
        let (signed, signature) = form["assertion"].rsplit_once('.').unwrap();
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).unwrap();
        UnparsedPublicKey::new(verification, &public)
            .verify(signed.as_bytes(), &signature)
            .unwrap();
        let part = |text: &str| -> serde_json::Value {
            serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).unwrap()).unwrap()
        };
        let (header, claims) = signed.split_once('.').unwrap();
        assert_eq!(part(header), serde_json::json!({ "alg": algorithm, "typ": "JWT", "kid": "k" }));
        let claims = part(claims);
        let text =
            ["iss", "sub", "aud", "scope", "role"].map(|name| claims[name].as_str().unwrap());
        assert_eq!(text, ["a b", "a b", &server.site.url("/token"), "x", "r"]);
        let lifetime = claims["exp"].as_i64().unwrap() - claims["iat"].as_i64().unwrap();
        assert_eq!(lifetime, 600);
    }
}
