//! From failure to gRPC status and back: a failure reads the same on both sides of a call.

use std::collections::BTreeSet;
use std::error::Error as _;
use std::iter::successors;

use model::failure::FailureCause;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use tonic::{Code, Status};

/// Beside an answer: a failure's immutable id. The same name as over HTTP.
pub const ERROR_ID: &str = "x-varve-error";

/// The longest text: statuses travel in headers, whose size is bounded.
const TEXT_BYTES_MAX: usize = 4 << 10;

/// Ids that other nodes have sent. Each is kept for as long as the process lives, since ids never change;
/// there are some dozens.
static IDS: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());

/// More ids than there will ever be.
const IDS_MAX: usize = 512;

/// A failure as the answer to a call; its id travels beside the text.
#[must_use]
pub fn status(failure: &Failure) -> Status {
    with_id(code(failure.kind), failure)
}

/// The status for a caller whose certificate lacks a role. It is decoded as unavailable, so that senders keep their samples
/// until the certificate is replaced.
#[must_use]
pub fn denied(text: String) -> Status {
    let id = FailureCause::RoleNotAllowed.id();
    with_id(Code::PermissionDenied, &Failure::new(FailureKind::Unavailable, id, text))
}

/// The code of a kind. No two kinds have the same.
const fn code(kind: FailureKind) -> Code {
    match kind {
        FailureKind::Invalid => Code::InvalidArgument,
        FailureKind::NotFound => Code::NotFound,
        FailureKind::TooMany => Code::Aborted,
        FailureKind::TooLarge => Code::ResourceExhausted,
        FailureKind::Unsupported => Code::Unimplemented,
        FailureKind::Execution => Code::FailedPrecondition,
        FailureKind::Unavailable => Code::Unavailable,
        FailureKind::Timeout => Code::DeadlineExceeded,
        FailureKind::Canceled => Code::Cancelled,
        FailureKind::Corrupt => Code::DataLoss,
        FailureKind::Internal => Code::Internal,
        FailureKind::Forbidden => Code::PermissionDenied,
        // gRPC has no closer code that is unused. Clients do not retry it, and older nodes decode it as internal.
        FailureKind::Disabled => Code::Unknown,
    }
}

fn with_id(code: Code, failure: &Failure) -> Status {
    let text = &failure.message[..failure.message.floor_char_boundary(TEXT_BYTES_MAX)];
    let mut status = Status::new(code, text);
    if let Ok(id) = failure.id.parse() {
        status.metadata_mut().insert(ERROR_ID, id);
    }
    status
}

/// Undoes [`status`] and [`denied`]; `None` for what the connection says, and not the node at its other end.
#[must_use]
pub fn failure(status: &Status) -> Option<Failure> {
    let id = status.metadata().get(ERROR_ID)?.to_str().ok()?;
    let kind = match status.code() {
        Code::PermissionDenied if id == FailureCause::RoleNotAllowed.id() => {
            FailureKind::Unavailable
        }
        received => FailureKind::ALL
            .into_iter()
            .find(|kind| code(*kind) == received)
            .unwrap_or(FailureKind::Internal),
    };
    Some(Failure::new(kind, keep(id), status.message().to_owned()))
}

/// A status for logs and messages, with its root cause. Its `Display` prints the cause as debug output.
#[must_use]
pub fn describe(status: &Status) -> String {
    let text = match status.message() {
        "" => status.code().description(),
        text => text,
    };
    let cause =
        successors(status.source(), |&cause| cause.source()).last().map(ToString::to_string);
    cause
        .filter(|cause| cause != text)
        .map_or_else(|| text.to_owned(), |cause| format!("{text}: {cause}"))
}

fn keep(id: &str) -> &'static str {
    let mut ids = IDS.lock();
    if let Some(known) = ids.get(id) {
        return known;
    }
    let is_id = id.len() <= 64 && id.bytes().all(|b| b.is_ascii_lowercase() || b == b'-');
    if !is_id || ids.len() >= IDS_MAX {
        return "err-varve-internal";
    }
    let id: &'static str = String::leak(id.to_owned());
    ids.insert(id);
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_come_back_as_they_went() {
        for kind in FailureKind::ALL {
            let sent = Failure::new(kind, "err-varve-test", "100 % of é\nis there");
            let back = failure(&status(&sent)).unwrap();
            assert_eq!(back, sent);
            assert!(std::ptr::eq(back.id, failure(&status(&sent)).unwrap().id), "kept once");
        }
        let back = failure(&denied("not you".to_owned())).unwrap();
        assert_eq!(
            back,
            Failure::new(FailureKind::Unavailable, "err-varve-role-not-allowed", "not you")
        );
        assert_eq!(failure(&Status::unavailable("tcp connect error")), None);
    }

    #[test]
    fn a_description_has_the_cause_in_words() {
        let mut status = Status::unavailable("tcp connect error");
        assert_eq!(describe(&status), "tcp connect error");
        status.set_source(std::sync::Arc::new(std::io::Error::other("connection refused")));
        assert_eq!(describe(&status), "tcp connect error: connection refused");
    }

    #[test]
    fn long_texts_are_cut_and_strange_ids_not_kept() {
        let long = Failure::new(FailureKind::Internal, "err-varve-test", "é".repeat(5_000));
        assert_eq!(failure(&status(&long)).unwrap().message, "é".repeat(2_048));
        let mut strange = status(&long);
        strange.metadata_mut().insert(ERROR_ID, "Oh, no!".parse().unwrap());
        assert_eq!(failure(&strange).unwrap().id, "err-varve-internal");
    }
}
