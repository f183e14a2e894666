//! `no_proxy`: hosts that are reached without the proxy, as Go's `httpproxy` reads the list.

use std::net::IpAddr;

/// Hosts that need no proxy.
#[derive(Debug, Default)]
pub struct NoProxy {
    has_all: bool,
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Rule {
    host: Host,
    /// `None` for all ports.
    port: Option<u16>,
}

#[derive(Debug)]
enum Host {
    Network {
        address: IpAddr,
        prefix: u32,
    },
    /// With the dot before it; `has_itself` unless it was written so.
    Domain {
        suffix: String,
        has_itself: bool,
    },
}

impl NoProxy {
    /// Parses a comma-separated list. Entries without a host are ignored.
    #[must_use]
    pub fn read(list: &str) -> Self {
        let list = list.to_lowercase();
        let parts = || list.split(',').map(str::trim).filter(|part| !part.is_empty());
        Self {
            has_all: parts().any(|part| part == "*"),
            rules: parts().filter_map(Rule::read).collect(),
        }
    }

    /// Whether the list has this host.
    #[must_use]
    pub fn has(&self, host: &str, port: u16) -> bool {
        let host = host.to_lowercase();
        let ip = host.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
        self.has_all || self.rules.iter().any(|rule| rule.has(&host, ip, port))
    }

    /// Whether the list has this host, or the host is this machine, for which Go never uses a proxy.
    #[must_use]
    pub fn has_or_is_local(&self, host: &str, port: u16) -> bool {
        let is_loopback = host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
        is_loopback || host.eq_ignore_ascii_case("localhost") || self.has(host, port)
    }
}

impl Rule {
    /// `None` for what has no host in it.
    fn read(text: &str) -> Option<Self> {
        if let Some((address, prefix)) = text.split_once('/') {
            let address = address.parse::<IpAddr>().ok()?;
            let prefix = prefix.parse().ok().filter(|prefix| *prefix <= bits(address).1)?;
            return Some(Self { host: Host::Network { address, prefix }, port: None });
        }
        let whole = text.parse::<IpAddr>().ok();
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if whole.is_none() && !port.ends_with(']') => {
                (host, Some(port.parse().ok()?))
            }
            _ => (text, None),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let host = match host.parse::<IpAddr>() {
            Ok(address) => Host::Network { address, prefix: bits(address).1 },
            Err(_) => {
                let host =
                    host.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(host);
                let name = host.strip_prefix('.').unwrap_or(host);
                if name.is_empty() {
                    return None;
                }
                Host::Domain { suffix: format!(".{name}"), has_itself: !host.starts_with('.') }
            }
        };
        Some(Self { host, port })
    }

    fn has(&self, host: &str, ip: Option<IpAddr>, port: u16) -> bool {
        let is_host = match (&self.host, ip) {
            (Host::Network { address, prefix }, Some(ip)) => {
                let ((own, width), (other, other_width)) = (bits(*address), bits(ip));
                // Shifting by all bits would be an overflow; then every address fits.
                let differing = (own ^ other).checked_shr(width - prefix).unwrap_or(0);
                width == other_width && differing == 0
            }
            (Host::Domain { suffix, has_itself }, None) => {
                host.ends_with(suffix) || (*has_itself && host == &suffix[1..])
            }
            _ => false,
        };
        is_host && self.port.is_none_or(|own| own == port)
    }
}

/// An address as a number, and how many bits it has.
fn bits(address: IpAddr) -> (u128, u32) {
    match address.to_canonical() {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_are_read_as_in_go() {
        for (list, direct, proxied) in [
            ("", "localhost:1 127.0.0.1:1 127.9.9.9:1 ::1:1", "a:1 10.0.0.1:1"),
            ("*", "a:1 10.0.0.1:1", ""),
            ("example.com", "example.com:1 a.example.com:2 EXAMPLE.com:1", "myexample.com:1 com:1"),
            (".example.com", "a.example.com:1", "example.com:1"),
            ("*.example.com", "a.example.com:1", "example.com:1"),
            ("a:80, b", "a:80 b:1", "a:81"),
            ("10.0.0.0/8", "10.1.2.3:1", "11.1.2.3:1 a:1"),
            ("0.0.0.0/0", "10.1.2.3:1", "a:1 2001:db8::1:1"),
            ("10.1.2.3:80,10.1.2.4", "10.1.2.3:80 10.1.2.4:1", "10.1.2.3:81"),
            ("2001:db8::/32,[2001:db9::1]:80", "2001:db8::7:1 2001:db9::1:80", "2001:db9::1:81"),
            (":80,/,..,10.0.0.0/40", "", "a:80"),
        ] {
            let exceptions = NoProxy::read(list);
            for (hosts, expected) in [(direct, true), (proxied, false)] {
                for host in hosts.split_whitespace() {
                    let (name, port) = host.rsplit_once(':').unwrap();
                    let found = exceptions.has_or_is_local(name, port.parse().unwrap());
                    assert_eq!(found, expected, "{host} by {list:?}");
                }
            }
        }
    }
}
