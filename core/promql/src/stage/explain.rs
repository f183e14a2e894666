//! The final stage in EXPLAIN and in traces.

use std::fmt;

use super::{BoundStage, FinalStage, HistogramFunction, LeafKind, NodeKind, Target};

/// An operator of a bound stage, with what it works on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operator {
    /// As in [`crate::observe::OperatorReport::number`]; `None` for what only reads.
    pub number: Option<usize>,
    /// What it does.
    pub name: String,
    /// The fragment that it reads, if it does.
    pub fragment: Option<usize>,
    /// Its operands.
    pub operands: Vec<Self>,
}

impl BoundStage {
    /// All operators, the last one on top.
    #[must_use]
    pub fn operators(&self) -> Operator {
        let top = self.operands_of(None).into_iter().next();
        top.unwrap_or_else(|| Operator::reading("nothing", None))
    }

    /// What pushes rows to node number `node`, or to the output.
    fn operands_of(&self, node: Option<usize>) -> Vec<Operator> {
        let place = |target: Option<Target>| match (target, node) {
            (None, None) => Some(0),
            (Some(target), Some(node)) if target.node == node => Some(target.operand),
            _ => None,
        };
        let leaves = self.0.leaves.iter().filter_map(|leaf| {
            let place = place(leaf.target)?;
            let mut operator = Operator::reading(&leaf.kind.to_string(), leaf.kind.fragment());
            if let LeafKind::Operand(operand) = &leaf.kind {
                let read = |it: &usize| Operator::reading(&format!("fragment #{it}"), Some(*it));
                operator.operands = operand.fragments.iter().map(read).collect();
            }
            Some((place, operator))
        });
        let nodes = self.0.nodes.iter().enumerate().filter_map(|(number, node)| {
            let place = place(node.target)?;
            let (name, operands) = (node.kind.to_string(), self.operands_of(Some(number)));
            Some((place, Operator { number: Some(number), name, fragment: None, operands }))
        });
        let mut found: Vec<(usize, Operator)> = leaves.chain(nodes).collect();
        found.sort_by_key(|(place, _)| *place);
        found.into_iter().map(|(_, operator)| operator).collect()
    }
}

impl Operator {
    fn reading(name: &str, fragment: Option<usize>) -> Self {
        Self { number: None, name: name.to_owned(), fragment, operands: vec![] }
    }
}

impl fmt::Display for LeafKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Series { fragment, .. } => write!(f, "series #{fragment}"),
            Self::Merge { fragment, op, .. } => write!(f, "merge {} #{fragment}", op.as_str()),
            Self::Vector(_) => f.write_str("vector"),
            Self::Operand(_) => f.write_str("operand, computed during bind"),
            Self::Set(_) => f.write_str("set"),
            Self::Nothing => f.write_str("nothing"),
        }
    }
}

impl fmt::Display for NodeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Map(step) => write!(f, "{step}"),
            Self::Unique { .. } => f.write_str("series with equal labels"),
            Self::Aggregate { op, .. } | Self::Ranking { op, .. } => f.write_str(op.as_str()),
            Self::Binary { op, .. } | Self::SetOperator { op, .. } => f.write_str(op.as_str()),
            Self::Broadcast => f.write_str("once"),
            Self::Window { kind } => write!(f, "{}", kind.window),
            Self::Absent => f.write_str("absent"),
            Self::Sort { by, .. } => write!(f, "sort {by}"),
            Self::LimitRatio { .. } => f.write_str("limit_ratio"),
            Self::Histogram { .. } => f.write_str("histogram"),
        }
    }
}

impl fmt::Display for FinalStage {
    /// One line, operands in parentheses: `sum(merge #0) / series #1`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Series { fragment, .. } => write!(f, "series #{fragment}"),
            Self::Merge { fragment, op, .. } => write!(f, "merge {} #{fragment}", op.as_str()),
            Self::Vector(_) => f.write_str("vector"),
            Self::Aggregate { op, inner, .. } => write!(f, "{}({inner})", op.as_str()),
            Self::Relabel { relabel, inner } => write!(f, "{}({inner})", relabel.name()),
            Self::Map { inner, .. } => write!(f, "map({inner})"),
            Self::Binary { op, left, right, .. } | Self::SetOperator { op, left, right, .. } => {
                write!(f, "({left}) {} ({right})", op.as_str())
            }
            Self::Set { slot } => write!(f, "set ${slot}"),
            Self::Nothing => f.write_str("nothing"),
            Self::Broadcast { inner, .. } => write!(f, "once({inner})"),
            Self::Subquery { grid, window, inner, .. } => {
                write!(f, "{window} of ({inner} at {} steps)", grid.steps)
            }
            Self::Absent { labels, inner } => write!(f, "absent{labels}({inner})"),
            Self::Sort { by, inner } => write!(f, "sort {by}({inner})"),
            Self::Ranking { op, inner, .. } => write!(f, "{}({inner})", op.as_str()),
            Self::Histogram { function, inner, .. } => write!(f, "{}({inner})", function.name()),
        }
    }
}

impl HistogramFunction {
    const fn name(&self) -> &'static str {
        match self {
            Self::Quantile(..) => "histogram_quantile",
            Self::Quantiles { .. } => "histogram_quantiles",
            Self::Fraction(..) => "histogram_fraction",
        }
    }
}
