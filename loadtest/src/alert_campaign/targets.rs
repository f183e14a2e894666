//! Two targets that Varve and Prometheus both scrape. In an incident, one reports failures, and the other is down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use testkit::clock::pause;
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;

use super::files;

/// Shorter than the `for` of the alert `Spike`.
const SPIKE: Duration = Duration::from_secs(4);
/// With this gap, two spikes span more than that `for`, and less than the lookback delta.
const BETWEEN_SPIKES: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(super) struct Targets {
    state: Arc<State>,
    listener: PageListener,
}

#[derive(Debug, Default)]
struct State {
    is_failing: AtomicBool,
    is_spiking: AtomicBool,
    errors: AtomicU64,
}

impl Targets {
    pub(super) fn start() -> anyhow::Result<Self> {
        let state = Arc::<State>::default();
        let shared = Arc::clone(&state);
        let addresses = vec![free_socket_address()?, free_socket_address()?];
        let listener = PageListener::start(addresses, move |target, _| shared.page(target))?;
        Ok(Self { state, listener })
    }

    pub(super) fn jobs(&self) -> Vec<String> {
        let targets = ["app", "flaky"].into_iter().zip(&self.listener.addresses);
        targets.map(|(name, address)| files::job(name, *address)).collect()
    }

    pub(super) fn set_failing(&self, is_failing: bool) {
        self.state.is_failing.store(is_failing, Ordering::Relaxed);
    }

    /// Returns once the end of the second spike has been scraped. If the scrapes stopped before, it would seem to last.
    pub(super) fn spike_twice(&self) {
        let phases = [(true, SPIKE), (false, BETWEEN_SPIKES), (true, SPIKE), (false, SPIKE)];
        for (is_spiking, duration) in phases {
            self.state.is_spiking.store(is_spiking, Ordering::Relaxed);
            pause(duration);
        }
    }
}

impl State {
    fn page(&self, target: usize) -> ServedPage {
        let is_failing = self.is_failing.load(Ordering::Relaxed);
        let (status, text) = match (target, is_failing) {
            (0, _) => ("200 OK", self.metrics(is_failing)),
            (_, false) => ("200 OK", String::new()),
            (_, true) => ("503 Service Unavailable", String::new()),
        };
        ServedPage::new(status, "text/plain; version=0.0.4", &text)
    }

    fn metrics(&self, is_failing: bool) -> String {
        let failing = u64::from(is_failing);
        let errors = self.errors.fetch_add(failing, Ordering::Relaxed) + failing;
        let spiking = u64::from(self.is_spiking.load(Ordering::Relaxed));
        // `batch_failed` disappears after an incident. It exists before the first, so that no limit refuses it.
        let optional = match (is_failing, errors) {
            (true, _) => "batch_failed 1\n",
            (false, 0) => "batch_failed 0\nheartbeat 1\n",
            (false, _) => "heartbeat 1\n",
        };
        format!(
            "standing 1\nunrelated 1\nfailing {failing}\nerrors_total {errors}\nspiking {spiking}\n{optional}"
        )
    }
}
