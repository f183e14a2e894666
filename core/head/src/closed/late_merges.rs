//! The merges that added late samples to days which were archived before, or that imported or restored a day.
//!
//! If the archive is restored from an older backup, this is the only evidence of which older days have lost samples. No
//! command depends on it, and replicas of older versions lack it, so it is not part of the digest.

use std::collections::BTreeMap;

use model::Day;
use model::closed_days::{ClosedDay, ClosedDays, Closing, Receipt};
use model::codec::FieldReader;

use crate::record::{RecordError, RecordWriter};

/// Days that are remembered. Those that were merged longest ago are forgotten first.
const DAYS_MAX: usize = 400;

/// For each day that was merged more than once, the newest merge.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct LateMerges(BTreeMap<Day, u64>);

impl LateMerges {
    /// Notes a receipt that `closed` has not applied yet.
    pub(crate) fn note(&mut self, receipt: &Receipt, closed: &ClosedDays) {
        // The first merge of a day lets the day before it leave, unless that has left early.
        let is_late = receipt.day != Day::NONE && receipt.leaves <= closed.left();
        let is_awaited = |(day, held): (Day, ClosedDay)| {
            day == receipt.day && day > closed.left() && held.received == Closing::NONE
        };
        let is_first = !receipt.spans.is_empty() && closed.iter().any(is_awaited);
        if !is_late || is_first || receipt.merge <= closed.merge() {
            return;
        }
        self.0.insert(receipt.day, receipt.merge);
        if self.0.len() > DAYS_MAX {
            let oldest = self.0.values().min().copied();
            self.0.retain(|_, merge| Some(*merge) != oldest);
        }
    }

    pub(crate) const fn by_day(&self) -> &BTreeMap<Day, u64> {
        &self.0
    }

    /// Appends them to the record of the counters. Older versions ignore them.
    pub(crate) fn put(&self, record: &mut RecordWriter) {
        for (day, merge) in &self.0 {
            record.varint(day.0).uvarint(*merge);
        }
    }

    /// Reads them, up to the end of the record.
    pub(crate) fn take(record: &mut FieldReader<'_>) -> Result<Self, RecordError> {
        let mut merges = BTreeMap::new();
        while !record.is_empty() {
            merges.insert(Day(record.varint()?), record.uvarint()?);
        }
        Ok(Self(merges))
    }
}

#[cfg(test)]
mod tests {
    use model::closed_days::ClosedSpan;

    use super::*;
    use crate::command::encode_receipt;
    use crate::testing::TestHead;

    #[test]
    fn late_merges_are_remembered_across_a_restart_and_first_merges_are_not() {
        let mut rig = TestHead::new();
        for (merge, day, leaves) in [(1, 10, 9), (2, 11, 10), (3, 7, 10), (4, 11, 10), (5, 7, 10)] {
            let (day, leaves, spans) = (Day(day), Day(leaves), Vec::new());
            rig.apply(encode_receipt(&Receipt {
                merge,
                generation: 1,
                day,
                spans,
                leaves,
                ..<_>::default()
            }));
        }
        let expected = BTreeMap::from([(Day(7), 5), (Day(11), 4)]);
        assert_eq!(rig.head.late_merges(), expected);
        rig.checkpoint();
        assert_eq!(crate::testing::restore(&rig.store).late_merges(), expected);
    }

    #[test]
    fn a_first_merge_is_not_late_if_the_day_before_it_has_left_early() {
        let (mut closed, mut merges) = (ClosedDays::default(), LateMerges::default());
        let to = Closing { entry: 5, before_ms: Day(12).end_ms() };
        closed.close(to, [Day(11)]);
        closed.receive(&Receipt { merge: 1, leaves: Day(10), ..<_>::default() });
        let noted = [2, 3].map(|merge| {
            let spans = vec![ClosedSpan { from: Closing::NONE, to }];
            let receipt = Receipt { merge, day: Day(11), spans, leaves: Day(10), ..<_>::default() };
            merges.note(&receipt, &closed);
            closed.receive(&receipt);
            merges.by_day().get(&Day(11)).copied()
        });
        assert_eq!(noted, [None, Some(3)]);
    }

    #[test]
    fn the_bytes_are_those_of_the_manual() {
        let (mut written, mut expected) = (RecordWriter::default(), RecordWriter::default());
        LateMerges(BTreeMap::from([(Day(7), 5), (Day(64), 300)])).put(written.start());
        expected.start().raw(&[0x0e, 0x05, 0x80, 0x01, 0xac, 0x02]);
        assert_eq!(written.finish(), expected.finish());
    }
}
