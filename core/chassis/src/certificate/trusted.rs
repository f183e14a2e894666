//! Certificates that are trusted to sign others, as Go's `crypto/x509` has it, where rustls differs: an authority that
//! has expired is not trusted, and a certificate that is its own authority may stand among them.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use webpki::{EndEntityCert, KeyUsage};

/// The certificates of a file or a setting; `source` says where they come from.
#[derive(Debug)]
pub struct TrustedAuthorities {
    authorities: Vec<TrustedAuthority>,
    source: String,
}

/// A certificate that signs others, or itself only.
#[derive(Debug)]
struct TrustedAuthority {
    certificate: CertificateDer<'static>,
    store: Arc<RootCertStore>,
    validity: Validity,
}

/// From when until when a certificate is good.
#[derive(Debug, Clone, Copy)]
struct Validity {
    not_before: UnixTime,
    not_after: UnixTime,
}

impl TrustedAuthorities {
    /// Reads the certificates in `pem`; `None` if there are none.
    #[must_use]
    pub fn read(pem: &[u8], source: String) -> Option<Self> {
        let found = CertificateDer::pem_slice_iter(pem).flatten();
        let authorities: Vec<_> = found.filter_map(TrustedAuthority::read).collect();
        (!authorities.is_empty()).then_some(Self { authorities, source })
    }

    /// What their owners are called.
    pub(crate) fn subjects(&self) -> Vec<DistinguishedName> {
        self.authorities.iter().flat_map(|authority| authority.store.subjects()).collect()
    }

    /// Looks whether one of them has signed `certificate`. `check_signature` looks whether the one in a store has, or
    /// somebody whom that one has signed.
    ///
    /// # Errors
    /// Says what is wrong with the certificate, or with who has signed it.
    pub fn check(
        &self,
        certificate: &CertificateDer<'_>,
        now: UnixTime,
        check_signature: impl Fn(&Arc<RootCertStore>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut refusal = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        for authority in &self.authorities {
            let is_own = authority.certificate == *certificate;
            let signed = if is_own { Ok(()) } else { check_signature(&authority.store) };
            match signed {
                Ok(()) if authority.validity.has(now) => return Ok(()),
                // Its successor may stand further down.
                Ok(()) => refusal = authority.validity.refusal(&self.source, now),
                Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {}
                Err(error) => refusal = error,
            }
        }
        Err(refusal)
    }
}

impl TrustedAuthority {
    /// `None` for what is no certificate, which is passed over as in Go.
    fn read(certificate: CertificateDer<'static>) -> Option<Self> {
        let mut store = RootCertStore::empty();
        store.add(certificate.clone()).ok()?;
        let validity = Validity::of(&certificate);
        Some(Self { certificate, store: Arc::new(store), validity })
    }
}

impl Validity {
    /// webpki does not show it, but says by how much a certificate misses another time: the first and the last.
    fn of(certificate: &CertificateDer<'_>) -> Self {
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let (first, last) = (at(0), at(u64::MAX));
        let refusal_at = |time| {
            let certificate = EndEntityCert::try_from(certificate).ok()?;
            let usage = KeyUsage::server_auth();
            certificate.verify_for_usage(&[], &[], &[], time, usage, None, None).err()
        };
        let not_before = match refusal_at(first) {
            Some(webpki::Error::CertNotValidYet { not_before, .. }) => not_before,
            _ => first,
        };
        let not_after = match refusal_at(last) {
            Some(webpki::Error::CertExpired { not_after, .. }) => not_after,
            _ => last,
        };
        Self { not_before, not_after }
    }

    fn has(self, now: UnixTime) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    fn refusal(self, source: &str, now: UnixTime) -> Error {
        let (now, from, until) =
            (now.as_secs(), self.not_before.as_secs(), self.not_after.as_secs());
        let when = if now < from {
            format!("is not valid for another {}", period(from - now))
        } else {
            format!("expired {} ago", period(now.saturating_sub(until)))
        };
        Error::General(format!("x509: the CA certificate in {source} {when}"))
    }
}

/// `3d2h`: the two largest units tell enough.
fn period(seconds: u64) -> String {
    let minutes = (seconds / 60).max(1);
    let mut text = String::new();
    let units = [("d", minutes / 1_440), ("h", minutes / 60 % 24), ("m", minutes % 60)];
    for (unit, count) in units.iter().filter(|(_, count)| *count > 0).take(2) {
        let _ = write!(text, "{count}{unit}");
    }
    text
}
