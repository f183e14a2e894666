//! Explains a query from the plan that would be executed. Partitions are asked for their series, but read no samples.

use std::sync::Arc;

use datafusion::physical_plan::displayable;
use model::Failure;
use promql::meter::Meter;
use promql::observe::{ArchivePart, ShardReport};
use promql::plan::{Body, Program, ResultPlan, StageResults};
use promql::roster::SharedRoster;
use promql::series_set::SeriesSet;
use promql::stage::FinalStage;

use super::execution::{Binding, Execution};
use crate::exec::node_calls::RoundReport;
use crate::query::recorder::QueryRecorder;

/// How a query would be answered.
#[derive(Debug)]
pub(crate) struct Explanation {
    /// The program, as text.
    pub(crate) program: String,
    /// Its stages in order, the answer last.
    pub(crate) stages: Vec<ExplainedStage>,
    /// The sources that are missing, or that prevent pushdown.
    pub(crate) warnings: Vec<String>,
}

/// How a part of a query would be computed.
#[derive(Debug)]
pub(crate) struct ExplainedStage {
    /// `$0`, …, or `result`.
    pub(crate) name: String,
    /// DataFusion's plan, as text.
    pub(crate) plan: String,
    /// Steps at which it has values.
    pub(crate) steps: usize,
    /// At most so many series in its result. Where labels are made of values, only the groups count.
    pub(crate) series: usize,
    /// The memory for its rows in bytes, if every series has a value at every step.
    pub(crate) bytes: usize,
    /// Of each fragment, how many series or groups each partition has.
    pub(crate) fragments: Vec<ExplainedFragment>,
    /// What would be read of the archive.
    pub(crate) archive: Vec<ArchivePart>,
    /// The shards in which that would be read.
    pub(crate) shards: Vec<ShardReport>,
}

/// A part that partitions would compute.
#[derive(Debug)]
pub(crate) struct ExplainedFragment {
    /// The fragment, as text.
    pub(crate) text: String,
    /// Series, or groups of an aggregation, by partition.
    pub(crate) series: Vec<usize>,
    /// The routing rounds that fetched the series.
    pub(crate) rounds: Vec<RoundReport>,
}

impl Execution {
    /// Explains `program`.
    pub(super) async fn explain(self, program: Program) -> Result<Explanation, Failure> {
        let limiter = Arc::clone(&self.limiter);
        let mut meter = Meter::new(&*limiter);
        let (mut slots, mut stages) = (StageResults::default(), vec![]);
        for (slot, stage) in program.stages.iter().enumerate() {
            let Some(body) = slots.next(stage, &mut meter)? else { continue };
            let name = format!("${slot}");
            let binding = Binding {
                name: &name,
                sets: slots.sets(),
                removal: program.removal,
                is_last: false,
            };
            let (explained, series) = self.explain_body(body, binding).await?;
            stages.push(explained);
            slots.foresee(stage, series);
        }
        let body = match slots.result_plan(&program.result) {
            ResultPlan::Text(_) => None,
            ResultPlan::Scalar { grid, value } => {
                Some(Body { grid, fragments: vec![], tree: FinalStage::Vector(value) })
            }
            ResultPlan::Samples(fragment) => {
                let tree = FinalStage::of_fragment(0, &fragment);
                Some(Body { grid: fragment.grid, fragments: vec![*fragment], tree })
            }
            ResultPlan::Matrix(body) | ResultPlan::Vector { body, .. } => Some(body),
        };
        if let Some(body) = body {
            let binding = Binding {
                name: "result",
                sets: slots.sets(),
                removal: program.removal,
                is_last: true,
            };
            stages.push(self.explain_body(body, binding).await?.0);
        }
        let warnings = self.view.map(|view| view.plan_warnings()).unwrap_or_default();
        Ok(Explanation { program: program.to_string(), stages, warnings })
    }

    async fn explain_body(
        &self,
        body: Body,
        binding: Binding<'_>,
    ) -> Result<(ExplainedStage, SeriesSet), Failure> {
        let name = binding.name.to_owned();
        let grid = body.grid;
        let plan = self.plan(body, binding, false).await?;
        let open = plan.open(&self.shared.context).await?;
        let stage = &open.stage;
        let fragments = plan.leaves().zip(&open.rosters).map(|(leaf, rosters)| ExplainedFragment {
            text: leaf.fragment().to_string(),
            rounds: leaf.rounds(),
            series: rosters.iter().map(|roster| roster.len()).collect(),
        });
        let explained = ExplainedStage {
            name,
            plan: displayable(&plan).indent(false).to_string(),
            steps: grid.steps,
            series: stage.roster().len(),
            bytes: stage.estimated_bytes(),
            fragments: fragments.collect(),
            archive: self.limiter.recorder().map(QueryRecorder::take_archive).unwrap_or_default(),
            shards: self.limiter.recorder().map(QueryRecorder::take_shards).unwrap_or_default(),
        };
        let roster = SharedRoster::clone(stage.roster());
        Ok((explained, SeriesSet { grid, roster, tiles: vec![], oldest: stage.oldest_read() }))
    }
}
