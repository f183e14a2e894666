//! What the files of `--web.config.file` and `--web.logins.file` ask of callers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use axum::http::HeaderMap;

use super::accounts::Accounts;
use super::guards::Guards;
use super::issuers::Issuers;
use super::rate_limit::RateLimiter;
use super::watched_file::Reading;
use crate::hashed::PasswordHash;
use crate::server::logins::LoginFile;
use crate::server::tls::ServerTls;
use crate::server::web_config::{ResponseHeaders, TlsServerConfig, WebConfig, WebFileError};

/// What holds for connections and requests that begin from some moment on.
#[derive(Debug)]
pub(crate) struct AccessRules {
    /// `None` if connections are not encrypted.
    pub(crate) tls: Option<Arc<ServerTls>>,
    headers: Arc<ResponseHeaders>,
    pub(super) rate_limit: Option<Arc<RateLimiter>>,
    /// `None` if nobody has to log in.
    pub(super) accounts: Option<Accounts>,
}

/// What the file of `--web.config.file` asks for, with the certificates that it names.
#[derive(Debug, Default)]
pub(super) struct WebFile {
    pub(super) tls: Option<Arc<ServerTls>>,
    headers: Arc<ResponseHeaders>,
    rate_limit: Option<Arc<RateLimiter>>,
    pub(super) users: BTreeMap<String, PasswordHash>,
    guards: Guards,
    /// What is valid in it, and probably not meant.
    pub(super) warning: Option<&'static str>,
}

impl AccessRules {
    pub(super) fn new(
        web: Option<&WebFile>,
        logins: Option<&LoginFile>,
        issuers: &Issuers,
    ) -> Self {
        let nothing = WebFile::default();
        let WebFile { tls, headers, rate_limit, users, .. } = web.unwrap_or(&nothing);
        let has_to_log_in = logins.is_some() || !users.is_empty();
        Self {
            tls: tls.clone(),
            headers: Arc::clone(headers),
            rate_limit: rate_limit.clone(),
            accounts: has_to_log_in.then(|| Accounts::new(users, logins, issuers)),
        }
    }

    /// Adds to a response what each one has, unless its route has said something else.
    pub(crate) fn add_headers(&self, response: &mut HeaderMap) {
        for (name, value) in &self.headers.0 {
            response.entry(name).or_insert_with(|| value.clone());
        }
    }

    /// Why some logins are of no use.
    pub(super) fn warning(&self) -> Option<&'static str> {
        let has_certificates = self.accounts.as_ref().is_some_and(Accounts::has_certificates);
        let verifies_clients = self.tls.as_ref().is_some_and(|tls| tls.verifies_clients());
        (has_certificates && !verifies_clients).then_some(
            "certificate logins cannot authenticate: client_auth_type in --web.config.file must be \
             VerifyClientCertIfGiven or RequireAndVerifyClientCert",
        )
    }
}

impl WebFile {
    /// Whether it enables neither TLS nor passwords.
    pub(super) fn is_open(&self) -> bool {
        self.tls.is_none() && self.users.is_empty()
    }

    /// Reads a file, and the certificates and keys that it names.
    pub(super) fn read(path: &Path) -> Result<Reading<Self>, WebFileError> {
        let config = WebConfig::read(path)?;
        let tls = config.tls().map(ServerTls::new).transpose();
        let tls = tls.map_err(|reason| WebFileError::new(path, reason))?;
        let named = config.tls().into_iter().flat_map(|tls| tls.files()).flatten();
        let named = named.filter(|path| !path.is_empty()).map(Into::into).collect();
        let (guards, warning) =
            (Guards::of(&config), config.tls().and_then(TlsServerConfig::warning));
        let headers = config.http_server_config.and_then(|http| http.headers);
        let value = Self {
            tls: tls.map(Arc::new),
            headers: Arc::new(headers.unwrap_or_default()),
            rate_limit: config.rate_limit.and_then(RateLimiter::new).map(Arc::new),
            users: config.basic_auth_users.unwrap_or_default(),
            guards,
            warning,
        };
        Ok(Reading { value, named })
    }

    /// As [`Self::read`], for a server that runs with what the file said `before`: its clients could not follow if it
    /// began or ceased to encrypt, and a file that is half written must not open it.
    pub(super) fn read_again(path: &Path, before: &Self) -> Result<Reading<Self>, WebFileError> {
        let reading = Self::read(path)?;
        if reading.value.tls.is_some() != before.tls.is_some() {
            let change = if before.tls.is_some() { "removes" } else { "adds" };
            let reason =
                format!("it {change} the server's certificate; restart the node to apply this");
            return Err(WebFileError::new(path, reason));
        }
        let asks_for_nothing = || config::read_text(path).is_ok_and(|text| text.trim() == "{}");
        match reading.value.guards.check_kept(&before.guards) {
            Err(reason) if !asks_for_nothing() => Err(WebFileError::new(path, reason)),
            Ok(()) | Err(_) => Ok(reading),
        }
    }
}
