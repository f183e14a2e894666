//! Opens a bucket of Amazon S3, or of a compatible server.

use std::sync::Arc;

use http::Uri;
use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, Checksum};
use url::Url;

use super::{Access, below, invalid, options, retries, without_slash};
use crate::store::Error;
use crate::store::credentials::{self, Provider, TokenFile};
use crate::store::location::{Bucket, parse_endpoint, wrong};

/// What Amazon takes for a request without a region, and other servers ignore.
const REGION: &str = "us-east-1";

/// Amazon's domains: outside China, and in China.
const DOMAINS: [&str; 2] = ["amazonaws.com", "amazonaws.com.cn"];

/// A builder that knows where credentials come from, and the file with which it requests them.
type CredentialSource = (AmazonS3Builder, Option<TokenFile>);

impl Access<'_> {
    /// The bucket of a server that speaks S3.
    pub(in crate::store) fn s3(&self, bucket: &Bucket) -> Result<Arc<dyn ObjectStore>, Error> {
        let region = match &bucket.region {
            Some(region) => Some(region.clone()),
            None => self.variable(&["AWS_REGION", "AWS_DEFAULT_REGION"])?,
        };
        let region = region.as_deref().unwrap_or(REGION);
        let builder = self.s3_builder(bucket, region)?;
        let credentials = self.s3_credentials(builder.clone(), region)?;
        let store = builder.with_credentials(credentials).build();
        Ok(below(&bucket.prefix, store.map_err(|error| self.unusable(&error))?))
    }

    /// Everything except credentials.
    fn s3_builder(&self, bucket: &Bucket, region: &str) -> Result<AmazonS3Builder, Error> {
        let endpoint = match &bucket.endpoint {
            Some(endpoint) => Some(endpoint.clone()),
            None => self.address(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?,
        };
        // Certificates are for one name before the server's, and buckets may have dots.
        let has_path_style =
            bucket.has_path_style.unwrap_or(endpoint.is_some() || bucket.name.contains('.'));
        let endpoint = endpoint.map_or_else(|| amazon_endpoint("s3", region), Ok)?;
        let has_checksum = bucket.uploads.has_checksum.unwrap_or_else(|| is_amazon(&endpoint));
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
            .with_retry(retries())
            .with_http_connector(self.connections.clone());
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

    fn s3_credentials(
        &self,
        builder: AmazonS3Builder,
        region: &str,
    ) -> Result<Provider<AwsCredential>, Error> {
        if let Some(file) = &self.config.credentials_file {
            let keys = credentials::from_file(file, credentials::s3);
            return keys.map_err(|reason| self.lacking(reason));
        }
        if let Some(key) = credentials::s3(self.value_of).map_err(|reason| self.lacking(reason))? {
            return Ok(credentials::guarded(&credentials::fixed(key), None));
        }
        let (builder, token_file) = match self.web_identity(builder.clone(), region)? {
            Some(source) => source,
            None => self.local_service(builder)?,
        };
        let store = builder.build().map_err(|error| self.unusable(&error))?;
        Ok(credentials::guarded(store.credentials(), token_file))
    }

    /// Exchanges the token of a service account at STS, as with IRSA. `None` if that is not configured.
    fn web_identity(
        &self,
        builder: AmazonS3Builder,
        region: &str,
    ) -> Result<Option<CredentialSource>, Error> {
        let file = self.variable(&["AWS_WEB_IDENTITY_TOKEN_FILE"])?;
        let Some((file, role)) = file.zip(self.variable(&["AWS_ROLE_ARN"])?) else {
            return Ok(None);
        };
        let sts = self.address(&["AWS_ENDPOINT_URL_STS"])?;
        let sts = sts.map_or_else(|| amazon_endpoint("sts", region), Ok)?;
        let mut builder = builder
            .with_config(Key::WebIdentityTokenFile, &file)
            .with_config(Key::RoleArn, role)
            .with_config(Key::StsEndpoint, sts.as_str());
        if let Some(session) = self.variable(&["AWS_ROLE_SESSION_NAME"])? {
            builder = builder.with_config(Key::RoleSessionName, session);
        }
        if sts.scheme() == "http" {
            builder = builder.with_http_connector(self.connections.allowing_plain());
        }
        Ok(Some((builder, Some(TokenFile { path: file.into(), is_header: false }))))
    }

    /// Asks a service of this machine: the agent of EKS Pod Identity, or with the flag that of ECS or EC2.
    fn local_service(&self, builder: AmazonS3Builder) -> Result<CredentialSource, Error> {
        const TASK_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
        let builder = builder.with_http_connector(self.connections.direct());
        if let Some(file) = self.variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"])?
            && let Some(agent) = self.address(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"])?
        {
            let builder = builder
                .with_config(Key::ContainerCredentialsFullUri, agent.as_str())
                .with_config(Key::ContainerAuthorizationTokenFile, &file);
            return Ok((builder, Some(TokenFile { path: file.into(), is_header: true })));
        }
        if !self.config.instance_credentials {
            return Err(self.lacking("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set"));
        }
        match self.variable(&[TASK_PATH])? {
            Some(path) if !path.starts_with('/') || path.parse::<Uri>().is_err() => {
                Err(invalid(format!("{TASK_PATH} is not a path like /v2/credentials/id")))
            }
            Some(path) => {
                Ok((builder.with_config(Key::ContainerCredentialsRelativeUri, path), None))
            }
            None => Ok((builder, None)),
        }
    }
}

/// The address of one of Amazon's services in a region.
fn amazon_endpoint(service: &str, region: &str) -> Result<Url, Error> {
    let domain = DOMAINS[usize::from(region.starts_with("cn-"))];
    let is_name = region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let url = parse_endpoint(&format!("https://{service}.{region}.{domain}")).filter(|_| is_name);
    url.ok_or_else(|| wrong("its region, or AWS_REGION, is not a name like eu-west-1"))
}

fn is_amazon(endpoint: &Url) -> bool {
    let host = endpoint.host_str().unwrap_or_default();
    DOMAINS.iter().any(|domain| host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.')))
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
    use super::*;
    use crate::store::Config;
    use crate::store::location::Location;

    fn setting(url: &str, region: &str, key: Key) -> Option<String> {
        let Ok(Location::S3(bucket)) = Location::parse(url) else { panic!("{url} is no bucket") };
        let config = Config::default();
        let access = Access::new(url, &config, &|_| None).unwrap();
        access.s3_builder(&bucket, region).unwrap().get_config_value(&key)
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
        assert!(amazon_endpoint("sts", "elsewhere.example/").is_err());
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
