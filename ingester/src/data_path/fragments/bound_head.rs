//! One head's part of a fragment, in two steps: it sends its series, and later its samples.

use std::time::Duration;

use cluster::FragmentMessage;
use cluster::client::CatalogVersion;
use head::select::RemainingFragment;
use model::{PartitionId, TimeRange};
use promql::op::{OpError, OperatorRuntime};
use promql::roster::SharedRoster;
use promql::run::{BoundFragment, FragmentEnd, FragmentSink};
use tokio::time::Instant;

use super::job_rt::{JobRt, JobSink};
use super::ranges::BoundRanges;
use crate::planted::{self, Bug};

/// What is left of a fragment for one head, and how long it took to find that out.
#[derive(Debug)]
pub(super) struct Selected<'a> {
    pub(super) partition: PartitionId,
    pub(super) remaining: RemainingFragment<'a>,
    pub(super) took: Duration,
}

/// A head whose series are sent.
pub(super) struct BoundHead<'a> {
    work: HeadWork<'a>,
    sink: JobSink<'a>,
    took: Duration,
}

/// The work of a fragment in one head.
enum HeadWork<'a> {
    Nothing,
    OnePass(BoundFragment<'a>),
    Ranges(Box<BoundRanges<'a>>),
}

impl<'a> BoundHead<'a> {
    /// Sends the series that are `selected`.
    pub(super) fn bind(selected: &'a mut Selected<'_>, rt: &'a JobRt<'a>) -> Result<Self, OpError> {
        let (Selected { partition, remaining, took }, started) = (selected, Instant::now());
        rt.check()?;
        remaining.read_evicted(rt)?;
        let places = rt.range_sizes().places(remaining, rt)?;
        if places.is_none() {
            rt.write_roster(|meter| remaining.write_roster(meter))?;
        }
        let all = planted::has(Bug::CompleteWithoutWhatLeft);
        let complete = if all { TimeRange::ALL } else { remaining.complete() };
        let resume_point = remaining.take_resume_point();
        let merge = remaining.received_merge();
        let deletes = remaining.deletes_version();
        let catalog = (merge > 0).then_some(CatalogVersion { merge, deletes });
        let mut sink = JobSink { partition: *partition, rt, resume_point, complete, catalog };
        // Without series there is nothing to compute, as when the caller has all steps.
        let work = match (remaining.fragment().filter(|_| remaining.series() > 0), places) {
            (None, _) => sink.roster(SharedRoster::default()).map(|()| HeadWork::Nothing)?,
            (Some(fragment), None) => {
                HeadWork::OnePass(BoundFragment::bind(fragment, remaining, rt, &mut sink)?)
            }
            (Some(fragment), Some(places)) => {
                let ranges = places.into_iter().filter_map(|places| remaining.range(places));
                match BoundRanges::bind(fragment, ranges.collect(), rt, &mut sink)? {
                    Some(ranges) => HeadWork::Ranges(Box::new(ranges)),
                    None => {
                        HeadWork::OnePass(BoundFragment::bind(fragment, remaining, rt, &mut sink)?)
                    }
                }
            }
        };
        Ok(Self { work, sink, took: *took + started.elapsed() })
    }

    /// As [`BoundFragment::result_cells`].
    pub(super) fn result_cells(&self) -> usize {
        match &self.work {
            HeadWork::Nothing => 0,
            HeadWork::OnePass(fragment) => fragment.result_cells(),
            HeadWork::Ranges(ranges) => ranges.result_cells(),
        }
    }

    /// Sends its samples, and its end.
    pub(super) fn run(self) -> Result<(), OpError> {
        let Self { work, mut sink, took } = self;
        let started = Instant::now();
        let FragmentEnd { samples_read, counts } = match work {
            HeadWork::Nothing => FragmentEnd::default(),
            HeadWork::OnePass(fragment) => fragment.run(&mut sink)?,
            HeadWork::Ranges(ranges) => ranges.run(&mut sink)?,
        };
        sink.send(FragmentMessage::End {
            source: sink.partition.into(),
            samples_read,
            counts,
            took: sink.rt.busy_time(took + started.elapsed()),
            annotations: sink.rt.take_annotations(),
            store_reads: None,
        })
    }
}
