//! The fields of a certificate of version 1, 2 or 3 (RFC 5280, section 4.1).
//!
//! Parsing only locates them. Without verification, nothing but the public key has to make sense.

use std::ops::RangeInclusive;

use chrono::DateTime;
use x509_parser::asn1_rs::FromDer as _;
use x509_parser::x509::X509Name;

use crate::der::{BIT_STRING, CONSTRUCTED, Der, INTEGER, PRIMITIVE, SEQUENCE};
use crate::names::attribute_text;

const UTC_TIME: u8 = 23;
const GENERALIZED_TIME: u8 = 24;

/// Slices of an encoded certificate.
pub(crate) struct Certificate<'a> {
    /// What the issuer has signed.
    pub(crate) signed: &'a [u8],
    pub(crate) algorithm: Der<'a>,
    /// The content of the bit string.
    pub(crate) signature: &'a [u8],
    pub(crate) is_version_3: bool,
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    /// `SubjectPublicKeyInfo`.
    pub(crate) key: &'a [u8],
    /// Empty if there are none.
    pub(crate) extensions: Der<'a>,
    validity: Der<'a>,
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        let mut outer = Der(der).only(SEQUENCE)?;
        let signed = outer.whole(SEQUENCE)?;
        let algorithm = outer.take(SEQUENCE)?;
        let signature = outer.only(BIT_STRING)?.0;
        let mut fields = Der(signed).only(SEQUENCE)?;
        let is_version_3 = match fields.optional(CONSTRUCTED)?.0 {
            [] | [INTEGER, 1, 0 | 1] => false,
            [INTEGER, 1, 2] => true,
            _ => return None,
        };
        let _serial = fields.take(INTEGER)?;
        fields.take(SEQUENCE).filter(|inner| *inner == algorithm)?;
        let issuer = fields.whole(SEQUENCE)?;
        let validity = fields.take(SEQUENCE)?;
        let subject = fields.whole(SEQUENCE)?;
        let key = fields.whole(SEQUENCE)?;
        let _unique_ids = (fields.optional(PRIMITIVE + 1)?, fields.optional(PRIMITIVE + 2)?);
        let extensions =
            if is_version_3 { fields.optional(CONSTRUCTED + 3)? } else { Der::default() };
        Some(Self {
            signed,
            algorithm,
            signature,
            is_version_3,
            issuer,
            subject,
            key,
            extensions,
            validity,
        })
    }

    /// In seconds since 1970.
    pub(crate) fn validity(&self) -> Option<RangeInclusive<i64>> {
        let mut times = self.validity;
        Some(time(&mut times)?..=time(&mut times)?)
    }

    /// The last common name of the subject, as in Go.
    pub(crate) fn common_name(&self) -> Option<String> {
        let (_, subject) = X509Name::from_der(self.subject).ok()?;
        let value = subject.iter_common_name().last()?.attr_value();
        attribute_text(value.tag().0.try_into().ok()?, value.data)
    }
}

/// When an encoded certificate is valid, in seconds since 1970. `None` if it is malformed.
#[must_use]
pub fn validity(der: &[u8]) -> Option<RangeInclusive<i64>> {
    Certificate::parse(der)?.validity()
}

/// Go also accepts a time zone offset other than zero, and a `UTCTime` without seconds.
fn time(times: &mut Der<'_>) -> Option<i64> {
    let (tag, text) = times.any()?;
    let century = match (tag, text) {
        (UTC_TIME, [b'5'..=b'9', ..]) => "19",
        (UTC_TIME, _) => "20",
        (GENERALIZED_TIME, _) => "",
        _ => return None,
    };
    let text = str::from_utf8(text).ok().filter(|text| !text.ends_with("+0000"))?;
    let text = format!("{century}{}", text.replace('Z', "+0000"));
    let parsed = |format| {
        let time = DateTime::parse_from_str(&text, format).ok()?;
        // chrono also accepts spaces, missing digits and leap seconds.
        (time.format(format).to_string() == text && time.timestamp_subsec_nanos() == 0)
            .then_some(time)
    };
    let without_seconds = || parsed("%Y%m%d%H%M%z").filter(|_| tag == UTC_TIME);
    Some(parsed("%Y%m%d%H%M%S%z").or_else(without_seconds)?.timestamp())
}
