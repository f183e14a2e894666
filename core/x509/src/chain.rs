//! Finds a valid chain from a peer's certificate to a trusted one.
//!
//! Chains are assembled by name, and then verified from the trusted end, so no signature is checked with a key that the
//! peer has chosen. As in Go, the validity and constraints of the trusted certificate apply too.

mod constraints;

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::{CertificateError, DistinguishedName, Error};

use crate::certificate::Certificate;
use crate::error::{date, malformed, rejected};
use crate::extensions::Extensions;
use crate::pem::{self, Block};
use crate::signature::verify_certificate;

/// The most issuers and signatures that one verification tries.
const STEPS_MAX: usize = 100;

/// The role of the other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsPeer {
    /// We connect to it.
    Server,
    /// It connects to us.
    Client,
}

/// Trusted certificates: those of CAs, or of individual peers.
#[derive(Debug)]
pub struct TrustedAuthorities {
    certificates: Vec<(DistinguishedName, CertificateDer<'static>)>,
    /// Where they come from, for errors.
    source: String,
}

/// A fully parsed certificate.
struct Link<'a> {
    certificate: Certificate<'a>,
    extensions: Extensions<'a>,
    validity: RangeInclusive<i64>,
}

/// The state of one verification.
struct Search<'a> {
    trusted: &'a TrustedAuthorities,
    intermediates: &'a [Link<'a>],
    peer: TlsPeer,
    now: UnixTime,
    steps_left: usize,
    /// Why the first complete chain is invalid.
    failure: Option<Error>,
}

impl TrustedAuthorities {
    /// The certificates in `pem`; `None` if there are none. Errors refer to them as `source`.
    #[must_use]
    pub fn read(pem: &[u8], source: String) -> Option<Self> {
        let blocks = pem::blocks(pem).into_iter().filter(|block| block.headers.is_empty());
        let trusted = Self::new(blocks.filter_map(Block::into_certificate).collect(), source);
        (!trusted.certificates.is_empty()).then_some(trusted)
    }

    /// The certificates that the operating system trusts.
    #[must_use]
    pub fn of_system(certificates: Vec<CertificateDer<'static>>) -> Self {
        Self::new(certificates, "the system's trust store".to_owned())
    }

    /// Skips malformed certificates, as Go does.
    fn new(mut certificates: Vec<CertificateDer<'static>>, source: String) -> Self {
        certificates.sort_by(|a, b| a[..].cmp(b));
        certificates.dedup();
        let named = certificates.into_iter().filter_map(|der| {
            let subject = Link::parse(&der)?.certificate.subject.to_vec();
            Some((subject.into(), der))
        });
        Self { certificates: named.collect(), source }
    }

    /// Their subjects, by which a client selects its certificate.
    #[must_use]
    pub fn subjects(&self) -> Vec<DistinguishedName> {
        self.certificates.iter().map(|(subject, _)| subject.clone()).collect()
    }

    /// Verifies everything about a peer's certificate except its host name.
    ///
    /// # Errors
    /// When it has no valid chain to a trusted certificate.
    pub fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        peer: TlsPeer,
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = Link::parse(certificate).ok_or_else(malformed)?;
        leaf.check_validity(now)?;
        let intermediates = intermediates.iter().map(|der| Link::parse(der).ok_or_else(malformed));
        let intermediates = intermediates.collect::<Result<Vec<_>, _>>()?;
        let mut search = Search {
            trusted: self,
            intermediates: &intermediates,
            peer,
            now,
            steps_left: STEPS_MAX,
            failure: None,
        };
        if self.certificates.iter().any(|(_, trusted)| trusted == certificate) {
            return search.check(&[&leaf]);
        }
        match search.complete(&[&leaf])? {
            true => Ok(()),
            false => Err(search.failure.unwrap_or_else(|| CertificateError::UnknownIssuer.into())),
        }
    }
}

impl Search<'_> {
    /// Whether `chain`, which starts with the peer's certificate, can be extended to a valid one.
    fn complete(&mut self, chain: &[&Link<'_>]) -> Result<bool, Error> {
        let issuer = chain[chain.len() - 1].certificate.issuer;
        let roots =
            self.trusted.certificates.iter().filter(|(subject, _)| subject.as_ref() == issuer);
        for root in roots.filter_map(|(_, der)| Link::parse(der)).filter(|root| !root.is_in(chain))
        {
            match self.check(&[chain, &[&root]].concat()) {
                Ok(()) => return Ok(true),
                // Another CA with the same name explains less than any other failure.
                Err(Error::InvalidCertificate(CertificateError::BadSignature)) => {}
                Err(error) => _ = self.failure.get_or_insert(error),
            }
        }
        for link in self.intermediates {
            if link.certificate.subject == issuer && !link.is_in(chain) {
                self.spend()?;
                if self.complete(&[chain, &[link]].concat())? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn spend(&mut self) -> Result<(), Error> {
        let exhausted =
            || rejected("too many candidate chains; remove unneeded intermediate certificates");
        self.steps_left = self.steps_left.checked_sub(1).ok_or_else(exhausted)?;
        Ok(())
    }

    /// Checks a chain whose last certificate is trusted.
    fn check(&mut self, chain: &[&Link<'_>]) -> Result<(), Error> {
        for (below, pair) in chain.windows(2).enumerate().rev() {
            self.spend()?;
            verify_certificate(&pair[0].certificate, &pair[1].certificate)?;
            self.check_issuer(pair[1], below, below + 2 == chain.len())?;
        }
        let chain: Vec<_> = chain.iter().map(|link| &link.extensions).collect();
        for Extensions { has_unhandled_critical, purposes, .. } in &chain {
            if *has_unhandled_critical {
                return Err(CertificateError::UnhandledCriticalExtension.into());
            }
            let is_allowed = purposes.as_ref().is_none_or(|purposes| match self.peer {
                TlsPeer::Server => purposes.server_auth,
                TlsPeer::Client => purposes.client_auth,
            });
            if !is_allowed {
                return Err(CertificateError::InvalidPurpose.into());
            }
        }
        constraints::check_names(&chain)?;
        constraints::check_policies(&chain[..chain.len() - 1])
    }

    /// `below` is the number of intermediates between `issuer` and the peer's certificate.
    fn check_issuer(&self, issuer: &Link<'_>, below: usize, is_root: bool) -> Result<(), Error> {
        let Link { certificate, extensions, validity } = issuer;
        // Before version 3, a certificate cannot say that it is a CA's. Only being in the CA file makes it one.
        let is_authority = extensions.is_authority.unwrap_or(is_root && !certificate.is_version_3);
        let problem = if !is_authority || extensions.forbids_signing {
            "is not authorized to sign other certificates; reissue it with basicConstraints=CA:TRUE and keyUsage=keyCertSign".to_owned()
        } else if seconds(self.now) > *validity.end() {
            format!("expired at {}; renew it", date(*validity.end()))
        } else if seconds(self.now) < *validity.start() {
            format!("is not valid before {}; check the clock", date(*validity.start()))
        } else if extensions.intermediates_max.is_some_and(|max| below > max as usize) {
            "has too many intermediates for its path length constraint; use a shorter chain"
                .to_owned()
        } else {
            return Ok(());
        };
        Err(rejected(match is_root {
            true => format!("the CA certificate in {} {problem}", self.trusted.source),
            false => format!(
                "the intermediate certificate {:?} {problem}",
                certificate.common_name().unwrap_or_default()
            ),
        }))
    }
}

impl<'a> Link<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let certificate = Certificate::parse(der)?;
        Some(Self {
            extensions: Extensions::of(&certificate)?,
            validity: certificate.validity()?,
            certificate,
        })
    }

    /// Whether adding it would make a loop.
    fn is_in(&self, chain: &[&Link<'_>]) -> bool {
        chain.iter().any(|Link { certificate, extensions, .. }| {
            (certificate.subject, certificate.key)
                == (self.certificate.subject, self.certificate.key)
                && extensions.names == self.extensions.names
        })
    }

    fn check_validity(&self, time: UnixTime) -> Result<(), CertificateError> {
        let at = |seconds: &i64| {
            UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(*seconds).unwrap_or(0)))
        };
        if seconds(time) < *self.validity.start() {
            Err(CertificateError::NotValidYetContext {
                time,
                not_before: at(self.validity.start()),
            })
        } else if seconds(time) > *self.validity.end() {
            Err(CertificateError::ExpiredContext { time, not_after: at(self.validity.end()) })
        } else {
            Ok(())
        }
    }
}

pub(crate) fn seconds(time: UnixTime) -> i64 {
    time.as_secs().try_into().unwrap_or(i64::MAX)
}
