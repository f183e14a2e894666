//! A program as text: its rewrites, then one line for each fragment and the tree, stage by stage.

use std::fmt;

use super::{Body, Program, ResultPlan, Stage};

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.rewrites)?;
        for (slot, stage) in self.stages.iter().enumerate() {
            writeln!(f, "${slot} = {stage}")?;
        }
        match &self.result {
            ResultPlan::Scalar { value, .. } => write!(f, "scalar {value}"),
            ResultPlan::Text(text) => write!(f, "text {:?}", String::from_utf8_lossy(text)),
            ResultPlan::Samples(fragment) => write!(f, "samples {fragment}"),
            ResultPlan::Vector { body, .. } => write!(f, "{body}"),
            ResultPlan::Matrix(body) => write!(f, "matrix at {} steps\n{body}", body.grid.steps),
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scalar(body) => write!(f, "scalar\n{body}"),
            Self::Compute { function, left, right, .. } => {
                write!(f, "{function:?} of {left} and {right}")
            }
            Self::Set(body) => write!(f, "set\n{body}"),
            Self::Derive { body, derivation } => write!(f, "{derivation}\n{body}"),
        }
    }
}

impl fmt::Display for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, fragment) in self.fragments.iter().enumerate() {
            writeln!(f, "#{number} {fragment}")?;
        }
        write!(f, "stage {}", self.tree)
    }
}
