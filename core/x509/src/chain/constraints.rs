//! The limits that a CA's certificate puts on the names and policies of all certificates below it.

use std::mem::discriminant;
use std::net::IpAddr;

use tokio_rustls::rustls::Error;
use x509_parser::asn1_rs::{Oid, oid};

use crate::error::rejected;
use crate::extensions::Extensions;
use crate::names::{Name, address, is_domain, mailbox_domain, uri_host};

/// The most pairs of a name and a constraint for one CA.
const COMPARISONS_MAX: usize = 250_000;
const ANY_POLICY: Oid<'_> = oid!(2.5.29.32.0);

/// `chain` starts with the peer's certificate.
pub(super) fn check_names(chain: &[&Extensions<'_>]) -> Result<(), Error> {
    for (index, issuer) in chain.iter().enumerate() {
        let constraints = issuer.permitted.len() + issuer.excluded.len();
        let mut names = chain[..index].iter().flat_map(|below| &below.names);
        if names.clone().count() * constraints > COMPARISONS_MAX {
            return Err(rejected(
                "too many name constraints to check; reissue the certificate with fewer names",
            ));
        }
        if constraints > 0
            && let Some(name) = names.find(|name| !is_allowed(**name, issuer))
        {
            return Err(rejected(format!(
                "a root or intermediate certificate is not authorized to sign for this name: {:?}; \
                 reissue the certificate within the CA's name constraints",
                name.to_string()
            )));
        }
    }
    Ok(())
}

fn is_allowed(name: Name<'_>, issuer: &Extensions<'_>) -> bool {
    let Some(domain) = domain(name) else { return false };
    let is_same_kind = |constraint: &&Name<'_>| discriminant(*constraint) == discriminant(&name);
    let covers = |constraint: &Name<'_>| match (*constraint, name) {
        (Name::Ip(network), Name::Ip(ip)) => is_in_network(ip, network),
        (Name::Email(mailbox), Name::Email(email)) if mailbox.contains('@') => {
            mailbox.eq_ignore_ascii_case(email)
                && mailbox.split('@').next() == email.split('@').next()
        }
        (Name::Dns(parent) | Name::Email(parent) | Name::Uri(parent), _) => {
            is_in_domain(domain, parent)
        }
        _ => false,
    };
    // A name is also excluded if it matches an excluded host: as a wildcard, or as an IPv4-mapped address.
    let overlaps = |constraint: &Name<'_>| match (*constraint, name) {
        (Name::Ip(network), Name::Ip(ip)) => {
            matches!(address(ip), Some(IpAddr::V4(ip)) if is_in_network(&ip.octets(), network))
        }
        (Name::Dns(host) | Name::Email(host) | Name::Uri(host), _) if domain.starts_with('*') => {
            let parents = domain.split_once('.').zip(host.split_once('.'));
            parents.is_some_and(|((_, own), (_, other))| own.eq_ignore_ascii_case(other))
        }
        _ => false,
    };
    let mut permitted = issuer.permitted.iter().filter(is_same_kind).peekable();
    let mut excluded = issuer.excluded.iter().filter(is_same_kind);
    (permitted.peek().is_none() || permitted.any(covers))
        && !excluded.any(|constraint| covers(constraint) || overlaps(constraint))
}

/// The domain that constraints apply to, which is empty for an IP address. `None` if the name has no valid one.
fn domain(name: Name<'_>) -> Option<&str> {
    let domain = match name {
        Name::Ip(_) | Name::Other => return Some(""),
        Name::Dns(domain) => domain,
        Name::Email(email) => mailbox_domain(email)?,
        Name::Uri(uri) => uri_host(uri)?,
    };
    is_domain(domain).then_some(domain)
}

/// `example.org` covers itself and its subdomains, `.example.org` only the subdomains, and an empty constraint everything.
fn is_in_domain(domain: &str, parent: &str) -> bool {
    let split = domain.len().checked_sub(parent.len()).and_then(|at| domain.split_at_checked(at));
    split.is_some_and(|(start, end)| {
        let is_boundary =
            start.is_empty() || start.ends_with('.') || end.is_empty() || end.starts_with('.');
        is_boundary && end.eq_ignore_ascii_case(parent)
    })
}

fn is_in_network(ip: &[u8], network: &[u8]) -> bool {
    let (base, mask) = network.split_at(network.len() / 2);
    ip.len() == base.len()
        && ip.iter().zip(base).zip(mask).all(|((ip, base), mask)| (ip ^ base) & mask == 0)
}

/// If a certificate requires an explicit policy, all must name the same one. `chain` excludes the trusted certificate.
///
/// This is stricter than RFC 5280, where `anyPolicy` and policy mappings can also satisfy the requirement.
pub(super) fn check_policies(chain: &[&Extensions<'_>]) -> Result<(), Error> {
    let mappings = || chain.iter().flat_map(|link| &link.policy_mappings);
    let is_shared = |policy: &Oid<'_>| {
        *policy != ANY_POLICY
            && chain.iter().all(|link| link.policies.contains(policy))
            && mappings().all(|mapping| mapping.issuer_domain_policy != *policy)
    };
    let is_required = chain.iter().any(|link| link.policy_requirement.is_some());
    if mappings()
        .any(|it| it.issuer_domain_policy == ANY_POLICY || it.subject_domain_policy == ANY_POLICY)
        || (is_required && !chain[0].policies.iter().any(is_shared))
    {
        return Err(rejected(
            "the chain has invalid policies; use one policy in all its certificates, or trust the issuing CA directly",
        ));
    }
    Ok(())
}
