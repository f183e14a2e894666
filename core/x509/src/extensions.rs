//! The extensions that verification depends on (RFC 5280, section 4.2).

use std::collections::HashSet;
use std::hash::Hash;

use x509_parser::asn1_rs::{FromDer as _, Oid};
use x509_parser::extensions::{
    ExtendedKeyUsage, GeneralSubtree, ParsedExtension, PolicyMapping, X509Extension,
};

use crate::certificate::Certificate;
use crate::der::{Der, OCTET_STRING, OID, SEQUENCE};
use crate::names::Name;
use crate::syntax;

/// The default is a certificate without extensions.
#[derive(Default)]
pub(crate) struct Extensions<'a> {
    /// `None` without basic constraints.
    pub(crate) is_authority: Option<bool>,
    pub(crate) intermediates_max: Option<u32>,
    /// Whether the key usage excludes signing certificates.
    pub(crate) forbids_signing: bool,
    /// `None` if the key may be used for everything.
    pub(crate) purposes: Option<ExtendedKeyUsage<'a>>,
    pub(crate) names: Vec<Name<'a>>,
    pub(crate) permitted: Vec<Name<'a>>,
    pub(crate) excluded: Vec<Name<'a>>,
    pub(crate) policies: Vec<Oid<'a>>,
    pub(crate) policy_mappings: Vec<PolicyMapping<'a>>,
    pub(crate) policy_requirement: Option<u32>,
    pub(crate) has_unhandled_critical: bool,
}

impl<'a> Extensions<'a> {
    /// `None` if one is repeated, or if any signed field is malformed.
    pub(crate) fn of(certificate: &Certificate<'a>) -> Option<Self> {
        syntax::SIGNED.skip(Der(certificate.signed))?;
        let (mut extensions, mut ids) = (Self::default(), Vec::new());
        let mut list = certificate.extensions;
        for encoded in list.optional(SEQUENCE)?.list(|all| all.whole(SEQUENCE))? {
            let mut fields = Der(encoded).take(SEQUENCE)?;
            let (id, is_critical) = (fields.take(OID)?.0, fields.flag()?);
            let is_handled = match syntax::of_extension(id) {
                Some(syntax) => {
                    syntax.skip(fields.take(OCTET_STRING)?).filter(|rest| rest.0.is_empty())?;
                    extensions.read(X509Extension::from_der(encoded).ok()?.1.parsed_extension())?
                }
                None => false,
            };
            extensions.has_unhandled_critical |= is_critical && !is_handled;
            ids.push(id);
        }
        (is_distinct(&ids) && is_distinct(&extensions.policies)).then_some(extensions)
    }

    /// Returns whether the extension may be critical.
    fn read(&mut self, extension: &ParsedExtension<'a>) -> Option<bool> {
        match extension {
            ParsedExtension::KeyUsage(usage) => {
                self.forbids_signing = usage.flags != 0 && !usage.key_cert_sign();
            }
            ParsedExtension::BasicConstraints(constraints) => {
                self.is_authority = Some(constraints.ca);
                self.intermediates_max = constraints.path_len_constraint;
            }
            ParsedExtension::SubjectAlternativeName(names) => {
                self.names = names.general_names.iter().map(Name::of).collect::<Option<_>>()?;
                self.names.retain(|name| *name != Name::Other);
                return Some(!self.names.is_empty());
            }
            ParsedExtension::NameConstraints(constraints) => {
                let names = |subtrees: &Option<Vec<GeneralSubtree<'a>>>| -> Option<_> {
                    subtrees.iter().flatten().map(|it| Name::of_constraint(&it.base)).collect()
                };
                self.permitted = names(&constraints.permitted_subtrees)?;
                self.excluded = names(&constraints.excluded_subtrees)?;
                let all = [&self.permitted[..], &self.excluded].concat();
                return (!all.is_empty()).then(|| !all.contains(&Name::Other));
            }
            ParsedExtension::ExtendedKeyUsage(usage) => {
                let is_empty = ExtendedKeyUsage::from_der(&[SEQUENCE, 0]).ok()?.1 == *usage;
                self.purposes = (!usage.any && !is_empty).then(|| usage.clone());
            }
            ParsedExtension::CertificatePolicies(policies) => {
                self.policies = policies.iter().map(|policy| policy.policy_id.clone()).collect();
            }
            ParsedExtension::PolicyMappings(all) => self.policy_mappings.clone_from(&all.mappings),
            ParsedExtension::PolicyConstraints(constraints) => {
                self.policy_requirement = constraints.require_explicit_policy;
            }
            // Go checks no revocation lists, and `anyPolicy` never satisfies a policy constraint here.
            ParsedExtension::CRLDistributionPoints(_) | ParsedExtension::InhibitAnyPolicy(_) => {}
            ParsedExtension::ParseError { .. } => return None,
            _ => return Some(false),
        }
        Some(true)
    }
}

fn is_distinct(ids: &[impl Eq + Hash]) -> bool {
    ids.iter().collect::<HashSet<_>>().len() == ids.len()
}
