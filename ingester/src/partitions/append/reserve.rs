//! The series reserve: room beyond the series limits for what alerts depend on.
//!
//! The leader remembers which series it has admitted beyond a limit, rather than allowing a higher total. So the reserve
//! is still free when senders have overshot the limit, or the limit was lowered. A series occupies it until it leaves
//! memory. This is not replicated: after a restart or a change of leader, the reserve is empty.

use std::collections::BTreeMap;

use cluster::{FrameBuilder, FrameRef, FrameView};
use head::Head;
use model::labels::{METRIC_NAME, RawLabels};
use model::{Labels, TenantId, TimestampMs};
use parking_lot::Mutex;

/// The smallest reserve of a tenant, in all partitions of a key range.
const SERIES_MIN: usize = 10_000;

/// How often series that have left memory are released. A series admitted within this time may not be applied yet.
const SWEEP_INTERVAL_MS: u64 = 60_000;

/// Who has written a series. Each has a separate reserve, so that no sender can use up that of rules and scrapes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Writer {
    /// A rule, or a scrape's `up`.
    Varve,
    /// A sender, such as a Prometheus agent. Only the `up` of a target that is down qualifies.
    Sender,
}

/// The series that one partition has admitted beyond a limit.
#[derive(Debug, Default)]
pub(super) struct SeriesReserve(Mutex<Accounts>);

#[derive(Debug, Default)]
struct Accounts {
    by_tenant: BTreeMap<(TenantId, Writer), Account>,
    swept_ms: TimestampMs,
}

/// The use of one reserve.
#[derive(Debug, Default)]
struct Account {
    admitted_ms: BTreeMap<Labels, TimestampMs>,
    count_by_metric: BTreeMap<String, usize>,
}

impl Writer {
    /// The size of its reserve in all partitions of a key range, if the tenant's series limit is `series_max`.
    pub(super) fn reserve_size(self, series_max: usize) -> usize {
        let size = SERIES_MIN.max(series_max / 10);
        match self {
            Self::Varve => size,
            Self::Sender => size / 10,
        }
    }

    /// The new series of a frame that may use its reserve, each with its position in the frame.
    pub(super) fn candidates(self, view: &FrameView<'_>) -> Vec<(usize, Labels)> {
        let mut qualifies = vec![self == Self::Varve; view.new_series()];
        for (series, _, _, value) in view.floats() {
            if let FrameRef::New(position) = FrameRef::decode(series) {
                qualifies[position as usize] |= value == 0.0;
            }
        }
        view.series()
            .enumerate()
            .filter(|(position, _)| qualifies[*position])
            .filter(|(_, encoded)| self == Self::Varve || is_up(encoded))
            .filter_map(|(position, encoded)| Some((position, Labels::from_encoded(encoded).ok()?)))
            .collect()
    }
}

/// Whether encoded labels have the metric name `up`. The name is nearly always their first label.
fn is_up(encoded: &[u8]) -> bool {
    let name = RawLabels::new(encoded).find(|label| label.name == METRIC_NAME.as_bytes());
    name.is_some_and(|label| label.value == b"up")
}

impl SeriesReserve {
    /// Admits a series, unless the partition's `share` of the reserve has no room for it.
    pub(super) fn take(
        &self,
        tenant: &TenantId,
        writer: Writer,
        labels: Labels,
        share: usize,
        now_ms: TimestampMs,
    ) -> bool {
        let mut accounts = self.0.lock();
        let account = accounts.by_tenant.entry((tenant.clone(), writer)).or_default();
        if account.admitted_ms.contains_key(&labels) {
            return true;
        }
        let free = share.saturating_sub(account.admitted_ms.len());
        let of_metric = account.count_by_metric.get(labels.metric_name()).copied().unwrap_or(0);
        // A metric gets half of what the others leave, so that a rule with too many results starves no other.
        let fits = match writer {
            Writer::Varve => of_metric < free,
            Writer::Sender => free > 0,
        };
        if fits {
            account.add(labels, now_ms);
        }
        fits
    }

    /// Releases the series that are no longer in the memory of `head`, at most once per [`SWEEP_INTERVAL_MS`].
    pub(super) fn sweep(&self, head: &Head, now_ms: TimestampMs) {
        let mut accounts = self.0.lock();
        if now_ms.abs_diff(accounts.swept_ms) < SWEEP_INTERVAL_MS {
            return;
        }
        accounts.swept_ms = now_ms;
        accounts.by_tenant.retain(|(tenant, _), account| {
            account.sweep(head, tenant, now_ms);
            !account.admitted_ms.is_empty()
        });
    }
}

impl Account {
    fn add(&mut self, labels: Labels, admitted_ms: TimestampMs) {
        *self.count_by_metric.entry(labels.metric_name().to_owned()).or_default() += 1;
        self.admitted_ms.insert(labels, admitted_ms);
    }

    fn sweep(&mut self, head: &Head, tenant: &TenantId, now_ms: TimestampMs) {
        let mut builder = FrameBuilder::default();
        builder.start(tenant);
        for labels in self.admitted_ms.keys() {
            let series = FrameRef::New(builder.add_series(labels.encoded()));
            builder.push(series, now_ms, 0.0);
        }
        let frame = builder.finish();
        let known = FrameView::parse(&frame).ok().and_then(|view| head.knows(tenant, &view));
        let Some(known) = known else { return };
        let before = std::mem::take(self).admitted_ms;
        for ((labels, admitted_ms), is_known) in before.into_iter().zip(known) {
            if is_known || now_ms.abs_diff(admitted_ms) < SWEEP_INTERVAL_MS {
                self.add(labels, admitted_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use head::testing::{BASE_MS, TestHead, labels};

    use super::*;

    fn series(metric: &str, number: usize) -> Labels {
        labels(&[("__name__", metric), ("i", &number.to_string())])
    }

    /// How many of 100 series of `metric` get into a reserve of 40.
    fn taken(reserve: &SeriesReserve, writer: Writer, metric: &str) -> usize {
        let tenant = TenantId::anonymous();
        (0..100).filter(|i| reserve.take(&tenant, writer, series(metric, *i), 40, BASE_MS)).count()
    }

    #[test]
    fn neither_a_sender_nor_one_rule_uses_up_the_reserve() {
        let reserve = SeriesReserve::default();
        assert_eq!(taken(&reserve, Writer::Sender, "up"), 40);
        let of_metrics = ["a", "b", "up", "a"].map(|metric| taken(&reserve, Writer::Varve, metric));
        assert_eq!(of_metrics, [20, 10, 5, 20], "a series that is sent again counts once");
    }

    #[test]
    fn series_that_are_not_in_memory_are_released() {
        let (mut rig, reserve) = (TestHead::new(), SeriesReserve::default());
        assert_eq!(taken(&reserve, Writer::Varve, "a"), 20);
        rig.write(&[(series("a", 0), BASE_MS, 1), (series("a", 1), BASE_MS, 1)]);
        let used = |now_ms| {
            reserve.sweep(&rig.head, now_ms);
            reserve.0.lock().by_tenant.values().map(|it| it.admitted_ms.len()).sum::<usize>()
        };
        assert_eq!(used(BASE_MS + 1), 20, "they may not be applied yet");
        assert_eq!(used(BASE_MS + 60_001), 2);
        assert_eq!(taken(&reserve, Writer::Varve, "b"), 19);
    }
}
