//! An object that is written to a folder in parts, several at a time.

use std::sync::Arc;

use async_trait::async_trait;
use object_store::path::Path as ObjectPath;
use object_store::{MultipartUpload, PutPayload, PutResult, UploadPart};

use super::disk::{Naming, Unfinished};
use super::{Folder, run};

/// An upload. Dropped without an end, it leaves nothing.
#[derive(Debug)]
pub(super) struct Upload {
    folder: Folder,
    location: ObjectPath,
    unfinished: Arc<Unfinished>,
    /// Where the next part begins.
    end: u64,
}

impl Upload {
    pub(super) fn new(folder: Folder, location: ObjectPath, unfinished: Unfinished) -> Self {
        Self { folder, location, unfinished: Arc::new(unfinished), end: 0 }
    }
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, part: PutPayload) -> UploadPart {
        let (unfinished, mut at) = (Arc::clone(&self.unfinished), self.end);
        self.end += part.content_length() as u64;
        Box::pin(run(move || {
            for piece in &part {
                unfinished.write(piece, at)?;
                at += piece.len() as u64;
            }
            Ok(())
        }))
    }

    async fn complete(&mut self) -> object_store::Result<PutResult> {
        let (unfinished, location) = (Arc::clone(&self.unfinished), self.location.clone());
        self.folder.run(move |disk| disk.finish(&unfinished, &location, Naming::Replace)).await
    }

    async fn abort(&mut self) -> object_store::Result<()> {
        let unfinished = Arc::clone(&self.unfinished);
        run(move || unfinished.discard()).await
    }
}
