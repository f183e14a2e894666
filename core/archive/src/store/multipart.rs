//! Makes it safe to retry the completion of a multipart upload.
//!
//! If the first response was lost, the store may no longer know the upload. The stored object then shows whether it succeeded.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt as _, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    UploadPart,
};

use super::error::has_code;

/// The errors of a repeated completion. Azure no longer finds the blocks among the uncommitted ones.
const UNKNOWN_UPLOAD_CODES: &[&str] = &["NoSuchUpload", "InvalidBlockList"];

/// A bucket that looks for the object when it cannot find the upload or its parts.
#[derive(Debug)]
pub(super) struct ConfirmingStore {
    pub(super) objects: Arc<dyn ObjectStore>,
}

#[derive(Debug)]
struct ConfirmingUpload {
    upload: Box<dyn MultipartUpload>,
    objects: Arc<dyn ObjectStore>,
    path: Path,
    bytes: u64,
}

#[async_trait]
impl MultipartUpload for ConfirmingUpload {
    fn put_part(&mut self, part: PutPayload) -> UploadPart {
        self.bytes += part.content_length() as u64;
        self.upload.put_part(part)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let error = match self.upload.complete().await {
            Err(error) if has_code(&error, UNKNOWN_UPLOAD_CODES) => error,
            completed => return completed,
        };
        // The size suffices: names are random, except those of copies, which are read back.
        match self.objects.head(&self.path).await {
            Ok(ObjectMeta { size, e_tag, version, .. }) if size == self.bytes => {
                Ok(PutResult { e_tag, version, extensions: http::Extensions::new() })
            }
            _ => Err(error),
        }
    }

    async fn abort(&mut self) -> Result<()> {
        self.upload.abort().await
    }
}

#[async_trait]
impl ObjectStore for ConfirmingStore {
    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let upload = self.objects.put_multipart_opts(location, options).await?;
        let objects = Arc::clone(&self.objects);
        Ok(Box::new(ConfirmingUpload { upload, objects, path: location.clone(), bytes: 0 }))
    }

    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.objects.put_opts(location, payload, options).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.objects.get_opts(location, options).await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}

impl fmt::Display for ConfirmingStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.objects, f)
    }
}
