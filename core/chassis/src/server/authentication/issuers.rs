//! Keeps the keys of each issuer current.
//!
//! One task for each issuer downloads them, and requests only wake it. So there is one download at a time, at a limited
//! rate, and an issuer that hangs delays nothing else.

use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::Header;
use model::{Clock, TimestampMs};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{info, warn};

use super::key_set::{IssuerKey, KeySet};
use super::token_error::TokenError;
use crate::context::Context;
use crate::server::logins::{IssuerSettings, KeySource, NewKeySource};

/// Between two downloads that no token asks for. A removed key is accepted for this long.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// The same, after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// The least time between two downloads, since anybody can send an unknown key ID.
pub(super) const PAUSE: Duration = Duration::from_secs(3);

/// For a download, including discovery.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request waits for a download. Longer than [`PAUSE`], and shorter than the timeouts of senders.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The most requests that wait for one issuer.
const WAITING_MAX: usize = 256;

/// How long keys are trusted after their last download.
pub(super) const KEY_LIFETIME_MS: TimestampMs = 24 * 3_600_000;

/// The issuers of the current logins.
#[derive(Debug)]
pub(crate) struct Issuers {
    /// Dropping a guard ends the issuer's task.
    running: Vec<(Arc<Issuer>, DropGuard)>,
    /// Without it, no issuer ever has keys.
    new_source: Option<NewKeySource>,
    context: Context,
}

/// One issuer and its keys.
#[derive(Debug)]
pub(super) struct Issuer {
    settings: IssuerSettings,
    clock: Arc<dyn Clock>,
    downloads: watch::Sender<Downloads>,
    wanted: Notify,
    waiting: Semaphore,
}

#[derive(Debug, Clone, Default)]
struct Downloads {
    keys: KeySet,
    started: u64,
    finished: u64,
    /// Why the last one failed.
    error: Option<String>,
}

impl Issuers {
    pub(crate) fn new(new_source: Option<NewKeySource>, context: &Context) -> Self {
        Self { running: Vec::new(), new_source, context: context.clone() }
    }

    /// Starts and stops issuers. One with unchanged settings keeps its keys, so a reload works while it is down.
    pub(super) fn update(&mut self, wanted: &[IssuerSettings]) {
        self.running.retain(|(issuer, _)| wanted.contains(&issuer.settings));
        for settings in wanted {
            if self.get(&settings.issuer).is_none() {
                let started = self.start(settings);
                self.running.push(started);
            }
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Arc<Issuer>> {
        self.running.iter().map(|(issuer, _)| issuer).find(|issuer| issuer.settings.issuer == name)
    }

    pub(super) fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.context.clock)
    }

    /// Describes the first issuer whose last download has failed.
    pub(super) fn problem(&self) -> Option<String> {
        self.running.iter().find_map(|(issuer, _)| {
            let error = issuer.downloads.borrow().error.clone()?;
            Some(format!(
                "cannot get the keys of the JWT issuer {:?}: {error}; check the issuer and --web.logins.file",
                issuer.settings.issuer
            ))
        })
    }

    fn start(&self, settings: &IssuerSettings) -> (Arc<Issuer>, DropGuard) {
        let issuer = Arc::new(Issuer {
            settings: settings.clone(),
            clock: self.clock(),
            downloads: watch::Sender::new(Downloads::default()),
            wanted: Notify::new(),
            waiting: Semaphore::new(WAITING_MAX),
        });
        let removed = CancellationToken::new();
        if let Some(new_source) = self.new_source {
            let refresh = Arc::clone(&issuer).refresh(new_source(settings, &self.context));
            let removed = removed.clone();
            let task = async move { removed.run_until_cancelled(refresh).await };
            self.context.tasks.spawn_until_stopping("jwt-keys", task);
        }
        (issuer, removed.drop_guard())
    }
}

impl Issuer {
    /// The key that has signed `token`.
    ///
    /// A key counts as unknown only if a download that started after this call lacks it. Otherwise a sender could get 401
    /// during a rotation, and drop its samples.
    pub(super) async fn signer(
        &self,
        token: &[u8],
        header: &Header,
    ) -> Result<Arc<IssuerKey>, TokenError> {
        let mut changes = self.downloads.subscribe();
        let started = changes.borrow().started;
        let (deadline, mut permit) = (Instant::now() + WAIT_TIMEOUT, None);
        loop {
            let downloads = changes.borrow_and_update().clone();
            if let Some(key) = downloads.keys.signer(token, header, self.clock.now_ms())? {
                return Ok(key);
            }
            if downloads.error.is_none() && downloads.finished > started {
                return Err(TokenError::UnknownKey);
            }
            if permit.is_none() {
                self.wanted.notify_one();
                permit = self.waiting.try_acquire().ok();
            }
            let may_wait = downloads.error.is_none() && permit.is_some();
            if !may_wait || !matches!(timeout_at(deadline, changes.changed()).await, Ok(Ok(()))) {
                return Err(TokenError::KeysUnavailable);
            }
        }
    }

    async fn refresh(self: Arc<Self>, source: Box<dyn KeySource>) {
        loop {
            self.downloads.send_if_modified(|downloads| {
                downloads.started += 1;
                false
            });
            let fetched = timeout(FETCH_TIMEOUT, source.fetch()).await;
            let late = |_| Err(format!("no response within {} s", FETCH_TIMEOUT.as_secs()));
            let is_successful = self.finish(fetched.unwrap_or_else(late));
            sleep(PAUSE).await;
            let interval = if is_successful { REFRESH_INTERVAL } else { RETRY_INTERVAL };
            timeout(interval.saturating_sub(PAUSE), self.wanted.notified()).await.ok();
        }
    }

    /// Publishes the result of a download, and returns whether it was successful.
    fn finish(&self, fetched: Result<Vec<u8>, String>) -> bool {
        let before = self.downloads.borrow().clone();
        let until_ms = self.clock.now_ms().saturating_add(KEY_LIFETIME_MS);
        let replaced = fetched.and_then(|json| {
            let keys = before.keys.replace(&json, until_ms);
            keys.map_err(|_| "the response is not a JSON Web Key Set".to_owned())
        });
        let (keys, error) = match replaced {
            Ok(keys) if keys.is_empty() => {
                (keys, Some("it publishes no supported key for signatures".to_owned()))
            }
            Ok(keys) => (keys, None),
            Err(error) => (before.keys, Some(error)),
        };
        let issuer = self.settings.issuer.as_str();
        match (&before.error, &error) {
            (None, Some(error)) => warn!(issuer, %error, "cannot get the keys of a JWT issuer"),
            (Some(_), None) => info!(issuer, "got the keys of a JWT issuer again"),
            _ => {}
        }
        let (started, is_successful) = (before.started, error.is_none());
        self.downloads.send_replace(Downloads { keys, started, finished: started, error });
        is_successful
    }
}
