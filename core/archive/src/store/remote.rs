//! An archive in the folder of another node, as a store that can only be read.
//!
//! Who has the folder answers for it ([`ArchiveStore::read_part`], [`ArchiveStore::list_part`]); how questions get there is
//! the business of a [`RemoteFolder`].

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use model::Failure;
use object_store::path::Path as ObjectPath;
use object_store::{
    CopyOptions, GetOptions, GetRange, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload,
    PutResult,
};
use serde::{Deserialize, Serialize};

use super::{ArchiveStore, Error};

/// How errors call this store.
const STORE: &str = "node";
/// The most of an object that one answer has.
pub const PART_BYTES_MAX: u64 = 1 << 20;
/// The most objects that one answer lists.
const LISTED_MAX: usize = 1_000;

/// Reaches the node that has the folder.
#[async_trait]
pub trait RemoteFolder: fmt::Debug + Send + Sync + 'static {
    /// An object, and the bytes of a range of it, which may end early. `None` if there is no such object.
    ///
    /// # Errors
    /// When the node does not answer, or cannot read it.
    async fn read(&self, path: &str, range: Range<u64>) -> Result<Option<ObjectPart>, Failure>;

    /// The first objects that satisfy `query`.
    ///
    /// # Errors
    /// When the node does not answer, or cannot list them.
    async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure>;
}

/// What is known of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteObject {
    /// Its name.
    pub path: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written.
    pub modified_ms: i64,
    /// Differs whenever its bytes do.
    pub e_tag: String,
}

/// An object with some of its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectPart {
    /// Which.
    pub object: RemoteObject,
    /// The bytes from the start of the range that was asked for.
    pub bytes: Bytes,
}

/// Which objects to list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListQuery {
    /// The folder; empty for all.
    pub prefix: String,
    /// Only names behind this one.
    pub after: String,
    /// Whether to name the folders in it, and not what is in these.
    pub is_flat: bool,
}

/// Some objects in the order of their names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectList {
    /// The objects.
    pub objects: Vec<RemoteObject>,
    /// Folders, if they were asked for.
    pub folders: Vec<String>,
    /// Whether there are more behind the last one.
    pub has_more: bool,
}

/// The objects of a [`RemoteFolder`].
#[derive(Debug, Clone)]
struct RemoteStore(Arc<dyn RemoteFolder>);

impl ArchiveStore {
    /// The archive in the folder of another node. Errors call it `name`.
    #[must_use]
    pub fn of_node(name: &str, folder: Arc<dyn RemoteFolder>) -> Self {
        Self::new(name, Arc::new(RemoteStore(folder)))
    }

    /// Answers [`RemoteFolder::read`].
    ///
    /// # Errors
    /// When the store cannot be read.
    #[chassis::boxed]
    pub async fn read_part(
        &self,
        path: &str,
        range: Range<u64>,
    ) -> Result<Option<ObjectPart>, Error> {
        self.read_up_to(path, range, PART_BYTES_MAX).await
    }

    /// As [`ArchiveStore::read_part`], with another limit for the size of the part.
    ///
    /// # Errors
    /// When the store cannot be read.
    #[chassis::boxed]
    pub async fn read_up_to(
        &self,
        path: &str,
        range: Range<u64>,
        bytes_max: u64,
    ) -> Result<Option<ObjectPart>, Error> {
        let location = ObjectPath::parse(path).map_err(|error| self.explain(&error.into()))?;
        let meta = match self.objects().head(&location).await {
            Ok(meta) => meta,
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(self.explain(&error)),
        };
        let end = range.end.min(meta.size).min(range.start.saturating_add(bytes_max));
        let bytes = if range.start < end {
            match self.objects().get_range(&location, range.start..end).await {
                Err(object_store::Error::NotFound { .. }) => return Ok(None),
                read => read.map_err(|error| self.explain(&error))?,
            }
        } else {
            Bytes::new()
        };
        Ok(Some(ObjectPart { object: RemoteObject::from(meta), bytes }))
    }

    /// Answers [`RemoteFolder::list`].
    ///
    /// # Errors
    /// When the store cannot be read.
    #[chassis::boxed]
    pub async fn list_part(&self, query: &ListQuery) -> Result<ObjectList, Error> {
        self.list_up_to(query, LISTED_MAX).await
    }

    /// As [`ArchiveStore::list_part`], with another limit. Each call lists all that a bucket has below the prefix, since
    /// stores differ in their order and in what follows an offset.
    ///
    /// # Errors
    /// When the store cannot be read.
    #[chassis::boxed]
    pub async fn list_up_to(&self, query: &ListQuery, limit: usize) -> Result<ObjectList, Error> {
        let failed = |error: object_store::Error| self.explain(&error);
        let prefix = ObjectPath::parse(&query.prefix).map_err(|error| failed(error.into()))?;
        let (mut listed, folders) = if query.is_flat {
            let listed = self.objects().list_with_delimiter(Some(&prefix)).await.map_err(failed)?;
            (stream::iter(listed.objects).map(Ok).boxed(), listed.common_prefixes)
        } else {
            (self.objects().list(Some(&prefix)), Vec::new())
        };
        let (mut first, mut has_more) = (BTreeMap::new(), false);
        // Only a directory is known to be listed in order.
        while !(has_more && self.is_folder())
            && let Some(object) = listed.try_next().await.map_err(failed)?
        {
            if object.location.as_ref() > query.after.as_str() {
                first.insert(object.location.clone(), object);
            }
            if first.len() > limit {
                first.pop_last();
                has_more = true;
            }
        }
        let objects = first.into_values().map(RemoteObject::from).collect();
        let folders = folders.iter().map(ToString::to_string).collect();
        Ok(ObjectList { objects, folders, has_more })
    }
}

impl From<ObjectMeta> for RemoteObject {
    fn from(meta: ObjectMeta) -> Self {
        Self {
            path: meta.location.to_string(),
            bytes: meta.size,
            modified_ms: meta.last_modified.timestamp_millis(),
            e_tag: meta.e_tag.unwrap_or_default(),
        }
    }
}

impl RemoteObject {
    fn meta(&self) -> object_store::Result<ObjectMeta> {
        let modified = std::time::UNIX_EPOCH
            + std::time::Duration::from_millis(u64::try_from(self.modified_ms).unwrap_or_default());
        Ok(ObjectMeta {
            location: ObjectPath::parse(&self.path)?,
            last_modified: modified.into(),
            size: self.bytes,
            e_tag: Some(self.e_tag.clone()),
            version: None,
        })
    }
}

impl RemoteStore {
    async fn part(&self, path: &ObjectPath, range: Range<u64>) -> object_store::Result<ObjectPart> {
        let part = self.0.read(path.as_ref(), range).await.map_err(generic)?;
        part.ok_or_else(|| object_store::Error::NotFound {
            path: path.to_string(),
            source: "there is no such object".into(),
        })
    }

    /// The bytes of `range`, part by part, as long as the object is the one that was `begun`.
    fn parts(
        self,
        begun: RemoteObject,
        path: ObjectPath,
        range: Range<u64>,
    ) -> BoxStream<'static, object_store::Result<Bytes>> {
        let parts = stream::try_unfold((self, range), move |(store, range)| {
            let (begun, path) = (begun.clone(), path.clone());
            async move {
                if range.is_empty() {
                    return Ok(None);
                }
                let ObjectPart { object, bytes } = store.part(&path, range.clone()).await?;
                if object != begun || bytes.is_empty() {
                    return Err(changed(&path));
                }
                let start = range.start + bytes.len() as u64;
                Ok(Some((bytes, (store, start..range.end))))
            }
        });
        parts.boxed()
    }

    /// Everything that `query` finds.
    fn all(&self, query: ListQuery) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        let store = self.clone();
        let parts = stream::try_unfold(Some(query), move |query| {
            let store = store.clone();
            async move {
                let Some(query) = query else { return Ok(None) };
                let list = store.0.list(query.clone()).await.map_err(generic)?;
                let last = list.objects.last().filter(|_| list.has_more);
                let next = last.map(|last| ListQuery { after: last.path.clone(), ..query });
                let objects = list.objects.into_iter().map(|object| object.meta());
                Ok::<_, object_store::Error>(Some((stream::iter(objects), next)))
            }
        });
        parts.try_flatten().boxed()
    }
}

#[async_trait]
impl ObjectStore for RemoteStore {
    async fn put_opts(
        &self,
        _: &ObjectPath,
        _: PutPayload,
        _: PutOptions,
    ) -> object_store::Result<PutResult> {
        Err(read_only())
    }

    async fn put_multipart_opts(
        &self,
        _: &ObjectPath,
        _: PutMultipartOptions,
    ) -> object_store::Result<Box<dyn MultipartUpload>> {
        Err(read_only())
    }

    async fn get_opts(
        &self,
        location: &ObjectPath,
        options: GetOptions,
    ) -> object_store::Result<GetResult> {
        let first = match &options.range {
            _ if options.head => 0..0,
            None => 0..PART_BYTES_MAX,
            Some(GetRange::Bounded(range)) => range.clone(),
            Some(GetRange::Offset(start)) => *start..start.saturating_add(PART_BYTES_MAX),
            // Its start follows from the size.
            Some(GetRange::Suffix(_)) => 0..0,
        };
        let ObjectPart { object, bytes } = self.part(location, first).await?;
        let meta = object.meta()?;
        options.check_preconditions(&meta)?;
        let range = match &options.range {
            Some(range) => range.as_range(meta.size).map_err(generic)?,
            None => 0..meta.size,
        };
        let rest = if options.head { 0..0 } else { range.start + bytes.len() as u64..range.end };
        let head = stream::iter((!bytes.is_empty()).then_some(Ok(bytes)));
        let tail = self.clone().parts(object, location.clone(), rest);
        Ok(GetResult {
            payload: GetResultPayload::Stream(head.chain(tail).boxed()),
            meta,
            range,
            attributes: <_>::default(),
            extensions: <_>::default(),
        })
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, object_store::Result<ObjectPath>>,
    ) -> BoxStream<'static, object_store::Result<ObjectPath>> {
        locations.map(|_| Err(read_only())).boxed()
    }

    fn list(
        &self,
        prefix: Option<&ObjectPath>,
    ) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        self.all(ListQuery { prefix: text(prefix), ..ListQuery::default() })
    }

    fn list_with_offset(
        &self,
        prefix: Option<&ObjectPath>,
        offset: &ObjectPath,
    ) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        self.all(ListQuery { prefix: text(prefix), after: offset.to_string(), is_flat: false })
    }

    async fn list_with_delimiter(
        &self,
        prefix: Option<&ObjectPath>,
    ) -> object_store::Result<ListResult> {
        let query = ListQuery { prefix: text(prefix), is_flat: true, ..ListQuery::default() };
        let first = self.0.list(query.clone()).await.map_err(generic)?;
        let common_prefixes = first.folders.iter().map(ObjectPath::parse);
        let common_prefixes = common_prefixes.collect::<Result<_, _>>()?;
        let last = first.objects.last().filter(|_| first.has_more);
        let rest = last.map(|last| ListQuery { after: last.path.clone(), ..query });
        let objects = first.objects.iter().map(RemoteObject::meta);
        let mut objects = objects.collect::<object_store::Result<Vec<_>>>()?;
        if let Some(rest) = rest {
            objects.extend(self.all(rest).try_collect::<Vec<_>>().await?);
        }
        Ok(ListResult { common_prefixes, objects, extensions: <_>::default() })
    }

    async fn copy_opts(
        &self,
        _: &ObjectPath,
        _: &ObjectPath,
        _: CopyOptions,
    ) -> object_store::Result<()> {
        Err(read_only())
    }
}

impl fmt::Display for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

fn text(prefix: Option<&ObjectPath>) -> String {
    prefix.map(ToString::to_string).unwrap_or_default()
}

fn read_only() -> object_store::Error {
    let operation = "a write to a backup or to the directory of another node".to_owned();
    object_store::Error::NotImplemented { operation, implementer: STORE.to_owned() }
}

fn changed(path: &ObjectPath) -> object_store::Error {
    generic(std::io::Error::other(format!("{path} was replaced while it was read")))
}

fn generic(source: impl std::error::Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: STORE, source: Box::new(source) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, proptest};

    use super::*;

    /// Answers from a store in this process.
    #[derive(Debug)]
    struct Near(ArchiveStore);

    #[async_trait]
    impl RemoteFolder for Near {
        async fn read(&self, path: &str, range: Range<u64>) -> Result<Option<ObjectPart>, Failure> {
            Ok(self.0.read_part(path, range).await?)
        }

        async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure> {
            Ok(self.0.list_part(&query).await?)
        }
    }

    fn near_and_far() -> (ArchiveStore, ArchiveStore) {
        let near = ArchiveStore::in_memory();
        let far = ArchiveStore::of_node("node 1", Arc::new(Near(near.clone())));
        (near, far)
    }

    proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(32))]
        #[test]
        fn any_part_of_an_object_is_read_as_from_the_folder_itself(
            length in 0..3 * PART_BYTES_MAX,
            ranges in prop::collection::vec((0..3 * PART_BYTES_MAX, 1..3 * PART_BYTES_MAX, 0..4_usize), 1..8),
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let (near, far) = near_and_far();
                let path = ObjectPath::from("a/b");
                let bytes: Vec<u8> = (0..=250).cycle().take(usize::try_from(length).unwrap()).collect();
                near.objects().put(&path, bytes.into()).await.unwrap();
                for (start, length, kind) in ranges {
                    let kinds: [Option<GetRange>; 4] = [
                        None,
                        Some(GetRange::Bounded(start..start + length)),
                        Some(GetRange::Offset(start)),
                        Some(GetRange::Suffix(length)),
                    ];
                    let range = kinds[kind].clone();
                    let read = async |store: &ArchiveStore| {
                        let options = GetOptions { range: range.clone(), ..GetOptions::default() };
                        let got = store.objects().get_opts(&path, options).await.ok()?;
                        let range = got.range.clone();
                        Some((range, got.bytes().await.unwrap()))
                    };
                    assert_eq!(read(&far).await, read(&near).await, "{range:?}");
                }
            });
        }
    }

    #[tokio::test]
    async fn objects_are_listed_as_from_the_folder_itself() {
        let (near, far) = near_and_far();
        for number in 0..2 * LISTED_MAX + 7 {
            let path = ObjectPath::from(format!("merges/{number:05}"));
            near.objects().put(&path, "1".into()).await.unwrap();
        }
        for path in ["merges/x/1", "merges/y/2", "tenants/a"] {
            near.objects().put(&ObjectPath::from(path), "12".into()).await.unwrap();
        }
        let names = async |store: &ArchiveStore, prefix: Option<&str>, after: &str| {
            let (prefix, after) = (prefix.map(ObjectPath::from), ObjectPath::from(after));
            let listed = store.objects().list_with_offset(prefix.as_ref(), &after);
            let mut names: Vec<_> =
                listed.map_ok(|it| (it.location, it.size)).try_collect().await.unwrap();
            names.sort();
            names
        };
        for (prefix, after) in [(None, ""), (Some("merges"), "merges/01500"), (Some("no"), "")] {
            assert_eq!(names(&far, prefix, after).await, names(&near, prefix, after).await);
        }
        let merges = ObjectPath::from("merges");
        let [ours, theirs] = [&far, &near].map(|store| store.objects());
        let ours = ours.list_with_delimiter(Some(&merges)).await.unwrap();
        let theirs = theirs.list_with_delimiter(Some(&merges)).await.unwrap();
        assert_eq!(ours.common_prefixes, theirs.common_prefixes);
        let names = |list: &ListResult| -> Vec<ObjectPath> {
            list.objects.iter().map(|object| object.location.clone()).collect()
        };
        assert_eq!(names(&ours), names(&theirs));
    }

    #[tokio::test]
    async fn nobody_writes_to_another_nodes_folder() {
        let (near, far) = near_and_far();
        let path = ObjectPath::from("varve.json");
        assert!(far.objects().put(&path, "x".into()).await.is_err());
        near.objects().put(&path, "x".into()).await.unwrap();
        assert!(far.objects().delete(&path).await.is_err());
        let missing = far.objects().get(&ObjectPath::from("y")).await;
        assert!(matches!(missing, Err(object_store::Error::NotFound { .. })));
        assert!(near.objects().head(&path).await.is_ok());
    }
}
