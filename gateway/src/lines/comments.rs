//! Recognizes a file that has become one comment: it starts with `#`, and its line feeds are missing.

use exposition::BYTE_ORDER_MARK;
use memchr::memmem;
use model::{Failure, FailureKind};

use crate::labels::shown;
use crate::rejections::Reason;
use crate::warnings::{Warning, WarningKind};

const TYPE: &[u8] = b"# TYPE ";

/// Fails if the only line of `body` is a comment that evidently contains samples, and warns if it may.
pub(crate) fn check(body: &[u8]) -> Result<Option<Warning>, Failure> {
    let line = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body).trim_ascii();
    if !line.starts_with(b"#") || line.contains(&b'\n') || line == b"# EOF" {
        return Ok(None);
    }
    let (is_evident, cause) = if line.contains(&b'\r') {
        let mut lines = line.split(|byte| *byte == b'\r');
        if lines.all(|it| matches!(it.trim_ascii(), [] | [b'#', ..])) {
            return Ok(None);
        }
        (true, "a carriage return alone does not end a line, so convert each CR to a line feed")
    } else if body.ends_with(b"\n") {
        return Ok(None);
    } else {
        // A `TYPE` line ends after the name and the type.
        let words = memmem::find_iter(line, TYPE).map(|at| {
            let rest = &line[at + TYPE.len()..];
            let rest = &rest[..memchr::memchr(b'#', rest).unwrap_or(rest.len())];
            rest.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).count()
        });
        (words.max() > Some(2), "curl -d removes the line feeds of a file, so use --data-binary")
    };
    let text =
        format!("the body is one comment, and no samples are stored; {cause}: {:?}", shown(line));
    if is_evident {
        return Err(Failure::new(FailureKind::Invalid, Reason::InvalidLine.id(), text));
    }
    Ok(Some(Warning { kind: WarningKind::PointsMerged, text }))
}
