//! What a certificate says of its owner: the names that Go's `crypto/x509` finds in it.
//!
//! The library that checks certificates compares names and shows few of them, so they are read here. Only what it has
//! accepted as a certificate gets here.

use std::net::{Ipv4Addr, Ipv6Addr};

use tokio_rustls::rustls::pki_types::CertificateDer;
use yasna::{ASN1Result, Tag, parse_der};

pub mod trusted;

/// `id-at-commonName` and `id-ce-subjectAltName`, as they stand in a certificate.
const COMMON_NAME: &[u8] = &[6, 3, 85, 4, 3];
const ALTERNATIVE_NAMES: &[u8] = &[6, 3, 85, 29, 17];

/// Where the subject stands among the parts of a certificate of version 3.
const SUBJECT_AT: usize = 5;

/// The tag of the extensions.
const EXTENSIONS: u64 = 3;

/// The names of a certificate's owner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CertificateNames {
    /// Host names, mail addresses, IP addresses and URIs.
    pub(crate) alternative: Vec<String>,
    pub(crate) common: Option<String>,
}

impl CertificateNames {
    /// Reads them; none from what is no certificate.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Self {
        Self::read(certificate).unwrap_or_default()
    }

    fn read(certificate: &[u8]) -> ASN1Result<Self> {
        let parts = sequence(certificate)?;
        let signed = sequence(parts.first().map_or(&[], Vec::as_slice))?;
        let subject = signed.get(SUBJECT_AT).map_or(Ok(None), |subject| common_name(subject))?;
        let mut names = Self { alternative: Vec::new(), common: subject };
        let Some(extensions) = signed.last().and_then(|part| extensions(part).ok()) else {
            return Ok(names);
        };
        for extension in extensions {
            let parts = sequence(&extension)?;
            if let ([id, ..], Some(value)) = (parts.as_slice(), parts.last())
                && id == ALTERNATIVE_NAMES
            {
                names.alternative =
                    alternative_names(&parse_der(value, |reader| reader.read_bytes())?)?;
            }
        }
        Ok(names)
    }

    /// All of them, the common name last.
    pub(crate) fn all(&self) -> impl Iterator<Item = &str> {
        self.alternative.iter().chain(&self.common).map(String::as_str)
    }
}

/// The parts of a sequence, each with its tag and its length.
fn sequence(der: &[u8]) -> ASN1Result<Vec<Vec<u8>>> {
    parse_der(der, |reader| reader.collect_sequence_of(|part| part.read_der()))
}

/// The extensions of a certificate that has some; an error for another part of it.
fn extensions(part: &[u8]) -> ASN1Result<Vec<Vec<u8>>> {
    parse_der(part, |reader| {
        reader.read_tagged(Tag::context(EXTENSIONS), |extensions| {
            extensions.collect_sequence_of(|extension| extension.read_der())
        })
    })
}

/// The last common name of a subject, as in Go.
fn common_name(subject: &[u8]) -> ASN1Result<Option<String>> {
    let mut name = None;
    for set in sequence(subject)? {
        let attributes = parse_der(&set, |reader| reader.collect_set_of(|part| part.read_der()))?;
        for attribute in attributes {
            let parts = sequence(&attribute)?;
            if let [id, value] = parts.as_slice()
                && id == COMMON_NAME
            {
                let value = parse_der(value, |reader| reader.read_tagged_der())?;
                name = String::from_utf8(value.value().to_vec()).ok();
            }
        }
    }
    Ok(name)
}

fn alternative_names(extension: &[u8]) -> ASN1Result<Vec<String>> {
    let names =
        parse_der(extension, |reader| reader.collect_sequence_of(|name| name.read_tagged_der()))?;
    let names = names.iter().filter_map(|name| {
        let (value, tag) = (name.value(), name.tag().tag_number);
        match tag {
            // A mail address, a host's name, a URI.
            1 | 2 | 6 => String::from_utf8(value.to_vec()).ok(),
            7 => address(value),
            _ => None,
        }
    });
    Ok(names.collect())
}

fn address(bytes: &[u8]) -> Option<String> {
    if let Ok(v4) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(v4).to_string());
    }
    let v6 = <[u8; 16]>::try_from(bytes).ok()?;
    Some(Ipv6Addr::from(v6).to_canonical().to_string())
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    #[test]
    fn all_names_of_the_owner_are_found() {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::OrganizationName, "Example");
        params.distinguished_name.push(DnType::CommonName, "agent é");
        params.subject_alt_names = vec![
            SanType::DnsName("*.example.org".try_into().unwrap()),
            SanType::Rfc822Name("a@example.org".try_into().unwrap()),
            SanType::URI("spiffe://c/role/all".try_into().unwrap()),
            SanType::IpAddress("10.0.0.7".parse().unwrap()),
            SanType::IpAddress("fd00::1".parse().unwrap()),
        ];
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let names = CertificateNames::of(certificate.der());
        let expected = [
            "*.example.org",
            "a@example.org",
            "spiffe://c/role/all",
            "10.0.0.7",
            "fd00::1",
            "agent é",
        ];
        assert_eq!(names.all().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn what_has_no_names_has_none() {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        assert_eq!(CertificateNames::of(certificate.der()), CertificateNames::default());
        for bytes in [&[][..], &[48, 0], b"no certificate", &certificate.der()[..100]] {
            assert_eq!(CertificateNames::of(&bytes.into()), CertificateNames::default());
        }
    }
}
