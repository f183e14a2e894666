//! The CPU time of small requests with a known JWT, and with a static token.
//!
//! The difference is smaller than the drift of a machine, so one process gets all requests, in alternating rounds.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::json;
use testkit::clock::now_ms;
use testkit::command::succeed;
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::process::cpu_seconds;
use testkit::remote_write::{WriteRequest, body, series};
use testkit::varve::Varve;

const ROUNDS: usize = 30;
const REQUESTS_PER_ROUND: usize = 1_000;
const SERIES: usize = 10;

const WRITE: &str = "POST /api/v1/write HTTP/1.1\r\nContent-Type: application/x-protobuf\r\nContent-Encoding: snappy";
const QUERY: &str = "GET /api/v1/query?query=sum(requests_total) HTTP/1.1";

#[test]
fn cpu_per_request() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let (_issuer, url, jwt) = issue(directory);
    let token = shell(directory, "openssl rand -hex 32");
    let hash = shell(directory, &format!("printf {token} | sha256sum | cut -c -64"));
    let logins = json!({"issuers": [{"issuer": url, "jwks_url": url}], "logins": [
        {"name": "static", "token_sha256": hash, "rights": ["read", "write"]},
        {"name": "jwt", "rights": ["read", "write"],
         "jwt": {"issuer": url, "audience": "varve", "claims": {"kubernetes.io": {"namespace": "monitoring"}}}},
    ]});
    let path = directory.join("logins.yml");
    fs::write(&path, logins.to_string()).unwrap();
    let node = Varve::new(directory).with_variable("VARVE_WEB_LOGINS_FILE", path.to_str().unwrap());
    let node = node.started();
    let login = format!("Authorization: Bearer {jwt}\r\n");
    node.await_that("the keys", || node.request("GET /api/v1/labels", &login, b"").status == 200);

    println!("\nµs of CPU per request; the JWT has {} bytes", jwt.len());
    // The samples end before the present, so that queries find them.
    let mut time_ms = now_ms() - i64::try_from((ROUNDS + 1) * REQUESTS_PER_ROUND * 3).unwrap();
    let write = || {
        time_ms += 1;
        let one = |number: usize| {
            series(
                &[("__name__", "requests_total"), ("pod", &number.to_string())],
                &[(time_ms, 1.0)],
            )
        };
        body(&WriteRequest { timeseries: (0..SERIES).map(one).collect(), metadata: Vec::new() })
    };
    compare("write", &node, [&token, &token, &jwt], WRITE, write);
    compare("query", &node, [&token, &token, &jwt], QUERY, Vec::new);
}

/// The first two tokens are the same, so their ratio is the noise.
fn compare(
    name: &str,
    node: &Varve,
    tokens: [&str; 3],
    head: &str,
    mut body: impl FnMut() -> Vec<u8>,
) {
    let mut connection = BufReader::new(TcpStream::connect(&node.address).unwrap());
    let mut seconds = [0.0; 3];
    for round in 0..=ROUNDS {
        for turn in (round..round + tokens.len()).map(|turn| turn % tokens.len()) {
            let head = format!("{head}\r\nHost: varve\r\nAuthorization: Bearer {}", tokens[turn]);
            let before = cpu_seconds(node.pid()).unwrap();
            (0..REQUESTS_PER_ROUND).for_each(|_| exchange(&mut connection, &head, &body()));
            // The first round creates the series and fills the caches.
            if round > 0 {
                seconds[turn] += cpu_seconds(node.pid()).unwrap() - before;
            }
        }
    }
    let [first, second, jwt] = seconds.map(|it| it * 1e6 / (ROUNDS * REQUESTS_PER_ROUND) as f64);
    let mean = f64::midpoint(first, second);
    let (ratio, noise) = (jwt / mean, second / first);
    println!(
        "{name}: static {mean:.1}, JWT {jwt:.1}, ratio {ratio:.3} (target: 1.05); static to static {noise:.3}"
    );
}

/// Sends a request that must succeed, and reads the whole response.
fn exchange(connection: &mut BufReader<TcpStream>, head: &str, body: &[u8]) {
    let head = format!("{head}\r\nContent-Length: {}\r\n\r\n", body.len());
    connection.get_mut().write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut response = String::new();
    let mut read_until = |end: &str| {
        while !response.ends_with(end) {
            assert_ne!(connection.read_line(&mut response).unwrap(), 0, "{response}");
        }
        assert!(response.starts_with("HTTP/1.1 2"), "{response}");
        response.to_lowercase()
    };
    let head = read_until("\r\n\r\n");
    if head.contains("transfer-encoding: chunked") {
        read_until("\r\n0\r\n\r\n");
    } else if let Some(length) = head.lines().find_map(|it| it.strip_prefix("content-length: ")) {
        connection.read_exact(&mut vec![0; length.parse().unwrap()]).unwrap();
    }
}

/// An issuer, its URL, and an RS256 token with the claims of a pod's service account.
fn issue(directory: &Path) -> (PageListener, String, String) {
    let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let modulus = shell(
        directory,
        "openssl genrsa -out key 2048; openssl rsa -in key -noout -modulus | cut -d= -f2",
    );
    let byte = |at| u8::from_str_radix(&modulus[at..at + 2], 16).unwrap();
    let modulus = Vec::from_iter((0..modulus.len()).step_by(2).map(byte));
    let keys = json!({"keys": [{"kid": "a", "kty": "RSA", "alg": "RS256", "n": encode(&modulus), "e": "AQAB"}]});
    let page = ServedPage::new("200 OK", "application/json", &keys.to_string());
    let address = free_socket_address().unwrap();
    let (url, now, id) =
        (format!("http://{address}"), now_ms() / 1_000, "0b5f4f6e-7c1d-4c59-9d0a-3f1b6f0a9c11");
    let object = |name: &str| json!({"name": name, "uid": id});
    let claims = json!({
        "iss": url, "aud": ["varve"], "iat": now, "nbf": now, "exp": now + 3_600, "jti": id,
        "sub": "system:serviceaccount:monitoring:agent",
        "kubernetes.io": {
            "namespace": "monitoring", "node": object("node-1"), "pod": object("agent-0"), "serviceaccount": object("agent"),
        },
    });
    let parts = [json!({"alg": "RS256", "kid": "a"}), claims];
    let message = parts.map(|part| encode(part.to_string().as_bytes())).join(".");
    shell(directory, &format!("printf {message} | openssl dgst -sha256 -sign key -out signature"));
    let token = format!("{message}.{}", encode(&fs::read(directory.join("signature")).unwrap()));
    (PageListener::start(vec![address], move |_, _| page.clone()).unwrap(), url, token)
}

fn shell(directory: &Path, script: &str) -> String {
    succeed(Command::new("sh").args(["-ec", script]).current_dir(directory)).trim().to_owned()
}
