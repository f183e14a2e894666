//! File patterns with the syntax and order of Go's `filepath.Glob`, for every setting that takes one.
//!
//! The `glob` crate has another syntax: `[!a]` negates, `**` recurses, and `\` does not escape. Unlike Go, a search here
//! reports what it could not list, because a file that is not found there may still exist.
//!
//! A segment that matches nothing is also tried as a literal name, so that a configuration can be in a directory such as
//! `[prod]`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, ErrorKind};
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::Chars;

/// The result of searching for patterns. The empty path is the working directory.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct GlobMatches {
    /// The matching files, sorted by segment. A pattern without `*` must match: otherwise it is here itself, so that
    /// reading it reports a missing file.
    pub files: Vec<PathBuf>,
    /// The directories that were searched for files, including missing ones.
    pub directories: BTreeSet<PathBuf>,
    /// The directories that were searched for subdirectories, including missing ones.
    pub ancestors: BTreeSet<PathBuf>,
    /// Those of both kinds that may exist but cannot be listed, with an error message.
    pub unreadable: BTreeMap<PathBuf, String>,
    /// An error message for each pattern with invalid syntax.
    pub malformed: Vec<String>,
}

/// A part of a pattern.
#[derive(Debug, PartialEq, Eq)]
enum Term {
    Star,
    /// One character. A literal is a class with one member, and `?` is the negation of an empty class.
    Class {
        ranges: Vec<RangeInclusive<char>>,
        is_negated: bool,
    },
}

/// Searches for the files that match a pattern. This blocks.
#[must_use]
pub fn glob(pattern: &Path) -> GlobMatches {
    GlobMatches::new([pattern])
}

/// The files that match a pattern. If it is malformed, or has no `*` and no match, it is returned itself, so that reading
/// it reports a missing file.
#[must_use]
pub fn matching(path: &Path) -> Vec<PathBuf> {
    let found = glob(path);
    if found.malformed.is_empty() { found.files } else { vec![path.to_owned()] }
}

/// Whether a file name matches one segment of a pattern. A malformed one matches nothing.
#[must_use]
pub fn glob_matches(pattern: &str, name: &str) -> bool {
    parse(pattern).is_some_and(|terms| is_match(&terms, name))
}

impl GlobMatches {
    /// Searches for several patterns, in order. This blocks.
    pub fn new(patterns: impl IntoIterator<Item = impl AsRef<Path>>) -> Self {
        let mut found = Self::default();
        patterns.into_iter().for_each(|pattern| found.add(pattern.as_ref()));
        found
    }

    fn add(&mut self, pattern: &Path) {
        match self.search(pattern) {
            None => self.malformed.push(format!(
                "syntax error in pattern {}: a character class must be closed and not empty, and a literal \
                 [, ], - or \\ needs a backslash before it",
                pattern.display()
            )),
            Some(files) if files.is_empty() && !pattern.to_string_lossy().contains('*') => {
                self.files.push(pattern.to_owned());
            }
            Some(files) => self.files.extend(files),
        }
    }

    /// `None` if the pattern is malformed.
    fn search(&mut self, pattern: &Path) -> Option<Vec<PathBuf>> {
        // The literal prefix keeps its spelling, because rule groups are stored under the paths of their files.
        let root = pattern.ancestors().find(|path| is_literal(path.as_os_str()))?;
        let mut paths = vec![root.to_owned()];
        let mut segments = pattern.strip_prefix(root).ok()?.iter();
        let Some(name) = segments.next_back() else {
            self.directories.extend(root.parent().map(Path::to_owned));
            return Some(paths);
        };
        for segment in segments {
            if !is_literal(segment) {
                self.ancestors.extend(paths.iter().cloned());
            }
            paths = self.expand(&paths, segment)?;
            paths.retain(|path| !path.is_file());
        }
        self.directories.extend(paths.iter().cloned());
        paths = self.expand(&paths, name)?;
        // An inaccessible file stays, so that reading it reports the error.
        paths.retain(|path| path.metadata().map_or_else(|it| !is_absent(&it), |it| it.is_file()));
        Some(paths)
    }

    /// The entries of `directories` that match a segment. `None` if it is malformed.
    fn expand(&mut self, directories: &[PathBuf], segment: &OsStr) -> Option<Vec<PathBuf>> {
        let literal = directories.iter().map(|directory| directory.join(segment));
        if is_literal(segment) {
            return Some(literal.collect());
        }
        let literal: Vec<_> = literal.filter(|path| path.exists()).collect();
        let Some(terms) = parse(&segment.to_string_lossy()) else {
            return (!literal.is_empty()).then_some(literal);
        };
        let mut paths = Vec::new();
        for directory in directories {
            let mut names = self.list(directory);
            names.retain(|name| is_match(&terms, &name.to_string_lossy()));
            names.sort_unstable();
            paths.extend(names.iter().map(|name| directory.join(name)));
        }
        Some(if paths.is_empty() { literal } else { paths })
    }

    fn list(&mut self, directory: &Path) -> Vec<OsString> {
        let path = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
        let names = fs::read_dir(path)
            .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
        names.unwrap_or_else(|error| {
            if !is_absent(&error) {
                let message = format!("cannot list {}: {error}", path.display());
                self.unreadable.insert(directory.to_owned(), message);
            }
            Vec::new()
        })
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn is_literal(text: &OsStr) -> bool {
    !text.to_string_lossy().contains(['*', '?', '[', '\\'])
}

/// `None` if the segment is malformed.
fn parse(segment: &str) -> Option<Vec<Term>> {
    let literal = |c| Term::Class { ranges: vec![RangeInclusive::new(c, c)], is_negated: false };
    let (mut rest, mut terms) = (segment.chars().peekable(), Vec::new());
    while let Some(character) = rest.next() {
        terms.push(match character {
            '*' => Term::Star,
            '?' => Term::Class { ranges: Vec::new(), is_negated: true },
            '[' => parse_class(&mut rest)?,
            '\\' => literal(rest.next()?),
            other => literal(other),
        });
    }
    Some(terms)
}

fn parse_class(rest: &mut Peekable<Chars<'_>>) -> Option<Term> {
    let member = |rest: &mut Peekable<Chars<'_>>| match rest.next()? {
        '-' | ']' => None,
        '\\' => rest.next(),
        other => Some(other),
    };
    let (is_negated, mut ranges) = (rest.next_if_eq(&'^').is_some(), Vec::new());
    while ranges.is_empty() || rest.next_if_eq(&']').is_none() {
        let first = member(rest)?;
        ranges.push(first..=if rest.next_if_eq(&'-').is_some() { member(rest)? } else { first });
    }
    Some(Term::Class { ranges, is_negated })
}

/// Backtracks only to the latest star, so the time is at most the product of both lengths.
fn is_match(mut terms: &[Term], name: &str) -> bool {
    let (mut name, mut latest_star) = (name.chars(), None);
    loop {
        let before = name.clone();
        match (terms, name.next()) {
            ([Term::Star, rest @ ..], _) => {
                latest_star = Some((rest, before.clone()));
                (terms, name) = (rest, before);
            }
            (_, None) => return terms.is_empty(),
            ([Term::Class { ranges, is_negated }, rest @ ..], Some(character))
                if ranges.iter().any(|range| range.contains(&character)) != *is_negated =>
            {
                terms = rest;
            }
            _ => {
                let Some((rest, start)) = &mut latest_star else { return false };
                start.next();
                (terms, name) = (*rest, start.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests;
