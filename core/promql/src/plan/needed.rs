//! How much of histograms is needed where.

use crate::ast::{BinaryOp, Expr, ExprKind};
use crate::fragment::HistogramReading;

/// What operators need of the histograms below them (`promql/engine.go`:
/// `detectHistogramStatsDecoding`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Needed {
    /// Everything, unless one below needs less.
    Whole,
    /// Count and sum.
    Stats,
    /// Everything, whatever there is below.
    AlwaysWhole,
}

impl Needed {
    /// What is needed below `expr`.
    pub(super) fn below(self, expr: &Expr) -> Self {
        match &expr.kind {
            _ if self == Self::AlwaysWhole => self,
            ExprKind::Call { function, .. } => match function.name {
                "histogram_count" | "histogram_sum" | "histogram_avg" => Self::Stats,
                "histogram_quantile" | "histogram_quantiles" | "histogram_fraction" => {
                    Self::AlwaysWhole
                }
                _ => self,
            },
            ExprKind::Binary(binary) => match binary.op {
                BinaryOp::TrimLower | BinaryOp::TrimUpper => Self::AlwaysWhole,
                _ => self,
            },
            _ => self,
        }
    }

    /// What selectors read then.
    pub(super) const fn reading(self) -> HistogramReading {
        match self {
            Self::Stats => HistogramReading::Stats,
            Self::Whole | Self::AlwaysWhole => HistogramReading::Whole,
        }
    }
}
