//! What a certificate says of who shows it: its cluster, and the roles that it may play there.
//!
//! Both stand in one URI among the certificate's names, `spiffe://CLUSTER/role/ROLE/ROLE…`, which other tools
//! that issue certificates write as well. The chassis knows no role; whoever serves a call says for which
//! ones it is ([`Caller::may_be`]).

use std::fmt;
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

/// How the URI begins; one that begins otherwise says nothing to us.
const SCHEME: &str = "spiffe://";
/// What comes before the roles.
const ROLES: &str = "role/";
/// Stands for every role.
const ALL: &str = "all";

/// Who a certificate is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster, as its authority calls it. Also the name under which its members are called.
    pub cluster: String,
    /// The roles, or `all`. None for the authority itself.
    pub roles: Vec<String>,
}

/// Who calls, as far as it has proven. Every request has one among its extensions; clones are the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller(Option<Arc<Identity>>);

impl Identity {
    /// What a certificate says; `None` when it was made before certificates said anything.
    ///
    /// # Errors
    /// When it cannot be read, or says two things.
    pub fn read(certificate: &CertificateDer<'_>) -> Result<Option<Self>, String> {
        let certificate =
            EndEntityCert::try_from(certificate).map_err(|error| error.to_string())?;
        let mut said = certificate.valid_uri_names().filter_map(Self::parse);
        match (said.next(), said.next()) {
            (identity, None) => Ok(identity),
            (_, Some(_)) => Err("the certificate identifies two clusters".to_owned()),
        }
    }

    fn parse(uri: &str) -> Option<Self> {
        let rest = uri.strip_prefix(SCHEME)?;
        let (cluster, path) = rest.split_once('/').unwrap_or((rest, ""));
        let roles = path.strip_prefix(ROLES).unwrap_or_default().split('/');
        let roles = roles.filter(|role| !role.is_empty()).map(str::to_owned).collect();
        Some(Self { cluster: cluster.to_owned(), roles })
    }

    /// Whether the certificate is good for `role`.
    #[must_use]
    pub fn may_be(&self, role: &str) -> bool {
        self.roles.iter().any(|own| own == role || own == ALL)
    }
}

impl fmt::Display for Identity {
    /// As it stands in a certificate.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}", self.cluster)?;
        match &*self.roles {
            [] => Ok(()),
            roles => write!(f, "/{ROLES}{}", roles.join("/")),
        }
    }
}

impl Caller {
    /// Whoever reaches a port on which nobody has to prove anything.
    pub(super) const ANYBODY: Self = Self(None);

    /// Who has shown a certificate that says `shown`, to a node whose own one says `own`.
    ///
    /// A node that names its cluster listens only to those who name the same. One whose certificate says nothing
    /// cannot compare, and trusts others that say nothing with everything.
    pub(super) fn new(own: Option<&Identity>, shown: Option<Identity>) -> Self {
        let Some(own) = own else { return Self(shown.map(Arc::new)) };
        let known = shown.filter(|shown| shown.cluster == own.cluster);
        known.map_or_else(Self::nobody, |known| Self(Some(Arc::new(known))))
    }

    /// Whose certificate is of no use here.
    pub(super) fn nobody() -> Self {
        Self(Some(Arc::new(Identity { cluster: String::new(), roles: Vec::new() })))
    }

    /// Whether it may do what is for `role`.
    #[must_use]
    pub fn may_be(&self, role: &str) -> bool {
        self.0.as_ref().is_none_or(|identity| identity.may_be(role))
    }

    /// The roles that its certificate is for.
    #[must_use]
    pub fn roles(&self) -> &[String] {
        self.0.as_ref().map_or(&[], |identity| &identity.roles)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(uri: &str) -> Identity {
        Identity::parse(uri).unwrap()
    }

    #[test]
    fn an_identity_is_read_as_it_was_written() {
        for (uri, roles) in [
            ("spiffe://c-1", ""),
            ("spiffe://c-1/role/all", "all"),
            ("spiffe://c-1/role/gateway/querier", "gateway querier"),
        ] {
            let identity = identity(uri);
            assert_eq!((&*identity.cluster, &*identity.roles.join(" ")), ("c-1", roles));
            assert_eq!(identity.to_string(), uri);
        }
        assert!(identity("spiffe://c-1/ns/a/sa/b").roles.is_empty());
        assert_eq!(Identity::parse("https://c-1/role/all"), None);
    }

    #[test]
    fn a_caller_may_what_its_certificate_says_in_this_cluster() {
        let (own, gateway) = (identity("spiffe://c/role/all"), identity("spiffe://c/role/gateway"));
        let foreign = identity("spiffe://d/role/all");
        for (own, shown, may) in [
            (Some(&own), Some(own.clone()), [true, true]),
            (Some(&own), Some(gateway.clone()), [true, false]),
            (Some(&own), Some(foreign), [false, false]),
            (Some(&own), None, [false, false]),
            (None, Some(gateway), [true, false]),
            (None, None, [true, true]),
        ] {
            let caller = Caller::new(own, shown);
            assert_eq!(["gateway", "ingester"].map(|role| caller.may_be(role)), may, "{caller:?}");
        }
    }
}
