//! The URL of a request, read once for all that need a part of it.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chassis::form::unescape_url;
use http::uri::{Authority, PathAndQuery};
use http::{HeaderValue, Uri};
use url::Url;

/// Where a request goes.
#[derive(Debug)]
pub(super) struct Address {
    uri: Uri,
    /// Whether its scheme is `https`.
    pub(super) is_tls: bool,
}

impl Address {
    pub(super) fn read(url: &str) -> Result<Self, String> {
        let uri = Uri::try_from(url).or_else(|_| escaped(url))?;
        let is_tls = match uri.scheme_str().unwrap_or_default() {
            "http" => false,
            "https" => true,
            other => return Err(unsupported(other)),
        };
        match uri.host() {
            None | Some("") => Err("http: no Host in request URL".to_owned()),
            Some(_) => Ok(Self { uri, is_tls }),
        }
    }

    /// A name, or an IP address without brackets.
    pub(super) fn host(&self) -> &str {
        let host = self.uri.host().unwrap_or_default();
        host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
    }

    pub(super) fn port(&self) -> u16 {
        self.uri.port_u16().unwrap_or(if self.is_tls { 443 } else { 80 })
    }

    /// `host:port`, with an IPv6 address in brackets.
    pub(super) fn server(&self) -> String {
        format!("{}:{}", self.uri.host().unwrap_or_default(), self.port())
    }

    /// The header `Host`: as the URL has it, without a user.
    pub(super) fn host_header(&self) -> &str {
        let authority = self.uri.authority().map_or("", Authority::as_str);
        authority.rsplit_once('@').map_or(authority, |(_, host)| host)
    }

    /// What a server is asked for.
    pub(super) fn path(&self) -> Uri {
        let path = self.uri.path_and_query().cloned();
        Uri::from(path.unwrap_or_else(|| PathAndQuery::from_static("/")))
    }

    /// What a proxy is asked for: all of the URL, but for the user.
    pub(super) fn absolute(&self) -> Uri {
        let mut parts = self.uri.clone().into_parts();
        parts.authority = Authority::try_from(self.host_header()).ok();
        Uri::from_parts(parts).unwrap_or_else(|_| self.path())
    }

    /// The user and the password in the URL.
    pub(super) fn login(&self) -> Option<(String, String)> {
        let (login, _) = self.uri.authority()?.as_str().rsplit_once('@')?;
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let plain = |escaped: &str| {
            // A plus is itself in this part of a URL.
            let plain = unescape_url(escaped.replace('+', "%2B").as_bytes());
            plain.map_or_else(
                |_| escaped.to_owned(),
                |text| String::from_utf8_lossy(&text).into_owned(),
            )
        };
        Some((plain(user), plain(password)))
    }
}

/// A URL with characters in it that must be escaped, which people write and browsers take.
fn escaped(url: &str) -> Result<Uri, String> {
    let wrong = |why: String| format!("parse {url:?}: {why}");
    let parsed = Url::parse(url).map_err(|error| wrong(error.to_string()))?;
    match parsed.scheme() {
        "http" | "https" => {
            Uri::try_from(parsed.as_str()).map_err(|error| wrong(error.to_string()))
        }
        other => Err(unsupported(other)),
    }
}

fn unsupported(scheme: &str) -> String {
    format!("unsupported protocol scheme {scheme:?}")
}

/// The value of `Authorization` for a name and a password.
pub(super) fn basic(user: &str, password: &str) -> HeaderValue {
    let login = BASE64_STANDARD.encode(format!("{user}:{password}"));
    let value = HeaderValue::try_from(format!("Basic {login}"));
    let mut value = value.unwrap_or_else(|_| HeaderValue::from_static("Basic"));
    value.set_sensitive(true);
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_write_them() {
        for (url, server, host_header, path) in [
            ("http://a/metrics?x=1#y", "a:80", "a", "/metrics?x=1"),
            ("HTTPS://a", "a:443", "a", "/"),
            ("http://[::1]:9/", "[::1]:9", "[::1]:9", "/"),
            ("http://me:pw@a:1/é b", "a:1", "a:1", "/%C3%A9%20b"),
            ("http://a?x=1", "a:80", "a", "/?x=1"),
        ] {
            let address = Address::read(url).unwrap();
            let read = (address.server(), address.host_header(), address.path().to_string());
            assert_eq!(read, (server.to_owned(), host_header, path.to_owned()), "{url}");
        }
        let address = Address::read("http://me%40x:p+%3a@a:1/b").unwrap();
        assert_eq!(address.login(), Some(("me@x".to_owned(), "p+:".to_owned())));
        assert_eq!(address.absolute(), "http://a:1/b");
    }

    #[test]
    fn what_is_no_url_of_a_server_is_refused_in_gos_words() {
        for (url, why) in [
            ("foo://a/metrics", r#"unsupported protocol scheme "foo""#),
            ("/metrics", r#"unsupported protocol scheme """#),
            ("a:80/metrics", r#"unsupported protocol scheme "a""#),
        ] {
            assert_eq!(Address::read(url).unwrap_err(), why);
        }
    }
}
