//! RSA verification (RFC 8017) for keys of 1024 to 2047 bits, where aws-lc has no PSS and no SHA-384.
//!
//! Padding is never parsed: the expected encoding is built and compared as a whole.

use num_bigint::BigUint;
use x509_parser::asn1_rs::oid;

use super::Hash;
use crate::der::{Der, NULL, OCTET_STRING, OID, SEQUENCE};

/// A public key within Go's limits.
#[derive(PartialEq, Eq)]
pub(crate) struct RsaKey {
    modulus: BigUint,
    exponent: BigUint,
    pub(crate) bits: usize,
}

impl RsaKey {
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let mut fields = Der(der).only(SEQUENCE)?;
        let [modulus, exponent] =
            [fields.unsigned()?, fields.unsigned()?].map(BigUint::from_bytes_be);
        let bits = usize::try_from(modulus.bits()).ok()?;
        let has_valid_sizes = (1024..=8192).contains(&bits) && (2..=31).contains(&exponent.bits());
        (has_valid_sizes && modulus.bit(0) && exponent.bit(0)).then_some(Self {
            modulus,
            exponent,
            bits,
        })
    }

    pub(super) const fn is_short(&self) -> bool {
        self.bits < 2048
    }

    /// The encoded message in a signature, if it fits into `bits`.
    fn open(&self, signature: &[u8], bits: usize) -> Option<Vec<u8>> {
        let number = BigUint::from_bytes_be(signature);
        if signature.len() != self.bits.div_ceil(8) || number >= self.modulus {
            return None;
        }
        let message = number.modpow(&self.exponent, &self.modulus);
        let mut bytes = message.to_bytes_le();
        bytes.resize(bits.div_ceil(8), 0);
        bytes.reverse();
        (message.bits() <= bits as u64).then_some(bytes)
    }

    pub(crate) fn verifies_pkcs1_sha384(&self, message: &[u8], signature: &[u8]) -> bool {
        let (start, id) = ([SEQUENCE, 65, SEQUENCE, 13, OID, 9], oid!(raw 2.16.840.1.101.3.4.2.2));
        let digest = Hash::Sha384.digest(message);
        let digest_info = [&start[..], &id, NULL, &[OCTET_STRING, 48], digest.as_ref()].concat();
        let padding = vec![0xff; self.bits.div_ceil(8) - digest_info.len() - 3];
        self.open(signature, self.bits)
            == Some([vec![0, 1], padding, vec![0], digest_info].concat())
    }

    pub(crate) fn verifies_pss(&self, hash: Hash, message: &[u8], signature: &[u8]) -> bool {
        let (digest, bits) = (hash.digest(message), self.bits - 1);
        let length = digest.as_ref().len();
        let Some(mut encoded) = self.open(signature, bits) else { return false };
        let Some(zeros) = encoded.len().checked_sub(2 * length + 2) else { return false };
        let (block, rest) = encoded.split_at_mut(zeros + 1 + length);
        for (counter, part) in (0_u32..).zip(block.chunks_mut(length)) {
            let mask = hash.digest(&[&rest[..length], &counter.to_be_bytes()].concat());
            part.iter_mut().zip(mask.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
        }
        block[0] &= 0xff >> (bits.next_multiple_of(8) - bits);
        let salt = &encoded[zeros + 1..][..length];
        let salted = hash.digest(&[&[0; 8], digest.as_ref(), salt].concat());
        encoded == [&vec![0; zeros][..], &[1], salt, salted.as_ref(), &[0xbc]].concat()
    }
}
