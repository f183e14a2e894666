//! Listen and peer addresses, as flags spell them.
//!
//! `:PORT` is `[::]:PORT`: one socket for IPv6 and IPv4, or for IPv4 alone on a machine without IPv6.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};

use socket2::{Domain, Socket, Type};
use tracing::info;

/// Connections that may wait to be accepted.
const BACKLOG: i32 = 1024;

/// Parses `host:port`, or `:port` for all addresses. As in Prometheus, a host name stands for its first IPv4 address, if it
/// has one.
///
/// # Errors
/// When it is neither, or the host is unknown.
pub fn parse_listen_address(text: &str) -> Result<SocketAddr, String> {
    let full = match text.rsplit_once(':') {
        Some(("", port)) => format!("[::]:{port}"),
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        _ => bracketed(text),
    };
    let invalid = format!("{text:?} is not an address like 127.0.0.1:9009, [::1]:9009 or :9009");
    if text.contains("://") {
        return Err(format!("{invalid}: remove the scheme"));
    }
    let addresses = full.to_socket_addrs().map_err(|error| format!("{invalid}: {error}"))?;
    addresses.min_by_key(SocketAddr::is_ipv6).ok_or(invalid)
}

/// Parses the `host:port` of a node, without resolving the host.
///
/// # Errors
/// When it is a URL.
pub fn parse_peer_address(text: &str) -> Result<String, String> {
    if text.contains("://") {
        return Err("expected host:port without a scheme, such as node-2:9095".to_owned());
    }
    Ok(bracketed(text))
}

/// Puts an IPv6 host in brackets: `$(POD_IP):9095` in Kubernetes has none.
fn bracketed(address: &str) -> String {
    match address.rsplit_once(':') {
        Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        _ => address.to_owned(),
    }
}

/// Where a client on this machine reaches a listener on `address`.
#[must_use]
pub fn reachable(address: SocketAddr) -> SocketAddr {
    match address.ip().is_unspecified() {
        true => (Ipv4Addr::LOCALHOST, address.port()).into(),
        false => address,
    }
}

/// Opens a non-blocking listener.
///
/// # Errors
/// When the address is in use, not one of this machine, or not permitted.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    with_ipv4_fallback(address, |address| {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        if address.is_ipv6() {
            // The default depends on net.ipv6.bindv6only.
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(socket.into())
    })
}

/// Kernels and sandboxes without IPv6 report various errors. A port that is in use must fail, or two servers would share it.
fn with_ipv4_fallback<T>(
    address: SocketAddr,
    bind: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    bind(address).or_else(|error| {
        if address.ip() != Ipv6Addr::UNSPECIFIED || error.kind() == ErrorKind::AddrInUse {
            return Err(error);
        }
        let listener = bind((Ipv4Addr::UNSPECIFIED, address.port()).into())?;
        info!(port = address.port(), %error, "IPv6 is not available; listening on IPv4 only");
        Ok(listener)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_addresses_are_written_as_for_prometheus() {
        for (text, expected) in [
            (":9009", "[::]:9009"),
            ("0.0.0.0:9009", "0.0.0.0:9009"),
            ("localhost:1", "127.0.0.1:1"),
            ("LOCALHOST:1", "127.0.0.1:1"),
            ("[::1]:9009", "[::1]:9009"),
            ("::1:9009", "[::1]:9009"),
        ] {
            assert_eq!(parse_listen_address(text).unwrap().to_string(), expected);
        }
        for text in ["9009", ":", ":65536"] {
            assert!(parse_listen_address(text).unwrap_err().contains("is not an address"));
        }
    }

    #[test]
    fn a_url_is_not_an_address() {
        assert!(parse_listen_address("http://127.0.0.1:1").unwrap_err().contains("scheme"));
        assert!(parse_peer_address("http://127.0.0.1:1").unwrap_err().contains("scheme"));
    }

    #[test]
    fn only_a_bare_ipv6_host_gets_brackets() {
        let addresses = ["::1:9095", "[::1]:9095", "q:9095"].map(bracketed);
        assert_eq!(addresses, ["[::1]:9095", "[::1]:9095", "q:9095"]);
    }

    #[test]
    fn only_the_wildcard_falls_back_to_ipv4_and_only_if_its_port_is_free() {
        for (address, failure, expected) in [
            ("[::]:1", ErrorKind::Unsupported, Some("0.0.0.0:1")),
            ("[::]:1", ErrorKind::AddrNotAvailable, Some("0.0.0.0:1")),
            ("[::]:1", ErrorKind::AddrInUse, None),
            ("[::1]:1", ErrorKind::Unsupported, None),
        ] {
            let bind = |it: SocketAddr| it.is_ipv4().then(|| it.to_string()).ok_or(failure.into());
            let bound = with_ipv4_fallback(address.parse().unwrap(), bind);
            assert_eq!(bound.ok().as_deref(), expected, "{address} {failure}");
        }
    }
}
