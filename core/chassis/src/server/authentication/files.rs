//! The files of `--web.config.file` and `--web.logins.file`, which are read again when they change.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use tracing::{error, info, warn};

use super::Authenticator;
use super::issuers::Issuers;
use super::login_guards::GuardedLogins;
use super::login_history::HistoryFile;
use super::rules::{AccessRules, WebFile};
use super::watched_file::WatchedFile;
use crate::blocking;
use crate::certificates::CertificateSource;
use crate::context::Context;
use crate::hashed::PasswordHash;
use crate::problems::ProblemKind;
use crate::server::logins::LoginFile;
use crate::server::web_config::WebFileError;

/// Between two looks at the files.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The files, of which each may be missing.
#[derive(Debug)]
pub(crate) struct AccessFiles {
    web: Option<WatchedFile<WebFile>>,
    logins: Option<WatchedFile<GuardedLogins>>,
    history: Option<HistoryFile>,
    issuers: Issuers,
}

impl AccessFiles {
    /// Reads the files; `None` if there are none to be read. `folder` keeps which logins are restricted.
    ///
    /// # Errors
    /// When one of them cannot be read, or the logins have lost a restriction.
    pub(crate) fn open(
        web: Option<&Path>,
        logins: Option<&Path>,
        folder: Option<&Path>,
        issuers: Issuers,
    ) -> Result<Option<Self>, WebFileError> {
        let is_given = |path: &&Path| !path.as_os_str().is_empty();
        let (web, logins) = (web.filter(is_given), logins.filter(is_given));
        let history = folder.map(HistoryFile::open).transpose()?;
        if let (Some(history), None) = (&history, logins) {
            history.check_unrestricted()?;
        }
        if web.is_none() && logins.is_none() {
            return Ok(None);
        }
        let web = web.map(|path| WatchedFile::open(path, WebFile::read)).transpose()?;
        let before = history.as_ref().map(|file| file.saved.clone()).unwrap_or_default();
        let read = |path: &Path| GuardedLogins::read(path, &before, users(web.as_ref()));
        let logins = logins.map(|path| WatchedFile::open(path, read)).transpose()?;
        let mut files = Self { web, logins, history, issuers };
        files.save_history();
        Ok(Some(files))
    }

    fn save_history(&mut self) {
        if let (Some(file), Some(logins)) = (&mut self.history, &self.logins) {
            file.save(logins.value().history(users(self.web.as_ref())));
        }
    }

    /// Whether some login is restricted to tenants.
    pub(crate) fn restricts_tenants(&self) -> bool {
        let mut logins = self.logins.iter().flat_map(|logins| &logins.value().file.logins);
        logins.any(|login| login.tenants.is_some())
    }

    /// What the files ask for. Logs what is of no use in them, and starts to download the keys of new issuers.
    pub(crate) fn rules(&mut self) -> AccessRules {
        let web = self.web.as_ref().map(WatchedFile::value);
        let logins = self.logins.as_ref().map(|logins| &logins.value().file);
        self.issuers.update(logins.map(|file| file.issuers.as_slice()).unwrap_or_default());
        let rules = AccessRules::new(web, logins, &self.issuers);
        let of_logins = logins.and_then(LoginFile::warning);
        let of_web = web.and_then(|web| web.warning);
        for warning in [rules.warning(), of_web, of_logins.as_deref()].into_iter().flatten() {
            warn!("{warning}");
        }
        if logins.is_none() && web.is_some_and(WebFile::is_open) {
            warn!(
                "--web.config.file enables neither TLS nor authentication; check that the file is complete"
            );
        }
        rules
    }

    /// Has `authenticator` ask for what the files say, from the moment on when they say it.
    pub(crate) async fn watch(
        mut self,
        authenticator: Arc<Authenticator>,
        is_successful: Gauge,
        context: Context,
    ) {
        let issuer_failing = context.problems.handle(ProblemKind::IssuerFailing);
        loop {
            self.report_status(&context);
            issuer_failing.report(self.issuers.problem());
            tokio::time::sleep(LOOK_INTERVAL).await;
            let look = move || {
                let has_changed = self.look();
                (self, has_changed)
            };
            let Ok((files, has_changed)) = blocking::run(look).await else { return };
            self = files;
            is_successful.set(i64::from(self.is_right()));
            if has_changed {
                authenticator.change(self.rules());
            }
        }
    }

    /// Updates the metrics and problems that follow from the files.
    fn report_status(&self, context: &Context) {
        let web = self.web.as_ref().filter(|file| !file.is_right()).map(WatchedFile::path);
        let logins = self.logins.as_ref().filter(|file| !file.is_right()).map(WatchedFile::path);
        let rejected = web.or(logins).map(|path| {
            format!("{} or a file that it names is invalid; the log has the reason", path.display())
        });
        let tls = self.web.as_ref().and_then(|file| file.value().tls.as_deref());
        let in_use = tls.map_or(&[][..], |tls| &tls.certificates);
        CertificateSource::Web.report(in_use, rejected, context);
    }

    /// Whether the newest version of each file can be read.
    fn is_right(&self) -> bool {
        self.web.as_ref().is_none_or(WatchedFile::is_right)
            && self.logins.as_ref().is_none_or(WatchedFile::is_right)
    }

    /// Looks at the files. Tells whether one of them has been read again.
    fn look(&mut self) -> bool {
        let web = self.web.as_mut().and_then(|file| {
            let change = file.look(WebFile::read_again);
            change.map(|change| report(file.path(), change))
        });
        let users = users(self.web.as_ref());
        let logins = self.logins.as_mut().and_then(|file| {
            let change =
                file.look(|path, before| GuardedLogins::read(path, &before.history(users), users));
            change.map(|change| report(file.path(), change))
        });
        let has_changed = web == Some(true) || logins == Some(true);
        if has_changed {
            self.save_history();
        }
        has_changed
    }
}

/// Those of `basic_auth_users`.
fn users(web: Option<&WatchedFile<WebFile>>) -> &BTreeMap<String, PasswordHash> {
    static NOBODY: BTreeMap<String, PasswordHash> = BTreeMap::new();
    web.map_or(&NOBODY, |web| &web.value().users)
}

/// Reads a file for `--web.config.file`, and those that it names. Returns a warning, if there is one.
///
/// # Errors
/// For the first mistake.
pub(crate) fn check(path: &Path) -> Result<Option<&'static str>, WebFileError> {
    WebFile::read(path).map(|reading| reading.value.warning)
}

/// Logs what has become of a file that has changed. Tells whether it has been read.
fn report(path: &Path, change: Result<(), WebFileError>) -> bool {
    match &change {
        Ok(()) => info!(file = %path.display(), "file changed; reloaded it"),
        Err(error) => {
            error!(%error, "changed file is invalid; keeping the previous settings");
        }
    }
    change.is_ok()
}
