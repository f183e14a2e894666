//! Why a JWT is refused.

use serde_json::Value;

/// The most characters of a claim in an error.
const CLAIM_CHARS_MAX: usize = 100;

/// The texts are sent to the client. They contain nothing of the configuration, and only escaped, short parts of the token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum TokenError {
    #[error("the token is not a valid JWT, or is too long")]
    Malformed,
    #[error("the token is not signed")]
    Unsigned,
    #[error("the token's algorithm is not an asymmetric one that its key allows")]
    Algorithm,
    #[error("the token's issuer (iss) is not that of any login: {0}")]
    Issuer(String),
    #[error("the token has no expiry time (exp)")]
    NoExpiry,
    #[error("the token has expired; get a new one")]
    Expired,
    #[error("the token is not valid yet (nbf); check the clocks")]
    NotYetValid,
    #[error("the token is signed with a key that its issuer does not publish")]
    UnknownKey,
    #[error("the token's signature is invalid")]
    Signature,
    #[error("the token is for another audience (aud): {0}")]
    Audience(String),
    #[error("no login accepts the claims of the token of {subject:?}")]
    Claims { subject: String },
    /// The token may be valid.
    #[error("the keys of the token's issuer are not available; please retry")]
    KeysUnavailable,
}

/// A claim as errors show it: quoted, escaped and shortened, because anybody can write it.
pub(super) fn shown(claim: &Value) -> String {
    let text = match claim {
        Value::Null => "the claim is missing".to_owned(),
        Value::String(text) => format!("{text:?}"),
        other => other.to_string(),
    };
    let start: String = text.chars().take(CLAIM_CHARS_MAX).collect();
    if start.len() < text.len() { format!("{start}...") } else { text }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_claim_is_quoted_escaped_and_shortened() {
        assert_eq!(shown(&json!("a/\n")), r#""a/\n""#);
        assert_eq!(shown(&json!(["a", "b"])), r#"["a","b"]"#);
        assert_eq!(shown(&json!("é".repeat(500))), format!("\"{}...", "é".repeat(99)));
    }
}
