//! The URL of a service: a configured one, or that of the region.

use http::Uri;
use url::Url;

use crate::profile::Options;
use crate::{ChainError, Result};

/// The prefix of a partition's regions, its domain, and its dual-stack domain.
type Partition = (&'static str, &'static str, &'static str);

const STANDARD: Partition = ("", "amazonaws.com", "api.aws");

const PARTITIONS: [Partition; 7] = [
    ("cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"),
    ("eusc-", "amazonaws.eu", "api.amazonwebservices.eu"),
    ("us-iso-", "c2s.ic.gov", "api.aws.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov", "api.aws.scloud"),
    ("eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"),
    STANDARD,
];

/// Leaves room for a path within the 64 KiB that a request's URL may have.
const URL_BYTES_MAX: usize = 4 << 10;

/// Whether `host` is in the domain of an AWS partition.
#[must_use]
pub fn is_aws_host(host: &str) -> bool {
    PARTITIONS
        .iter()
        .any(|(_, domain, _)| host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.')))
}

fn is_s3_host(host: &str) -> bool {
    is_aws_host(host) && host.split('.').any(|label| label == "s3" || label.starts_with("s3-"))
}

impl Options {
    pub(crate) fn configured_endpoint(&self, service: &str) -> Result<Option<Url>> {
        if self.is_enabled("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")? {
            return Ok(None);
        }
        let own = format!("AWS_ENDPOINT_URL_{}", service.to_uppercase());
        for name in [own.as_str(), "AWS_ENDPOINT_URL"] {
            let Some(text) = self.environment.get(name)? else { continue };
            // As in `endpoint` of EC2 discovery, a domain name needs no scheme.
            let is_domain = service != "s3" && text.contains('.') && !text.contains("://");
            let scheme = if is_domain { "https://" } else { "" };
            let url = parse_endpoint(name, &format!("{scheme}{text}"))?;
            // Archives use AWS_ENDPOINT_URL for a VPC endpoint of S3, which serves no other API.
            if service == "s3" || !url.host_str().is_some_and(is_s3_host) {
                return Ok(Some(url));
            }
        }
        let text = self.profile.endpoint(service);
        text.map(|text| parse_endpoint("endpoint_url of the AWS profile", text)).transpose()
    }

    /// The configured endpoint, or else that of the region. `wants_fips` is in addition to `AWS_USE_FIPS_ENDPOINT`.
    pub(crate) fn endpoint(&self, service: &str, region: &str, wants_fips: bool) -> Result<Url> {
        if let Some(url) = self.configured_endpoint(service)? {
            return Ok(url);
        }
        if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
            return Err(ChainError::Setting(
                "the region, or AWS_REGION, is not a name like eu-west-1".to_owned(),
            ));
        }
        let partition = PARTITIONS.into_iter().find(|(prefix, ..)| region.starts_with(prefix));
        let (_, domain, dual_stack_domain) = partition.unwrap_or(STANDARD);
        let is_fips = wants_fips || self.is_enabled("AWS_USE_FIPS_ENDPOINT")?;
        let fips = if is_fips { "-fips" } else { "" };
        let host = match (service == "s3", self.is_enabled("AWS_USE_DUALSTACK_ENDPOINT")?) {
            (true, true) => format!("s3{fips}.dualstack.{region}.{domain}"),
            (false, true) => format!("{service}{fips}.{region}.{dual_stack_domain}"),
            // In GovCloud, the regular endpoints of STS, SNS and EC2 are the FIPS endpoints.
            (false, false) if region.starts_with("us-gov-") => {
                format!("{service}.{region}.{domain}")
            }
            (_, false) => format!("{service}{fips}.{region}.{domain}"),
        };
        parse_endpoint("the endpoint of the region", &format!("https://{host}"))
    }
}

/// An HTTP URL to which a path can be appended. `name` is what the error calls it.
pub(crate) fn parse_endpoint(name: &str, text: &str) -> Result<Url> {
    Some(parse_url(name, text)?)
        .filter(|url| url.query().is_none())
        .ok_or_else(|| invalid_url(name))
}

pub(crate) fn parse_url(name: &str, text: &str) -> Result<Url> {
    let url = Url::parse(text).ok().filter(|url| {
        matches!(url.scheme(), "http" | "https")
            && !url.authority().contains('@')
            && url.fragment().is_none()
            && url.as_str().len() <= URL_BYTES_MAX
            && url.as_str().parse::<Uri>().is_ok()
    });
    url.ok_or_else(|| invalid_url(name))
}

fn invalid_url(name: &str) -> ChainError {
    ChainError::Setting(format!("{name} is not an address like https://host:9000"))
}
