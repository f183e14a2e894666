//! Replaces small files, so that a crash or a power failure leaves either the old or the new contents.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// The usual permissions of a new file, which the umask restricts.
pub const DEFAULT_MODE: u32 = 0o666;

/// The permissions of a file with secrets.
pub const PRIVATE_MODE: u32 = 0o600;

/// Writes `contents` to `path` with the suffix `.new`, and renames that file. Both steps are synced to disk.
///
/// # Errors
/// When the directory is missing or not writable.
pub fn write(path: &Path, contents: &[u8], mode: u32) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let unfinished = path.with_added_extension("new");
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(mode).open(&unfinished)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(unfinished, &path)?;
    File::open(path.parent().unwrap_or(&path))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_file_is_replaced_also_after_an_interrupted_write() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.json");
        write(&path, b"first", PRIVATE_MODE).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);

        fs::write(directory.path().join("a.json.new"), "a longer, interrupted write").unwrap();
        write(&path, b"second", DEFAULT_MODE).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
