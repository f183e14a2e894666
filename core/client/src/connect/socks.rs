//! The SOCKS5 handshake (RFC 1928 and 1929). As in Go, credentials are offered, and the proxy decides whether it needs them.

use std::io::{Error, Result};
use std::net::IpAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::Stream;
use crate::address::Address;

const VERSION: u8 = 5;
const NO_AUTHENTICATION: u8 = 0;
const PASSWORD: u8 = 2;
const PASSWORD_VERSION: u8 = 1;
const CONNECT: u8 = 1;
const IPV4: u8 = 1;
const NAME: u8 = 3;
const IPV6: u8 = 4;

/// The meaning of reply codes from 1 on.
const FAILURES: [&str; 8] = [
    "general SOCKS server failure",
    "connection not allowed by ruleset",
    "network unreachable",
    "host unreachable",
    "connection refused",
    "TTL expired",
    "command not supported",
    "address type not supported",
];

/// Asks the proxy to connect to `server`. The proxy resolves its name.
pub(super) async fn connect(
    stream: &mut Stream,
    login: Option<(String, String)>,
    server: &Address,
) -> Result<()> {
    authenticate(stream, login).await?;
    let (kind, host) = match server.host().parse() {
        Ok(IpAddr::V4(ip)) => (IPV4, ip.octets().to_vec()),
        Ok(IpAddr::V6(ip)) => (IPV6, ip.octets().to_vec()),
        Err(_) => (NAME, with_length("host name", server.host())?),
    };
    let request = [&[VERSION, CONNECT, 0, kind][..], &host, &server.port().to_be_bytes()].concat();
    let address_bytes = match exchange(stream, &request).await? {
        [VERSION, 0, _, IPV4] => 4,
        [VERSION, 0, _, IPV6] => 16,
        [VERSION, 0, _, NAME] => stream.read_u8().await?,
        [VERSION, code @ 1..=8, ..] => return Err(Error::other(FAILURES[usize::from(code) - 1])),
        _ => return Err(Error::other("malformed SOCKS5 reply")),
    };
    // The address and port that the proxy connects from.
    stream.read_exact(&mut vec![0; usize::from(address_bytes) + 2]).await.map(drop)
}

async fn authenticate(stream: &mut Stream, login: Option<(String, String)>) -> Result<()> {
    let offer: &[u8] = match login {
        Some(_) => &[VERSION, 2, NO_AUTHENTICATION, PASSWORD],
        None => &[VERSION, 1, NO_AUTHENTICATION],
    };
    match (exchange(stream, offer).await?, login) {
        ([VERSION, NO_AUTHENTICATION], _) => Ok(()),
        ([VERSION, PASSWORD], Some((user, password))) => {
            let request = [
                vec![PASSWORD_VERSION],
                with_length("username", &user)?,
                with_length("password", &password)?,
            ];
            match exchange(stream, &request.concat()).await? {
                [_, 0] => Ok(()),
                _ => Err(Error::other("username/password authentication failed")),
            }
        }
        ([VERSION, _], _) => Err(Error::other(
            "no acceptable authentication methods; check the username and password in the proxy's URL",
        )),
        _ => Err(Error::other("the proxy does not support SOCKS5; check the scheme of its URL")),
    }
}

async fn exchange<const BYTES: usize>(stream: &mut Stream, request: &[u8]) -> Result<[u8; BYTES]> {
    let mut reply = [0; BYTES];
    stream.write_all(request).await?;
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}

fn with_length(what: &str, text: &str) -> Result<Vec<u8>> {
    let length = u8::try_from(text.len())
        .map_err(|_| Error::other(format!("the {what} is longer than 255 bytes")))?;
    Ok([&[length], text.as_bytes()].concat())
}
