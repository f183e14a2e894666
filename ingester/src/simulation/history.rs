//! What was written, what became of it as far as its writer knows, and what has to be there therefore.
//!
//! | the writer heard | afterwards |
//! |---|---|
//! | an ack | there once, bit for bit, on every replica |
//! | nothing, or a failure that a retry cures | there or not |
//! | an ack before a recovery whose survivor lacked the sample | there or not |
//!
//! Whatever else is there comes from nowhere.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use archive::hand_over::closed_before;
use head::testing::SamplesBySeries;
use model::{Labels, PartitionId, TenantId, TimeRange, TimestampMs};

use super::clients::READS;
use super::workload::tenant_of;
use super::world::WRITERS;

/// How late samples may come until their window is closed: the default of `--archive.late`.
const LATE_MS: i64 = 12 * 3_600_000;

/// One sample as its writer knows it.
#[derive(Debug, Clone, Copy)]
struct Sent {
    bits: u64,
    ack: Option<Ack>,
}

/// What is known of a sample that was acked.
#[derive(Debug, Clone, Copy)]
struct Ack {
    /// How many acks there were, this one included.
    number: u64,
    /// Its window may have been closed before it came.
    is_latecomer: bool,
}

/// What has to be in an answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Expected {
    /// Samples of this time, and no others.
    pub(super) range: TimeRange,
    /// Those that were among the first so many acks.
    pub(super) acks: u64,
    /// Whether latecomers have to be there, too.
    pub(super) latecomers: bool,
}

/// All writes of one simulation.
#[derive(Debug, Default)]
pub(super) struct History {
    samples: BTreeMap<Labels, BTreeMap<i64, Sent>>,
    /// Labels `seq` of series whose only sample was acked, in order of the acks.
    seen: Vec<String>,
    /// The labels among them that a recovery may have lost.
    excused: BTreeSet<String>,
    /// All acks.
    acks: u64,
    /// The times of the first and the last sample.
    written: Option<TimeRange>,
    /// Samples that were acked, by writer.
    pub(super) acked: [u64; WRITERS],
    /// Writes that were refused, or that nobody answered.
    pub(super) unanswered: u64,
    /// Reads that had an answer, by how they were asked.
    pub(super) reads: [u64; READS],
    /// What must not have happened.
    pub(super) violations: Vec<String>,
    /// What happened when.
    pub(super) course: String,
}

impl History {
    /// Notes what happens at this moment of simulated time.
    pub(super) fn note(&mut self, what: &str) {
        let at_ms = turmoil::sim_elapsed().unwrap_or_default().as_millis();
        writeln!(self.course, "{at_ms}\t{what}").unwrap();
    }

    /// Notes a sample before it is sent.
    pub(super) fn send(&mut self, labels: &Labels, t: i64, bits: u64) {
        let series = self.samples.entry(labels.clone()).or_default();
        series.insert(t, Sent { bits, ack: None });
        let TimeRange { start_ms, end_ms } = self.written.unwrap_or(TimeRange::new(t, t));
        self.written = Some(TimeRange::new(start_ms.min(t), end_ms.max(t)));
    }

    /// Notes that `writer` has got an ack for a sample.
    pub(super) fn ack(&mut self, writer: usize, labels: &Labels, t: i64) {
        // Partitions close by the newest sample.
        let closed_ms = self.written.map_or(t, |written| closed_before(written.end_ms, LATE_MS));
        let series = self.samples.get_mut(labels);
        if let Some(sent) = series.and_then(|series| series.get_mut(&t)) {
            self.acks += 1;
            sent.ack = Some(Ack { number: self.acks, is_latecomer: t < closed_ms });
            self.acked[writer] += 1;
        }
        self.seen.extend(labels.get("seq").map(str::to_owned));
    }

    /// Allows a recovered partition to lack the samples that were acknowledged so far, unless they have `survived`. Returns
    /// their number.
    pub(super) fn excuse(
        &mut self,
        survived: &SamplesBySeries,
        is_own: impl Fn(&Labels) -> bool,
    ) -> usize {
        let mut count = 0;
        for (labels, samples) in self.samples.iter_mut().filter(|(labels, _)| is_own(labels)) {
            let has_survived =
                |t: &TimestampMs| survived.get(labels).is_some_and(|it| it.contains_key(t));
            for (_, sent) in
                samples.iter_mut().filter(|(t, it)| it.ack.is_some() && !has_survived(t))
            {
                sent.ack = None;
                self.excused.extend(labels.get("seq").map(str::to_owned));
                count += 1;
            }
        }
        count
    }

    /// How many acks there were, and of which time samples were sent.
    pub(super) const fn extent(&self) -> (u64, Option<TimeRange>) {
        (self.acks, self.written)
    }

    /// How many samples a read that starts now has to find.
    pub(super) fn seen(&self) -> usize {
        self.seen.len()
    }

    /// Notes which labels `seq` a read has found that had to find the first `seen`.
    pub(super) fn read(&mut self, way: usize, seen: usize, found: &[String]) {
        self.reads[way] += 1;
        let lacking = self.seen[..seen].iter().filter(|seq| found.binary_search(seq).is_err());
        let lacking: Vec<&String> = lacking.filter(|seq| !self.excused.contains(*seq)).collect();
        if let Some(first) = lacking.first() {
            let count = lacking.len();
            let violation = format!("a read lacks {count} acked samples, such as {first}");
            self.violate(violation);
        }
    }

    /// The tenants of all series.
    pub(super) fn tenants(&self) -> BTreeSet<TenantId> {
        self.samples.keys().map(tenant_of).collect()
    }

    /// The samples of each partition, as histories of their own.
    pub(super) fn divide(
        &self,
        owner: impl Fn(&Labels) -> PartitionId,
    ) -> BTreeMap<PartitionId, Self> {
        let mut parts = BTreeMap::<PartitionId, Self>::new();
        for (labels, samples) in &self.samples {
            parts.entry(owner(labels)).or_default().samples.insert(labels.clone(), samples.clone());
        }
        parts
    }

    /// Notes what must not have happened.
    pub(super) fn violate(&mut self, what: String) {
        self.violations.push(what);
    }

    /// Holds what was `found` somewhere against what was sent of the series that belong there.
    pub(super) fn compare(
        &mut self,
        place: &str,
        found: &SamplesBySeries,
        expected: Expected,
        is_own: impl Fn(&Labels) -> bool,
    ) {
        let mut violations = Vec::new();
        for (labels, samples) in found {
            let sent = self.samples.get(labels).filter(|_| is_own(labels));
            for (t, bits) in samples {
                match sent.and_then(|sent| sent.get(t)) {
                    Some(sent) if sent.bits == *bits => {}
                    Some(_) => violations.push(format!("{labels:?} at {t} has another value")),
                    None => violations.push(format!("{labels:?} at {t} comes from nowhere")),
                }
            }
        }
        for (labels, samples) in self.samples.iter().filter(|(labels, _)| is_own(labels)) {
            let found = found.get(labels);
            let has = |t: &TimestampMs| found.is_some_and(|found| found.contains_key(t));
            let lost = samples.iter().filter(|(t, sent)| expected.has(**t, **sent) && !has(t));
            violations
                .extend(lost.map(|(t, _)| format!("{labels:?} at {t} was acked and is lost")));
        }
        let count = violations.len();
        if let Some(first) = violations.first() {
            self.violations.push(format!("{place}: {count} wrong, {first}"));
        }
    }
}

impl Expected {
    /// Everything that was acked.
    pub(super) const ALL: Self = Self { range: TimeRange::ALL, acks: u64::MAX, latecomers: true };

    fn has(self, t: TimestampMs, sent: Sent) -> bool {
        let is_due = |ack: Ack| ack.number <= self.acks && (self.latecomers || !ack.is_latecomer);
        self.range.contains(t) && sent.ack.is_some_and(is_due)
    }
}
