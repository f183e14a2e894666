//! Whose store it is: `varve.json`, the first object that is written there.
//!
//! A cluster chooses its id and keeps it in the meta group's table before it claims a store. Several of its nodes may
//! do that at once: one creates the object, and all read it.

use bytes::Bytes;
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStoreExt, PutMode};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{ArchiveStore, Error};

/// The version of everything in an archive. A program that knows less leaves it alone.
pub const FORMAT: u32 = 3;

/// The version of an archive that has never had a delete or a key range.
const FIRST_FORMAT: u32 = 1;

const PATH: &str = "varve.json";

#[derive(Debug, Serialize, Deserialize)]
struct Owner {
    format: u32,
    /// An id in this version; a newer one may have anything here.
    owner: Value,
    /// Written by a restore, to fence the clusters of lower lineages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineage: Option<u32>,
}

impl ArchiveStore {
    /// Claims the store for `owner`, if it is nobody's yet.
    ///
    /// # Errors
    /// When it is another's, of a newer version, or does not answer.
    #[chassis::boxed]
    pub async fn claim(&self, owner: Uuid) -> Result<(), Error> {
        let found = match self.owner().await? {
            Some(found) => found,
            None => self.create_owner(owner).await?,
        };
        if found == owner {
            return Ok(());
        }
        Err(Error::OtherOwner { archive: self.to_string(), found, expected: owner })
    }

    /// As [`ArchiveStore::claim`], also if the store is of one of the `former` ids of the same cluster.
    pub(super) async fn claim_after(&self, former: &[Uuid], owner: Uuid) -> Result<(), Error> {
        let found = if former.is_empty() { None } else { self.owner().await? };
        if found.is_some_and(|found| found != owner && former.contains(&found)) {
            self.replace_owner(owner, 0).await?;
        }
        self.claim(owner).await
    }

    /// Overwrites the owner. Running clusters of a lower `lineage` then stop using the store.
    pub(crate) async fn replace_owner(&self, owner: Uuid, lineage: u32) -> Result<(), Error> {
        let text = self.read_if_there(&ObjectPath::from(PATH)).await?;
        let old = text.and_then(|text| serde_json::from_slice::<Owner>(&text).ok());
        self.put_owner(old.map_or(FIRST_FORMAT, |old| old.format), owner, lineage).await
    }

    /// Makes versions that do not know `format` reject the archive. Returns the owner's lineage if that took a write.
    pub(crate) async fn raise_format(&self, format: u32) -> Result<Option<u32>, Error> {
        let text = self.read_if_there(&ObjectPath::from(PATH)).await?;
        let text = text.ok_or_else(|| Error::Gone { archive: self.to_string() })?;
        let owner = self.read(&text)?;
        let old: Owner = serde_json::from_slice(&text).map_err(|error| self.damaged(&error))?;
        if old.format >= format {
            return Ok(None);
        }
        let lineage = old.lineage.unwrap_or_default();
        self.put_owner(format, owner, lineage).await.map(|()| Some(lineage))
    }

    async fn put_owner(&self, format: u32, owner: Uuid, lineage: u32) -> Result<(), Error> {
        let text = self.encode(format, owner, lineage)?;
        let put = self.objects().put(&ObjectPath::from(PATH), text.into()).await;
        put.map(drop).map_err(|error| self.explain(&error))
    }

    /// The new owner, if a restore has taken the store from a cluster of this lineage.
    ///
    /// # Errors
    /// As [`ArchiveStore::owner`].
    #[chassis::boxed]
    pub async fn restored_after(&self, lineage: u32) -> Result<Option<Uuid>, Error> {
        let is_later = |text: &Bytes| {
            serde_json::from_slice::<Owner>(text).is_ok_and(|it| it.lineage > Some(lineage))
        };
        let text = self.read_if_there(&ObjectPath::from(PATH)).await?;
        text.filter(is_later).map(|text| self.read(&text)).transpose()
    }

    /// Whose store it is, if it is anybody's.
    ///
    /// # Errors
    /// When it is of a newer version, or does not answer.
    #[chassis::boxed]
    pub async fn owner(&self) -> Result<Option<Uuid>, Error> {
        let text = self.read_if_there(&ObjectPath::from(PATH)).await?;
        text.map(|text| self.read(&text)).transpose()
    }

    /// Makes sure that the archive is there. Only then does it mean anything that an object is not: a folder that is not
    /// mounted has none at all.
    ///
    /// # Errors
    /// When it is not, or does not answer.
    #[chassis::boxed]
    pub async fn check_is_there(&self) -> Result<(), Error> {
        match self.owner().await? {
            Some(_) => Ok(()),
            None => Err(Error::Gone { archive: self.to_string() }),
        }
    }

    /// The bytes of an object that may not have been written yet.
    pub(crate) async fn read_if_there(&self, path: &ObjectPath) -> Result<Option<Bytes>, Error> {
        let read = async { self.objects().get(path).await?.bytes().await };
        match read.await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) => match (self.explain(&error), error) {
                // A bucket that is not there answers 404, too.
                (Error::Away { .. }, object_store::Error::NotFound { .. }) => Ok(None),
                (explained, _) => Err(explained),
            },
        }
    }

    /// Says whose it is, and returns whose it is then.
    async fn create_owner(&self, owner: Uuid) -> Result<Uuid, Error> {
        let text = self.encode(FIRST_FORMAT, owner, 0)?;
        let path = ObjectPath::from(PATH);
        let created = self.objects().put_opts(&path, text.into(), PutMode::Create.into()).await;
        // Whatever the answer was, what is there now counts.
        match (self.owner().await?, created) {
            (Some(found), _) => Ok(found),
            (None, Err(error)) => Err(self.explain(&error)),
            (None, Ok(_)) => Err(Error::NotAtomic {
                archive: self.to_string(),
                flaw: format!("{PATH} is missing right after it was written"),
            }),
        }
    }

    fn encode(&self, format: u32, owner: Uuid, lineage: u32) -> Result<Vec<u8>, Error> {
        let object = Owner {
            format,
            owner: owner.to_string().into(),
            lineage: (lineage > 0).then_some(lineage),
        };
        serde_json::to_vec(&object).map_err(|error| self.damaged(&error))
    }

    fn read(&self, text: &[u8]) -> Result<Uuid, Error> {
        let object: Owner = serde_json::from_slice(text).map_err(|error| self.damaged(&error))?;
        if object.format > FORMAT {
            let (archive, found) = (self.to_string(), object.format);
            return Err(Error::Newer { archive, found, known: FORMAT });
        }
        let owner = object.owner.as_str().unwrap_or_default();
        Uuid::parse_str(owner).map_err(|error| self.damaged(&error))
    }

    fn damaged(&self, reason: &dyn std::error::Error) -> Error {
        Error::OwnerDamaged { archive: self.to_string(), reason: reason.to_string() }
    }
}
