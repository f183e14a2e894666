//! The extensions that verification depends on (RFC 5280, section 4.2).

use std::collections::BTreeSet;

use crate::certificate::Certificate;
use crate::der::{BIT_STRING, CONSTRUCTED, Der, INTEGER, OCTET_STRING, OID, PRIMITIVE, SEQUENCE};
use crate::names::Name;

/// The OID 2.5.29, and the numbers below it.
const STANDARD: &[u8] = &[85, 29];
const KEY_USAGE: u8 = 15;
const ALTERNATIVE_NAMES: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
const NAME_CONSTRAINTS: u8 = 30;
const CRL_DISTRIBUTION_POINTS: u8 = 31;
const POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const POLICY_CONSTRAINTS: u8 = 36;
const EXTENDED_KEY_USAGE: u8 = 37;
const INHIBIT_ANY_POLICY: u8 = 54;

/// `keyCertSign` in the first byte of the key usage.
const SIGNS_CERTIFICATES: u8 = 0b100;

/// The default is a certificate without extensions.
#[derive(Default)]
pub(crate) struct Extensions<'a> {
    /// `None` without basic constraints.
    pub(crate) is_authority: Option<bool>,
    pub(crate) intermediates_max: Option<usize>,
    key_usage: &'a [u8],
    /// The OIDs of the extended key usage.
    pub(crate) purposes: Vec<Der<'a>>,
    pub(crate) names: Vec<Name<'a>>,
    pub(crate) permitted: Vec<Name<'a>>,
    pub(crate) excluded: Vec<Name<'a>>,
    pub(crate) policies: Vec<Der<'a>>,
    /// From the issuer's policy to the subject's.
    pub(crate) policy_mappings: Vec<[Der<'a>; 2]>,
    pub(crate) requires_policy: bool,
    pub(crate) has_unhandled_critical: bool,
}

impl<'a> Extensions<'a> {
    /// `None` if one is malformed or repeated.
    pub(crate) fn of(certificate: &Certificate<'a>) -> Option<Self> {
        let (mut extensions, mut seen) = (Self::default(), BTreeSet::new());
        if certificate.extensions.0.is_empty() {
            return Some(extensions);
        }
        for mut fields in certificate.extensions.only(SEQUENCE)?.list(|all| all.take(SEQUENCE))? {
            let id = fields.take(OID).filter(|id| seen.insert(id.0))?;
            let (is_critical, value) = (fields.flag()?, fields.take(OCTET_STRING)?);
            let is_handled = match id.0.strip_prefix(STANDARD) {
                Some([number]) => extensions.read(*number, value)?,
                _ => false,
            };
            extensions.has_unhandled_critical |= is_critical && !is_handled;
        }
        Some(extensions)
    }

    /// Returns whether the whole extension is understood.
    fn read(&mut self, number: u8, mut value: Der<'a>) -> Option<bool> {
        match number {
            KEY_USAGE => {
                let (unused, bits) = value.take(BIT_STRING)?.0.split_first()?;
                let zeros = bits.last().map_or(0, |last| last.trailing_zeros().min(7));
                self.key_usage = (u32::from(*unused) <= zeros).then_some(bits)?;
            }
            BASIC_CONSTRAINTS => {
                let mut fields = value.take(SEQUENCE)?;
                self.is_authority = Some(fields.flag()?);
                if fields.has(INTEGER) {
                    let append =
                        |sum: usize, digit: &u8| sum.saturating_mul(256) | usize::from(*digit);
                    self.intermediates_max = Some(fields.unsigned()?.iter().fold(0, append));
                }
            }
            ALTERNATIVE_NAMES => {
                self.names = value.take(SEQUENCE)?.list(Name::read)?;
                self.names.retain(|name| *name != Name::Other);
                return Some(!self.names.is_empty());
            }
            NAME_CONSTRAINTS => {
                let mut fields = value.only(SEQUENCE)?;
                let subtree = |all: &mut Der<'a>| Name::read_constraint(&mut all.take(SEQUENCE)?);
                self.permitted = fields.optional(CONSTRUCTED)?.list(subtree)?;
                self.excluded = fields.optional(CONSTRUCTED + 1)?.list(subtree)?;
                let all = [&self.permitted[..], &self.excluded].concat();
                return (fields.0.is_empty() && !all.is_empty())
                    .then(|| !all.contains(&Name::Other));
            }
            EXTENDED_KEY_USAGE => {
                self.purposes = value.take(SEQUENCE)?.list(|all| all.take(OID))?;
            }
            POLICIES => {
                self.policies = value.take(SEQUENCE)?.list(|all| all.take(SEQUENCE)?.take(OID))?;
            }
            POLICY_MAPPINGS => {
                self.policy_mappings = value.take(SEQUENCE)?.list(|all| {
                    let mut pair = all.take(SEQUENCE)?;
                    Some([pair.take(OID)?, pair.take(OID)?])
                })?;
            }
            POLICY_CONSTRAINTS => self.requires_policy = value.take(SEQUENCE)?.has(PRIMITIVE),
            // Go checks no revocation lists, and `anyPolicy` never satisfies a policy constraint here.
            CRL_DISTRIBUTION_POINTS | INHIBIT_ANY_POLICY => {}
            _ => return Some(false),
        }
        Some(true)
    }

    /// Whether the key usage is unrestricted or includes signing certificates.
    pub(crate) fn allows_signing(&self) -> bool {
        self.key_usage.iter().all(|byte| *byte == 0) || self.key_usage[0] & SIGNS_CERTIFICATES != 0
    }
}
