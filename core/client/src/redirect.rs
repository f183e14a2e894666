//! Follows redirects, as Go's `net/http` does: ten requests at most, and no secrets for other hosts.

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HOST, LOCATION};
use http::{Method, StatusCode};
use url::{ParseError, Position, Url};

use super::address::{Address, split_origin};
use super::credentials::SENSITIVE;
use super::error::ClientError;
use super::{ClientRequest, ClientResponse};

/// The most requests that one becomes.
const REQUESTS_MAX: usize = 10;

/// The way that a request has taken so far.
pub(super) struct Redirects {
    /// What failures name, wherever the request is by then.
    method: Method,
    url: String,
    requests: usize,
    is_elsewhere: bool,
}

impl Redirects {
    pub(super) fn of(request: &ClientRequest) -> Self {
        let (method, url) = (request.method.clone(), request.url.clone());
        Self { method, url, requests: 1, is_elsewhere: false }
    }

    /// Whether the request has ever been sent to another host, which may not see secrets. It does not get them back.
    pub(super) const fn is_elsewhere(&self) -> bool {
        self.is_elsewhere
    }

    pub(super) fn failure(&self, url: &str, why: String) -> ClientError {
        ClientError::of_request(&self.method, url, why)
    }

    /// Turns `request` into the one that `response` redirects to. Returns whether it does.
    pub(super) fn follow(
        &mut self,
        request: &mut ClientRequest,
        response: &ClientResponse,
    ) -> Result<bool, ClientError> {
        let keeps_method = match response.status {
            StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND | StatusCode::SEE_OTHER => false,
            StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => true,
            _ => return Ok(false),
        };
        let Some(location) = response.headers.get(LOCATION) else { return Ok(false) };
        let location = String::from_utf8_lossy(location.as_bytes());
        if location.is_empty() {
            return Ok(false);
        }
        let target = resolve(&request.url, &location).map_err(|error| {
            let why = format!("failed to parse Location header {location:?}: {error}");
            self.failure(&request.url, why)
        })?;
        if self.requests == REQUESTS_MAX {
            let why = format!("stopped after {REQUESTS_MAX} redirects");
            return Err(self.failure(&location, why));
        }
        self.requests += 1;
        if split_origin(&target).0 != split_origin(&request.url).0 {
            request.headers.remove(HOST);
        }
        request.url = target;
        self.is_elsewhere |= !is_host_or_below(&request.url, &self.url);
        if self.is_elsewhere {
            for name in &SENSITIVE {
                request.headers.remove(name);
            }
        }
        if !keeps_method && !matches!(request.method, Method::GET | Method::HEAD) {
            request.method = Method::GET;
        }
        if !keeps_method {
            request.body = Bytes::new();
            request.headers.remove(CONTENT_TYPE);
            request.headers.remove(CONTENT_ENCODING);
        }
        Ok(true)
    }
}

/// The URL that `location` refers to. The library resolves only the path, since it rejects some hosts that Go accepts.
fn resolve(base: &str, location: &str) -> Result<String, ParseError> {
    let ((origin, path), (other, other_path)) = (split_origin(base), split_origin(location));
    let (origin, path, reference) = if other.starts_with("//") {
        (format!("{}:{other}", origin.split(':').next().unwrap_or_default()), other_path, "")
    } else if other.contains(':') {
        (other.to_owned(), other_path, "")
    } else {
        (origin.to_owned(), path, location)
    };
    if Address::read(&origin).is_err() {
        return Url::parse(location).map(String::from);
    }
    let resolved = Url::parse(&format!("http://host{path}"))?.join(reference)?;
    Ok(origin + &resolved[Position::BeforePath..])
}

/// Whether the host of `url` is that of `first`, or belongs to it as `a.example.com` does to `example.com`.
fn is_host_or_below(url: &str, first: &str) -> bool {
    let (Ok(url), Ok(first)) = (Address::read(url), Address::read(first)) else { return false };
    let (host, first) = (url.host().to_ascii_lowercase(), first.host().to_ascii_lowercase());
    let below = host.strip_suffix(&first);
    let has_subdomains = !first.is_empty() && !host.contains(':');
    below.is_some_and(|below| below.is_empty() || (below.ends_with('.') && has_subdomains))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_resolved_against_the_request() {
        for (location, url) in [
            ("d", "https://:1/a/d"),
            ("?d", "https://:1/a/b?d"),
            ("/d?to=http://e", "https://:1/d?to=http://e"),
            ("//d/e/../f", "https://d/f"),
            ("http://[fe80::1%25lo]:2", "http://[fe80::1%25lo]:2/"),
        ] {
            assert_eq!(resolve("https://:1/a/b?c", location).unwrap(), url);
        }
    }

    #[test]
    fn subdomains_belong_to_their_host() {
        for (host, first, belongs) in [
            ("a.example", "a.example", true),
            ("b.A.example:8080", "a.example", true),
            ("a.example", "b.a.example", false),
            ("ba.example", "a.example", false),
            ("a.example.", ":9100", false),
            ("[::1]", "[::1]:9", true),
        ] {
            let [host, first] = [host, first].map(|host| format!("http://{host}/"));
            assert_eq!(is_host_or_below(&host, &first), belongs, "{host}");
        }
    }
}
