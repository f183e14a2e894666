//! Why a JWT is refused.

/// The texts are sent to the client. They contain nothing of the configuration, and nothing that is not verified.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum TokenError {
    #[error("the token is not a valid JWT, or is too long")]
    Malformed,
    #[error("the token is not signed")]
    Unsigned,
    #[error("the token's algorithm is not an asymmetric one that its key allows")]
    Algorithm,
    #[error("the token's issuer (iss) is not that of any login")]
    Issuer,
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
    #[error("the token is for another audience (aud)")]
    Audience,
    #[error("no login accepts the claims of the token of {subject:?}")]
    Claims { subject: String },
    /// The token may be valid.
    #[error("the keys of the token's issuer are not available; please retry")]
    KeysUnavailable,
}
