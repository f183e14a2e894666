//! Where an archive is kept: a bucket or a folder, which serves ingesters, compactor and queries alike.
//!
//! ```text
//!  --archive.url ─► location ─┬─ /folder        folder   files and names synced before a write returns
//!                             └─ s3: az: gs:    bucket   object_store, over the crate `client`
//!  another node's folder ───────── remote                 read only, through that node
//!                                  │
//!  ArchiveStore ◄──────────────────┘   owner   whose it is: another cluster's is refused
//!                                      members whether all nodes have found the same one
//!                                      probe   whether one of several writers wins, always
//! ```
//!
//! # What callers may rely on
//! - An object is there whole or not at all, and on disk when a write returns.
//! - Of several that create an object under one name, one succeeds; the others get `AlreadyExists`. Not every server
//!   that speaks S3 keeps to that, hence the probe.
//! - **An answer can get lost after an object was stored.** Then whoever created it gets an error, or, if the request
//!   was repeated, `AlreadyExists` for an object of its own. After any failure to create, read what is there and
//!   compare.
//! - A request to a bucket is [retried](retry) for half a minute after a temporary failure, even if it may have taken effect.
//!   A caller that must not wait so long sets a deadline, or uses [`with_brief_retries`].
//! - Deleting what is gone succeeds in folders and S3, and may be `NotFound` in others, such as Azure and Google Cloud Storage.
//! - A listing has no order: `SeaweedFS` lists `a/1` before `a-b/1`, S3 after it. Use an offset only among the objects of
//!   one directory, and never an empty one, after which `SeaweedFS` lists nothing.
//! - A listing from an offset may begin before it, since Azure's emulator does not know offsets: skip what is known.
//! - Azure knows no range that is counted from an object's end: the log of a table has the size of each file.
//!
//! # Secrets
//! They come from the environment or a file, never from the URL, and are in no log, error or `{:?}`. Nothing asks the
//! machine's metadata service for them unless `--archive.instance-credentials` says so.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::memory::InMemory;
use parking_lot::Mutex;
use serde::Deserialize;

use self::bucket::Access;
use self::folder::Folder;
use self::hedge::HedgedStore;
use self::location::Location;
use self::retry::BucketFailures;

mod activity;
mod block_cache;
mod bucket;
mod credentials;
mod disk_cache;
mod error;
mod folder;
mod foreign;
mod hedge;
mod http;
mod location;
mod members;
mod metrics;
mod multipart;
mod objects;
mod owner;
mod probe;
mod reader;
pub mod remote;
mod retry;
mod stores;
mod variables;

pub use activity::{Activity, ActivityWatch, IDLE_PAUSE_MAX};
pub use block_cache::ReadCache;
pub use disk_cache::DiskCache;
pub use error::Error;
pub(crate) use error::{THAW_REMEDY, class, is_frozen, summary};
pub use foreign::ForeignBucket;
pub use members::Member;
pub use metrics::ReadMetrics;
pub use owner::FORMAT;
pub use reader::ObjectReader;
pub(crate) use reader::Requests;
pub use retry::with_brief_retries;
pub use stores::{ConfiguredStore, Stores, open_for_reading, open_store};

/// Settings of the archive's store.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args, Deserialize)]
#[group(id = "archive")]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Location of long-term storage: `s3://bucket/prefix?region=eu-west-1`,
    /// `s3://bucket?endpoint=http://minio:9000`, `az://container/prefix?account=name`, `gs://bucket/prefix`, or a directory
    /// like `/mnt/archive` that all nodes share. Defaults to the cluster's current archive; a new single node uses
    /// the directory `archive` in its storage path. With `none`, a new node has no archive and deletes old samples.
    #[arg(long = "archive.url", id = "archive_url", value_name = "URL")]
    pub url: Option<String>,

    /// File with the credentials for the bucket: `NAME=value` lines with the names of the usual environment variables,
    /// or as in `~/.aws/credentials`, or the JSON key of a Google service account. Reloaded when it changes. By default
    /// they come from the environment.
    #[arg(long = "archive.credentials-file", value_name = "FILE")]
    pub credentials_file: Option<PathBuf>,

    /// AWS profile with the credentials, role, region and endpoint for an S3 bucket. Its credentials take precedence
    /// over those of the environment, the pod and the instance.
    #[arg(long = "archive.aws-profile", value_name = "NAME")]
    pub aws_profile: Option<String>,

    /// PEM file with the CA certificates used to verify the bucket's server. Defaults to the system's trusted CAs.
    #[arg(long = "archive.ca-file", value_name = "FILE")]
    pub ca_file: Option<PathBuf>,

    /// Get credentials from the metadata service of the cloud that this machine runs in.
    #[arg(long = "archive.instance-credentials")]
    pub instance_credentials: bool,

    /// Connect to the bucket through the proxy in `HTTPS_PROXY` or `HTTP_PROXY`, except for hosts in `NO_PROXY`.
    #[arg(long = "archive.proxy-from-environment")]
    pub proxy_from_environment: bool,
}

/// The URL of those who want no archive.
const NONE: &str = "none";

impl Config {
    /// The URL, if it names a place.
    #[must_use]
    pub fn place(&self) -> Option<&str> {
        self.url.as_deref().filter(|url| !url.is_empty() && *url != NONE)
    }

    /// Whether there is to be no archive.
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.url.as_deref() == Some(NONE)
    }
}

/// Whether two URLs name the same place, even if they differ in how objects are uploaded.
#[must_use]
pub fn is_same_place(one: &str, other: &str) -> bool {
    let place = |url| Location::parse(url).ok().map(Location::without_upload_options);
    one == other || place(one).is_some_and(|one| place(other) == Some(one))
}

/// Whether one of two places is in the other, so that an archive cannot move from here to there.
#[must_use]
pub fn is_nested_place(one: &str, other: &str) -> bool {
    match (Location::parse(one), Location::parse(other)) {
        (Ok(one), Ok(other)) => one.overlaps(&other),
        _ => false,
    }
}

/// Checks a URL without opening what it names.
///
/// # Errors
/// When it names no store.
pub fn check_url(url: &str) -> Result<(), Error> {
    Location::parse(url).map(drop)
}

/// The place of an archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct ArchiveStore {
    name: Arc<str>,
    objects: Arc<dyn ObjectStore>,
    kind: StoreKind,
    activity: Activity,
    failures: Arc<Mutex<BucketFailures>>,
}

/// What there is to know of the place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StoreKind {
    /// Each read is a request to another machine.
    Remote,
    /// The memory of this process.
    Memory,
    /// A folder of this machine, or one that is mounted there.
    Folder,
    /// The same, and nobody else writes there.
    OwnFolder,
}

impl ArchiveStore {
    /// Opens the store at `url` with the credentials that `config` names; `value_of` gives variables of the
    /// environment. A folder is made if it is not there. A bucket is not asked anything yet.
    ///
    /// # Errors
    /// When the URL is wrong, credentials are missing, or the folder cannot be written to.
    pub fn open(
        url: &str,
        config: &Config,
        value_of: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, Error> {
        let location = Location::parse(url)?;
        let name = location.to_string();
        let failures = Arc::<Mutex<BucketFailures>>::default();
        let access = || Access::new(&name, config, &value_of).map(|it| it.reporting_to(&failures));
        let objects: Arc<dyn ObjectStore> = match &location {
            Location::Folder(path) => {
                let folder = Folder::open(path);
                Arc::new(folder.map_err(|source| Error::Folder { path: path.clone(), source })?)
            }
            Location::S3(bucket) => access()?.s3(bucket)?,
            Location::Azure(container) => access()?.azure(container)?,
            Location::Gcs(bucket) => access()?.gcs(bucket)?,
        };
        let kind = match &location {
            Location::Folder(_) => StoreKind::Folder,
            Location::S3(_) | Location::Azure(_) | Location::Gcs(_) => StoreKind::Remote,
        };
        Ok(Self { kind, failures, ..Self::new(&name, objects) })
    }

    /// An empty store in the memory of this process, for tests. No URL names it, so it is never a cluster's archive.
    #[must_use]
    pub fn in_memory() -> Self {
        Self { kind: StoreKind::Memory, ..Self::new("memory:", Arc::new(InMemory::new())) }
    }

    /// A store that is reached in another way, such as through the node that has the folder. Errors call it `name`.
    #[must_use]
    pub fn new(name: &str, objects: Arc<dyn ObjectStore>) -> Self {
        Self {
            name: name.into(),
            objects,
            kind: StoreKind::Remote,
            activity: Activity::default(),
            failures: Arc::default(),
        }
    }

    /// The same folder, in which nobody else writes. It needs no probe.
    #[must_use]
    pub fn into_own(self) -> Self {
        Self { kind: StoreKind::OwnFolder, ..self }
    }

    /// Whether others may write there at the same time.
    #[must_use]
    pub const fn is_shared(&self) -> bool {
        !matches!(self.kind, StoreKind::OwnFolder)
    }

    /// Its objects.
    #[must_use]
    pub const fn objects(&self) -> &Arc<dyn ObjectStore> {
        &self.objects
    }

    /// Whether it is a folder of this machine, or one that is mounted there.
    #[must_use]
    pub const fn is_folder(&self) -> bool {
        matches!(self.kind, StoreKind::Folder | StoreKind::OwnFolder)
    }

    /// Whether it is a folder on a volume so full that an ingester there rejects writes: 256 MiB or 2 % are left.
    #[must_use]
    pub fn is_volume_full(&self) -> bool {
        self.is_folder()
            && rustix::fs::statvfs(&*self.name).is_ok_and(|volume| {
                let free_bytes = volume.f_bavail.saturating_mul(volume.f_frsize);
                free_bytes < 256 << 20 || volume.f_bavail < volume.f_blocks / 50
            })
    }

    /// Whether each read is a request to another machine.
    #[must_use]
    pub const fn is_remote(&self) -> bool {
        matches!(self.kind, StoreKind::Remote)
    }

    /// The reason if the latest request to a bucket has failed temporarily. That request may still be retried.
    #[must_use]
    pub fn last_failure(&self) -> Option<String> {
        self.failures.lock().last.clone()
    }

    /// The same for queries, which wait: a read that takes unusually long is sent twice.
    pub(crate) fn hedged(self, metrics: &ReadMetrics) -> Self {
        let objects = Arc::new(HedgedStore::new(self.objects, metrics.hedges.clone()));
        Self { objects, ..self }
    }

    /// What an error of one of its objects means for whoever runs it.
    #[must_use]
    pub fn explain(&self, error: &object_store::Error) -> Error {
        Error::of(&self.name, error)
    }
}

/// Its URL, without parameters.
impl fmt::Display for ArchiveStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

#[cfg(test)]
mod tests;
