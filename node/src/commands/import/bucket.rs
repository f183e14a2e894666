//! The flags for access to the bucket that `varve import` reads. They mirror those of the archive.

use std::path::PathBuf;

use archive::store;

#[derive(Debug, clap::Args)]
pub(crate) struct BucketFlags {
    /// File with the credentials for the bucket, in the format of `--archive.credentials-file`.
    #[arg(long = "source.credentials-file", value_name = "FILE")]
    source_credentials_file: Option<PathBuf>,
    /// AWS profile with the credentials, role, region and endpoint for an S3 bucket.
    #[arg(long = "source.aws-profile", value_name = "NAME")]
    source_aws_profile: Option<String>,
    /// PEM file with the CA certificates used to verify the bucket's server.
    #[arg(long = "source.ca-file", value_name = "FILE")]
    source_ca_file: Option<PathBuf>,
    /// Get credentials from the metadata service of the cloud that this machine runs in.
    #[arg(long = "source.instance-credentials")]
    source_instance_credentials: bool,
    /// Connect to the bucket through the proxy in `HTTPS_PROXY` or `HTTP_PROXY`.
    #[arg(long = "source.proxy-from-environment")]
    source_proxy_from_environment: bool,
}

impl From<BucketFlags> for store::Config {
    fn from(flags: BucketFlags) -> Self {
        Self {
            credentials_file: flags.source_credentials_file,
            aws_profile: flags.source_aws_profile,
            ca_file: flags.source_ca_file,
            instance_credentials: flags.source_instance_credentials,
            proxy_from_environment: flags.source_proxy_from_environment,
            ..Self::default()
        }
    }
}
