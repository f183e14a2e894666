//! Closes connections that make no calls. gRPC clients never do, so they would use up the connection limit, and a
//! silent one would delay a shutdown. A client reconnects for its next call.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep};

use crate::readiness::{Phase, Readiness};
use crate::server::requests::{HEAD_TIMEOUT, IdleLimits};

/// The idle timeout during a shutdown: the time to send the last response.
const STOPPING_TIMEOUT: Duration = Duration::from_secs(1);

/// The reading half of a connection, which ends when the connection has been idle for too long.
pub(super) struct UntilIdle<R> {
    reader: R,
    limits: IdleLimits,
    readiness: Readiness,
    activity: Activity,
    timer: Pin<Box<Sleep>>,
}

/// The number of running calls of a connection, and when the last one ended.
#[derive(Clone)]
pub(super) struct Activity(Arc<Mutex<(usize, Instant)>>);

/// Keeps its connection open until it is dropped.
pub(super) struct RunningCall(Activity);

impl<R> UntilIdle<R> {
    pub(super) fn new(reader: R, limits: IdleLimits, readiness: Readiness) -> Self {
        let activity = Activity(Arc::new(Mutex::new((0, Instant::now()))));
        let timer = Box::pin(tokio::time::sleep(HEAD_TIMEOUT));
        Self { reader, limits, readiness, activity, timer }
    }

    pub(super) fn activity(&self) -> Activity {
        self.activity.clone()
    }

    /// How long the connection stays open at least.
    fn remaining(&self) -> Duration {
        let timeout = if self.readiness.phase() == Phase::Stopping {
            STOPPING_TIMEOUT
        } else if self.limits.limit.is_full() {
            HEAD_TIMEOUT
        } else {
            self.limits.timeout.max(HEAD_TIMEOUT)
        };
        let (calls, since) = *self.activity.0.lock();
        if calls > 0 { timeout } else { timeout.saturating_sub(since.elapsed()) }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for UntilIdle<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.reader).poll_read(cx, buf) {
            return Poll::Ready(read);
        }
        loop {
            let now = Instant::now();
            // The timeout gets shorter when other clients wait, so it is checked periodically.
            let next_check = now + self.remaining().clamp(STOPPING_TIMEOUT, HEAD_TIMEOUT);
            if next_check < self.timer.deadline() {
                self.timer.as_mut().reset(next_check);
            }
            // Only the timer ends the connection: a call whose headers were just read is not counted yet.
            ready!(self.timer.as_mut().poll(cx));
            if self.remaining().is_zero() {
                return Poll::Ready(Ok(()));
            }
            self.timer.as_mut().reset(next_check);
        }
    }
}

impl Activity {
    pub(super) fn begin_call(&self) -> RunningCall {
        self.0.lock().0 += 1;
        RunningCall(self.clone())
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        *state = (state.0 - 1, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;
    use crate::listener::ConnectionLimit;

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_ends_sooner_if_clients_wait_or_the_node_stops() {
        let timeout = Duration::from_secs(300);
        for (free, is_stopping, expected_s) in [(1, false, 300), (0, false, 10), (1, true, 1)] {
            let ((stream, _client), readiness) = (duplex(1), Readiness::new());
            if is_stopping {
                readiness.stopping();
            }
            let limits = IdleLimits::new(timeout, ConnectionLimit::strict(free));
            let mut reader = UntilIdle::new(stream, limits, readiness);
            let call = reader.activity().begin_call();
            assert!(tokio::time::timeout(timeout * 2, reader.read_u8()).await.is_err());
            drop(call);
            let idle_since = Instant::now();
            assert_eq!(reader.read(&mut [0]).await.unwrap(), 0);
            assert_eq!(idle_since.elapsed().as_secs(), expected_s);
        }
    }
}
