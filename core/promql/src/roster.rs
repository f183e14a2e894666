//! Which series a stream of tiles speaks of; tiles name them by their index here.

use std::sync::Arc;

use model::Labels;

/// Series in the order in which tiles number them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    /// Labels of series 0, 1, 2, …
    pub series: Vec<Labels>,
    /// Of each series, whether the labels that describe a metric go when the query is done; empty
    /// when they go from none. Only ever filled under [`NameRemoval::Delayed`].
    pub leaving: Vec<bool>,
}

/// When series lose the labels that describe a metric, after an operator has made another metric
/// of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum NameRemoval {
    /// At that operator.
    #[default]
    Immediate,
    /// At the end of the query, so that operators above still see the name. Prometheus' feature
    /// `promql-delayed-name-removal`.
    Delayed,
}

/// A roster that several operators share.
pub type SharedRoster = Arc<Roster>;

impl Roster {
    /// The number of series.
    #[must_use]
    pub fn len(&self) -> usize {
        self.series.len()
    }

    /// Whether there is no series.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// About how much memory it holds, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.series.iter().map(labels_bytes).sum::<usize>() + self.leaving.len()
    }

    /// Shares the series; all of them keep their names.
    #[must_use]
    pub fn shared(series: Vec<Labels>) -> SharedRoster {
        Arc::new(Self { series, leaving: vec![] })
    }

    /// Whether series number `series` loses its name when the query is done.
    #[must_use]
    pub fn is_leaving(&self, series: usize) -> bool {
        self.leaving.get(series).is_some_and(|is_leaving| *is_leaving)
    }
}

/// About how much memory the labels of one series hold, in bytes: text, counts and the pointer to them.
#[must_use]
pub fn labels_bytes(labels: &Labels) -> usize {
    size_of::<Labels>() + 2 * size_of::<usize>() + labels.encoded().len()
}

/// A position in a roster as tiles name it.
///
/// # Panics
/// When there are 2^32 series, which is far beyond what fits into memory.
#[must_use]
pub fn series_index(position: usize) -> u32 {
    u32::try_from(position).expect("rosters have fewer than 2^32 series")
}
