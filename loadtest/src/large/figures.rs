//! The figures of one trial, and their file.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::runner::table::Better;
use crate::server::Product;

/// A row of the table, in its order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Figure {
    Cpu,
    CpuWithRules,
    WrittenBytes,
    LongestWrite,
    FailedWrites,
    LongestDelay,
    Rate,
    PeakMemory,
    PeakMemoryWithQueries,
    Ready,
    LogAtKill,
    LongestLog,
    Join,
    SeriesList,
    CorrectSamples,
    LostSamples,
    WrongSamples,
    Checkpoints,
    CheckpointBytes,
    RuleResults,
    RuleFailures,
    CreationCpu,
    SenderCpu,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Figures {
    pub(super) product: Product,
    pub(super) series: u32,
    pub(super) version: String,
    /// A figure is absent if it does not apply to the server, or has failed.
    pub(super) values: BTreeMap<Figure, f64>,
    /// Sentences about the trial, such as the reason for a missing figure.
    pub(super) notes: Vec<String>,
}

impl Figure {
    pub(super) const fn row(self) -> (&'static str, Better) {
        match self {
            Self::Cpu => ("CPU per sample, µs", Better::Less),
            Self::CpuWithRules => ("… including rules", Better::Less),
            Self::WrittenBytes => ("bytes written per sample", Better::Less),
            Self::LongestWrite => ("longest write, ms", Better::Less),
            Self::FailedWrites => ("failed writes", Better::Neither),
            Self::LongestDelay => ("longest delay behind the schedule, s", Better::Less),
            Self::Rate => ("thousands of samples per second", Better::More),
            Self::PeakMemory => ("peak memory, MB", Better::Less),
            Self::PeakMemoryWithQueries => ("… including the queries", Better::Less),
            Self::Ready => ("ready after kill -9, s", Better::Less),
            Self::LogAtKill => ("… log to replay, MB", Better::Less),
            Self::LongestLog => ("… longest log of the timed load, MB", Better::Less),
            Self::Join => ("join over a fifth of the series, ms", Better::Less),
            Self::SeriesList => ("all series with limit=100, ms", Better::Less),
            Self::CorrectSamples => ("samples read back correctly", Better::Neither),
            Self::LostSamples => ("… acknowledged, but lost", Better::Neither),
            Self::WrongSamples => ("… changed, duplicated or never sent", Better::Neither),
            Self::Checkpoints => ("checkpoints", Better::Neither),
            Self::CheckpointBytes => ("… their bytes per sample", Better::Less),
            Self::RuleResults => ("rule evaluations with a result", Better::Neither),
            Self::RuleFailures => ("… failed or missed", Better::Neither),
            Self::CreationCpu => ("CPU per new series, before the timed load, µs", Better::Less),
            Self::SenderCpu => ("the load generator's CPU per sample, ns", Better::Neither),
        }
    }
}

impl Figures {
    pub(super) const fn new(product: Product, series: u32, version: String) -> Self {
        Self { product, series, version, values: BTreeMap::new(), notes: Vec::new() }
    }

    /// The name of the trial's file and directory.
    pub(super) fn name(&self) -> String {
        format!("{}-{:?}", self.series, self.product).to_lowercase()
    }

    pub(super) fn set(&mut self, figure: Figure, value: f64) {
        self.values.insert(figure, value);
    }

    pub(super) fn get(&self, figure: Figure) -> Option<f64> {
        self.values.get(&figure).copied()
    }

    /// Replaces the figures of an earlier trial with the same server and size.
    pub(super) fn store(&self, folder: &Path) -> anyhow::Result<()> {
        let path = folder.join(format!("{}.json", self.name()));
        Ok(fs::write(path, serde_json::to_string_pretty(self)?)?)
    }
}
