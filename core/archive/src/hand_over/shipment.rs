//! Shipments: what a partition's leader has to write into the inbox.

use std::collections::BTreeMap;

use model::closed_days::{ClosedDay, ClosedDays, ClosedSpan, Closing};
use model::{Day, PartitionId, Region};
use serde::{Deserialize, Serialize};

/// The log of a partition from the beginning of a generation on. Entries of two logs cannot be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionLog {
    /// Which partition.
    pub partition: PartitionId,
    /// Which generation.
    pub generation: u64,
}

/// What one object of the inbox has: some of the samples of a partition and day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shipment {
    /// Whose log has fixed them.
    pub log: PartitionLog,
    /// Of which day they are.
    pub day: Day,
    /// Which samples of that day; none if there are none.
    pub span: ClosedSpan,
    /// The log has no samples between this day and [`Shipment::day`].
    pub nothing_since: Day,
    /// The region of the series that its writer saw when it read them: after a split only its part.
    pub region: Region,
}

/// What the leader of a partition has to write, in this order, each when the one before is in the store.
///
/// `region` and `closed` are of one moment, and so are the samples that are then written. `inbox` is without what is
/// known to be damaged, and without what a merge names of which the log has the receipt: `closed` knows what counts of
/// that. A leader that is none any more, or an answer that got lost, leads to one more object with the same samples.
#[must_use]
pub fn shipments_due(
    log: PartitionLog,
    closed: &ClosedDays,
    region: &Region,
    archived: Day,
    inbox: &[Shipment],
) -> Vec<Shipment> {
    let mut sent: BTreeMap<Day, Vec<ClosedSpan>> = BTreeMap::new();
    for shipment in inbox.iter().filter(|shipment| shipment.log == log) {
        sent.entry(shipment.day).or_default().push(shipment.span);
    }
    let to = closed.last();
    let mut days: BTreeMap<Day, ClosedDay> = closed.iter().collect();
    // A day without samples is reported, too: nobody else knows that there are none. One covers all before it.
    let past = Day::of(to.before_ms).previous();
    if past > archived {
        days.entry(past).or_insert(ClosedDay { changed: 0, received: Closing::NONE });
    }
    let (mut due, mut nothing_since) = (Vec::new(), Day::NONE);
    for (day, held) in days {
        // The first merge of a day has to see that nothing is missing, from the beginning on.
        let received = if day > archived { Closing::NONE } else { held.received };
        let from = received.joined(sent.remove(&day).unwrap_or_default());
        let is_whole = from.is_past(day) || !to.is_past(day);
        if from < to && (from.entry < held.changed || !is_whole) {
            let span = ClosedSpan { from, to };
            due.push(Shipment { log, day, span, nothing_since, region: region.clone() });
        }
        nothing_since = day;
    }
    due
}
