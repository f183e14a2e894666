//! Passwords and tokens as files have them: hashed, so that whoever reads a file cannot log in with it.
//!
//! People choose passwords that can be guessed, so checking one has to be slow: that is what bcrypt is for. Tokens are
//! random and too long to be guessed, so SHA-256 is enough, which costs a request nothing.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bcrypt::{BcryptError, HashParts};
use subtle::ConstantTimeEq;

/// The highest cost of a password's hash. Each step doubles the time: 14 takes about a second, 31 takes days.
const COST_MAX: u32 = 14;

/// The lowest cost that bcrypt knows.
const COST_MIN: u32 = 4;

/// The cost of new hashes, as `htpasswd` and the manual of Prometheus have it: some 70 ms.
const COST: u32 = 10;

/// bcrypt does not look at what is behind these bytes of a password, the last of which is a zero.
const PASSWORD_BYTES_MAX: usize = 71;

/// Random bytes of a new token.
const TOKEN_BYTES: usize = 32;

/// Salt and hash of no password that anybody has chosen.
const NOBODYS: &str = "yFTjBufTKBVYn79aVplIX.t08bZ.1l8H0TbCYP2ls4aI7mfCUvWRy";

/// A password's bcrypt hash.
///
/// Invariant: checking a password against it takes a second at most.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash {
    text: String,
    cost: u32,
}

/// A token's SHA-256. Two are compared in the same time whether they are equal or not.
#[derive(Clone, Copy)]
pub struct TokenHash([u8; SHA256_OUTPUT_LEN]);

/// Why a password or a hash is refused. Never says what it is.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    /// It was made by something else, or not copied as a whole.
    #[error(
        "not a bcrypt hash (60 characters, with a prefix such as $2y$10$); generate one with `varve hash-password`"
    )]
    NoBcrypt,
    /// Checking a password would keep the processor busy for long.
    #[error(
        "the hash has cost {0}, but the maximum is {COST_MAX}; each increment doubles the authentication time"
    )]
    Cost(u32),
    /// Everybody knows it.
    #[error("the password is empty")]
    Empty,
    /// Whoever knows the beginning could log in.
    #[error(
        "the password has {0} bytes, but bcrypt uses only the first {PASSWORD_BYTES_MAX}; choose a shorter one"
    )]
    TooLong(usize),
    /// bcrypt refuses it.
    #[error("the password cannot be hashed: {0}")]
    Password(String),
    /// It is not the SHA-256 of a token.
    #[error(
        "not a SHA-256 hash (64 hexadecimal digits); generate a token and its hash with `varve hash-password --token`"
    )]
    NoSha256,
    /// It is the hash of no token at all.
    #[error("this is the hash of an empty token")]
    EmptyToken,
    /// There are no random numbers to make a token of.
    #[error("failed to generate random numbers")]
    NoRandom,
}

/// Makes a token that nobody can guess.
///
/// # Errors
/// When the system gives no random numbers.
pub fn random_token() -> Result<String, HashError> {
    let mut bytes = [0; TOKEN_BYTES];
    SystemRandom::new().fill(&mut bytes).map_err(|_| HashError::NoRandom)?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

impl PasswordHash {
    /// Hashes a password.
    ///
    /// # Errors
    /// When it is empty, or longer than bcrypt looks at.
    pub fn of(password: &str) -> Result<Self, HashError> {
        match password.len() {
            0 => return Err(HashError::Empty),
            bytes if bytes > PASSWORD_BYTES_MAX => return Err(HashError::TooLong(bytes)),
            _ => {}
        }
        let text = bcrypt::hash(password, COST).map_err(|error: BcryptError| {
            // Its texts name what is wrong, and no password.
            HashError::Password(error.to_string())
        })?;
        Ok(Self { text, cost: COST })
    }

    /// A hash that takes as long to check as one of this `cost`, and belongs to nobody.
    pub(crate) fn nobodys(cost: u32) -> Self {
        Self { text: format!("$2y${cost:02}${NOBODYS}"), cost }
    }

    /// As files have it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// How long a check takes: each step doubles the time.
    pub(crate) const fn cost(&self) -> u32 {
        self.cost
    }

    /// Whether this is the hash of `password`, which keeps the processor busy for a while.
    pub(crate) fn is_of(&self, password: &[u8]) -> bool {
        bcrypt::verify(password, &self.text).unwrap_or(false)
    }
}

impl FromStr for PasswordHash {
    type Err = HashError;

    fn from_str(text: &str) -> Result<Self, HashError> {
        let parts: HashParts = text.parse().map_err(|_| HashError::NoBcrypt)?;
        match parts.get_cost() {
            // No password would fit.
            ..COST_MIN => Err(HashError::NoBcrypt),
            cost if cost > COST_MAX => Err(HashError::Cost(cost)),
            cost => Ok(Self { text: text.to_owned(), cost }),
        }
    }
}

config::deserialize_from_str!(PasswordHash, TokenHash);

impl fmt::Debug for PasswordHash {
    /// Without the hash: whoever has it can guess the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordHash").field("cost", &self.cost).finish_non_exhaustive()
    }
}

impl TokenHash {
    /// Hashes a token.
    #[must_use]
    pub fn of(token: &[u8]) -> Self {
        let mut hash = [0; SHA256_OUTPUT_LEN];
        hash.copy_from_slice(digest(&SHA256, token).as_ref());
        Self(hash)
    }

    /// The beginning, by which a hash is found among many. Whoever learned it could not find a token that fits.
    pub(crate) fn beginning(&self) -> u64 {
        let (beginning, _) = self.0.split_first_chunk().expect("a hash has more than 8 bytes");
        u64::from_be_bytes(*beginning)
    }
}

impl PartialEq for TokenHash {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for TokenHash {}

impl FromStr for TokenHash {
    type Err = HashError;

    fn from_str(text: &str) -> Result<Self, HashError> {
        let mut hash = [0; SHA256_OUTPUT_LEN];
        if text.len() != 2 * hash.len() || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(HashError::NoSha256);
        }
        for (at, byte) in hash.iter_mut().enumerate() {
            let digits = &text[2 * at..2 * at + 2];
            *byte = u8::from_str_radix(digits, 16).map_err(|_| HashError::NoSha256)?;
        }
        if Self(hash) == Self::of(b"") {
            return Err(HashError::EmptyToken);
        }
        Ok(Self(hash))
    }
}

impl fmt::Display for TokenHash {
    /// As files have it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenHash").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_known_by_its_hash_whoever_made_it() {
        let own = PasswordHash::of("dave123").unwrap();
        for text in [
            // By the system's libcrypt.
            "$2a$04$IP6.CUWApNTdVWMDqpD46.s33Moys7Wh94T6SCZ6hG4aI11RLclsK",
            "$2b$04$Va7JFJUOan/ostu0VoMA1uLfoOokJnShMGwh9n1CMdsrHRD/n5L52",
            "$2y$04$YtCuJ0iGoV3B6fk/LGytte/Rhfzt6W/4dHNq3pLzOqEGKGafeJulG",
            own.as_str(),
        ] {
            let hash: PasswordHash = text.parse().unwrap();
            assert!(hash.is_of(b"dave123") && !hash.is_of(b"dave12") && !hash.is_of(b""), "{text}");
        }
    }

    #[test]
    fn what_cannot_be_checked_in_time_is_refused() {
        let of_cost = |cost| PasswordHash::nobodys(cost).as_str().parse::<PasswordHash>();
        assert!(of_cost(4).is_ok() && of_cost(14).is_ok());
        assert_eq!(of_cost(15), Err(HashError::Cost(15)));
        assert_eq!(of_cost(31), Err(HashError::Cost(31)));
        let nobodys = PasswordHash::nobodys(10);
        for text in ["", "secret", "$1$10$x", &nobodys.as_str()[..59], "$2y$xx$a", "$2y$10$é"] {
            assert_eq!(text.parse::<PasswordHash>(), Err(HashError::NoBcrypt), "{text}");
        }
        assert_eq!(PasswordHash::of(""), Err(HashError::Empty));
        assert_eq!(PasswordHash::of(&"a".repeat(72)), Err(HashError::TooLong(72)));
        assert!(!format!("{nobodys:?}").contains(NOBODYS));
    }

    #[test]
    fn a_token_is_known_by_its_hash() {
        let token = random_token().unwrap();
        assert!(token.len() == 43 && token != random_token().unwrap());
        let hash = TokenHash::of(token.as_bytes());
        assert_eq!(hash.to_string().parse(), Ok(hash));
        assert_eq!(hash.to_string().to_uppercase().parse(), Ok(hash));
        let abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(TokenHash::of(b"abc").to_string(), abc);
        assert_ne!(TokenHash::of(b"abc"), hash);
        let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(empty.parse::<TokenHash>(), Err(HashError::EmptyToken));
        for text in ["", "secret", &abc[1..], &abc.replace('b', "x"), &"é".repeat(32)] {
            assert_eq!(text.parse::<TokenHash>(), Err(HashError::NoSha256), "{text}");
        }
    }
}
