//! The fields of a certificate of version 1, 2 or 3 (RFC 5280, section 4.1).
//!
//! Parsing only locates them. Without verification, nothing but the public key has to make sense.

use std::ops::RangeInclusive;

use chrono::DateTime;

use crate::der::{BIT_STRING, CONSTRUCTED, Der, INTEGER, OID, PRIMITIVE, SEQUENCE, SET};

const COMMON_NAME: &[u8] = &[85, 4, 3];
const UTC_TIME: u8 = 23;
const GENERALIZED_TIME: u8 = 24;
const TELETEX_STRING: u8 = 20;
const BMP_STRING: u8 = 30;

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
        let attribute = |set: &mut Der<'a>| {
            let mut attribute = set.take(SEQUENCE)?;
            Some((attribute.take(OID)?.0, attribute.any()?))
        };
        let sets =
            Der(self.subject).only(SEQUENCE)?.list(|sets| sets.take(SET)?.list(attribute))?;
        match sets.into_iter().flatten().rfind(|(id, _)| *id == COMMON_NAME)?.1 {
            (BMP_STRING, text) => {
                let (units, []) = text.as_chunks() else { return None };
                char::decode_utf16(units.iter().copied().map(u16::from_be_bytes))
                    .map(Result::ok)
                    .collect()
            }
            (TELETEX_STRING, text) if str::from_utf8(text).is_err() => {
                Some(text.iter().copied().map(char::from).collect())
            }
            (_, text) => String::from_utf8(text.to_vec()).ok(),
        }
    }
}

/// When an encoded certificate is valid, in seconds since 1970. `None` if it is malformed.
#[must_use]
pub fn validity(der: &[u8]) -> Option<RangeInclusive<i64>> {
    Certificate::parse(der)?.validity()
}

/// Go also accepts a time zone offset, and a time without seconds.
fn time(times: &mut Der<'_>) -> Option<i64> {
    let (tag, text) = times.any()?;
    let century = match (tag, text) {
        (UTC_TIME, [b'5'..=b'9', ..]) => "19",
        (UTC_TIME, _) => "20",
        (GENERALIZED_TIME, _) => "",
        _ => return None,
    };
    let text = format!("{century}{}", str::from_utf8(text).ok()?.replace('Z', "+0000"));
    let parsed = |format| {
        let time = DateTime::parse_from_str(&text, format).ok()?;
        // chrono also accepts spaces, missing digits and leap seconds.
        (time.format(format).to_string() == text && time.timestamp_subsec_nanos() == 0)
            .then_some(time)
    };
    Some(parsed("%Y%m%d%H%M%S%z").or_else(|| parsed("%Y%m%d%H%M%z"))?.timestamp())
}
