//! Opens a bucket of Amazon S3, or of a compatible server.

mod chain;

use std::sync::Arc;

use aws::{CredentialChain, is_aws_host};
use http::Uri;
use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AwsCredential, Checksum};
use url::Url;

use self::chain::ChainProvider;
use super::{Access, below, invalid, options, without_slash};
use crate::store::Error;
use crate::store::credentials::{self, Provider};
use crate::store::location::{Bucket, wrong};
use crate::store::retry::RESUMPTIONS;
use crate::store::variables::check_characters;

/// What Amazon takes for a request without a region, and other servers ignore.
const REGION: &str = "us-east-1";

impl Access<'_> {
    /// The bucket of a server that speaks S3.
    pub(in crate::store) fn s3(&self, bucket: &Bucket) -> Result<Arc<dyn ObjectStore>, Error> {
        let chain = self.aws_chain(bucket)?;
        let builder = self.s3_builder(bucket, &chain)?;
        let credentials = self.s3_credentials(chain)?;
        let store = builder.with_credentials(credentials).build();
        Ok(below(&bucket.prefix, store.map_err(|error| self.unusable(&error))?))
    }

    /// Everything except credentials.
    fn s3_builder(
        &self,
        bucket: &Bucket,
        chain: &CredentialChain,
    ) -> Result<AmazonS3Builder, Error> {
        let failed = |error| self.chain_error(error);
        let region = chain.configured_region().map_err(failed)?;
        let region = region.as_deref().unwrap_or(REGION);
        check_characters("the region", region).map_err(invalid)?;
        let endpoint = match &bucket.endpoint {
            Some(endpoint) => Some(endpoint.clone()),
            None => chain.configured_endpoint("s3").map_err(failed)?,
        };
        // Certificates are for one name before the server's, and buckets may have dots.
        let has_path_style =
            bucket.has_path_style.unwrap_or(endpoint.is_some() || bucket.name.contains('.'));
        let endpoint = endpoint.map_or_else(|| chain.endpoint("s3", region), Ok).map_err(failed)?;
        let has_checksum = bucket
            .uploads
            .has_checksum
            .unwrap_or_else(|| endpoint.host_str().is_some_and(is_aws_host));
        let endpoint = if has_path_style { endpoint } else { hosted(endpoint, &bucket.name)? };
        if format!("{endpoint}{}", bucket.name).parse::<Uri>().is_err() {
            return Err(wrong("its bucket has a character that is not allowed in a URL"));
        }
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&bucket.name)
            .with_region(region)
            .with_endpoint(without_slash(&endpoint))
            .with_virtual_hosted_style_request(!has_path_style)
            // Not every server has `POST ?delete`, and nearly all deletes here are of one object.
            .with_disable_bulk_delete(true)
            .with_client_options(options(&endpoint))
            .with_retry(RESUMPTIONS)
            .with_http_connector(self.retrying(&self.connections));
        if has_checksum {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        // The library does not export the type of these keys.
        for (key, value) in [
            ("aws_server_side_encryption", bucket.uploads.encryption),
            ("aws_sse_kms_key_id", bucket.uploads.kms_key_id.as_deref()),
        ] {
            let Some(value) = value else { continue };
            builder =
                builder.with_config(key.parse().map_err(|error| self.unusable(&error))?, value);
        }
        Ok(builder)
    }

    fn s3_credentials(&self, chain: CredentialChain) -> Result<Provider<AwsCredential>, Error> {
        if let Some(file) = &self.config.credentials_file {
            let keys = credentials::from_file(file, credentials::s3);
            return keys.map_err(|reason| self.lacking(reason));
        }
        chain.check().map_err(|error| self.chain_error(error))?;
        let provider: Provider<AwsCredential> = Arc::new(ChainProvider(chain));
        Ok(credentials::guarded(&provider))
    }
}

/// The address of a server that has buckets before its name.
fn hosted(mut endpoint: Url, bucket: &str) -> Result<Url, Error> {
    let host = format!("{bucket}.{}", endpoint.host_str().unwrap_or_default());
    endpoint.set_host(Some(&host)).map_err(|_| {
        wrong("its bucket and its endpoint do not form a host name; add path-style=true")
    })?;
    Ok(endpoint)
}

/// Only values are compared here; no request is sent.
#[cfg(test)]
mod tests {
    use object_store::aws::AmazonS3ConfigKey as Key;

    use super::*;
    use crate::store::Config;
    use crate::store::location::Location;

    fn setting(url: &str, region: &str, key: Key) -> Option<String> {
        let Ok(Location::S3(bucket)) = Location::parse(url) else { panic!("{url} is no bucket") };
        let config = Config::default();
        let value_of = |name: &str| (name == "AWS_REGION").then(|| region.to_owned());
        let access = Access::new(url, &config, &value_of).unwrap();
        let chain = access.aws_chain(&bucket).unwrap();
        access.s3_builder(&bucket, &chain).unwrap().get_config_value(&key)
    }

    #[test]
    fn amazons_address_follows_from_the_region() {
        for (url, region, expected) in [
            ("s3://m", "eu-west-1", "https://m.s3.eu-west-1.amazonaws.com"),
            ("s3://m.n", "eu-west-1", "https://s3.eu-west-1.amazonaws.com"),
            ("s3://m", "cn-north-1", "https://m.s3.cn-north-1.amazonaws.com.cn"),
        ] {
            assert_eq!(setting(url, region, Key::Endpoint).as_deref(), Some(expected));
        }
    }

    #[test]
    fn by_default_only_amazon_gets_checksums() {
        for (url, expected) in [
            ("s3://m", true),
            ("s3://m?endpoint=https://s3-fips.us-east-1.amazonaws.com", true),
            ("s3://m?checksum=false", false),
            ("s3://m?endpoint=https://minio.example", false),
            ("s3://m?endpoint=https://minio.example&checksum=true", true),
        ] {
            assert_eq!(setting(url, REGION, Key::Checksum).is_some(), expected, "{url}");
        }
    }
}
