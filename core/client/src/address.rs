//! The URL of a request, read once for all that need a part of it.
//!
//! As in Go, the host may be empty or have an IPv6 zone. The URL libraries accept neither.

use std::fmt::Write as _;
use std::net::Ipv6Addr;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chassis::form::unescape_url;
use http::uri::PathAndQuery;
use http::{HeaderValue, Uri};
use url::Host;

/// Where a request goes.
#[derive(Debug)]
pub(super) struct Address {
    host: String,
    port: u16,
    host_header: String,
    pub(super) path: PathAndQuery,
    login: Option<(String, String)>,
    /// Whether its scheme is `https`.
    pub(super) is_tls: bool,
}

impl Address {
    /// Errors do not quote the URL, which may contain a password.
    pub(super) fn read(url: &str) -> Result<Self, String> {
        let (origin, path) = split_origin(url.trim());
        let (scheme, rest) = origin.split_once(':').unwrap_or_default();
        let is_tls = scheme.eq_ignore_ascii_case("https");
        if !is_tls && !scheme.eq_ignore_ascii_case("http") {
            return Err(unsupported(scheme));
        }
        let authority = rest.strip_prefix("//").unwrap_or_default();
        let (login, server) = authority.rsplit_once('@').unwrap_or(("", authority));
        if server.is_empty() {
            return Err("http: no Host in request URL".to_owned());
        }
        let (host, port) =
            server.rsplit_once(':').filter(|_| !server.ends_with(']')).unwrap_or((server, ""));
        let (host, mut host_header) = read_host(host).ok_or("invalid host in URL")?;
        let port = match port {
            "" if is_tls => 443,
            "" => 80,
            port => {
                host_header.extend([":", port]);
                port.parse().map_err(|_| "invalid port in URL: expected a number up to 65535")?
            }
        };
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let login = (!login.is_empty()).then(|| (unescape(user), unescape(password)));
        let path = escape_path(path).try_into().map_err(|error| format!("invalid URL: {error}"))?;
        Ok(Self { host, port, host_header, path, login, is_tls })
    }

    /// A name, an IP address without brackets, or nothing for this machine.
    pub(super) fn host(&self) -> &str {
        &self.host
    }

    pub(super) const fn port(&self) -> u16 {
        self.port
    }

    /// `host:port`, with an IPv6 address in brackets.
    pub(super) fn server(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// The header `Host`: as the URL has it, without a user or a zone.
    pub(super) fn host_header(&self) -> &str {
        &self.host_header
    }

    /// What a server is asked for.
    pub(super) fn path(&self) -> Uri {
        self.path.clone().into()
    }

    /// What a proxy is asked for: all of the URL, but for the user.
    pub(super) fn absolute(&self) -> Uri {
        let uri = Uri::builder().scheme(if self.is_tls { "https" } else { "http" });
        let uri = uri.authority(self.host_header()).path_and_query(self.path.clone());
        uri.build().unwrap_or_else(|_| self.path())
    }

    /// The user and the password in the URL.
    pub(super) fn login(&self) -> Option<(String, String)> {
        self.login.clone()
    }
}

/// Splits a URL before its path.
pub(super) fn split_origin(url: &str) -> (&str, &str) {
    let end = |from: usize| url[from..].find(['/', '?', '#']).map_or(url.len(), |at| from + at);
    let first = end(0);
    url.split_at(if url[first..].starts_with("//") { end(first + 2) } else { first })
}

/// The host to connect to, and its form in the header `Host`.
fn read_host(host: &str) -> Option<(String, String)> {
    if let Some(inner) = host.strip_prefix('[') {
        let inner = inner.strip_suffix(']')?.replacen("%25", "%", 1);
        let address =
            inner.split('%').next().filter(|address| address.parse::<Ipv6Addr>().is_ok())?;
        let header = format!("[{address}]");
        return Some((inner, header));
    }
    let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    // The library converts international names.
    let host = if is_plain { host.to_owned() } else { Host::parse(host).ok()?.to_string() };
    Some((host.clone(), host))
}

/// Drops the fragment, and escapes what a request line cannot contain.
fn escape_path(path: &str) -> String {
    let mut escaped = String::from(if path.starts_with('/') { "" } else { "/" });
    let mut is_query = false;
    for byte in path.bytes().take_while(|byte| *byte != b'#') {
        is_query |= byte == b'?';
        let reserved: &[u8] = if is_query { b"\"<>" } else { b"\"<>\\^`{|}" };
        if byte.is_ascii_graphic() && !reserved.contains(&byte) {
            escaped.push(byte.into());
        } else {
            _ = write!(escaped, "%{byte:02X}");
        }
    }
    escaped
}

fn unescape(escaped: &str) -> String {
    // A plus is itself in this part of a URL.
    let plain = unescape_url(escaped.replace('+', "%2B").as_bytes());
    plain.map_or_else(|_| escaped.to_owned(), |text| String::from_utf8_lossy(&text).into_owned())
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
            ("http://:9100", ":9100", ":9100", "/"),
            ("http://a_b.1:/{c}//..?{d}", "a_b.1:80", "a_b.1", "/%7Bc%7D//..?{d}"),
            ("http://[fe80::1%25eth0]:9", "[fe80::1%eth0]:9", "[fe80::1]:9", "/"),
            ("http://b%C3%BCro", "xn--bro-hoa:80", "xn--bro-hoa", "/"),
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
            ("http:///metrics", "http: no Host in request URL"),
            ("http://a:91000", "invalid port in URL: expected a number up to 65535"),
            ("http://me:secret@a b", "invalid host in URL"),
            ("/metrics", r#"unsupported protocol scheme """#),
            ("a:80/metrics", r#"unsupported protocol scheme "a""#),
        ] {
            assert_eq!(Address::read(url).unwrap_err(), why);
        }
    }
}
