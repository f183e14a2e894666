//! Renews the tokens of Google and Azure in the background, so that no request waits while a token is valid.
//!
//! Only use starts a renewal. At most one runs, in a task that ends with the store.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use object_store::{CredentialProvider, Result};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

use crate::store::credentials::Provider;

/// The shortest time between two attempts to renew a valid token.
const RENEWAL_PAUSE: Duration = Duration::from_secs(10);

/// `object_store` hides when its tokens expire, but reuses one only if it is valid for this long. That is
/// Google's margin; Azure's is a minute longer.
const REUSED_LIFETIME: Duration = Duration::from_secs(240);
/// Before this age, it may reuse a token regardless.
const REUSED_AGE_MIN: Duration = Duration::from_secs(1);

/// A token, and the time for which it is valid.
pub(super) struct IssuedToken<T> {
    pub(super) credential: Arc<T>,
    pub(super) lifetime: Duration,
}

type TokenRequest<T> = BoxFuture<'static, Result<IssuedToken<T>>>;

/// A token that is renewed after half of its lifetime.
pub(super) struct RenewedToken<T> {
    current: Arc<Mutex<Option<HeldToken<T>>>>,
    renewal: Mutex<JoinSet<()>>,
    /// Locked by the caller that requests a token when none is valid.
    requesting: tokio::sync::Mutex<()>,
}

struct HeldToken<T> {
    token: IssuedToken<T>,
    received_at: Instant,
    renewal_age: Duration,
}

/// A provider of `object_store`. By itself, it would block all requests during a renewal, and fail them if that fails.
#[derive(Debug)]
struct LibraryTokens<T> {
    provider: Provider<T>,
    token: RenewedToken<T>,
}

impl<T> HeldToken<T> {
    fn new(token: IssuedToken<T>) -> Self {
        Self { renewal_age: token.lifetime / 2, token, received_at: Instant::now() }
    }

    /// Leaves a tenth of the lifetime for a request's retries.
    fn is_valid(&self) -> bool {
        self.received_at.elapsed() < self.token.lifetime / 10 * 9
    }
}

impl<T: Send + Sync + 'static> RenewedToken<T> {
    pub(super) fn new() -> Self {
        Self {
            current: Arc::default(),
            renewal: Mutex::default(),
            requesting: tokio::sync::Mutex::default(),
        }
    }

    /// A valid token. `request` runs only if a new one is due.
    pub(super) async fn get(&self, request: TokenRequest<T>) -> Result<Arc<T>> {
        if let Some(credential) = self.valid() {
            self.renew_if_due(request);
            return Ok(credential);
        }
        let _requesting = self.requesting.lock().await;
        if let Some(credential) = self.valid() {
            return Ok(credential);
        }
        let token = request.await?;
        let credential = Arc::clone(&token.credential);
        *self.current.lock() = Some(HeldToken::new(token));
        Ok(credential)
    }

    fn valid(&self) -> Option<Arc<T>> {
        let current = self.current.lock();
        current.as_ref().filter(|it| it.is_valid()).map(|it| Arc::clone(&it.token.credential))
    }

    fn renew_if_due(&self, request: TokenRequest<T>) {
        let mut renewal = self.renewal.lock();
        _ = renewal.try_join_next();
        match self.current.lock().as_mut() {
            Some(held) if renewal.is_empty() && held.received_at.elapsed() >= held.renewal_age => {
                held.renewal_age = held.received_at.elapsed() + RENEWAL_PAUSE;
            }
            _ => return,
        }
        let current = Arc::clone(&self.current);
        renewal.spawn(async move {
            match request.await {
                Ok(token) => *current.lock() = Some(HeldToken::new(token)),
                Err(error) => {
                    warn!(%error, "failed to renew the bucket's access token; will retry");
                }
            }
        });
    }
}

impl<T> fmt::Debug for RenewedToken<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RenewedToken").finish_non_exhaustive()
    }
}

/// Renews the tokens of one of `object_store`'s providers in the background.
pub(super) fn in_background<T: fmt::Debug + Send + Sync + 'static>(
    provider: &Provider<T>,
) -> Provider<T> {
    Arc::new(LibraryTokens { provider: Arc::clone(provider), token: RenewedToken::new() })
}

#[async_trait]
impl<T: fmt::Debug + Send + Sync + 'static> CredentialProvider for LibraryTokens<T> {
    type Credential = T;

    async fn get_credential(&self) -> Result<Arc<T>> {
        let request = request_from(Arc::clone(&self.provider), Arc::clone(&self.token.current));
        self.token.get(request.boxed()).await
    }
}

/// A new token is kept only until a second request can show whether `provider` reuses it.
async fn request_from<T: Send + Sync + 'static>(
    provider: Provider<T>,
    current: Arc<Mutex<Option<HeldToken<T>>>>,
) -> Result<IssuedToken<T>> {
    let credential = provider.get_credential().await?;
    let is_reused = current.lock().as_ref().is_some_and(|held| {
        Arc::ptr_eq(&held.token.credential, &credential)
            && held.received_at.elapsed() >= REUSED_AGE_MIN
    });
    let lifetime = if is_reused { REUSED_LIFETIME } else { 2 * REUSED_AGE_MIN };
    Ok(IssuedToken { credential, lifetime })
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::sleep;

    use super::*;

    fn issue(number: u8) -> TokenRequest<u8> {
        let lifetime = Duration::from_secs(1_000);
        Box::pin(ready(Ok(IssuedToken { credential: Arc::new(number), lifetime })))
    }

    fn fail() -> TokenRequest<u8> {
        Box::pin(ready(Err(object_store::Error::Generic { store: "test", source: "down".into() })))
    }

    #[tokio::test(start_paused = true)]
    async fn a_reused_token_is_not_kept_beyond_the_four_minutes_that_google_has_left() {
        let provider: Provider<u8> = Arc::new(object_store::StaticCredentialProvider::new(1));
        let tokens = LibraryTokens { provider, token: RenewedToken::new() };
        tokens.get_credential().await.unwrap();
        sleep(2 * REUSED_AGE_MIN).await;
        tokens.get_credential().await.unwrap();
        sleep(Duration::from_secs(200)).await;
        assert!(tokens.token.valid().is_some());
        sleep(Duration::from_secs(40)).await;
        assert!(tokens.token.valid().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_valid_token_is_used_while_its_renewal_fails_or_hangs() {
        let token = RenewedToken::<u8>::new();
        for (seconds, request, expected) in [
            (0, issue(1), Some(1)),
            (400, issue(9), Some(1)),
            (200, fail(), Some(1)),
            (1, issue(9), Some(1)),
            (20, issue(2), Some(1)),
            (600, pending().boxed(), Some(2)),
            (100, issue(9), Some(2)),
            (300, fail(), None),
            (0, issue(3), Some(3)),
        ] {
            sleep(Duration::from_secs(seconds)).await;
            assert_eq!(token.get(request).await.ok().map(|it| *it), expected, "after {seconds} s");
        }
    }
}
