//! Whether a file still has the bytes that were written.

use std::sync::Arc;

use object_store::ObjectStoreExt as _;

use super::checksums::FileTail;
use super::error::FileError;
use super::source::{CheckedFile, FileBytes};

/// Bytes that are read at a time: whole blocks.
const READ_BYTES: u64 = 8 << 20;

/// Reads all of a file, by what the table's log says of its tail. Returns how many rows it has.
///
/// # Errors
/// When it cannot be read, or has other bytes than were written.
#[chassis::boxed]
pub async fn verify(bytes: FileBytes, tail: FileTail) -> Result<i64, FileError> {
    if let FileBytes::Object(store, path) = &bytes {
        let file: Arc<str> = path.as_ref().into();
        let unread = |source| FileError::Unread { file: Arc::clone(&file), source };
        let found = store.head(path).await.map_err(unread)?.size;
        if found != tail.file_bytes {
            let what = format!("it has {found} bytes, but {} were written", tail.file_bytes);
            return Err(FileError::Foreign { file, what });
        }
    }
    let file = CheckedFile::open(bytes, tail).await?;
    let mut start = 0;
    while start < tail.data_bytes() {
        let end = (start + READ_BYTES).min(tail.data_bytes());
        file.read(std::slice::from_ref(&(start..end))).await?;
        start = end;
    }
    Ok(file.metadata().file_metadata().num_rows())
}
