//! ECDSA verification (FIPS 186-5) for what ring lacks: the curve P-521, and SHA-512 with any curve.
//!
//! Points are added with a complete formula, so doubling and the point at infinity are not special cases.

use num_bigint::{BigInt, Sign};

use super::Hash;
use crate::der::{Der, SEQUENCE};

/// For y² = x³ - 3x + b: the prime, the order, b, and the generator's x and y.
const P256: [&str; 5] = [
    "ffffffff00000001000000000000000000000000ffffffffffffffffffffffff",
    "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551",
    "5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604b",
    "6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296",
    "4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5",
];
const P384: [&str; 5] = [
    "ffffffffffffffffffffffffffffffffffffffffffffffff\
     fffffffffffffffeffffffff0000000000000000ffffffff",
    "ffffffffffffffffffffffffffffffffffffffffffffffff\
     c7634d81f4372ddf581a0db248b0a77aecec196accc52973",
    "b3312fa7e23ee7e4988e056be3f82d19181d9c6efe814112\
     0314088f5013875ac656398d8a2ed19d2a85c8edd3ec2aef",
    "aa87ca22be8b05378eb1c71ef320ad746e1d3b628ba79b98\
     59f741e082542a385502f25dbf55296c3a545e3872760ab7",
    "3617de4a96262c6f5d9e98bf9292dc29f8f41dbd289a147c\
     e9da3113b5f0b8c00a60b1ce1d7e819d7a431d7c90ea0e5f",
];
const P521: [&str; 5] = [
    "01ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff\
     ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff",
    "01ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff\
     fa51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409",
    "0051953eb9618e1c9a1f929a21a0b68540eea2da725b99b315f3b8b489918ef109\
     e156193951ec7e937b1652c0bd3bb1bf073573df883d2c34f1ef451fd46b503f00",
    "00c6858e06b70404e9cd9e3ecb662395b4429c648139053fb521f828af606b4d3d\
     baa14b5e77efe75928fe1dc127a2ffa8de3348b3c1856a429bf97e7e31c2e5bd66",
    "011839296a789a3bc0045c8a5fb42c7d1bd998f54449579b446817afbd17273e66\
     2c97ee72995ef42640c550b9013fad0761353c7086a272c24088be94769fd16650",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Curve {
    P256,
    P384,
    P521,
}

/// Projective coordinates between -p and p. At infinity, z is 0.
type Point = [BigInt; 3];

impl Curve {
    pub(super) const fn named(id: &[u8]) -> Option<Self> {
        match id {
            [42, 134, 72, 206, 61, 3, 1, 7] => Some(Self::P256),
            [43, 129, 4, 0, 34] => Some(Self::P384),
            [43, 129, 4, 0, 35] => Some(Self::P521),
            _ => None,
        }
    }

    /// The hash that TLS 1.3 uses with it.
    pub(super) const fn hash(self) -> Hash {
        match self {
            Self::P256 => Hash::Sha256,
            Self::P384 => Hash::Sha384,
            Self::P521 => Hash::Sha512,
        }
    }

    /// `key` is an uncompressed point, and `signature` is DER.
    pub(crate) fn verifies(self, key: &[u8], digest: &[u8], signature: &[u8]) -> bool {
        self.compare(key, digest, signature) == Some(true)
    }

    fn compare(self, key: &[u8], digest: &[u8], signature: &[u8]) -> Option<bool> {
        let (parameters, bytes) = match self {
            Self::P256 => (P256, 32),
            Self::P384 => (P384, 48),
            Self::P521 => (P521, 66),
        };
        let [prime, order, b, x, y] = parameters.map(|hex| BigInt::parse_bytes(hex.as_bytes(), 16));
        let (prime, order, b, generator) = (prime?, order?, b?, [x?, y?, 1.into()]);

        let (x, y) = key.strip_prefix(&[4]).filter(|key| key.len() == 2 * bytes)?.split_at(bytes);
        let (x, y) = (number(x), number(y));
        let is_on_curve = (x.pow(3) - &x * 3_u8 + &b - y.pow(2)) % &prime == BigInt::ZERO;
        let key = (x < prime && y < prime && is_on_curve).then(|| [x, y, 1.into()])?;

        let scalar = |der: &mut Der<'_>| {
            der.unsigned().map(number).filter(|value| *value > BigInt::ZERO && *value < order)
        };
        let [r, s] = <[BigInt; 2]>::try_from(Der(signature).only(SEQUENCE)?.list(scalar)?).ok()?;
        // Only P-521's order is not a whole number of bytes, and no digest is that long.
        let digest = number(&digest[..digest.len().min(bytes)]);
        let inverse = s.modinv(&order)?;
        let (u1, u2) = (digest * &inverse % &order, &r * &inverse % &order);

        // u1 · generator + u2 · key
        let plus = |left: &Point, right: &Point| add(left, right, &b, &prime);
        let both = plus(&generator, &key);
        let mut sum = [0, 1, 0].map(BigInt::from);
        for bit in (0..order.bits()).rev() {
            sum = plus(&sum, &sum);
            sum = match (u1.bit(bit), u2.bit(bit)) {
                (false, false) => sum,
                (true, false) => plus(&sum, &generator),
                (false, true) => plus(&sum, &key),
                (true, true) => plus(&sum, &both),
            };
        }
        let [x, _, z] = sum.map(|coordinate| (coordinate + &prime) % &prime);
        Some(x * z.modinv(&prime)? % &prime % &order == r)
    }
}

fn number(bytes: &[u8]) -> BigInt {
    BigInt::from_bytes_be(Sign::Plus, bytes)
}

/// The complete addition law for curves of prime order with a = -3.
fn add([x1, y1, z1]: &Point, [x2, y2, z2]: &Point, b: &BigInt, prime: &BigInt) -> Point {
    let (xx, yy, zz) = (x1 * x2, y1 * y2, z1 * z2 % prime);
    let (xy, yz, xz) = (x1 * y2 + x2 * y1, y1 * z2 + y2 * z1, (x1 * z2 + x2 * z1) % prime);
    let offset = (b * &zz - &xz) * 3_u8;
    let (minus, plus) = (&yy - &offset, yy + offset);
    let (u, v) = ((b * xz - &xx - &zz * 3_u8) * 3_u8, (xx - zz) * 3_u8);
    [&xy * &minus - &yz * &u, &v * u + &plus * minus, yz * plus + xy * v].map(|sum| sum % prime)
}
