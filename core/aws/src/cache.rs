//! Keeps the credentials of one identity, and refreshes them before they expire.
//!
//! At most one refresh runs, in a task that ends with the cache. So a caller that has valid credentials never waits for
//! it, and a caller that times out does not cancel it for the others. Only use starts a refresh: there is no timer.

use std::sync::Arc;

use model::TimestampMs;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::warn;

use crate::credentials::Issued;
use crate::fetch::Fetcher;
use crate::source::{Identity, Source};
use crate::{AwsCredentials, ChainError, Result};

/// How long before the expiry a refresh starts. EC2 has new credentials by then.
const REFRESH_MARGIN_MS: i64 = 300_000;
/// How long before the expiry callers wait for the refresh.
const WAIT_MARGIN_MS: i64 = 30_000;
/// How long before the expiry credentials are no longer used. A request that arrives after it is rejected without a retry.
const EXPIRY_MARGIN_MS: i64 = 3_000;
/// How often credentials without an expiry are refreshed.
const REFRESH_INTERVAL_MS: i64 = 900_000;
/// The pause after a failed refresh while the credentials are valid.
const RETRY_PAUSE_MS: i64 = 10_000;
/// How long a failure is repeated to callers without a new request.
const FAILURE_LIFETIME_MS: i64 = 1_000;

/// The result of a refresh, once there is one.
type Outcome = watch::Receiver<Option<Result<AwsCredentials>>>;

pub(crate) struct Cache {
    pub fetcher: Arc<Fetcher>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    entry: Option<Entry>,
    /// The last failure, and when it happened.
    failure: Option<(ChainError, TimestampMs)>,
    /// Dropping the set cancels the task.
    refresh: Option<(JoinSet<()>, Outcome)>,
}

struct Entry {
    credentials: AwsCredentials,
    /// From when a use starts a refresh.
    refresh_ms: TimestampMs,
    /// From when callers wait for it.
    wait_ms: TimestampMs,
    expires_ms: TimestampMs,
}

impl Cache {
    pub(crate) fn new(fetcher: Fetcher) -> Self {
        Self { fetcher: Arc::new(fetcher), state: Arc::default() }
    }

    pub(crate) async fn get(&self) -> Result<AwsCredentials> {
        if let Identity { source: Source::Keys(keys), roles } = self.fetcher.identity()?
            && roles.is_empty()
        {
            return Ok(keys.clone());
        }
        let mut outcome = {
            let mut state = self.state.lock();
            let now_ms = self.fetcher.clock.now_ms();
            if let Some(entry) = state.entry.as_ref().filter(|entry| now_ms < entry.wait_ms) {
                let credentials = entry.credentials.clone();
                if now_ms >= entry.refresh_ms {
                    self.refresh(&mut state);
                }
                return Ok(credentials);
            }
            if let Some((error, at_ms)) = &state.failure
                && (0..FAILURE_LIFETIME_MS).contains(&(now_ms - at_ms))
            {
                return Err(error.clone());
            }
            self.refresh(&mut state)
        };
        let result = outcome.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        result.unwrap_or_else(|| {
            Err(ChainError::Source("the request for credentials was canceled".to_owned()))
        })
    }

    pub(crate) fn invalidate(&self) {
        self.state.lock().entry = None;
    }

    /// Starts a refresh unless one is running.
    fn refresh(&self, state: &mut State) -> Outcome {
        // The channel closes with the task, even if its runtime has shut down.
        if let Some((_, outcome)) = &state.refresh
            && outcome.has_changed().is_ok()
        {
            return outcome.clone();
        }
        let (sender, outcome) = watch::channel(None);
        let (fetcher, shared) = (Arc::clone(&self.fetcher), Arc::downgrade(&self.state));
        let mut task = JoinSet::new();
        task.spawn(async move {
            let fetched = fetcher.fetch().await;
            let Some(shared) = shared.upgrade() else { return };
            let mut state = shared.lock();
            sender.send_replace(Some(state.record(fetched, fetcher.clock.now_ms())));
            // Under the lock, so that no caller joins a refresh that has finished.
            drop(sender);
        });
        state.refresh = Some((task, outcome.clone()));
        outcome
    }
}

impl State {
    /// Stores the result of a refresh, and returns what waiting callers get.
    fn record(&mut self, fetched: Result<Issued>, now_ms: TimestampMs) -> Result<AwsCredentials> {
        self.failure = None;
        let error = match fetched {
            Ok(issued) => {
                return Ok(self.entry.insert(Entry::new(issued, now_ms)).credentials.clone());
            }
            Err(error) => error,
        };
        let Some(entry) = self.entry.as_mut().filter(|entry| now_ms < entry.expires_ms) else {
            self.failure = Some((error.clone(), now_ms));
            return Err(error);
        };
        warn!(%error, "cannot refresh AWS credentials; using the current ones until they expire");
        entry.refresh_ms = now_ms + RETRY_PAUSE_MS.min((entry.expires_ms - now_ms) / 2);
        entry.wait_ms = entry.expires_ms;
        Ok(entry.credentials.clone())
    }
}

impl Entry {
    fn new(Issued { credentials, expires_ms }: Issued, now_ms: TimestampMs) -> Self {
        let Some(expires_ms) = expires_ms else {
            let (refresh_ms, never) = (now_ms + REFRESH_INTERVAL_MS, TimestampMs::MAX);
            return Self { credentials, refresh_ms, wait_ms: never, expires_ms: never };
        };
        // Credentials that arrive expired may still work: AWS extends them during an outage, or this clock is ahead.
        let expires_ms = if expires_ms > now_ms { expires_ms } else { now_ms + RETRY_PAUSE_MS };
        let lifetime_ms = expires_ms - now_ms;
        Self {
            credentials,
            refresh_ms: expires_ms - REFRESH_MARGIN_MS.min(lifetime_ms / 2),
            wait_ms: expires_ms - WAIT_MARGIN_MS.min(lifetime_ms / 4),
            expires_ms: expires_ms - EXPIRY_MARGIN_MS.min(lifetime_ms / 8),
        }
    }
}
