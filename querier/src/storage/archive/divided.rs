//! Divides the steps of a fragment: partitions compute the newest ones, this process the others.
//!
//! ```text
//!  steps     0 1 2 3 4 5 6 7 8 9
//!  older     ▓▓▓▓▓▓▓▓▓▓▓░░░░░░░░     samples of both sides
//!  newer     ░░░░░░░░░░░▓▓▓▓▓▓▓▓     partitions have every sample that these look at
//! ```
//!
//! A group has one row from each part, without values at the steps of the other: states merge between sources as
//! they do between partitions. A series has one row, which is joined here ([`joined_rows`]). By its labels it is found on
//! both sides, so it keeps its name until then ([`without_names`]).

mod joined_rows;
mod row_writer;

use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use cluster::FragmentMessage;
use cluster::client::FragmentStream;
use futures::stream::{self, StreamExt};
use model::{Failure, TimeRange};
use promql::ast::AggregateOp;
use promql::bind::without_name;
use promql::fragment::Fragment;
use promql::kernel::aggregate::state_parts;
use promql::op::OpError;
use promql::roster::{NameRemoval, Roster, series_index};
use promql::tile::{TileBuilder, TileView};

use super::local_run::{LocalRuntime, pass_on};
use super::partition_answers::PartitionAnswers;
use joined_rows::RowSteps;
pub(super) use row_writer::RowWriter;

/// A fragment of which the partitions may compute the last steps alone.
#[derive(Debug)]
pub(crate) struct DividedFragment {
    fragment: Fragment,
    /// Of the state of its groups, if it has an aggregation.
    columns: Option<&'static [&'static str]>,
    /// How many steps this process computes.
    older: usize,
}

/// Where the steps of a part are among all of the fragment.
#[derive(Debug, Clone)]
struct Padding {
    columns: &'static [&'static str],
    steps: usize,
    part: Range<usize>,
    rt: Arc<LocalRuntime>,
}

impl DividedFragment {
    /// Divides `fragment` between this process and partitions that have every sample in `complete`.
    ///
    /// # Errors
    /// When it has an aggregation whose states do not merge, which would be a bug.
    pub(crate) fn new(fragment: &Fragment, complete: TimeRange) -> Result<Self, OpError> {
        let fragment = with_names(fragment);
        // Statistics count a sample as read by the first step that looks at it.
        let is_divisible = fragment.counted.is_none()
            && fragment.reads_samples
            && !fragment.window.sends_samples();
        let older = match is_divisible {
            true => fragment.steps_within(complete).start,
            false => fragment.grid.steps,
        };
        let columns = fragment.aggregate.as_ref().map(|aggregate| state_parts(aggregate.op));
        Ok(Self { fragment, columns: columns.transpose()?, older })
    }

    /// What this process computes, if anything.
    pub(crate) fn older(&self) -> Option<Fragment> {
        (self.older > 0).then(|| self.fragment.at_steps(0..self.older))
    }

    /// What the partitions compute, if anything.
    pub(crate) fn newer(&self) -> Option<Fragment> {
        (self.older < self.fragment.grid.steps).then(|| self.fragment.after(self.older))
    }

    /// Whether its rows are states of groups.
    pub(crate) const fn has_groups(&self) -> bool {
        self.columns.is_some()
    }

    /// The rows of the older steps, each with those of the newer ones.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) async fn join(
        &self,
        older: FragmentStream,
        newer: &PartitionAnswers,
        rt: Arc<LocalRuntime>,
    ) -> Result<FragmentStream, Failure> {
        let all = self.fragment.grid.steps;
        // Chosen series come in any order.
        let is_ordered = self.fragment.choice.is_none();
        joined_rows::join(older, newer, RowSteps { older: self.older, all, is_ordered }, rt).await
    }

    /// Of groups, the answer at the older steps as one at all steps.
    pub(crate) fn pad_older(
        &self,
        messages: FragmentStream,
        rt: &Arc<LocalRuntime>,
    ) -> FragmentStream {
        self.pad(messages, 0..self.older, rt)
    }

    /// The same for the newer steps.
    pub(crate) fn pad_newer(
        &self,
        messages: FragmentStream,
        rt: &Arc<LocalRuntime>,
    ) -> FragmentStream {
        self.pad(messages, self.older..self.fragment.grid.steps, rt)
    }

    fn pad(
        &self,
        messages: FragmentStream,
        part: Range<usize>,
        rt: &Arc<LocalRuntime>,
    ) -> FragmentStream {
        let (columns, steps) = (self.columns.unwrap_or_default(), self.fragment.grid.steps);
        if part.len() == steps {
            return messages;
        }
        let padding = Padding { columns, steps, part, rt: Arc::clone(rt) };
        let messages = messages.flat_map(move |message| stream::iter(padding.pad(message)));
        pass_on(messages, Arc::clone(rt))
    }
}

/// Whether `fragment` has a row for each series. So it has where only the first series are wanted: which ones these are
/// depends on all of them, and the end of the query chooses again.
fn sends_all_series(fragment: &Fragment) -> bool {
    let is_first = |op| op == AggregateOp::Limitk;
    fragment.aggregate.is_none() && fragment.choice.as_ref().is_none_or(|it| is_first(it.op))
}

/// The same fragment with rows that can be joined by their labels. [`without_names`] restores its result.
pub(crate) fn with_names(fragment: &Fragment) -> Fragment {
    let mut fragment = fragment.clone();
    if sends_all_series(&fragment) {
        (fragment.choice, fragment.removal) = (None, NameRemoval::Delayed);
    }
    fragment
}

/// The answer to `fragment` that was computed on both sides, once nobody has to tell its series apart any more.
pub(crate) fn without_names(fragment: &Fragment, messages: FragmentStream) -> FragmentStream {
    if !sends_all_series(fragment) || !fragment.drops_name() {
        return messages;
    }
    let messages = messages.map(|message| match message {
        Ok(FragmentMessage::Roster { source, roster, complete, resume_point, catalog }) => {
            let roster = Roster::shared(roster.series.iter().map(without_name).collect());
            Ok(FragmentMessage::Roster { source, roster, complete, resume_point, catalog })
        }
        other => other,
    });
    messages.boxed()
}

impl Padding {
    fn pad(
        &self,
        message: Result<FragmentMessage, Failure>,
    ) -> Vec<Result<FragmentMessage, Failure>> {
        match message {
            Ok(FragmentMessage::Tile { source, tile }) => match self.tiles(&tile) {
                Ok(tiles) => {
                    let tile = |tile| Ok(FragmentMessage::Tile { source, tile });
                    tiles.into_iter().map(tile).collect()
                }
                Err(error) => vec![Err(error.failure)],
            },
            other => vec![other],
        }
    }

    /// The rows of `tile` on the grid of all steps, where they may fill several tiles.
    fn tiles(&self, tile: &RecordBatch) -> Result<Vec<RecordBatch>, OpError> {
        let view = TileView::new(tile, self.part.len())?;
        let mut rows = RowWriter::new(TileBuilder::new(self.steps, self.columns), &self.rt);
        for (row, series) in view.series().iter().enumerate() {
            let start = self.part.start + view.numbers(row).first;
            let histograms = rows.room()?.push_parts(*series, start, &view.parts(row));
            view.histograms(row, histograms)?;
            let first = series_index(self.part.start);
            histograms.iter_mut().for_each(|histogram| histogram.step += first);
        }
        rows.finish()
    }
}
