//! Reads the shared files and token files, also as editors on Windows save them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Enough for tens of thousands of profiles.
const FILE_BYTES_MAX: usize = 8 << 20;

/// Values by their keys, in lower case. A nested key is `outer.inner`.
pub(crate) type Section = BTreeMap<String, String>;

/// Sections by their titles: `default`, `profile a`, `services b`.
pub(crate) type Sections = BTreeMap<String, Section>;

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark.
pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    let failed = |error: io::Error| format!("cannot read {}: {error}", path.display());
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("{} is larger than {} MiB", path.display(), FILE_BYTES_MAX >> 20));
    }
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    Ok(match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    })
}

/// Parses the INI dialect of AWS. Lines that are neither a title nor a setting are skipped.
pub(crate) fn parse_sections(text: &str) -> Sections {
    let mut sections = Sections::new();
    let mut section = &mut Section::new();
    // The last key without a value, and its indentation: lines that are indented further belong to it.
    let mut outer: Option<(String, usize)> = None;
    for line in text.split(['\n', '\r']) {
        let indentation = line.len() - line.trim_start().len();
        let line = without_comment(line).trim();
        if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let title = match title.trim().split_once([' ', '\t']) {
                Some((kind, name)) => format!("{kind} {}", unquoted(name.trim())),
                None => title.trim().to_owned(),
            };
            section = sections.entry(title).or_default();
            outer = None;
        } else if let Some((key, value)) = line.split_once(['=', ':']) {
            let (mut key, value) = (key.trim().to_lowercase(), unquoted(value.trim()));
            match &outer {
                Some((name, depth)) if indentation > *depth => key = format!("{name}.{key}"),
                _ => outer = value.is_empty().then(|| (key.clone(), indentation)),
            }
            section.insert(key, value.to_owned());
        }
    }
    sections
}

/// A comment starts a line or follows whitespace, so a secret may contain `#` and `;`.
fn without_comment(line: &str) -> &str {
    let mut before_marks = line.match_indices(['#', ';']).map(|(at, _)| &line[..at]);
    before_marks.find(|before| before.is_empty() || before.ends_with([' ', '\t'])).unwrap_or(line)
}

fn unquoted(value: &str) -> &str {
    let inside =
        |quote| value.strip_prefix(quote)?.strip_suffix(quote).filter(|rest| !rest.contains(quote));
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}
