//! Logs refused writes. A sender that gets 4xx drops its samples and says so only in its own log, but whoever misses
//! them looks here first.
//!
//! ```text
//!  refused ─► a line at once ─► further ones are counted ─► a line a minute later ─► …
//!                                                           none counted: forgotten
//! ```
//!
//! So a sender with one kind of trouble makes a line a minute, however much it sends. Warnings about accepted writes are
//! limited in the same way, but for each tenant, since they usually concern a whole fleet of senders.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Request};
use chassis::Tasks;
use model::TenantId;
use parking_lot::Mutex;
use tracing::warn;

use super::permanent::remedy;
use super::response::TEXT_BYTES_MAX;

/// Between two lines about the same trouble.
const INTERVAL: Duration = Duration::from_secs(60);

/// Troubles that are kept apart. Further ones are counted together, whoever their sender is.
const TROUBLES_MAX: usize = 1_000;

/// Who sends.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Sender {
    pub(super) address: Option<IpAddr>,
    pub(super) tenant: Option<TenantId>,
}

/// Why writes of a sender are refused.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Trouble {
    sender: Sender,
    /// The reason's immutable id.
    reason: &'static str,
    /// The writes are accepted.
    is_warning: bool,
}

/// What was refused since the last line.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Tally {
    requests: u64,
    /// As far as the requests were read.
    samples: u64,
    /// What the sender was told last, cut as in its answer.
    text: String,
}

/// Writes the lines. Clones are the same log.
#[derive(Debug, Clone)]
pub(super) struct RejectionLog {
    tasks: Tasks,
    troubles: Arc<Mutex<HashMap<Trouble, Option<Tally>>>>,
    write: fn(&Trouble, &Tally),
}

impl Sender {
    /// The sender of `request`, by the address that it comes from; that of a proxy if there is one.
    pub(super) fn of(request: &Request, tenant: Option<TenantId>) -> Self {
        let address = request.extensions().get::<ConnectInfo<SocketAddr>>();
        Self { address: address.map(|address| address.0.ip().to_canonical()), tenant }
    }

    pub(super) const fn of_tenant(tenant: TenantId) -> Self {
        Self { address: None, tenant: Some(tenant) }
    }
}

impl fmt::Display for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address {
            Some(address) => write!(f, "{address}")?,
            None => f.write_str("an unknown address")?,
        }
        let tenant = self.tenant.as_ref().filter(|it| **it != TenantId::anonymous());
        tenant.map_or(Ok(()), |tenant| write!(f, ", tenant {tenant}"))
    }
}

impl RejectionLog {
    pub(super) fn new(tasks: Tasks) -> Self {
        Self { tasks, troubles: Arc::default(), write }
    }

    /// Notes a request of which `samples` were refused; 0 when nobody knows how many it had.
    pub(super) fn note(&self, sender: &Sender, reason: &'static str, samples: u64, text: &str) {
        self.count(Trouble { sender: sender.clone(), reason, is_warning: false }, samples, text);
    }

    /// Notes a warning about an accepted request.
    pub(super) fn warn(&self, sender: &Sender, reason: &'static str, text: &str) {
        let sender = Sender { address: None, tenant: sender.tenant.clone() };
        self.count(Trouble { sender, reason, is_warning: true }, 0, text);
    }

    fn count(&self, mut trouble: Trouble, samples: u64, text: &str) {
        // A series may have as many labels as a request has room for, and its rejection names them.
        let text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        let tally = Tally { requests: 1, samples, text };
        let mut troubles = self.troubles.lock();
        if troubles.len() >= TROUBLES_MAX && !troubles.contains_key(&trouble) {
            trouble.sender = Sender::default();
        }
        match troubles.entry(trouble) {
            Entry::Occupied(mut known) => match known.get_mut() {
                Some(counted) => counted.add(tally),
                counted @ None => *counted = Some(tally),
            },
            Entry::Vacant(new) => {
                let trouble = new.key().clone();
                new.insert(None);
                drop(troubles);
                (self.write)(&trouble, &tally);
                self.tasks.spawn("rejection-log", self.clone().follow(trouble));
            }
        }
    }

    /// Writes a line a minute for as long as there is something to tell.
    async fn follow(self, trouble: Trouble) {
        let mut stopping = std::pin::pin!(self.tasks.stopping());
        loop {
            let is_last = tokio::time::timeout(INTERVAL, &mut stopping).await.is_ok();
            let counted = match self.troubles.lock().entry(trouble.clone()) {
                Entry::Occupied(mut known) => match known.get_mut().take() {
                    Some(counted) => counted,
                    None => return drop(known.remove()),
                },
                Entry::Vacant(_) => return,
            };
            (self.write)(&trouble, &counted);
            if is_last {
                return;
            }
        }
    }
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.samples += other.samples;
        self.text = other.text;
    }
}

fn write(trouble: &Trouble, tally: &Tally) {
    let Trouble { sender: Sender { address, tenant }, reason, is_warning } = trouble;
    let Tally { requests, samples, text } = tally;
    let tenant = tenant.as_ref().map(TenantId::as_str);
    if *is_warning {
        warn!(tenant, reason, requests, "writes are accepted with a warning: {text}");
        return;
    }
    warn!(
        sender = address.map_or_else(|| "others".to_owned(), |address| address.to_string()),
        tenant,
        reason,
        requests,
        samples = (*samples > 0).then_some(*samples),
        remedy = remedy(reason),
        "writes are refused: {text}"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

    fn sender(last: u8) -> Sender {
        Sender { address: Some(IpAddr::from([127, 0, 0, last])), tenant: None }
    }

    /// The lines since the last call.
    fn lines() -> Vec<String> {
        std::mem::take(&mut *LINES.lock())
    }

    fn keep(trouble: &Trouble, Tally { requests, samples, text }: &Tally) {
        let sender = trouble.sender.address.map(|address| address.to_string()).unwrap_or_default();
        LINES.lock().push(format!("{sender} {} {requests} {samples} {text}", trouble.reason));
    }

    #[tokio::test(start_paused = true)]
    async fn each_trouble_has_a_line_at_once_and_then_one_a_minute() {
        let log = RejectionLog { write: keep, ..RejectionLog::new(Tasks::new()) };
        let note = |last, reason, text: &str| log.note(&sender(last), reason, 3, text);
        for text in ["first", "second", "third"] {
            note(1, "a", text);
        }
        note(1, "b", "other");
        note(2, "a", "another's");
        assert_eq!(
            lines(),
            ["127.0.0.1 a 1 3 first", "127.0.0.1 b 1 3 other", "127.0.0.2 a 1 3 another's"]
        );
        tokio::time::sleep(INTERVAL + Duration::from_secs(1)).await;
        assert_eq!(lines(), ["127.0.0.1 a 2 6 third"], "the others are forgotten");
        note(2, "a", "again");
        assert_eq!(lines(), ["127.0.0.2 a 1 3 again"]);
        note(1, "a", "last");
        log.tasks.drain(Duration::from_secs(1)).await.unwrap();
        assert_eq!(lines(), ["127.0.0.1 a 1 3 last"], "nothing is lost when the node stops");

        let log = RejectionLog { write: keep, ..RejectionLog::new(Tasks::new()) };
        let note = |i: usize| {
            let address = IpAddr::from((i as u128).to_be_bytes());
            let sender = Sender { address: Some(address), tenant: None };
            log.note(&sender, "a", 1, "");
        };
        (0..TROUBLES_MAX + 5).for_each(note);
        assert_eq!(log.troubles.lock().len(), TROUBLES_MAX + 1);
        assert_eq!(lines().last().unwrap(), " a 1 1 ", "the sixth of them is counted");
        log.note(&sender(1), "b", 1, &"x".repeat(2 * TEXT_BYTES_MAX));
        assert_eq!(lines(), [format!(" b 1 1 {}", "x".repeat(TEXT_BYTES_MAX))]);
        (1..=3).for_each(|last| log.warn(&sender(last), "c", "merged"));
        assert_eq!(lines(), [" c 1 0 merged"], "senders share the line of a warning");
    }
}
