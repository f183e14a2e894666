//! The encoding that Go requires of a certificate.
//!
//! `x509-parser` is lenient: it accepts wrong tags and lengths, and leaves out a name constraint or the rest of a name
//! that it cannot read. It is only given input that has this syntax, so that it reads what the issuer has signed.

use x509_parser::asn1_rs::oid;

use self::Syntax::{Element, Fields, Many, Optional, Value};
use crate::der::{
    BIT_STRING, BOOLEAN, CONSTRUCTED, Der, INTEGER, NULL, OCTET_STRING, OID, PRIMITIVE, SEQUENCE,
    SET,
};
use crate::names::attribute_text;
use crate::signature::{ED25519, RSA};

/// A pattern of DER elements.
pub(crate) enum Syntax {
    /// An element with this tag and a valid content.
    Value(u8, fn(&[u8]) -> bool),
    /// An element with a valid tag and content.
    Element(fn(u8, &[u8]) -> bool),
    /// An element with this tag that contains exactly these.
    Fields(u8, &'static [Self]),
    Optional(&'static Self),
    /// Any number, including none.
    Many(&'static Self),
}

const ANY: Syntax = Element(|_, _| true);
const REST: Syntax = Many(&ANY);
const BYTES: Syntax = Value(OCTET_STRING, |_| true);
const BITS: Syntax = Value(BIT_STRING, is_bit_string);
const NUMBER: Syntax = Value(INTEGER, is_integer);
const FLAG: Syntax = Optional(&Value(BOOLEAN, |bytes| matches!(bytes, [0 | 0xff])));
/// Go limits the numbers in an OID to 31 bits, except in policies.
const ID: Syntax = Value(OID, |id| {
    is_oid(id, |number| matches!(number, [..0x88, _, _, _, _]) || number.len() < 5)
});
const POLICY: Syntax = Value(OID, |id| is_oid(id, |_| true));

const ATTRIBUTE: Syntax =
    Fields(SEQUENCE, &[ID, Element(|tag, bytes| attribute_text(tag, bytes).is_some())]);
const NAME: Syntax = Fields(SEQUENCE, &[Many(&Fields(SET, &[ATTRIBUTE, Many(&ATTRIBUTE)]))]);
const GENERAL_NAME: Syntax = Element(|tag, bytes| match tag ^ PRIMITIVE {
    1 | 2 | 6 => bytes.is_ascii(),
    // The constructed forms of the names that verification uses.
    0x21 | 0x22 | 0x26 | 0x27 => false,
    number => number < 0x40,
});
const SUBTREES: &[Syntax] = &[SUBTREE, Many(&SUBTREE)];
const SUBTREE: Syntax = Fields(SEQUENCE, &[GENERAL_NAME, REST]);
const EXTENSION: Syntax = Fields(SEQUENCE, &[ID, FLAG, BYTES]);
const DISTRIBUTION_POINT: &[Syntax] = &[
    Optional(&Fields(CONSTRUCTED, &[Fields(CONSTRUCTED, &[REST])])),
    Many(&Element(|tag, _| tag != CONSTRUCTED)),
];

/// `TBSCertificate`. Its validity and key are checked where they are used.
pub(crate) const SIGNED: Syntax = Fields(
    SEQUENCE,
    &[
        Optional(&Fields(CONSTRUCTED, &[NUMBER])),
        NUMBER,
        Fields(SEQUENCE, &[ID, REST]),
        NAME,
        ANY,
        NAME,
        Fields(SEQUENCE, &[Value(SEQUENCE, is_key_algorithm), BITS]),
        Many(&Element(|tag, _| tag != CONSTRUCTED + 3)),
        Optional(&Fields(CONSTRUCTED + 3, &[Fields(SEQUENCE, &[Many(&EXTENSION)])])),
    ],
);

/// The syntax of an extension's value; `None` if Go does not know the extension.
pub(crate) const fn of_extension(id: &[u8]) -> Option<Syntax> {
    const SUBJECT_KEY_ID: &[u8] = &oid!(raw 2.5.29.14);
    const KEY_USAGE: &[u8] = &oid!(raw 2.5.29.15);
    const ALTERNATIVE_NAMES: &[u8] = &oid!(raw 2.5.29.17);
    const BASIC_CONSTRAINTS: &[u8] = &oid!(raw 2.5.29.19);
    const NAME_CONSTRAINTS: &[u8] = &oid!(raw 2.5.29.30);
    const CRL_DISTRIBUTION_POINTS: &[u8] = &oid!(raw 2.5.29.31);
    const POLICIES: &[u8] = &oid!(raw 2.5.29.32);
    const POLICY_MAPPINGS: &[u8] = &oid!(raw 2.5.29.33);
    const AUTHORITY_KEY_ID: &[u8] = &oid!(raw 2.5.29.35);
    const POLICY_CONSTRAINTS: &[u8] = &oid!(raw 2.5.29.36);
    const EXTENDED_KEY_USAGE: &[u8] = &oid!(raw 2.5.29.37);
    const INHIBIT_ANY_POLICY: &[u8] = &oid!(raw 2.5.29.54);
    const AUTHORITY_ACCESS: &[u8] = &oid!(raw 1.3.6.1.5.5.7.1.1);
    let fields: &[Syntax] = match id {
        SUBJECT_KEY_ID => return Some(BYTES),
        KEY_USAGE => return Some(BITS),
        INHIBIT_ANY_POLICY => return Some(NUMBER),
        ALTERNATIVE_NAMES => &[Many(&GENERAL_NAME)],
        BASIC_CONSTRAINTS => &[FLAG, Optional(&NUMBER)],
        NAME_CONSTRAINTS => &[
            Optional(&Fields(CONSTRUCTED, SUBTREES)),
            Optional(&Fields(CONSTRUCTED + 1, SUBTREES)),
        ],
        CRL_DISTRIBUTION_POINTS => &[Many(&Fields(SEQUENCE, DISTRIBUTION_POINT))],
        POLICIES => &[Many(&Fields(SEQUENCE, &[POLICY, REST]))],
        POLICY_MAPPINGS => &[Many(&Fields(SEQUENCE, &[POLICY, POLICY]))],
        AUTHORITY_KEY_ID => &[REST],
        POLICY_CONSTRAINTS => {
            &[Optional(&Value(PRIMITIVE, is_integer)), Optional(&Value(PRIMITIVE + 1, is_integer))]
        }
        EXTENDED_KEY_USAGE => &[Many(&ID)],
        AUTHORITY_ACCESS => &[Many(&Fields(SEQUENCE, &[ID, REST]))],
        _ => return None,
    };
    Some(Fields(SEQUENCE, fields))
}

impl Syntax {
    /// What follows the pattern at the start of `der`; `None` if it does not match.
    pub(crate) fn skip<'a>(&self, mut der: Der<'a>) -> Option<Der<'a>> {
        let is_match = match self {
            Value(tag, is_valid) => is_valid(der.take(*tag)?.0),
            Element(is_valid) => der.any().is_some_and(|(tag, content)| is_valid(tag, content)),
            Fields(tag, fields) => fields
                .iter()
                .try_fold(der.take(*tag)?, |rest, field| field.skip(rest))?
                .0
                .is_empty(),
            Optional(element) => return element.skip(der).or(Some(der)),
            Many(element) => {
                return std::iter::successors(Some(der), |rest| element.skip(*rest)).last();
            }
        };
        is_match.then_some(der)
    }
}

/// Integers have their shortest form.
const fn is_integer(bytes: &[u8]) -> bool {
    !matches!(bytes, [] | [0, ..0x80, ..] | [0xff, 0x80..=0xff, ..])
}

/// The first byte counts the unused bits at the end, which are zero.
fn is_bit_string(bytes: &[u8]) -> bool {
    matches!(bytes, [0])
        || matches!(bytes, [unused @ ..8, .., last] if last.trailing_zeros() >= u32::from(*unused))
}

/// Each number has seven bits per byte and no leading zeros. The high bit is set in all its bytes but the last.
fn is_oid(id: &[u8], fits: fn(&[u8]) -> bool) -> bool {
    id.last().is_some_and(u8::is_ascii)
        && id.split_inclusive(u8::is_ascii).all(|number| number[0] != 0x80 && fits(number))
}

fn is_key_algorithm(fields: &[u8]) -> bool {
    let mut parameters = Der(fields);
    match parameters.take(OID) {
        Some(Der(RSA)) => parameters.0 == NULL,
        Some(Der(ED25519)) => parameters.0.is_empty(),
        _ => ID.skip(Der(fields)).is_some(),
    }
}
