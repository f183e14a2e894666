//! Who has changed what: a line of the log for each order, and for each change of rules, silences and settings.
//!
//! The server records what comes over HTTP ([`crate::routes`]); whatever else changes something calls [`record`]. The
//! lines have a target of their own, [`TARGET`], so that they can be kept apart, and have a level of their own:
//!
//! ```text
//! ts=… level=info target=varve::audit msg=audit who=alice from=10.0.0.7:51622 action="POST /-/reload" result=success
//! ```
//!
//! Parameters and bodies may contain passwords, so a line has only what its handler adds as an [`AuditDetail`].

use std::borrow::Cow;
use std::net::SocketAddr;

use axum::response::Response;
use tracing::info;

/// The log's target of all these lines.
pub const TARGET: &str = "varve::audit";

/// The most characters of each text that callers choose.
const SHOWN_CHARS_MAX: usize = 300;

/// What [`AuditRecord::result`] says of what was done.
pub const SUCCESS: &str = "success";

/// Something that somebody has done, or was not allowed to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditRecord {
    /// The name of a login, the address of a caller where nobody logs in, or what else was the cause, such as `SIGHUP`.
    pub who: String,
    /// The other end of the connection, if there is one.
    pub from: Option<SocketAddr>,
    /// Such as `POST /-/reload`.
    pub action: String,
    /// [`SUCCESS`], or the id of an error.
    pub result: String,
}

/// What a handler knows of an action beyond its path, such as which node is drained. Handlers put it into the
/// extensions of their responses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditDetail(String);

impl AuditRecord {
    /// Something that came by no HTTP request. `who` is like `SIGHUP`; `result` has the id of an error.
    #[must_use]
    pub fn internal(who: &str, action: impl Into<String>, result: Result<(), &str>) -> Self {
        let result = result.err().unwrap_or(SUCCESS);
        Self { who: who.to_owned(), from: None, action: action.into(), result: result.to_owned() }
    }
}

impl AuditDetail {
    /// Adds `detail` to what the audit log says of the request that `response` answers.
    #[must_use]
    pub fn of(detail: impl Into<String>, mut response: Response) -> Response {
        response.extensions_mut().insert(Self(detail.into()));
        response
    }

    /// As the log has it.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

/// Writes a record to the log.
pub fn record(record: &AuditRecord) {
    let from = record.from.map(|from| from.to_string()).unwrap_or_default();
    let (who, action) = (cut(&record.who), cut(&record.action));
    info!(target: TARGET, who = &*who, from, action = &*action, result = record.result, "audit");
}

fn cut(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        None => Cow::Borrowed(text),
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_are_cut() {
        assert_eq!(cut("POST /é"), "POST /é");
        let shown = cut(&"é".repeat(SHOWN_CHARS_MAX + 1)).into_owned();
        assert_eq!(shown, "é".repeat(SHOWN_CHARS_MAX) + "…");
        assert_eq!(cut(&"é".repeat(SHOWN_CHARS_MAX)), "é".repeat(SHOWN_CHARS_MAX));
    }
}
