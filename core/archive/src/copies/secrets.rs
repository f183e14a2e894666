//! Encrypts Alertmanager configurations: they contain passwords, and people who analyze samples can read the bucket.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::rand::SystemRandom;

/// The key derivation is fast, so a short password could be guessed.
const KEY_BYTES_MIN: usize = 32;
const KEY_BYTES_MAX: u64 = 4_096;

const SALT: &[u8] = b"varve state copy 1";

/// The key of `--archive.secrets-key-file`. Its `Debug` output has only the algorithm.
#[derive(Debug, Clone)]
pub struct SecretsKey(Arc<LessSafeKey>);

/// Why secrets cannot be encrypted or decrypted.
#[derive(Debug, thiserror::Error)]
pub enum SecretsError {
    /// The key file cannot be read.
    #[error("cannot read --archive.secrets-key-file {}: {}; check its path and permissions", .0.display(), .1)]
    Unreadable(PathBuf, std::io::Error),
    /// The key file is too short or too long.
    #[error(
        "--archive.secrets-key-file {} must contain {KEY_BYTES_MIN} to {KEY_BYTES_MAX} random bytes; create it with \
         `openssl rand -hex 32`",
        .0.display()
    )]
    Length(PathBuf),
    /// They were encrypted with another key.
    #[error(
        "the Alertmanager configurations were encrypted with another key; set --archive.secrets-key-file to the file \
         that the cluster used"
    )]
    WrongKey,
}

impl SecretsKey {
    /// Reads a key file. Leading and trailing white space is ignored.
    ///
    /// # Errors
    /// When it cannot be read, or is too short or too long.
    pub fn read(path: &Path) -> Result<Self, SecretsError> {
        let mut bytes = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(KEY_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| SecretsError::Unreadable(path.to_owned(), error))?;
        if bytes.trim_ascii().len() < KEY_BYTES_MIN || bytes.len() as u64 > KEY_BYTES_MAX {
            return Err(SecretsError::Length(path.to_owned()));
        }
        let extracted = Salt::new(HKDF_SHA256, SALT).extract(bytes.trim_ascii());
        let key = extracted.expand(&[], &AES_256_GCM).expect("HKDF can produce 32 bytes");
        Ok(Self(Arc::new(LessSafeKey::new(UnboundKey::from(key)))))
    }

    /// A random nonce, the ciphertext and its tag; `None` if the system has no random numbers.
    pub(super) fn encrypt(&self, mut text: Vec<u8>) -> Option<Vec<u8>> {
        let nonce: [u8; NONCE_LEN] = aws_lc_rs::rand::generate(&SystemRandom::new()).ok()?.expose();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.0.seal_in_place_append_tag(unique, Aad::empty(), &mut text).ok()?;
        Some([&nonce[..], &text].concat())
    }

    pub(super) fn decrypt(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (nonce, text) = encrypted.split_first_chunk()?;
        let (nonce, mut text) = (Nonce::assume_unique_for_key(*nonce), text.to_vec());
        Some(self.0.open_in_place(nonce, Aad::empty(), &mut text).ok()?.to_vec())
    }
}
