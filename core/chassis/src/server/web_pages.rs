//! Which web pages may write: those of this node itself, and those that the operator has named.
//!
//! A browser sends what a page wants wherever the page wants, also to a node that only the browser's user can reach.
//! It asks the node first only if a form could not have sent the same, and a write without `Content-Type` looks like
//! one of a form.
//!
//! Browsers mark such requests, and no other sender has these headers. `Sec-Fetch-Site` comes over TLS and to the same
//! machine only; without it, `Origin` has to be compared with `Host`.

use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use model::{Failure, FailureKind};

use super::CorsOrigin;

/// The most characters of an origin that are shown.
const SHOWN_CHARS_MAX: usize = 200;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Refuses a write that a page of another site has sent, unless `allowed` names its origin.
///
/// # Errors
/// Names the origin and the flag.
pub fn check_web_page(headers: &HeaderMap, allowed: Option<&CorsOrigin>) -> Result<(), Failure> {
    let origin = headers.get(ORIGIN);
    let site = headers.get(SEC_FETCH_SITE).map(HeaderValue::as_bytes);
    let is_foreign = match site {
        Some(b"cross-site" | b"same-site") => true,
        Some(b"same-origin" | b"none") => false,
        _ => origin.is_some_and(|origin| !is_of_host(origin, headers.get(HOST))),
    };
    let is_named =
        || origin.is_some_and(|origin| allowed.is_some_and(|allowed| allowed.names(origin)));
    if !is_foreign || is_named() {
        return Ok(());
    }
    let origin = String::from_utf8_lossy(origin.map_or(b"unknown", HeaderValue::as_bytes));
    let origin: String = origin.chars().take(SHOWN_CHARS_MAX).collect();
    let text = format!(
        "cross-origin write from {origin} rejected; to allow it, add the origin to --web.cors.origin"
    );
    Err(Failure::new(FailureKind::Invalid, "err-varve-foreign-web-page", text))
}

/// Whether a page of `origin`, such as `http://varve:9009`, came from the host that it calls.
fn is_of_host(origin: &HeaderValue, host: Option<&HeaderValue>) -> bool {
    let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    let host = host.and_then(|host| host.to_str().ok());
    authority.zip(host).is_some_and(|((_, authority), host)| authority.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELSEWHERE: &str = "https://elsewhere.example";

    /// Whether a request with these headers may write, by `--web.cors.origin`.
    fn may_write(headers: &[(HeaderName, &'static str)], cors_origin: &str) -> bool {
        let headers = headers.iter().cloned();
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        let allowed = cors_origin.parse().unwrap();
        check_web_page(&headers.collect(), Some(&allowed)).is_ok()
    }

    #[test]
    fn only_pages_of_other_sites_may_not_write() {
        let host = (HOST, "varve:9009");
        for (headers, expected) in [
            (vec![], true),
            (vec![host.clone()], true),
            (vec![(SEC_FETCH_SITE, "none")], true),
            (vec![(SEC_FETCH_SITE, "same-origin"), (ORIGIN, "https://behind.a.proxy")], true),
            (vec![(SEC_FETCH_SITE, "same-site"), (ORIGIN, "http://varve:3000")], false),
            (vec![(SEC_FETCH_SITE, "cross-site"), (ORIGIN, ELSEWHERE)], false),
            (vec![(SEC_FETCH_SITE, "cross-site")], false),
            (vec![host.clone(), (ORIGIN, "http://Varve:9009")], true),
            (vec![host.clone(), (ORIGIN, "http://varve:3000")], false),
            (vec![host.clone(), (ORIGIN, "null")], false),
            (vec![(ORIGIN, ELSEWHERE)], false),
        ] {
            assert_eq!(may_write(&headers, ".*"), expected, "{headers:?}");
        }
    }

    #[test]
    fn an_origin_that_the_operator_has_named_may_write() {
        for site in ["cross-site", ""] {
            let headers = [(HOST, "varve:9009"), (ORIGIN, ELSEWHERE), (SEC_FETCH_SITE, site)];
            for (cors_origin, expected) in [
                (".*", false),
                (r"https://elsewhere\.example", true),
                (r"https://else\.example", false),
                ("https://.*", true),
            ] {
                assert_eq!(may_write(&headers, cors_origin), expected, "{site:?}, {cors_origin}");
            }
        }
    }
}
