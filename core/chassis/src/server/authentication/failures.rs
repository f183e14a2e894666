//! Which failed calls are worth a line of the log: one a second from each address, so that nobody can fill it.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Between two lines about the same address.
const PAUSE: Duration = Duration::from_secs(1);

/// The most addresses that are told apart. Where more fail at once, the others have no lines.
const ADDRESSES_MAX: usize = 1_024;

/// The addresses that have had a line lately; `None` stands for callers without one.
#[derive(Debug, Default)]
pub(super) struct FailedCalls {
    noted: Mutex<HashMap<Option<IpAddr>, Instant>>,
}

impl FailedCalls {
    /// Whether a failed call of `caller` is worth a line.
    pub(super) fn is_noted(&self, caller: Option<SocketAddr>) -> bool {
        let (address, now) = (caller.map(|caller| caller.ip()), Instant::now());
        let mut noted = self.noted.lock();
        if noted.get(&address).is_some_and(|last| now - *last < PAUSE) {
            return false;
        }
        if noted.len() >= ADDRESSES_MAX {
            noted.retain(|_, last| now - *last < PAUSE);
        }
        let has_room = noted.len() < ADDRESSES_MAX;
        if has_room {
            noted.insert(address, now);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_address_has_a_line_a_second() {
        let calls = FailedCalls::default();
        let [first, same, other] = ["10.0.0.7:1", "10.0.0.7:2", "10.0.0.8:1"]
            .map(|address| Some(address.parse().unwrap()));
        assert_eq!(
            [first, same, other, None, None].map(|it| calls.is_noted(it)),
            [true, false, true, true, false]
        );
        tokio::time::advance(PAUSE).await;
        assert_eq!([same, first].map(|it| calls.is_noted(it)), [true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_can_fill_the_memory() {
        let calls = FailedCalls::default();
        let address = |n: usize| {
            let [.., a, b, c] = n.to_be_bytes();
            Some(SocketAddr::from(([10, a, b, c], 1)))
        };
        let noted = (0..2 * ADDRESSES_MAX).filter(|n| calls.is_noted(address(*n))).count();
        assert_eq!((noted, calls.noted.lock().len()), (ADDRESSES_MAX, ADDRESSES_MAX));
        tokio::time::advance(PAUSE).await;
        assert!(calls.is_noted(address(7 * ADDRESSES_MAX)));
        assert_eq!(calls.noted.lock().len(), 1);
    }
}
