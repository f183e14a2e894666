//! Random certificate chains. Damage happens before signing, so the signatures are valid.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RSA_PKCS1_SHA256,
    RSA_PSS_SHA256, RsaKeyPair,
};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::element::{Element, bits, oid, sequence, tagged, value};

pub(super) struct Chain {
    /// What the server's certificate is for.
    pub(super) host: String,
    /// From the server's to the trusted one.
    pub(super) certificates: Vec<Vec<u8>>,
    /// The server's.
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) is_damaged: bool,
}

enum Key {
    Ed25519(Ed25519KeyPair),
    P256(EcdsaKeyPair),
    Rsa(RsaKeyPair),
    RsaPss(RsaKeyPair),
}

impl Chain {
    pub(super) fn generate(seed: u64) -> Self {
        let (random, host) = (&mut StdRng::seed_from_u64(seed), format!("c{seed}.example.org"));
        let length = random.random_range(1..=4);
        let damaged = random.random_bool(0.7).then(|| random.random_range(0..length));
        let (mut certificates, mut issuer, mut private) = (Vec::new(), None, None);
        for level in (0..length).rev() {
            let (key, mut subject) = (Key::generate(random, &mut private), name(random, level));
            // The subject and the algorithm occur twice, and must be damaged in both places.
            let part = (damaged == Some(level)).then(|| random.random_range(0..8));
            if part == Some(0) {
                subject.damage(random);
            }
            let (signer, signer_name) =
                issuer.as_ref().map_or((&key, &subject), |(key, name)| (key, name));
            let mut algorithm = signer.algorithm();
            if part == Some(1) {
                algorithm.damage(random);
            }
            let (serial, version) =
                (value(2, [1, random.random()]), if random.random_bool(0.96) { 2 } else { 0 });
            let mut signed = sequence([
                tagged(0xa0, [value(2, [version])]),
                serial,
                algorithm.clone(),
                signer_name.clone(),
                validity(random),
                subject.clone(),
                key.public(),
                tagged(0xa3, [extensions(random, level, &host)]),
            ]);
            if part > Some(1) {
                signed.damage(random);
            }
            let signature = bits(&signer.sign(&signed.encode()));
            certificates.insert(0, sequence([signed, algorithm, signature]).encode());
            issuer = Some((key, subject));
        }
        Self { host, certificates, key: private.unwrap(), is_damaged: damaged.is_some() }
    }
}

impl Key {
    /// Also stores the key in `private`.
    fn generate(random: &mut StdRng, private: &mut Option<PrivateKeyDer<'static>>) -> Self {
        let secret = value(4, random.random::<[u8; 32]>());
        let kind = random.random_range(0..8);
        let encoded = match kind {
            0..3 => sequence([value(2, [0]), sequence([oid("1.3.101.112")]), tagged(4, [secret])])
                .encode(),
            3..6 => sequence([value(2, [1]), secret]).encode(),
            _ => x509::private_key(include_bytes!("../../rsa.pem")).unwrap().secret_der().to_vec(),
        };
        let der = private.insert(encoded.try_into().unwrap()).secret_der();
        match kind {
            0..3 => Self::Ed25519(Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).unwrap()),
            3..6 => Self::P256(
                EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_ASN1_SIGNING, der).unwrap(),
            ),
            6 => Self::Rsa(RsaKeyPair::from_pkcs8(der).unwrap()),
            _ => Self::RsaPss(RsaKeyPair::from_pkcs8(der).unwrap()),
        }
    }

    fn public(&self) -> Element {
        let (algorithm, key) = match self {
            Self::Ed25519(key) => (self.algorithm(), key.public_key().as_ref()),
            Self::P256(key) => (
                sequence(["1.2.840.10045.2.1", "1.2.840.10045.3.1.7"].map(oid)),
                key.public_key().as_ref(),
            ),
            Self::Rsa(key) | Self::RsaPss(key) => {
                (sequence([oid("1.2.840.113549.1.1.1"), value(5, [])]), key.public_key().as_ref())
            }
        };
        sequence([algorithm, bits(key)])
    }

    fn algorithm(&self) -> Element {
        let sha256 = || sequence([oid("2.16.840.1.101.3.4.2.1"), value(5, [])]);
        let pss = [
            tagged(0xa0, [sha256()]),
            tagged(0xa1, [sequence([oid("1.2.840.113549.1.1.8"), sha256()])]),
            tagged(0xa2, [value(2, [32])]),
            tagged(0xa3, [value(2, [1])]),
        ];
        match self {
            Self::Ed25519(_) => sequence([oid("1.3.101.112")]),
            Self::P256(_) => sequence([oid("1.2.840.10045.4.3.2")]),
            Self::Rsa(_) => sequence([oid("1.2.840.113549.1.1.11"), value(5, [])]),
            Self::RsaPss(_) => sequence([oid("1.2.840.113549.1.1.10"), sequence(pss)]),
        }
    }

    fn sign(&self, message: &[u8]) -> Vec<u8> {
        let (key, padding) = match self {
            Self::Ed25519(key) => return key.sign(message).as_ref().to_vec(),
            Self::P256(key) => {
                return key.sign(&SystemRandom::new(), message).unwrap().as_ref().to_vec();
            }
            Self::Rsa(key) => (key, &RSA_PKCS1_SHA256),
            Self::RsaPss(key) => (key, &RSA_PSS_SHA256),
        };
        let mut signature = vec![0; key.public_modulus_len()];
        key.sign(padding, &SystemRandom::new(), message, &mut signature).unwrap();
        signature
    }
}

fn name(random: &mut StdRng, level: u8) -> Element {
    let texts = [
        value(12, "é"),
        value(18, "1 2"),
        value(19, "A & B"),
        value(20, [0xe9]),
        value(22, "a@b"),
        value(30, "\0a"),
    ];
    let attribute = |id, text| tagged(0x31, [sequence([oid(id), text])]);
    sequence([
        attribute("2.5.4.10", texts.choose(random).unwrap().clone()),
        attribute("2.5.4.3", value(19, level.to_string())),
    ])
}

fn validity(random: &mut StdRng) -> Element {
    let starts =
        [value(23, "200101000000Z"), value(23, "9901010000Z"), value(23, "200101000000+0130")];
    let end = if random.random_bool(0.98) { "29991231235959Z" } else { "20210101000000Z" };
    sequence([starts.choose(random).unwrap().clone(), value(24, end)])
}

/// The server has level 0.
fn extensions(random: &mut StdRng, level: u8, host: &str) -> Element {
    let mut all = Vec::new();
    let mut add = |probability, id, may_be_critical: bool, values: &[Element]| {
        if random.random_bool(probability) {
            let critical = (may_be_critical && random.random_bool(0.3)).then(|| value(1, [0xff]));
            let content = tagged(4, [values.choose(random).unwrap().clone()]);
            all.push(sequence([Some(oid(id)), critical, Some(content)].into_iter().flatten()));
        }
    };
    let (uri, email) = (|| value(0x86, "spiffe://u@b.org:80/c%20d"), || value(0x81, "a@b.org"));
    let authority = |limit: Option<u8>| {
        sequence(
            [Some(value(1, [0xff])), limit.map(|limit| value(2, [limit]))].into_iter().flatten(),
        )
    };
    if level == 0 {
        let others =
            [uri(), email(), value(0x87, [10, 0, 0, 1]), value(0x82, "*.b.org"), value(0x88, [42])];
        add(1.0, "2.5.29.17", true, &others.map(|other| sequence([value(0x82, host), other])));
        add(0.3, "2.5.29.19", true, &[sequence([]), authority(None)]);
    } else {
        add(0.97, "2.5.29.19", true, &[None, None, Some(1), Some(level - 1)].map(authority));
        add(0.3, "2.5.29.30", true, &name_constraints());
    }
    add(
        0.3,
        "2.5.29.15",
        true,
        &[[1, 0x86], [2, 4], [2, 4], [7, 0x80]].map(|usage| value(3, usage)),
    );
    let (server, client) = ("1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2");
    let purposes =
        [[server, client], [server, "1.2.3"], [client, "2.5.29.37.0"], [client, "1.2.3"]];
    add(0.2, "2.5.29.37", true, &purposes.map(|ids| sequence(ids.map(oid))));
    add(0.3, "2.5.29.14", false, &[value(4, [level])]);
    add(0.3, "2.5.29.35", false, &[sequence([value(0x80, [level + 1]), value(0x82, [1])])]);
    add(0.2, "2.5.29.31", true, &[sequence([sequence([tagged(0xa0, [tagged(0xa0, [uri()])])])])]);
    add(
        0.2,
        "1.3.6.1.5.5.7.1.1",
        false,
        &[sequence([sequence([oid("1.3.6.1.5.5.7.48.1"), uri()])])],
    );
    add(0.2, "2.5.29.32", true, &[sequence(["1.2.3", "1.2.4"].map(|id| sequence([oid(id)])))]);
    add(0.1, "1.2.3.4", true, &[email()]);
    sequence(all)
}

fn name_constraints() -> Vec<Element> {
    let subtrees = |tag, name: &Element| tagged(tag, [sequence([name.clone()])]);
    let names = [
        value(0x82, "org"),
        value(0x82, ".example.org"),
        value(0x81, "a@b.org"),
        value(0x81, "b.org"),
        value(0x86, ".org"),
        value(0x87, [10, 0, 0, 0, 255, 0, 0, 0]),
        value(0x88, [42]),
    ];
    let both = |name| {
        [
            sequence([subtrees(0xa0, name)]),
            sequence([subtrees(0xa0, &names[0]), subtrees(0xa1, name)]),
        ]
    };
    names.iter().flat_map(both).collect()
}
