//! The error response of Amazon's services.
//!
//! It is here and not in `client` because `alerting` reads it too, and must not depend on an HTTP client.

/// Why a service refuses a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct AwsError {
    /// `AuthFailure`
    pub code: String,
    /// For people.
    pub message: String,
}

impl AwsError {
    /// Reads the XML that services answer.
    #[must_use]
    pub fn read(body: &str) -> Option<Self> {
        let element = |name: &str| {
            let (_, rest) = body.split_once(&format!("<{name}>"))?;
            rest.split_once("</").map(|(text, _)| text.to_owned())
        };
        Some(Self { code: element("Code")?, message: element("Message")? })
    }
}
