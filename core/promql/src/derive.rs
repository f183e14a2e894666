//! Series whose labels depend on values: made of series that earlier stages have left, or, as far as
//! `count_values` goes, where the samples are.

use std::fmt;
use std::sync::Arc;

use model::Matcher;

use crate::ast::Grouping;
use crate::meter::Meter;
use crate::op::OpError;
use crate::series_set::SeriesSet;
use crate::tile::hold;

mod count_values;
mod info;

pub(crate) use count_values::ValueCounts;

/// How series are made of others.
#[derive(Debug, Clone)]
pub enum Derivation {
    /// `count_values by (…) (label, v)`: how many series have a value.
    CountValues {
        /// The label for the value.
        label: String,
        /// The groups.
        grouping: Grouping,
    },
    /// `info(base, {…})`, of the info series.
    Info(InfoJoin),
}

/// How series get the labels of info series.
#[derive(Debug, Clone)]
pub struct InfoJoin {
    /// The slot with the series that get labels.
    pub base: usize,
    /// The slot with the times of the info series' samples.
    pub times: usize,
    /// What the names of info series match.
    pub names: Vec<Matcher>,
    /// What their other labels match; only these labels are added, if there are any.
    pub data: Vec<Matcher>,
}

impl Derivation {
    /// The series that are derived from `set` and the `sets` of earlier stages. Their labels are charged by `meter`, and
    /// their tiles until [`SeriesSet::release`].
    ///
    /// # Errors
    /// When values or labels contradict each other, a tile is malformed, or the query may not go on.
    pub fn apply(
        &self,
        set: &SeriesSet,
        sets: &[Option<Arc<SeriesSet>>],
        meter: &mut Meter<'_>,
    ) -> Result<SeriesSet, OpError> {
        match self {
            Self::CountValues { label, grouping } => {
                count_values::apply(label, grouping, set, meter)
            }
            Self::Info(join) => {
                let earlier = |slot: usize| sets.get(slot).and_then(Option::as_ref);
                match (earlier(join.base), earlier(join.times)) {
                    (Some(base), Some(times)) => info::apply(join, base, times, set, meter),
                    _ => {
                        set.tiles.iter().try_for_each(|tile| hold(tile, meter.runtime()))?;
                        Ok(set.clone())
                    }
                }
            }
        }
    }
}

impl fmt::Display for Derivation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CountValues { label, .. } => write!(f, "count_values {label:?} of"),
            Self::Info(join) => write!(f, "info ${} at ${} of", join.base, join.times),
        }
    }
}
