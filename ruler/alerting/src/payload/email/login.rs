//! SMTP authentication. As in Alertmanager, the mechanism is the first that the server offers and that has its secret.

use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use config::values::is_given;
use md5::{Digest, Md5};

use crate::config::receiver::email::Email;
use crate::payload::text::read_secret;
use crate::payload::{PayloadContext, PayloadError};

const MD5_BLOCK_BYTES: usize = 64;

/// A mechanism with its credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct SmtpLogin {
    mechanism: Mechanism,
    username: String,
    secret: String,
    /// The user on whose behalf PLAIN acts; may be empty.
    identity: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mechanism {
    Plain,
    Login,
    CramMd5,
}

/// Chooses among the space-separated mechanisms that a server offers. `None` means sending without authentication.
///
/// # Errors
/// When the only obstacle to authentication is a missing password or an unreadable file.
pub fn login(
    email: &Email,
    offered: &str,
    context: &PayloadContext<'_>,
) -> Result<Option<SmtpLogin>, PayloadError> {
    let username = email.auth_username.clone().filter(|name| !name.trim().is_empty());
    let Some(username) = username else { return Ok(None) };
    let mut outcome = Ok(None);
    for name in offered.to_ascii_uppercase().split_whitespace() {
        let (mechanism, inline, file) = match name {
            "PLAIN" => (Mechanism::Plain, &email.auth_password, &email.auth_password_file),
            "LOGIN" => (Mechanism::Login, &email.auth_password, &email.auth_password_file),
            "CRAM-MD5" => (Mechanism::CramMd5, &email.auth_secret, &email.auth_secret_file),
            _ => continue,
        };
        // If both are set, Alertmanager uses the file.
        let inline = inline.as_ref().filter(|_| !is_given(file.as_ref()));
        outcome = match read_secret(context, inline, file.as_ref()) {
            Ok(secret) if !secret.is_empty() => {
                let identity = email.auth_identity.clone().unwrap_or_default();
                return Ok(Some(SmtpLogin { mechanism, username, secret, identity }));
            }
            Ok(_) if mechanism == Mechanism::CramMd5 => continue,
            Ok(_) => Err(PayloadError::Unusable(format!(
                "missing password for {name} auth mechanism; set auth_password, or remove auth_username"
            ))),
            Err(error) => Err(error),
        };
    }
    outcome
}

impl SmtpLogin {
    /// Whether the mechanism is PLAIN, which Go restricts to encrypted and local connections.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.mechanism == Mechanism::Plain
    }

    /// The command that starts the authentication.
    #[must_use]
    pub fn command(&self) -> String {
        match self.mechanism {
            Mechanism::Plain => format!("AUTH PLAIN {}", self.response("")),
            Mechanism::Login => "AUTH LOGIN".to_owned(),
            Mechanism::CramMd5 => "AUTH CRAM-MD5".to_owned(),
        }
    }

    /// The response to a challenge. Both are in Base64.
    #[must_use]
    pub fn response(&self, challenge: &str) -> String {
        let Self { mechanism, username, secret, identity } = self;
        let challenge = BASE64_STANDARD.decode(challenge.trim()).unwrap_or_default();
        BASE64_STANDARD.encode(match mechanism {
            Mechanism::Plain => format!("{identity}\0{username}\0{secret}"),
            Mechanism::Login if challenge.to_ascii_lowercase().starts_with(b"pass") => {
                secret.clone()
            }
            Mechanism::Login => username.clone(),
            Mechanism::CramMd5 => {
                format!("{username} {:032x}", hmac_md5(secret.as_bytes(), &challenge))
            }
        })
    }
}

impl fmt::Debug for SmtpLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SmtpLogin").field("username", &self.username).finish_non_exhaustive()
    }
}

/// RFC 2104. The HMAC of `aws-lc-rs` does not support MD5.
fn hmac_md5(key: &[u8], text: &[u8]) -> u128 {
    let mut block =
        if key.len() > MD5_BLOCK_BYTES { Md5::digest(key).to_vec() } else { key.to_vec() };
    block.resize(MD5_BLOCK_BYTES, 0);
    let hash = |pad: u8, text: &[u8]| {
        let padded: Vec<_> = block.iter().map(|byte| byte ^ pad).collect();
        Md5::new().chain_update(padded).chain_update(text).finalize()
    };
    u128::from_be_bytes(hash(0x5c, &hash(0x36, text)).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_key_gives_the_digest_of_rfc_2202() {
        let digest =
            hmac_md5(&[0xaa; 80], b"Test Using Larger Than Block-Size Key - Hash Key First");
        assert_eq!(digest, 0x6b1a_b7fe_4bd7_bf8f_0b62_e6ce_61b9_d0cd);
    }
}
