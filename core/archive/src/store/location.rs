//! Where an archive is, as its URL says.
//!
//! Everything that tells one store from another stands in the URL, so that it can be copied from one node to the next.
//! Secrets never do: a URL with a password is refused, and no error repeats a URL.

use std::borrow::Cow;
use std::fmt;
use std::path::PathBuf;

use http::Uri;
use object_store::path::Path as ObjectPath;
use url::Url;

use super::Error;
use super::variables::check_characters;

const FORMS: &str =
    "it must be an absolute path like /var/lib/archive, or begin with s3://, az:// or gs://";

/// The longest URL of a store or an endpoint, in bytes. Requests add the name of an object to it.
const URL_BYTES_MAX: usize = 4 << 10;

/// The values of the parameter `sse`, which are those of the header `x-amz-server-side-encryption`.
const ENCRYPTIONS: [&str; 3] = ["AES256", "aws:kms", "aws:kms:dsse"];

/// The domain of storage accounts in Azure's public cloud.
pub(super) const AZURE_PUBLIC_DOMAIN: &str = "core.windows.net";

/// The place of an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Location {
    /// A folder, on this machine or shared by several.
    Folder(PathBuf),
    /// Whatever speaks S3.
    S3(Bucket),
    /// Azure Blob Storage.
    Azure(Container),
    /// Google Cloud Storage, where a bucket has no other setting than an endpoint.
    Gcs(Bucket),
}

/// A bucket, and the part of it that is ours.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Bucket {
    pub(super) name: String,
    pub(super) prefix: ObjectPath,
    /// The server, if it is not Amazon's or Google's.
    pub(super) endpoint: Option<Url>,
    pub(super) region: Option<String>,
    /// Whether the bucket stands in the path of a request, and not before the server's name.
    pub(super) has_path_style: Option<bool>,
    pub(super) uploads: UploadOptions,
}

/// Headers that a bucket may require on uploads. They are not part of its identity.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct UploadOptions {
    /// Whether to send a checksum, as Object Lock requires. By default only Amazon gets one.
    pub(super) has_checksum: Option<bool>,
    /// One of [`ENCRYPTIONS`].
    pub(super) encryption: Option<&'static str>,
    pub(super) kms_key_id: Option<String>,
}

/// A container of an Azure account, and the part of it that is ours.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Container {
    pub(super) name: String,
    pub(super) prefix: ObjectPath,
    pub(super) account: Option<String>,
    /// The server with the account, if it is not Microsoft's.
    pub(super) endpoint: Option<Url>,
}

impl Location {
    /// Reads `text`.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        if text.starts_with('/') {
            return Ok(Self::Folder(PathBuf::from(text)));
        }
        let url = Url::parse(text).map_err(|_| wrong(FORMS))?;
        if url.as_str().len() > URL_BYTES_MAX {
            return Err(wrong(format!("it is longer than {URL_BYTES_MAX} bytes")));
        }
        for (key, value) in url.query_pairs() {
            check_characters(&format!("its parameter {key:?}"), &value).map_err(wrong)?;
        }
        if url.password().is_some() {
            return Err(wrong(
                "it contains a password, which would be visible to others; see --archive.credentials-file",
            ));
        }
        if url.fragment().is_some() {
            return Err(wrong("it has a `#`; write %23 if that is part of a name"));
        }
        match url.scheme() {
            "file" => folder(&url),
            "s3" | "s3a" => Bucket::of(&url).map(Self::S3),
            "az" | "azure" | "abfs" | "abfss" => Container::of(&url).map(Self::Azure),
            "gs" | "gcs" => Bucket::of_google(&url).map(Self::Gcs),
            _ => Err(wrong(FORMS)),
        }
    }

    /// The place alone.
    pub(super) fn without_upload_options(self) -> Self {
        match self {
            Self::S3(bucket) => Self::S3(Bucket { uploads: UploadOptions::default(), ..bucket }),
            other => other,
        }
    }

    /// Whether one of both is in the other, or they are the same.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let is_nested = |one: &ObjectPath, other: &ObjectPath| {
            one.prefix_matches(other) || other.prefix_matches(one)
        };
        match (self, other) {
            (Self::Folder(one), Self::Folder(other)) => {
                one.starts_with(other) || other.starts_with(one)
            }
            (Self::S3(one), Self::S3(other)) | (Self::Gcs(one), Self::Gcs(other)) => {
                (&one.name, &one.endpoint) == (&other.name, &other.endpoint)
                    && is_nested(&one.prefix, &other.prefix)
            }
            (Self::Azure(one), Self::Azure(other)) => {
                (&one.name, &one.account, &one.endpoint)
                    == (&other.name, &other.account, &other.endpoint)
                    && is_nested(&one.prefix, &other.prefix)
            }
            _ => false,
        }
    }
}

/// As people write it, without what only machines need.
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, name, prefix) = match self {
            Self::Folder(path) => return write!(f, "{}", path.display()),
            Self::S3(bucket) => ("s3", &bucket.name, &bucket.prefix),
            Self::Azure(container) => ("az", &container.name, &container.prefix),
            Self::Gcs(bucket) => ("gs", &bucket.name, &bucket.prefix),
        };
        let slash = if prefix.is_root() { "" } else { "/" };
        write!(f, "{scheme}://{name}{slash}{prefix}")
    }
}

impl Bucket {
    /// Its name and prefix. Errors have examples with `scheme`.
    fn named_in(url: &Url, scheme: &str) -> Result<Self, Error> {
        let name = url.host_str().filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| {
            wrong(format!("it names no bucket; for example, {scheme}://metrics/varve"))
        })?;
        if !url.username().is_empty() || url.port().is_some() {
            return Err(wrong(format!(
                "{scheme}:// must be followed by the bucket; set the server with ?endpoint=https://host:port"
            )));
        }
        Ok(Self { name: name.to_owned(), prefix: prefix(url)?, ..Self::default() })
    }

    fn of_google(url: &Url) -> Result<Self, Error> {
        let mut bucket = Self::named_in(url, "gs")?;
        for (key, value) in url.query_pairs() {
            if key != "endpoint" {
                return Err(wrong(format!(
                    "it has a parameter {key:?}; gs:// supports only endpoint"
                )));
            }
            bucket.endpoint = Some(endpoint(&value)?);
        }
        Ok(bucket)
    }

    fn of(url: &Url) -> Result<Self, Error> {
        let mut bucket = Self::named_in(url, "s3")?;
        for (key, value) in url.query_pairs() {
            match key.as_ref() {
                "endpoint" => bucket.endpoint = Some(endpoint(&value)?),
                "region" => bucket.region = Some(value.into_owned()),
                "path-style" => bucket.has_path_style = Some(truth(&key, &value)?),
                "checksum" => bucket.uploads.has_checksum = Some(truth(&key, &value)?),
                "sse" => bucket.uploads.encryption = Some(encryption(&value)?),
                "sse-kms-key-id" => bucket.uploads.kms_key_id = Some(value.into_owned()),
                _ => {
                    let known = "endpoint, region, path-style, checksum, sse and sse-kms-key-id";
                    return Err(unknown(&key, known));
                }
            }
        }
        if bucket.uploads.kms_key_id.is_some()
            && *bucket.uploads.encryption.get_or_insert("aws:kms") == "AES256"
        {
            return Err(wrong("sse-kms-key-id needs sse=aws:kms or sse=aws:kms:dsse"));
        }
        Ok(bucket)
    }
}

impl Container {
    /// `az://container/prefix?account=name`, or `abfs://container@name.dfs.core.windows.net/prefix` as Hadoop has it.
    fn of(url: &Url) -> Result<Self, Error> {
        let host = url.host_str().filter(|name| !name.is_empty());
        let host =
            host.ok_or_else(|| wrong("it names no container; for example, az://metrics/varve"))?;
        let (name, account, server) = match url.username() {
            "" => (host, None, None),
            name => {
                (name, host.split('.').next().map(str::to_owned), blob_endpoint(host, url.port())?)
            }
        };
        let mut container =
            Self { name: name.to_owned(), prefix: prefix(url)?, account, endpoint: server };
        for (key, value) in url.query_pairs() {
            match key.as_ref() {
                "account" => container.account = Some(value.into_owned()),
                "endpoint" => container.endpoint = Some(endpoint(&value)?),
                _ => return Err(unknown(&key, "account and endpoint")),
            }
        }
        Ok(container)
    }
}

/// The Blob Storage endpoint of an account's host, such as `acme.dfs.core.usgovcloudapi.net`. `None` in the public cloud.
fn blob_endpoint(host: &str, port: Option<u16>) -> Result<Option<Url>, Error> {
    let host = host.to_lowercase();
    if !host.contains('.') || host.ends_with(&format!(".{AZURE_PUBLIC_DOMAIN}")) {
        return Ok(None);
    }
    let (host, port) = (host.replacen(".dfs.", ".blob.", 1), port.unwrap_or(443));
    endpoint(&format!("https://{host}:{port}")).map(Some)
}

fn folder(url: &Url) -> Result<Location, Error> {
    let path = url.to_file_path();
    path.map(Location::Folder)
        .map_err(|()| wrong("file:// needs an absolute path, as in file:///var/lib/archive"))
}

fn prefix(url: &Url) -> Result<ObjectPath, Error> {
    ObjectPath::from_url_path(url.path()).map_err(|_| {
        wrong("its path has an empty segment, `..`, or characters that are not allowed in object names")
    })
}

/// A server. Plain HTTP is used when it is asked for here, and never otherwise.
fn endpoint(text: &str) -> Result<Url, Error> {
    let url = parse_endpoint(text);
    url.ok_or_else(|| wrong("its endpoint is not an address like https://minio.example:9000"))
}

/// An address to which the path of a request can be appended. `object_store` panics unless both `url` and `http` accept it.
pub(super) fn parse_endpoint(text: &str) -> Option<Url> {
    Url::parse(text).ok().filter(|url| {
        matches!(url.scheme(), "http" | "https")
            && url.has_host()
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
            && url.as_str().len() <= URL_BYTES_MAX
            && url.as_str().parse::<Uri>().is_ok()
    })
}

fn encryption(value: &str) -> Result<&'static str, Error> {
    let known = ENCRYPTIONS.into_iter().find(|known| *known == value);
    known.ok_or_else(|| {
        wrong(format!("its parameter sse must be one of {}", ENCRYPTIONS.join(", ")))
    })
}

fn truth(key: &str, value: &str) -> Result<bool, Error> {
    value.parse().map_err(|_| wrong(format!("its parameter {key} must be true or false")))
}

/// Names the parameter, never its value: somebody may have put a key there.
fn unknown(key: &str, known: &str) -> Error {
    wrong(format!("it has a parameter {key:?}; supported parameters are {known}"))
}

/// The URL names no store, for this `reason`.
pub(super) fn wrong(reason: impl Into<Cow<'static, str>>) -> Error {
    Error::Url { reason: reason.into().into_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::is_same_place;

    fn bucket(name: &str, prefix: &str) -> Bucket {
        Bucket { name: name.to_owned(), prefix: ObjectPath::from(prefix), ..Bucket::default() }
    }

    fn container(name: &str, prefix: &str, account: Option<&str>) -> Container {
        let (name, account) = (name.to_owned(), account.map(str::to_owned));
        Container { name, prefix: ObjectPath::from(prefix), account, endpoint: None }
    }

    #[test]
    fn a_url_says_where_the_archive_is() {
        let minio = Bucket {
            endpoint: Some(Url::parse("http://10.0.0.5:9000").unwrap()),
            region: Some("eu".to_owned()),
            has_path_style: Some(false),
            ..bucket("metrics", "")
        };
        for (text, location, name) in [
            ("/var/lib/a b", Location::Folder("/var/lib/a b".into()), "/var/lib/a b"),
            ("file:///var/lib/a%20b", Location::Folder("/var/lib/a b".into()), "/var/lib/a b"),
            ("gcs://my_metrics/x/", Location::Gcs(bucket("my_metrics", "x")), "gs://my_metrics/x"),
            ("s3://metrics", Location::S3(bucket("metrics", "")), "s3://metrics"),
            ("s3://Metrics/eu/1/", Location::S3(bucket("Metrics", "eu/1")), "s3://Metrics/eu/1"),
            (
                "s3://metrics?endpoint=http://10.0.0.5:9000&region=eu&path-style=false",
                Location::S3(minio),
                "s3://metrics",
            ),
            (
                "az://m/x?account=acme",
                Location::Azure(container("m", "x", Some("acme"))),
                "az://m/x",
            ),
            (
                "abfss://m@acme.dfs.core.windows.net/x",
                Location::Azure(container("m", "x", Some("acme"))),
                "az://m/x",
            ),
        ] {
            let parsed = Location::parse(text).unwrap();
            assert_eq!((parsed.to_string().as_str(), parsed), (name, location), "{text}");
        }
    }

    #[test]
    fn an_account_of_another_azure_cloud_keeps_its_domain() {
        for (host, expected) in [
            ("acme.dfs.core.usgovcloudapi.net", Some("https://acme.blob.core.usgovcloudapi.net/")),
            ("acme.blob.core.chinacloudapi.cn", Some("https://acme.blob.core.chinacloudapi.cn/")),
            ("acme.blob.stack.example:8443", Some("https://acme.blob.stack.example:8443/")),
            ("acme.dfs.core.windows.net", None),
            ("acme", None),
        ] {
            let container =
                Container::of(&Url::parse(&format!("abfss://m@{host}")).unwrap()).unwrap();
            assert_eq!(container.endpoint.as_ref().map(Url::as_str), expected, "{host}");
            assert_eq!(container.account.as_deref(), Some("acme"));
        }
    }

    #[test]
    fn upload_options_do_not_change_the_place() {
        assert!(is_same_place("s3://m/x", "s3://m/x?checksum=true&sse-kms-key-id=alias/a"));
        assert!(!is_same_place("s3://m/x?sse=AES256", "s3://m/y?sse=AES256"));
    }

    #[test]
    fn places_overlap_when_one_is_in_the_other() {
        for (one, other, expected) in [
            ("/mnt/a", "/mnt/a/b", true),
            ("/mnt/a", "/mnt/ab", false),
            ("s3://m", "s3://m/x", true),
            ("s3://m/x", "s3://m/xy", false),
            ("s3://m?endpoint=http://a:9000", "s3://m?endpoint=http://b:9000", false),
            ("az://m/x?account=a", "az://m/x?account=b", false),
            ("az://m/x/y?account=a", "az://m/x?account=a", true),
            ("gs://m", "gs://m/x", true),
            ("gs://m", "s3://m", false),
            ("s3://m", "/m", false),
        ] {
            let [one, other] = [one, other].map(|url| Location::parse(url).unwrap());
            assert_eq!(
                [one.overlaps(&other), other.overlaps(&one)],
                [expected; 2],
                "{one} {other}"
            );
        }
    }

    #[test]
    fn a_wrong_url_is_refused_without_repeating_it() {
        for (text, part) in [
            ("", "it must be an absolute path like"),
            ("archive", "it must be an absolute path like"),
            ("memory:", "it must be an absolute path like"),
            ("ftp://h/x", "it must be an absolute path like"),
            ("gs:///x", "names no bucket; for example, gs://"),
            ("gs://metrics?region=s3cret", "gs:// supports only endpoint"),
            ("s3://", "names no bucket"),
            ("s3:///x", "names no bucket"),
            ("az:///x", "names no container"),
            ("s3://key:s3cret@metrics", "it contains a password"),
            ("s3://s3cret@metrics", "s3:// must be followed by the bucket"),
            ("s3://metrics:9000", "s3:// must be followed by the bucket"),
            (
                "s3://metrics?secret_key=s3cret",
                "a parameter \"secret_key\"; supported parameters are endpoint, region",
            ),
            ("s3://metrics?path-style=s3cret", "path-style must be true or false"),
            ("s3://metrics?endpoint=minio:9000", "its endpoint is not an address"),
            ("s3://metrics?endpoint=http://a:s3cret@minio", "its endpoint is not an address"),
            ("az://m?sig=s3cret", "a parameter \"sig\""),
            ("s3://metrics/a//b", "its path has an empty segment"),
            ("s3://metrics/a%00b", "characters that are not allowed in object names"),
            ("s3://metrics/a#b", "it has a `#`"),
            ("s3://metrics?region=s3cret%0A", "parameter \"region\" contains a line break"),
            ("s3://metrics?endpoint=http://a{b", "its endpoint is not an address"),
            ("s3://metrics?sse=s3cret", "sse must be one of AES256, aws:kms, aws:kms:dsse"),
            ("s3://metrics?sse=AES256&sse-kms-key-id=s3cret", "needs sse=aws:kms"),
        ] {
            let said = Location::parse(text).unwrap_err().to_string();
            assert!(said.starts_with("--archive.url cannot be used: "), "{text}: {said}");
            assert!(said.contains(part) && !said.contains("s3cret"), "{text}: {said}");
        }
    }
}
