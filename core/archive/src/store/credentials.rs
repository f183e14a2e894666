//! What requests to a bucket are signed with: values that have the names of the usual environment variables, from the
//! environment or from a file.
//!
//! One file serves all stores. `NAME=value` lines, as systemd and Kubernetes write them, are read as well as the
//! `[default]` section of Amazon's `~/.aws/credentials`, and the JSON key of a Google service account. A file is looked at
//! before each request, and read again when it has changed, so that keys can be replaced while a node runs.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use object_store::aws::AwsCredential;
use object_store::azure::{AzureAccessKey, AzureCredential, split_sas};
use object_store::gcp::GcpCredential;
use object_store::{CredentialProvider, StaticCredentialProvider};
use tracing::{info, warn};

use super::variables::{ValueOf, check_characters, checked};

/// The most that a file of credentials may hold.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The variable that has the JSON key of a Google service account.
pub(super) const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";

/// Makes a credential of named values: `None` when there is none, and what is wrong when one is half there.
pub(super) type Parse<T> = fn(ValueOf<'_>) -> Result<Option<T>, String>;

/// Where the credentials of a store come from.
pub(super) type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// Credentials that `{:?}` does not show, and that are checked before `object_store` puts them into a header.
struct Guarded<T> {
    provider: Provider<T>,
}

/// A credential of which parts are sent in headers.
pub(super) trait HeaderParts: Send + Sync + 'static {
    fn header_parts(&self) -> Vec<&str>;
}

/// A file of credentials.
struct CredentialsFile<T> {
    path: PathBuf,
    parse: Parse<T>,
    seen: Mutex<Seen<T>>,
}

/// What the file said last, and which version of it that was.
struct Seen<T> {
    version: Version,
    credential: Arc<T>,
}

/// Inode, size, and the time of the last change: replaced files differ, whatever their own times say.
type Version = (u64, u64, i64, i64);

impl HeaderParts for AwsCredential {
    fn header_parts(&self) -> Vec<&str> {
        self.token.iter().chain([&self.key_id]).map(String::as_str).collect()
    }
}

impl HeaderParts for AzureCredential {
    fn header_parts(&self) -> Vec<&str> {
        match self {
            Self::BearerToken(token) => vec![token],
            Self::AccessKey(_) | Self::SASToken(_) => Vec::new(),
        }
    }
}

impl HeaderParts for GcpCredential {
    fn header_parts(&self) -> Vec<&str> {
        vec![&self.bearer]
    }
}

#[async_trait]
impl<T: HeaderParts> CredentialProvider for Guarded<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let invalid = |reason: String| object_store::Error::Generic {
            store: "credentials",
            source: reason.into(),
        };
        let credential = self.provider.get_credential().await?;
        for part in credential.header_parts() {
            check_characters("the credential that was issued", part).map_err(invalid)?;
        }
        Ok(credential)
    }
}

impl<T> fmt::Debug for Guarded<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guarded").finish_non_exhaustive()
    }
}

impl<T: Send + Sync + 'static> CredentialsFile<T> {
    fn open(path: &Path, parse: Parse<T>) -> Result<Self, String> {
        let seen = Seen::read(path, parse)?;
        Ok(Self { path: path.to_owned(), parse, seen: Mutex::new(seen) })
    }

    /// What the file says now. While it is gone or only half written, what it said before.
    fn current(&self) -> Arc<T> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(version) = version(&self.path)
            && version != seen.version
        {
            let path = self.path.display();
            match Seen::read(&self.path, self.parse) {
                Ok(new) => {
                    info!(%path, "reloaded the archive's credentials");
                    *seen = new;
                }
                Err(reason) => {
                    warn!(%path, reason, "failed to reload the archive's credentials; keeping the old ones");
                    seen.version = version;
                }
            }
        }
        Arc::clone(&seen.credential)
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for CredentialsFile<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        Ok(self.current())
    }
}

impl<T> fmt::Debug for CredentialsFile<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialsFile").field("path", &self.path).finish_non_exhaustive()
    }
}

impl<T> Seen<T> {
    fn read(path: &Path, parse: Parse<T>) -> Result<Self, String> {
        let said = |error: io::Error| format!("cannot read {}: {error}", path.display());
        // Before the text: a change in between is then read again, and not missed.
        let version = version(path).map_err(said)?;
        let mut text = String::new();
        let file = File::open(path).map_err(said)?;
        file.take(FILE_BYTES_MAX).read_to_string(&mut text).map_err(said)?;
        let values = values(&text);
        let credential = parse(&|name| values.get(name).cloned())?;
        let credential =
            credential.ok_or_else(|| format!("{} contains no credentials", path.display()))?;
        Ok(Self { version, credential: Arc::new(credential) })
    }
}

/// The credentials in the file at `path`, as it is when they are asked for.
pub(super) fn from_file<T: Send + Sync + 'static>(
    path: &Path,
    parse: Parse<T>,
) -> Result<Provider<T>, String> {
    Ok(Arc::new(CredentialsFile::open(path, parse)?))
}

/// The same credentials, hidden and checked.
pub(super) fn guarded<T: HeaderParts>(provider: &Provider<T>) -> Provider<T> {
    Arc::new(Guarded { provider: Arc::clone(provider) })
}

/// Credentials that stay as they are.
pub(super) fn fixed<T: fmt::Debug + Send + Sync + 'static>(credential: T) -> Provider<T> {
    Arc::new(StaticCredentialProvider::new(credential))
}

/// A key for S3.
pub(super) fn s3(value_of: ValueOf<'_>) -> Result<Option<AwsCredential>, String> {
    const NAMES: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    match [checked(value_of, NAMES[0])?, checked(value_of, NAMES[1])?] {
        [None, None] => Ok(None),
        [Some(key_id), Some(secret_key)] => Ok(Some(AwsCredential {
            key_id,
            secret_key,
            token: checked(value_of, "AWS_SESSION_TOKEN")?,
        })),
        [None, _] => Err(format!("{} is set without {}", NAMES[1], NAMES[0])),
        [_, None] => Err(format!("{} is set without {}", NAMES[0], NAMES[1])),
    }
}

/// An account's key for Azure, or a shared access signature.
pub(super) fn azure(value_of: ValueOf<'_>) -> Result<Option<AzureCredential>, String> {
    for name in ["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_KEY"] {
        if let Some(key) = checked(value_of, name)? {
            let key =
                AzureAccessKey::try_new(&key).map_err(|_| format!("{name} is not valid base64"))?;
            return Ok(Some(AzureCredential::AccessKey(key)));
        }
    }
    let Some(signature) = checked(value_of, "AZURE_STORAGE_SAS_TOKEN")? else { return Ok(None) };
    let pairs = split_sas(&signature);
    let pairs = pairs
        .map_err(|_| "AZURE_STORAGE_SAS_TOKEN is not a signature like sv=…&sig=…".to_owned())?;
    Ok(Some(AzureCredential::SASToken(pairs)))
}

fn version(path: &Path) -> io::Result<Version> {
    let metadata = fs::metadata(path)?;
    Ok((metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()))
}

/// The values in a file, by their names in capitals; those of other sections than `[default]` are another account's.
fn values(text: &str) -> BTreeMap<String, String> {
    if text.trim_start().starts_with('{') {
        return BTreeMap::from([(GOOGLE_KEY.to_owned(), text.to_owned())]);
    }
    let mut is_ours = true;
    let mut values = BTreeMap::new();
    for line in text.lines().map(str::trim) {
        if let Some(section) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            is_ours = section.trim() == "default";
            continue;
        }
        let line = line.strip_prefix("export ").unwrap_or(line);
        let Some((name, value)) = line.split_once('=').filter(|_| is_ours) else { continue };
        if !line.starts_with(['#', ';']) {
            let value = value.trim();
            let quoted = ['"', '\''].iter().find_map(|quote| {
                value.strip_prefix(*quote).and_then(|value| value.strip_suffix(*quote))
            });
            values.insert(name.trim().to_uppercase(), quoted.unwrap_or(value).to_owned());
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: &str, secret: &str, token: Option<&str>) -> AwsCredential {
        let (key_id, secret_key) = (id.to_owned(), secret.to_owned());
        AwsCredential { key_id, secret_key, token: token.map(str::to_owned) }
    }

    #[test]
    fn a_file_is_read_however_it_is_written() {
        for (text, expected) in [
            ("AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b=c\n", key("a", "b=c", None)),
            (
                "export AWS_ACCESS_KEY_ID=\"a\"\nexport AWS_SECRET_ACCESS_KEY='b'",
                key("a", "b", None),
            ),
            (
                "# mine\n[other]\naws_access_key_id = x\naws_secret_access_key = y\n[default]\naws_access_key_id = a\n\
                 ;aws_access_key_id = c\naws_secret_access_key = b\naws_session_token = t\n[ more ]\n\
                 aws_access_key_id = z\n",
                key("a", "b", Some("t")),
            ),
        ] {
            let values = values(text);
            let read = s3(&|name| values.get(name).cloned());
            assert!(read == Ok(Some(expected)), "{text}");
        }
    }

    #[test]
    fn half_a_credential_is_refused_without_showing_it() {
        let only =
            |name: &'static str| move |asked: &str| (asked == name).then(|| "s3cret!".to_owned());
        for (said, expected) in [
            (
                s3(&only("AWS_ACCESS_KEY_ID")).map(|_| ()),
                "AWS_ACCESS_KEY_ID is set without AWS_SECRET_ACCESS_KEY",
            ),
            (
                s3(&only("AWS_SECRET_ACCESS_KEY")).map(|_| ()),
                "AWS_SECRET_ACCESS_KEY is set without AWS_ACCESS_KEY_ID",
            ),
            (
                azure(&only("AZURE_STORAGE_KEY")).map(|_| ()),
                "AZURE_STORAGE_KEY is not valid base64",
            ),
            (
                azure(&only("AZURE_STORAGE_SAS_TOKEN")).map(|_| ()),
                "AZURE_STORAGE_SAS_TOKEN is not a signature like sv=…&sig=…",
            ),
        ] {
            assert_eq!(said, Err(expected.to_owned()));
        }
    }

    #[test]
    fn new_credentials_are_taken_and_broken_ones_are_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credentials");
        let write = |text: &str| {
            // As an editor or Kubernetes does it.
            fs::write(dir.path().join("new"), text).unwrap();
            fs::rename(dir.path().join("new"), &path).unwrap();
        };
        let text = |id: &str| format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY=s\n");
        write(&text("a"));
        let file = CredentialsFile::open(&path, s3).unwrap();
        let id = || file.current().key_id.clone();
        assert_eq!(id(), "a");
        write(&text("b"));
        assert_eq!(id(), "b");
        write("AWS_ACCESS_KEY_ID=c\n");
        assert_eq!(id(), "b");
        fs::remove_file(&path).unwrap();
        assert_eq!(id(), "b");
        write(&text("d"));
        assert_eq!(id(), "d");
    }

    #[test]
    fn a_file_without_credentials_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credentials");
        let said = |path: &Path| from_file(path, s3).map(|_| ()).unwrap_err();
        assert_eq!(
            said(&path),
            format!("cannot read {}: No such file or directory (os error 2)", path.display())
        );
        fs::write(&path, "AZURE_STORAGE_KEY=a\n").unwrap();
        assert_eq!(said(&path), format!("{} contains no credentials", path.display()));
    }
}
