//! The stores that an archive can be in, opened with the credentials of this process.

use std::path::{Path, PathBuf};

use archive::store::{self, ArchiveStore, Error, is_same_place};

/// Opens stores. Clones are the same.
#[derive(Debug, Clone)]
pub(super) struct Stores {
    config: store::Config,
    /// What `--archive.url` names.
    configured: Option<ConfiguredStore>,
    /// Where this node has an archive of its own.
    folder: PathBuf,
}

/// A store that somebody has named at the start.
#[derive(Debug, Clone)]
pub(super) struct ConfiguredStore {
    pub(super) url: String,
    pub(super) store: ArchiveStore,
}

impl Stores {
    /// Opens what `config` names.
    pub(super) fn open(config: &store::Config, folder: &Path) -> Result<Self, Error> {
        let configured = match (config.place(), open_store(config)?) {
            (Some(url), Some(store)) => Some(ConfiguredStore { url: url.to_owned(), store }),
            _ => None,
        };
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
        Ok(Self { config: config.clone(), configured, folder })
    }

    /// What `--archive.url` names.
    pub(super) const fn configured(&self) -> Option<&ConfiguredStore> {
        self.configured.as_ref()
    }

    /// The store at a URL that the cluster has agreed on.
    pub(super) fn at(&self, url: &str) -> Result<ArchiveStore, Error> {
        match &self.configured {
            Some(known) if is_same_place(&known.url, url) => Ok(known.store.clone()),
            _ => open(url, &self.config),
        }
    }

    /// Where the folder of this node is.
    pub(super) fn own_place(&self) -> String {
        self.folder.display().to_string()
    }

    /// The folder of this node, which is made if it is not there.
    pub(super) fn own_folder(&self) -> Result<ArchiveStore, Error> {
        Ok(open(&self.own_place(), &self.config)?.into_own())
    }
}

/// The store that `config` names, with credentials from the environment unless a file has them.
///
/// # Errors
/// As [`ArchiveStore::open`].
pub(crate) fn open_store(config: &store::Config) -> Result<Option<ArchiveStore>, Error> {
    config.place().map(|url| open(url, config)).transpose()
}

fn open(url: &str, config: &store::Config) -> Result<ArchiveStore, Error> {
    #[expect(
        clippy::disallowed_methods,
        reason = "read when a store is opened; their names are those of the clouds, not ours"
    )]
    let value_of = |name: &str| std::env::var(name).ok();
    ArchiveStore::open(url, config, value_of)
}
