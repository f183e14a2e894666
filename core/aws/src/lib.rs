//! AWS credentials, regions, endpoints and signatures, for the archive, EC2 discovery, SNS and `sigv4`.
//!
//! ```text
//!  AwsSettings ────┐
//!  AwsEnvironment ─┼─► source ─► cache ─► fetch ─► AwsTransport ─► STS, container agent, instance metadata
//!  shared files ───┘
//! ```
//!
//! The order of the sources is that of the AWS SDK for Go, which Prometheus and Alertmanager use.
//!
//! # Invariants
//! - The source is selected from the configuration alone. If it fails, that is an error: the next source would be
//!   another identity.
//! - A chain has only what its caller passes in. With an empty [`AwsEnvironment`] and without
//!   [`AwsSettings::allows_instance`], it reads no file, starts no process and contacts no local service.
//! - Creating a chain does no I/O.
//! - Secrets are in no error, log or `{:?}`.

mod cache;
mod chain;
mod credentials;
mod endpoint;
mod environment;
mod fetch;
mod files;
mod instance;
mod process;
mod profile;
mod signature;
mod source;
mod transport;

pub use self::chain::{AwsSettings, CredentialChain, DefaultRegion};
pub use self::credentials::AwsCredentials;
pub use self::endpoint::is_aws_host;
pub use self::environment::AwsEnvironment;
pub use self::transport::{AwsRoute, AwsTransport, RESPONSE_BYTES_MAX};

/// Why there are no credentials, or no region or endpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// A variable or setting has an invalid value.
    #[error("{0}")]
    Setting(String),
    /// The selected source is incomplete, unsupported or unreachable.
    #[error("{0}")]
    Source(String),
    /// Only the role of the instance or ECS task is left, and the caller does not allow it.
    #[error("there are no credentials: set access_key and secret_key")]
    InstanceNotAllowed,
    /// STS responded with an error.
    #[error("cannot assume the role {role}: {code}: {message}")]
    Rejected {
        /// The role's ARN.
        role: String,
        /// For example `AccessDenied`.
        code: String,
        /// The explanation from STS.
        message: String,
    },
}

type Result<T, E = ChainError> = std::result::Result<T, E>;

#[cfg(test)]
mod tests;
