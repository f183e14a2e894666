//! What is made of files, such as a token or a certificate, and is made again when these change.
//!
//! Files are looked at once a second at most, by time and size, so a rotated token is there at the next scrape. What is
//! replaced without care is empty or half written for a moment: a change that looks like that counts only if it is
//! still there a second later.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::system_text;

/// Between two looks at the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// A value and the files that it is made of.
pub(super) struct FromFiles<T> {
    paths: Vec<PathBuf>,
    make: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    /// Nothing before it is first asked for.
    made: Mutex<Option<Made<T>>>,
}

struct Made<T> {
    value: Result<T, String>,
    looked: Instant,
    stamps: Vec<Stamp>,
    /// The files have changed into something that is not whole; `value` is from before.
    is_doubtful: bool,
}

/// Tells one version of a file from another: its size and time; `None` when it is not there.
type Stamp = Option<(u64, SystemTime)>;

/// A text that a section gives, or names the file of.
#[derive(Debug, Clone)]
pub(super) enum Source {
    Inline(String),
    File(PathBuf),
}

impl<T: Clone> FromFiles<T> {
    pub(super) fn new<'a>(
        sources: impl IntoIterator<Item = &'a Source>,
        make: impl Fn() -> Result<T, String> + Send + Sync + 'static,
    ) -> Self {
        let paths = sources.into_iter().filter_map(Source::path).map(Path::to_owned).collect();
        Self { paths, make: Box::new(make), made: Mutex::new(None) }
    }

    /// The value as of the files' last look.
    pub(super) fn get(&self) -> Result<T, String> {
        let mut made = self.made.lock();
        let made = made.get_or_insert_with(|| {
            let (looked, stamps) = (Instant::now(), self.stamps());
            Made { value: (self.make)(), looked, stamps, is_doubtful: false }
        });
        let is_fixed = self.paths.is_empty() && made.value.is_ok();
        if !is_fixed && made.looked.elapsed() >= LOOK_INTERVAL {
            self.look(made);
        }
        made.value.clone()
    }

    fn look(&self, made: &mut Made<T>) {
        made.looked = Instant::now();
        let stamps = self.stamps();
        if stamps == made.stamps && made.value.is_ok() && !made.is_doubtful {
            return;
        }
        let value = (self.make)();
        let is_whole = value.is_ok() && !stamps.iter().flatten().any(|(bytes, _)| *bytes == 0);
        made.is_doubtful = !is_whole && !made.is_doubtful && made.value.is_ok();
        made.stamps = stamps;
        if !made.is_doubtful {
            made.value = value;
        }
    }

    fn stamps(&self) -> Vec<Stamp> {
        let stamp = |path: &PathBuf| {
            let metadata = fs::metadata(path).ok()?;
            Some((metadata.len(), metadata.modified().ok()?))
        };
        self.paths.iter().map(stamp).collect()
    }
}

impl Source {
    /// What the settings `NAME`, `NAME_file` and `NAME_ref` say.
    pub(super) fn choose(
        name: &str,
        inline: Option<&impl AsRef<str>>,
        file: Option<&String>,
        reference: Option<&String>,
    ) -> Result<Option<Self>, String> {
        let inline = inline.map(AsRef::as_ref).filter(|text| !text.is_empty());
        let file = file.filter(|path| !path.is_empty());
        if inline.is_none() && file.is_none() && reference.is_some_and(|name| !name.is_empty()) {
            return Err(format!(
                "{name}_ref needs a secret manager, which Varve does not have; use {name}_file"
            ));
        }
        let inline = inline.map(|text| Self::Inline(text.to_owned()));
        Ok(inline.or_else(|| file.map(|path| Self::File(path.into()))))
    }

    /// The text, without the blanks around that of a file.
    pub(super) fn read(&self) -> Result<String, String> {
        match self {
            Self::Inline(text) => Ok(text.clone()),
            Self::File(path) => {
                let text = config::read_file(path).map_err(|error| {
                    let path = path.display();
                    format!("unable to read file {path}: open {path}: {}", system_text(&error))
                })?;
                Ok(config::decode_text_lossy(&text).trim().to_owned())
            }
        }
    }

    /// How a message names it.
    pub(super) fn described(&self) -> String {
        self.path().map_or_else(|| "inline".to_owned(), |path| format!("file {}", path.display()))
    }

    fn path(&self) -> Option<&Path> {
        match self {
            Self::Inline(_) => None,
            Self::File(path) => Some(path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_is_there_after_a_second_and_a_half_written_one_is_waited_for() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        let source = Source::File(path.clone());
        let token = FromFiles::new([&source], {
            let source = source.clone();
            move || source.read()
        });
        let missing =
            format!("unable to read file {0}: open {0}: no such file or directory", path.display());
        assert_eq!(token.get(), Err(missing.clone()));
        for (written, expected) in [
            (Some("a\n"), Ok("a")),
            (Some(""), Ok("a")),
            (Some("bc"), Ok("bc")),
            (Some(""), Ok("bc")),
            (Some(""), Ok("")),
            (Some("d"), Ok("d")),
            (None, Ok("d")),
            (None, Err(missing.as_str())),
            (Some("e"), Ok("e")),
        ] {
            let before = token.get();
            match written {
                Some(text) => fs::write(&path, text).unwrap(),
                None => drop(fs::remove_file(&path)),
            }
            assert_eq!(token.get(), before, "looked at twice within a second");
            tokio::time::advance(LOOK_INTERVAL).await;
            assert_eq!(token.get().as_deref().map_err(String::as_str), expected, "{written:?}");
        }
    }

    #[test]
    fn a_secret_manager_is_missed_by_name() {
        let none: Option<&String> = None;
        let name = "a".to_owned();
        let error = Source::choose("password", none, None, Some(&name)).unwrap_err();
        assert_eq!(
            error,
            "password_ref needs a secret manager, which Varve does not have; use password_file"
        );
    }
}
