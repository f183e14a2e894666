//! A backup as a read-only store that has exactly the objects of its manifest.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use model::Failure;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;

use super::Backup;
use super::manifest::Entry;
use crate::store::remote::{ListQuery, ObjectList, ObjectPart, RemoteFolder, RemoteObject};

const PART_BYTES_MAX: u64 = 16 << 20;

#[async_trait]
impl RemoteFolder for Backup {
    async fn read(&self, path: &str, range: Range<u64>) -> Result<Option<ObjectPart>, Failure> {
        let Some(entry) = Path::parse(path).ok().and_then(|path| self.manifest.get(&path)) else {
            return Ok(None);
        };
        let end = range.end.min(entry.bytes).min(range.start.saturating_add(PART_BYTES_MAX));
        let read = if range.start < end {
            self.store.objects().get_range(entry.location(), range.start..end).await
        } else {
            self.store.objects().head(entry.location()).await.map(|_| Bytes::new())
        };
        match read {
            Ok(bytes) => Ok(Some(ObjectPart { object: object_of(entry), bytes })),
            // A missing merge record would be taken for a merge that never happened.
            Err(object_store::Error::NotFound { .. }) if !path.starts_with("merges/") => Ok(None),
            Err(error) => Err(self.store.explain(&error).into()),
        }
    }

    async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure> {
        let ListQuery { mut prefix, after, is_flat } = query;
        if !prefix.is_empty() {
            prefix.push('/');
        }
        let objects = &self.manifest.objects;
        let first = objects.partition_point(|entry| entry.path.as_ref() < prefix.as_str());
        let mut list = ObjectList::default();
        for entry in &objects[first..] {
            let Some(rest) = entry.path.as_ref().strip_prefix(prefix.as_str()) else { break };
            match rest.split_once('/') {
                Some((folder, _)) if is_flat => list.folders.push(format!("{prefix}{folder}")),
                _ if entry.path.as_ref() > after.as_str() => list.objects.push(object_of(entry)),
                _ => {}
            }
        }
        list.folders.dedup();
        Ok(list)
    }
}

fn object_of(entry: &Entry) -> RemoteObject {
    let Entry { path, bytes, modified_ms, .. } = entry;
    let e_tag = format!("\"{modified_ms:x}-{bytes:x}\"");
    RemoteObject { path: path.to_string(), bytes: *bytes, modified_ms: *modified_ms, e_tag }
}
