//! Amazon's own test suite for signatures: requests, and what comes of them.

use http::HeaderValue;

use super::*;

const TOKEN_OF_SUITE: &str = "AQoDYXdzEPT//////////wEXAMPLEtc764bNrC9SAPBSM22wDOk4x4HIZ8j4FZTwdQWLWsKWHGBuFqwAeMicRXmxfpSPfIeoIYRqTflfKD8YUuwthAx7mSEI/qkPpKPi/kMcGdQrmGdeehM4IC1NtBmUpp2wUE8phUZampKsburEDy0KPkyQDYwT7WZ0wq5VSXDvp75YU9HFvlRd8Tx6q6fE8YQcHNVXAkiY9q6d+xo0rKwT38xVqr7ZD0u0iPPkUL64lIZbqBAz+scqKmlzm8FDrypNC9Yjc8fPOLn9FX9KSYvKTr4rvx3iSIlTJabIQwj2ICCR/oLxBA==";

/// Method and target, headers, body, and the names of the signed headers with the signature.
type Case = (&'static str, &'static [(&'static str, &'static str)], &'static str, &'static str);

const CASES: &[Case] = &[
    (
        "GET /",
        &[],
        "",
        "host;x-amz-date, Signature=5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31",
    ),
    (
        "POST /",
        &[],
        "",
        "host;x-amz-date, Signature=5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b",
    ),
    (
        "GET /?Param2=value2&Param1=value1",
        &[],
        "",
        "host;x-amz-date, Signature=b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
    ),
    (
        "GET /?ሴ=bar",
        &[],
        "",
        "host;x-amz-date, Signature=2cdec8eed098649ff3a119c94853b13c643bcf08f8b0a1d91e12c9027818dd04",
    ),
    (
        "GET /-._~0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz",
        &[],
        "",
        "host;x-amz-date, Signature=07ef7494c76fa4850883e2b006601f940f8a34d404d0cfa977f52a65bbf5f24f",
    ),
    (
        "GET /",
        &[("my-header1", " value1"), ("my-header2", " \"a   b   c\"")],
        "",
        "host;my-header1;my-header2;x-amz-date, \
         Signature=acc3ed3afb60bb290fc8d2dd0098b9911fcaa05412b367055dee359757a9c736",
    ),
    (
        "GET /",
        &[("my-header1", "value2"), ("my-header1", "value2"), ("my-header1", "value1")],
        "",
        "host;my-header1;x-amz-date, \
         Signature=c9d5ea9f3f72853aea855b47ea873832890dbdd183b4468f858259531a5138ea",
    ),
    (
        "POST /",
        &[("content-type", "application/x-www-form-urlencoded")],
        "Param1=value1",
        "content-type;host;x-amz-date, \
         Signature=ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a",
    ),
];

fn signed(target: &str, headers: &[(&'static str, &str)], body: &'static str) -> HeaderMap {
    signed_as(None, target, headers, body)
}

fn signed_as(
    token: Option<&str>,
    target: &str,
    headers: &[(&'static str, &str)],
    body: &'static str,
) -> HeaderMap {
    let (method, path) = target.split_once(' ').unwrap();
    let request =
        Request::builder().method(method).uri(format!("https://example.amazonaws.com{path}"));
    let mut request = request.body(Bytes::from_static(body.as_bytes())).unwrap();
    for (name, value) in headers {
        request.headers_mut().append(*name, HeaderValue::from_str(value).unwrap());
    }
    let credentials = AwsCredentials {
        key_id: "AKIDEXAMPLE".to_owned(),
        secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned(),
        token: token.map(str::to_owned),
    };
    let scope = AwsScope { region: "us-east-1", service: "service" };
    sign(&mut request, &credentials, scope, 1_440_938_160_000).unwrap();
    request.into_parts().0.headers
}

#[test]
fn requests_are_signed_as_in_amazons_test_suite() {
    for (target, headers, body, expected) in CASES {
        let headers = signed(target, headers, body);
        assert_eq!(headers[DATE], "20150830T123600Z");
        let login = headers[AUTHORIZATION].to_str().unwrap();
        let login = login.strip_prefix(
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=",
        );
        assert_eq!(login, Some(*expected), "{target}");
    }
}

#[test]
fn a_token_is_sent_and_signed() {
    let headers = signed_as(Some(TOKEN_OF_SUITE), "POST /", &[], "");
    assert_eq!(headers[TOKEN], TOKEN_OF_SUITE);
    let login = headers[AUTHORIZATION].to_str().unwrap();
    let signature = "85d96828115b5dc0cfc3bd16ad9e210dd772bbebba041836c64533a82be05ead";
    assert!(login.ends_with(signature), "{login}");
}

#[test]
fn paths_lose_what_leads_nowhere() {
    for (path, expected) in [
        ("/", "/"),
        ("//", "/"),
        ("/./", "/"),
        ("/example/..", "/"),
        ("/example1/example2/../..", "/"),
        ("/./example", "/example"),
        ("//example//", "/example/"),
        ("/a%20b", "/a%2520b"),
    ] {
        assert_eq!(canonical_path(path), expected, "{path}");
    }
}

#[test]
fn a_request_that_is_signed_again_is_signed_as_if_for_the_first_time() {
    let once = signed("POST /", &[], "a");
    let old = once[AUTHORIZATION].to_str().unwrap();
    let again = signed("POST /", &[("authorization", old), ("x-amz-date", "x")], "a");
    assert_eq!(once, again);
}
