//! What keeps an archive from being used, with what to do about it.
//!
//! Stores explain a refusal with a code, such as `NoSuchBucket`. Its meaning for an operator stands in one table here;
//! whatever is not in it may pass by itself, and is tried again.

use std::error::Error as _;
use std::iter::successors;
use std::path::PathBuf;

use aws::ChainError;
use model::{Failure, FailureKind};
use uuid::Uuid;

/// The most of a store's own words that a message repeats.
const SAID_CHARS_MAX: usize = 600;

/// What Amazon answers for a bucket of another region, with a redirect that leads nowhere.
const WRONG_REGION: &str = "PermanentRedirect";
/// How `object_store` tells of that redirect, without its code.
const BARE_REDIRECT: &str = "redirect without LOCATION";

/// Codes of S3, Azure and Google Cloud Storage that stay until somebody acts, and what that somebody has to do.
const REFUSALS: &[(&[&str], &str)] = &[
    (
        &["NoSuchBucket", "ContainerNotFound"],
        "there is no such bucket: create it, or correct --archive.url",
    ),
    (
        &[
            "AccessDenied",
            "AllAccessDisabled",
            "AuthorizationFailure",
            "AuthorizationPermissionMismatch",
            "InsufficientAccountPermissions",
        ],
        "allow its credentials to list, read, create and delete objects",
    ),
    (
        &[
            "InvalidAccessKeyId",
            "SignatureDoesNotMatch",
            "InvalidToken",
            "AuthenticationFailed",
            "InvalidAuthenticationInfo",
            "AuthenticationRequired",
            "InvalidAuthentication",
            "InvalidSecurity",
        ],
        "its credentials are wrong: correct them at their source, see --archive.credentials-file",
    ),
    (&["ExpiredToken", "TokenRefreshRequired"], "its credentials have expired: renew them"),
    (
        &["RequestTimeTooSkewed"],
        "this machine's clock is wrong: set it, and keep it synchronized with NTP",
    ),
    (
        &[WRONG_REGION, "AuthorizationHeaderMalformed", "IllegalLocationConstraintException"],
        "the bucket is probably in another region: set it, as in --archive.url=s3://bucket?region=eu-west-1",
    ),
    (FROZEN_CODES, THAW_REMEDY),
    (&["QuotaExceeded", "AccountIsDisabled"], "contact the store's administrator"),
    (
        &["AccountProblem", "UserProjectAccountProblem", "UserProjectMissing"],
        "check the billing account of the bucket's project, and turn off Requester Pays",
    ),
    (
        &["SecurityPolicyViolated"],
        "allow this machine in the bucket's VPC Service Controls perimeter",
    ),
    (
        &["RetentionPolicyNotMet", "ObjectUnderActiveHold"],
        "a retention policy or a hold prevents overwrites and deletes: use a bucket without one",
    ),
    (&["MissingContentMD5"], CHECKSUM_REMEDY),
    (
        &["KMS.DisabledException", "KMS.NotFoundException", "KMS.KMSInvalidStateException"],
        "its KMS key is disabled or does not exist: check the key, and sse-kms-key-id in --archive.url",
    ),
    (&["InvalidIdentityToken", "IDPRejectedClaim"], ROLE_REMEDY),
    (
        &["BlobImmutableDueToPolicy", "BlobImmutableDueToLegalHold"],
        "an immutability policy prevents deletes: use a container without one",
    ),
    (
        &["InvalidRequest", "InvalidArgument", "NotImplemented"],
        "it does not accept this request: check the bucket's settings, and the parameters of --archive.url",
    ),
];

/// Parts of a store's message that identify the cause of a refusal better than its code, and the remedy.
const CAUSES: &[(&str, &str)] = &[
    ("Content-MD5", CHECKSUM_REMEDY),
    ("kms:", "allow its credentials kms:GenerateDataKey and kms:Decrypt on the bucket's KMS key"),
    (
        "explicit deny",
        "a policy denies the request: allow its credentials to list, read, create and delete objects, and add sse to \
         --archive.url if the policy requires encryption headers",
    ),
];

/// The codes of S3 and Azure for an object in a storage class that cannot be read immediately.
const FROZEN_CODES: &[&str] = &["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"];
pub(crate) const THAW_REMEDY: &str = "objects are in a cold storage class such as Glacier, and must be thawed: restore or \
    rehydrate them in the store, and remove the lifecycle rule that moves them there";
const CHECKSUM_REMEDY: &str =
    "uploads need a checksum, as with Object Lock: add checksum=true to --archive.url";
const ROLE_REMEDY: &str = "the role cannot be assumed: check AWS_ROLE_ARN or the profile, the role's trust policy, and the service account";

/// Why an archive's store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The URL names no store. The text does not repeat it, since people put passwords into URLs.
    #[error("--archive.url cannot be used: {reason}")]
    Url {
        /// What is wrong, and what would be right.
        reason: String,
    },
    /// An environment variable has a value that cannot be used. The text does not repeat the value.
    #[error("cannot open the archive: {reason}")]
    Variable {
        /// Which variable, and what is wrong with it.
        reason: String,
    },
    /// There is nothing to sign requests with.
    #[error(
        "no credentials for the archive {archive}: {reason}. They come from the environment, from a file \
         (--archive.credentials-file), or from the cloud that this machine runs in (--archive.instance-credentials)"
    )]
    Credentials {
        /// The store.
        archive: String,
        /// What is missing.
        reason: String,
    },
    /// The certificates that a bucket's server is checked against cannot be read.
    #[error(
        "cannot read the certificates in {}: {reason}; correct --archive.ca-file, then restart the process",
        path.display()
    )]
    Authorities {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The folder cannot be written to.
    #[error("cannot use the directory {} as archive: {source}; {}", path.display(), folder_remedy(source))]
    Folder {
        /// The folder.
        path: PathBuf,
        /// The system's words.
        source: std::io::Error,
    },
    /// The store answers, and will go on saying no until somebody acts.
    #[error("the archive {archive} responded with {code}: {remedy}{}", quoted(message.as_deref()))]
    Refused {
        /// The store.
        archive: String,
        /// The store's own word.
        code: String,
        /// What to do.
        remedy: &'static str,
        /// The store's own explanation, if it gave one.
        message: Option<String>,
    },
    /// STS does not issue credentials for the role, so no request was sent to the store.
    #[error("no credentials for the archive {archive}: {message} ({code}); {remedy}")]
    RoleRejected {
        /// The store.
        archive: String,
        /// The error code of STS.
        code: String,
        /// What to do.
        remedy: &'static str,
        /// The role, and the explanation of STS.
        message: String,
    },
    /// The store does not answer, or not with sense.
    #[error("the archive {archive} is temporarily unavailable and will be retried: {said}")]
    Away {
        /// The store.
        archive: String,
        /// What the last try met.
        said: String,
    },
    /// Another cluster, or another node, keeps its samples there.
    #[error(
        "the archive {archive} belongs to {found}, but this is {expected}; give --archive.url a bucket, prefix or \
         folder of its own, or, if that cluster is lost, run `varve archive restore` with an empty data directory"
    )]
    OtherOwner {
        /// The store.
        archive: String,
        /// Whose it is.
        found: Uuid,
        /// Who asked.
        expected: Uuid,
    },
    /// Not every node of the cluster has been there.
    #[error(
        "the archive {archive} was not found by node {}. Each node needs credentials for it; a directory must be shared \
         by all nodes, for example over NFS, not local to each",
        listed(missing)
    )]
    NotShared {
        /// The store.
        archive: String,
        /// The nodes that have not.
        missing: Vec<u64>,
    },
    /// Samples were there, and nothing is.
    #[error(
        "the archive {archive} is empty, but previously held samples of this cluster. Mount its directory, or copy a \
         backup there with `varve archive refill`; without a backup, run `varve archive accept-loss`"
    )]
    Gone {
        /// The store.
        archive: String,
    },
    /// A newer version of Varve has written it.
    #[error(
        "the archive {archive} has format {found}, but this version supports {known}; upgrade Varve"
    )]
    Newer {
        /// The store.
        archive: String,
        /// Its format.
        found: u32,
        /// The newest that is known here.
        known: u32,
    },
    /// The object that says whose it is cannot be read.
    #[error(
        "the archive {archive} has an unknown owner: its varve.json is damaged ({reason}); restore it from a backup, \
         or set --archive.url to a new location"
    )]
    OwnerDamaged {
        /// The store.
        archive: String,
        /// What is wrong.
        reason: String,
    },
    /// Several writers can win where only one may.
    #[error(
        "the archive {archive} is not safe: {flaw}. Two compactors could overwrite each other's commits, so nothing is \
         archived; use a store that honours `If-None-Match: *`"
    )]
    NotAtomic {
        /// The store.
        archive: String,
        /// What it did.
        flaw: String,
    },
}

impl Error {
    /// What `error` of the store `archive` means for whoever runs it.
    #[must_use]
    pub fn of(archive: &str, error: &object_store::Error) -> Self {
        let archive = archive.to_owned();
        let mut sources = successors(error.source(), |&source| source.source());
        if let Some(ChainError::Rejected { role, code, message }) =
            sources.find_map(|source| source.downcast_ref::<ChainError>())
            && let Some(remedy) = remedy(code, message)
        {
            let remedy = if code == "AccessDenied" { ROLE_REMEDY } else { remedy };
            let message =
                shorten(&format!("STS rejected the request for the role {role}: {message}"));
            return Self::RoleRejected { archive, code: code.clone(), remedy, message };
        }
        let said = error.to_string();
        let message = message(&said);
        let refusal = code(&said)
            .and_then(|code| Some((code, remedy(code, message.as_deref().unwrap_or_default())?)));
        match refusal {
            Some((code, remedy)) => {
                Self::Refused { archive, code: code.to_owned(), remedy, message }
            }
            None => Self::Away { archive, said: condense(&said) },
        }
    }

    /// Whether it may pass without anybody doing anything.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::Away { .. } | Self::NotShared { .. } | Self::Gone { .. })
    }

    /// Whether the store cannot be this node's archive, however often it is asked.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        matches!(
            self,
            Self::OtherOwner { .. }
                | Self::Newer { .. }
                | Self::OwnerDamaged { .. }
                | Self::NotAtomic { .. }
        )
    }

    /// The immutable id, and what a caller can do. Nothing here is wrong with a request, so none is refused for good.
    const fn class(&self) -> (FailureKind, &'static str) {
        let id = match self {
            Self::Url { .. } | Self::Variable { .. } => "err-varve-archive-url",
            Self::Credentials { .. } => "err-varve-archive-credentials",
            Self::Authorities { .. } => "err-varve-archive-authorities",
            Self::Folder { .. } => "err-varve-archive-folder",
            Self::Refused { .. } | Self::RoleRejected { .. } => "err-varve-archive-refused",
            Self::Away { .. } => "err-varve-archive-away",
            Self::OtherOwner { .. } => "err-varve-archive-other-owner",
            Self::NotShared { .. } => "err-varve-archive-not-shared",
            Self::Gone { .. } => "err-varve-archive-gone",
            Self::Newer { .. } => "err-varve-archive-newer",
            Self::OwnerDamaged { .. } => {
                return (FailureKind::Corrupt, "err-varve-archive-owner-damaged");
            }
            Self::NotAtomic { .. } => "err-varve-archive-not-atomic",
        };
        (FailureKind::Unavailable, id)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (kind, id) = error.class();
        Self::new(kind, id, error.to_string())
    }
}

/// What tables and files say of an error of their store: one line, with what to do if it does not pass.
pub(crate) fn summary(error: &object_store::Error) -> String {
    let (code, remedy, message) = match Error::of("", error) {
        Error::Refused { code, remedy, message, .. } => (code, remedy, message),
        Error::RoleRejected { code, remedy, message, .. } => (code, remedy, Some(message)),
        _ => return condense(&error.to_string()),
    };
    format!("{code}: {remedy}{}", quoted(message.as_deref()))
}

/// Its immutable id, and what a caller can do.
pub(crate) fn class(error: &object_store::Error) -> (FailureKind, &'static str) {
    let meaning = Error::of("", error);
    // A bucket that is not there answers 404, too, but with a code.
    if meaning.is_retryable() && matches!(error, object_store::Error::NotFound { .. }) {
        return (FailureKind::Corrupt, "err-varve-archive-file-missing");
    }
    meaning.class()
}

/// What to do about a refusal that lasts until an operator acts. `None` for other codes.
fn remedy(code: &str, message: &str) -> Option<&'static str> {
    let (_, remedy) = REFUSALS.iter().find(|(codes, _)| codes.contains(&code))?;
    let cause = CAUSES.iter().find(|(part, _)| message.contains(part));
    Some(cause.map_or(*remedy, |(_, remedy)| *remedy))
}

/// The first line of `<Message>` in an answer, and of `<Details>`, where Google has the cause. Azure adds a request ID and
/// a time in further lines.
fn message(said: &str) -> Option<String> {
    const ENTITIES: [(&str, &str); 7] = [
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ];
    let first_line =
        |start: &str, end: &str| said.split_once(start)?.1.split_once(end)?.0.trim().lines().next();
    let details = first_line("<Details>", "</Details>").unwrap_or_default();
    let line = format!("{} {details}", first_line("<Message>", "</Message>")?);
    Some(shorten(&ENTITIES.iter().fold(line, |line, (from, to)| line.replace(from, to))))
}

/// Permissions do not help in a sandbox that mounts everything read-only.
fn folder_remedy(error: &std::io::Error) -> &'static str {
    if error.kind() == std::io::ErrorKind::ReadOnlyFilesystem {
        "mount it writable; under systemd, add it to ReadWritePaths= with `systemctl edit varve`"
    } else {
        "create it, and let this user write to it"
    }
}

/// A store's message as the end of a sentence.
fn quoted(message: Option<&str>) -> String {
    message.map(|message| format!(" (store response: {message})")).unwrap_or_default()
}

/// One line that has the store's code and message, however long the description of the request is.
pub(super) fn condense(said: &str) -> String {
    // `object_store` repeats its prefix when it fails to resume a download.
    let repeated = said.split_once(": ").filter(|(prefix, rest)| rest.starts_with(*prefix));
    let said = repeated.map_or(said, |(_, rest)| rest);
    let line = match code(said).zip(message(said)) {
        Some((code, message)) => {
            let request = said.split_once('<').map_or(said, |(request, _)| request);
            format!("{} {code}: {message}", shorten(request))
        }
        None => shorten(said),
    };
    match endpoint_hint(said) {
        Some(hint) => format!("{line}; {hint}"),
        None => line,
    }
}

/// What to check if the text of an error suggests a wrong endpoint.
fn endpoint_hint(text: &str) -> Option<&'static str> {
    // With the bucket in the endpoint's path, a store treats a list request as a request for an object.
    let is_list_not_found = text.contains("list request") && text.contains("404 Not Found");
    if text.contains("Header missing from response") {
        Some("check that the endpoint is the store's S3 port")
    } else if text.contains("connection refused") {
        Some("check the endpoint's port, and that the store is running")
    } else if is_list_not_found || text.contains("invalid list response") {
        Some("check that the endpoint is the store's API, without the bucket in its path")
    } else {
        None
    }
}

/// The code in an answer of a store, which is XML: `<Error><Code>NoSuchBucket</Code>…`.
pub(super) fn code(said: &str) -> Option<&str> {
    let Some((_, behind)) = said.split_once("<Code>") else {
        return said.contains(BARE_REDIRECT).then_some(WRONG_REGION);
    };
    Some(behind.split_once("</Code>")?.0)
}

/// Whether the store responded with one of `codes`. `object_store` exposes a response only in the text of its error.
pub(super) fn has_code(error: &object_store::Error, codes: &[&str]) -> bool {
    code(&error.to_string()).is_some_and(|code| codes.contains(&code))
}

/// Whether the object has to be thawed before it can be read.
pub(crate) fn is_frozen(error: &object_store::Error) -> bool {
    has_code(error, FROZEN_CODES)
}

/// Whether the object ends before the requested range. The stores within `object_store` report that only as text.
pub(super) fn is_beyond_end(error: &object_store::Error) -> bool {
    has_code(error, &["InvalidRange"]) || error.to_string().contains("Wanted range starting at")
}

/// `2, 3 and 5`.
fn listed(nodes: &[u64]) -> String {
    let mut nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let last = nodes.pop().unwrap_or_default();
    if nodes.is_empty() { last } else { format!("{} and {last}", nodes.join(", ")) }
}

/// One line of bearable length.
fn shorten(said: &str) -> String {
    let line = said.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(SAID_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests;
