//! Hosts and ports (`net.SplitHostPort`), and the links of a Prometheus.

use std::net::IpAddr;

use super::escape::escape_query;

/// The host of `host:port`; the whole text if it is none.
pub(super) fn strip_port(address: &str) -> &str {
    split(address).map_or(address, |(host, _)| host)
}

/// The first part of a host's name, with its port. Addresses stay as they are.
pub(super) fn strip_domain(address: &str) -> String {
    let (host, port) = split(address).unwrap_or((address, ""));
    let without_zone = host.split_once('%').map_or(host, |(ip, _)| ip);
    if without_zone.parse::<IpAddr>().is_ok() {
        return address.to_owned();
    }
    let name = host.split('.').next().unwrap_or_default();
    match port {
        "" => name.to_owned(),
        _ if name.contains([':', '%']) => format!("[{name}]:{port}"),
        _ => format!("{name}:{port}"),
    }
}

fn split(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    let is_plain = |part: &str| !part.contains(['[', ']']);
    (is_plain(host) && is_plain(port)).then_some((host, port))
}

/// Where a Prometheus shows an expression: as a graph, or as a table.
pub(super) fn expression_link(expression: &str, is_table: bool) -> String {
    format!("/graph?g0.expr={}&g0.tab={}", escape_query(expression), u8::from(is_table))
}

/// The path of a URL.
pub(super) fn path(url: &str) -> &str {
    let behind_scheme = url.split_once("://").map_or(url, |(_, rest)| rest);
    let path = behind_scheme.find('/').map_or("", |at| &behind_scheme[at..]);
    path.split(['?', '#']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_lose_their_ports_and_domains() {
        for (address, host, name) in [
            ("web.example.org:9100", "web.example.org", "web:9100"),
            ("web.example.org", "web.example.org", "web"),
            ("127.0.0.1:80", "127.0.0.1", "127.0.0.1:80"),
            ("127.0.0.1", "127.0.0.1", "127.0.0.1"),
            ("[::1]:80", "::1", "[::1]:80"),
            ("[::1]", "[::1]", "[::1]"),
            ("::1", "::1", "::1"),
            ("[fe80::1%eth0]:80", "fe80::1%eth0", "[fe80::1%eth0]:80"),
            ("a:b:c", "a:b:c", "a:b:c"),
            ("", "", ""),
        ] {
            assert_eq!(strip_port(address), host, "{address}");
            assert_eq!(strip_domain(address), name, "{address}");
        }
    }

    #[test]
    fn a_url_has_a_path_or_not() {
        for (url, expected) in [
            ("http://testhost:9090/path/prefix", "/path/prefix"),
            ("http://testhost:9090", ""),
            ("http://testhost/a?b#c", "/a"),
            ("", ""),
        ] {
            assert_eq!(path(url), expected, "{url}");
        }
    }
}
