//! Subject alternative names, and whether they match a host. As in Go, the common name never does.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use tokio_rustls::rustls::Error;
use x509_parser::asn1_rs::Tag;
use x509_parser::extensions::GeneralName;

use crate::certificate::Certificate;
use crate::error::{malformed, rejected};
use crate::extensions::Extensions;

/// How many names an error lists.
const LISTED_MAX: usize = 20;

/// A `GeneralName`, or a constraint on names of its kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Name<'a> {
    Email(&'a str),
    Dns(&'a str),
    Uri(&'a str),
    /// In a constraint, an address followed by its mask.
    Ip(&'a [u8]),
    Other,
}

/// The names of a certificate's owner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CertificateNames {
    /// Host names, email addresses, IP addresses and URIs.
    pub alternative: Vec<String>,
    /// The subject's common name.
    pub common: Option<String>,
}

impl CertificateNames {
    /// The names in a DER certificate; none if it is malformed.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Self {
        let read = || {
            let certificate = Certificate::parse(certificate)?;
            let alternative =
                Extensions::of(&certificate)?.names.iter().map(Name::to_string).collect();
            Some(Self { alternative, common: certificate.common_name() })
        };
        read().unwrap_or_default()
    }

    /// All of them, the common name last.
    pub fn all(&self) -> impl Iterator<Item = &str> {
        self.alternative.iter().chain(&self.common).map(String::as_str)
    }
}

impl<'a> Name<'a> {
    /// `None` if it is malformed.
    pub(crate) fn of(name: &GeneralName<'a>) -> Option<Self> {
        Some(Self::unchecked(name)).filter(|name| match name {
            Self::Ip(bytes) => address(bytes).is_some(),
            Self::Uri(uri) => uri_host(uri).is_some(),
            _ => true,
        })
    }

    /// `None` if it is malformed.
    pub(crate) fn of_constraint(name: &GeneralName<'a>) -> Option<Self> {
        Some(Self::unchecked(name)).filter(|name| match name {
            Self::Ip(bytes) => matches!(bytes.len(), 8 | 32) && is_mask(&bytes[bytes.len() / 2..]),
            Self::Email(mailbox) if mailbox.contains('@') => mailbox_domain(mailbox).is_some(),
            Self::Uri(host) if host.parse::<IpAddr>().is_ok() => false,
            Self::Email(text) | Self::Dns(text) | Self::Uri(text) => {
                text.is_empty() || is_domain(text.strip_prefix('.').unwrap_or(text))
            }
            Self::Other => true,
        })
    }

    const fn unchecked(name: &GeneralName<'a>) -> Self {
        match *name {
            GeneralName::RFC822Name(text) => Self::Email(text),
            GeneralName::DNSName(text) => Self::Dns(text),
            GeneralName::URI(text) => Self::Uri(text),
            GeneralName::IPAddress(bytes) => Self::Ip(bytes),
            _ => Self::Other,
        }
    }
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Email(text) | Self::Dns(text) | Self::Uri(text) => f.write_str(text),
            Self::Ip(bytes) => address(bytes).map_or(Ok(()), |ip| ip.fmt(f)),
            Self::Other => Ok(()),
        }
    }
}

pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|ip| ip.to_canonical())
}

/// Whether all set bits come first.
fn is_mask(bytes: &[u8]) -> bool {
    bytes.iter().flat_map(|byte| (0..8).map(move |bit| byte & (0x80 >> bit) == 0)).is_sorted()
}

/// Whether all labels are printable and none is empty. Quoting, which would give a name two spellings, is not accepted.
pub(crate) fn is_domain(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"\\%".contains(&byte);
    text.split('.').all(|label| !label.is_empty() && label.bytes().all(is_plain))
}

/// Whether `text` has only letters, digits and these `others`.
fn has_only(text: &str, others: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

/// The domain of an email address; `None` if the address is malformed.
pub(crate) fn mailbox_domain(mailbox: &str) -> Option<&str> {
    let (user, domain) = mailbox.split_once('@')?;
    (is_domain(user) && has_only(user, ".!#$&'*+-/=?^_`{|}~") && is_domain(domain))
        .then_some(domain)
}

/// The host name in a URI, which is empty if it has none or an IP address. `None` if Go rejects the URI.
pub(crate) fn uri_host(uri: &str) -> Option<&str> {
    let (rest, fragment) = uri.split_once('#').unwrap_or((uri, ""));
    let rest = rest.split('?').next()?;
    let path = match rest.split_once(':').filter(|(scheme, _)| !scheme.contains('/')) {
        Some((scheme, _))
            if !scheme.starts_with(char::is_alphabetic) || !has_only(scheme, "+-.") =>
        {
            return None;
        }
        Some((_, path)) if path.starts_with('/') => path,
        Some(_) => "",
        None => rest,
    };
    let authority = path.strip_prefix("//").unwrap_or_default().split('/').next()?;
    let (user, address) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (host, port) =
        address.rsplit_once(':').filter(|_| !address.ends_with(']')).unwrap_or((address, ""));
    let is_v6 = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']')?.parse::<Ipv6Addr>().ok())
        .is_some();
    let mut escapes = [path, fragment].into_iter().flat_map(|text| text.split('%').skip(1));
    let is_valid = !uri.contains(char::is_control)
        && escapes.all(|text| text.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2)
        && has_only(user, "-._~!$&'()*+,;=:%@")
        && (address.is_empty() || is_domain(address))
        && (is_v6 || has_only(host, "-._~!$&'()*+,;=<>"))
        && port.bytes().all(|byte| byte.is_ascii_digit());
    is_valid.then_some(if is_v6 || host.parse::<IpAddr>().is_ok() { "" } else { host })
}

/// The value of an attribute of a subject or issuer; `None` if it is not a valid string of a type that Go reads.
pub(crate) fn attribute_text(tag: u8, bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok().map(str::to_owned);
    match Tag(tag.into()) {
        Tag::Utf8String => text,
        Tag::Ia5String => text.filter(|text| text.is_ascii()),
        Tag::PrintableString => text.filter(|text| has_only(text, " '()+,-./:=?*&")),
        Tag::NumericString => {
            text.filter(|text| text.chars().all(|c| c.is_ascii_digit() || c == ' '))
        }
        Tag::T61String => text.or_else(|| Some(bytes.iter().copied().map(char::from).collect())),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            let character = |unit: &[u8; 2]| match u16::from_be_bytes(*unit) {
                0xfdd0..=0xfdef | 0xfffe.. => None,
                code => char::from_u32(code.into()),
            };
            units.iter().map(character).collect()
        }
        _ => None,
    }
}

/// Checks that a certificate is valid for a host name or IP address.
pub(crate) fn verify_host(certificate: &[u8], host: &str) -> Result<(), Error> {
    let certificate = Certificate::parse(certificate).ok_or_else(malformed)?;
    let names = Extensions::of(&certificate).ok_or_else(malformed)?.names;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let ip = bare.parse().ok().map(|ip: IpAddr| ip.to_canonical());
    let is_match = |name: &Name<'_>| match (name, ip) {
        (Name::Ip(bytes), Some(_)) => address(bytes) == ip,
        (Name::Dns(pattern), None) => matches_host(pattern, host),
        _ => false,
    };
    if names.iter().any(is_match) {
        return Ok(());
    }
    let hosts = names.iter().filter(|name| matches!(name, Name::Dns(_) | Name::Ip(_)));
    let hosts: Vec<_> =
        hosts.take(LISTED_MAX).map(|name| name.to_string().escape_debug().to_string()).collect();
    let cause = match hosts.as_slice() {
        [] if certificate.common_name().is_some_and(|name| matches_host(&name, host)) => {
            "certificate relies on legacy Common Name field, use SANs instead".to_owned()
        }
        [] => format!("certificate is not valid for any names, but wanted to match {host}"),
        _ if hosts.iter().any(|name| name == host) => {
            format!("certificate lists {host} as a DNS name, not as an IP address")
        }
        _ => format!("certificate is valid for {}, not {host}", hosts.join(", ")),
    };
    let kind = if ip.is_some() { "IP" } else { "DNS" };
    Err(rejected(format!("{cause}; reissue it with subjectAltName={kind}:{bare}")))
}

/// A leading `*` stands for exactly one label. Anything that is not a host name matches only itself.
pub(crate) fn matches_host(pattern: &str, host: &str) -> bool {
    let is_label =
        |label: &str| !label.is_empty() && !label.starts_with('-') && has_only(label, "-_");
    let relative = host.strip_suffix('.').unwrap_or(host);
    if pattern.eq_ignore_ascii_case(host) {
        return !relative.is_empty();
    }
    relative.split('.').all(is_label)
        && match (pattern.strip_prefix("*."), relative.split_once('.')) {
            (Some(pattern), Some((_, parent))) => pattern.eq_ignore_ascii_case(parent),
            _ => pattern.eq_ignore_ascii_case(relative),
        }
}
