//! The stores that an archive can be in, opened with the credentials of this process.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Activity, ArchiveStore, Config, Error, Folder, Location, StoreKind, is_same_place};

/// Opens stores, wherever the cluster has its archive.
#[derive(Debug, Clone)]
pub struct Stores {
    config: Config,
    /// What `--archive.url` names.
    configured: Option<ConfiguredStore>,
    /// Where this node has an archive of its own.
    folder: PathBuf,
    activity: Activity,
}

/// The store that `--archive.url` names.
#[derive(Debug, Clone)]
pub struct ConfiguredStore {
    /// The URL as it was given.
    pub url: String,
    /// The opened store.
    pub store: ArchiveStore,
}

impl Stores {
    /// Opens the store that `config` names, if any. `folder` is for an archive of this node alone.
    ///
    /// # Errors
    /// As [`ArchiveStore::open`].
    pub fn open(config: &Config, folder: &Path) -> Result<Self, Error> {
        let activity = Activity::default();
        let configured = match (config.place(), open_store(config)?) {
            (Some(url), Some(store)) => {
                Some(ConfiguredStore { url: url.to_owned(), store: store.with_activity(&activity) })
            }
            _ => None,
        };
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
        Ok(Self { config: config.clone(), configured, folder, activity })
    }

    /// Whether this process may stop polling these stores.
    #[must_use]
    pub const fn activity(&self) -> &Activity {
        &self.activity
    }

    /// What `--archive.url` names.
    #[must_use]
    pub const fn configured(&self) -> Option<&ConfiguredStore> {
        self.configured.as_ref()
    }

    /// The store at a URL that the cluster has agreed on.
    ///
    /// # Errors
    /// As [`ArchiveStore::open`].
    pub fn at(&self, url: &str) -> Result<ArchiveStore, Error> {
        match &self.configured {
            Some(known) if is_same_place(&known.url, url) => Ok(known.store.clone()),
            _ => Ok(open(url, &self.config)?.with_activity(&self.activity)),
        }
    }

    /// Where the folder of this node is.
    #[must_use]
    pub fn own_place(&self) -> String {
        self.folder.display().to_string()
    }

    /// The folder of this node, which is made if it is not there.
    ///
    /// # Errors
    /// When it cannot be written to.
    pub fn own_folder(&self) -> Result<ArchiveStore, Error> {
        Ok(open(&self.own_place(), &self.config)?.into_own())
    }
}

/// The store that `config` names, with credentials from the environment unless a file has them.
///
/// # Errors
/// As [`ArchiveStore::open`].
pub fn open_store(config: &Config) -> Result<Option<ArchiveStore>, Error> {
    config.place().map(|url| open(url, config)).transpose()
}

/// As [`open_store`], but a directory is neither created nor required to be writable.
///
/// # Errors
/// As [`ArchiveStore::open`].
pub fn open_for_reading(config: &Config) -> Result<Option<ArchiveStore>, Error> {
    let Some(Ok(Location::Folder(path))) = config.place().map(Location::parse) else {
        return open_store(config);
    };
    let store =
        ArchiveStore::new(&path.display().to_string(), Arc::new(Folder::for_reading(&path)));
    Ok(Some(ArchiveStore { kind: StoreKind::Folder, ..store }))
}

fn open(url: &str, config: &Config) -> Result<ArchiveStore, Error> {
    // Lossy, so that a value that is not UTF-8 is rejected by name instead of being ignored.
    let value_of = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
    ArchiveStore::open(url, config, value_of)
}
