//! Files that users name. The error for a missing one says why its path may not mean what they think.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{self, Path};

/// As [`fs::read`].
///
/// # Errors
/// That of the system, with the same kind.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path).map_err(|error| explain(path, error))
}

/// As [`File::open`].
///
/// # Errors
/// That of the system, with the same kind.
pub fn open_file(path: &Path) -> io::Result<File> {
    File::open(path).map_err(|error| explain(path, error))
}

fn explain(path: &Path, error: io::Error) -> io::Error {
    if error.kind() != ErrorKind::NotFound {
        return error;
    }
    let hint = if path.iter().any(|segment| segment == "~") {
        "`~` is not expanded, so write the full path".to_owned()
    } else if path.to_string_lossy().contains('*') {
        "`*` is not expanded here, so name each file".to_owned()
    } else if let Ok(absolute) = path::absolute(path)
        && path.is_relative()
    {
        format!("the full path is {}", absolute.display())
    } else {
        return error;
    };
    io::Error::new(error.kind(), format!("{error}; {hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_missing_file_explains_its_path() {
        let relative = format!("the full path is {}", path::absolute("a.yml").unwrap().display());
        for (path, end) in [
            ("~/a.yml", "`~` is not expanded, so write the full path"),
            ("/absent/~/a.yml", "`~` is not expanded, so write the full path"),
            ("rules/*.yml", "`*` is not expanded here, so name each file"),
            ("a.yml", relative.as_str()),
            ("/absent/a.yml~", "(os error 2)"),
        ] {
            let error = read_file(Path::new(path)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::NotFound);
            assert!(error.to_string().ends_with(end), "{error}");
        }
    }
}
