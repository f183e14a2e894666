//! Metrics of HA pairs, below the prefix `varve_gateway`.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// What a gateway does with requests of tenants with HA pairs. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct HaPairMetrics {
    requests: Family<OutcomeLabel, Counter>,
    change_overs: Counter,
    held_bytes: Gauge,
}

/// What becomes of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HaOutcome {
    /// Its replica is elected.
    Stored,
    /// Another replica is.
    Duplicate,
    /// It was a duplicate until its replica was elected.
    Recovered,
    /// It was a duplicate, its replica was elected, and it could not be stored.
    Lost,
    /// It does not have both labels, and is stored as it is.
    NoReplica,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

impl HaPairMetrics {
    /// Registers everything in the gateway's part of the registry.
    pub(crate) fn register(&self, gateway: &mut Registry) {
        gateway.register(
            "ha_requests",
            "Write requests of tenants with HA pairs, by outcome",
            self.requests.clone(),
        );
        for outcome in HaOutcome::ALL {
            // Shown from the start, as 0.
            drop(self.requests.get_or_create(&outcome.label()));
        }
        gateway.register(
            "ha_change_overs",
            "HA pair failovers observed by this gateway",
            self.change_overs.clone(),
        );
        gateway.register_with_unit(
            "ha_held",
            "Compressed size of the duplicates buffered for HA failover",
            Unit::Bytes,
            self.held_bytes.clone(),
        );
    }

    pub(crate) fn count(&self, outcome: HaOutcome) {
        self.requests.get_or_create(&outcome.label()).inc();
    }

    pub(super) fn count_change_overs(&self, count: usize) {
        self.change_overs.inc_by(count as u64);
    }

    pub(super) fn set_held(&self, bytes: usize) {
        self.held_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}

impl HaOutcome {
    const ALL: [Self; 5] =
        [Self::Stored, Self::Duplicate, Self::Recovered, Self::Lost, Self::NoReplica];

    const fn label(self) -> OutcomeLabel {
        let outcome = match self {
            Self::Stored => "stored",
            Self::Duplicate => "duplicate",
            Self::Recovered => "recovered",
            Self::Lost => "lost",
            Self::NoReplica => "no_replica",
        };
        OutcomeLabel { outcome }
    }
}
