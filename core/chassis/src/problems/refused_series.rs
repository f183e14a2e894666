//! The tenants whose new series were refused recently. Their samples are incomplete, unlike those of other tenants.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a refusal counts. A series that is still there is sent again with its next scrape.
const KEPT_FOR: Duration = Duration::from_secs(150);

/// The most tenants that a process remembers.
const TENANTS_MAX: usize = 4_096;

/// The most tenants that a message names.
const NAMED_MAX: usize = 3;

/// Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct RefusedSeries(Arc<Mutex<Tenants>>);

#[derive(Debug, Default)]
struct Tenants {
    /// The last refusal by this process, with its reason.
    own: BTreeMap<String, (Instant, String)>,
    /// The last refusal of a rule result or a scrape's `up`. It is separate, so that a sender's refusals do not hide it.
    exhausted: Option<(Instant, String)>,
}

impl RefusedSeries {
    /// Records that this process has refused a series.
    pub fn note(&self, tenant: &str, reason: String) {
        let mut tenants = self.0.lock();
        if tenants.own.len() < TENANTS_MAX || tenants.own.contains_key(tenant) {
            tenants.own.insert(tenant.to_owned(), (Instant::now(), reason));
        }
    }

    /// Records that a series of `metric` did not fit into the tenant's reserve for rule results and `up` either.
    pub fn note_exhausted_reserve(&self, tenant: &str, metric: &str) {
        let text = format!(
            "; the reserve for rule results and `up` is exhausted, so alerts may not fire (tenant {tenant}, \
             metric {metric})"
        );
        self.0.lock().exhausted = Some((Instant::now(), text));
    }

    /// The tenants whose series this process has refused recently.
    #[must_use]
    pub fn own_tenants(&self) -> Vec<String> {
        let mut tenants = self.0.lock();
        tenants.own.retain(|_, (at, _)| at.elapsed() < KEPT_FOR);
        tenants.own.keys().cloned().collect()
    }

    /// The message of the problem, if this process has it.
    #[must_use]
    pub fn message(&self) -> Option<String> {
        let tenants = self.own_tenants();
        let reason = self.0.lock().own.get(tenants.first()?)?.1.clone();
        let (named, rest) = tenants.split_at(tenants.len().min(NAMED_MAX));
        let more =
            if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        let exhausted = self.0.lock().exhausted.clone().filter(|(at, _)| at.elapsed() < KEPT_FOR);
        let exhausted = exhausted.map(|(_, text)| text).unwrap_or_default();
        Some(format!(
            "new series are rejected for tenant {}{more}: {reason}{exhausted}; send fewer series, or raise the limit",
            named.join(", ")
        ))
    }
}
