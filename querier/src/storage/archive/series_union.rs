//! The series of the archive and those of the partitions, each once.

use std::collections::HashMap;

use ::archive::raw::compare_series;
use model::Labels;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster, series_index};

/// All series in the order of the archive, so that what depends on their order does not depend on where they are. Series
/// are joined by all of their labels, and one may come from several partitions.
#[derive(Debug)]
pub(crate) struct SeriesUnion {
    pub(crate) roster: SharedRoster,
    /// Where each series of the archive is in the roster; ascending.
    pub(crate) archived: Vec<u32>,
    /// The same for the series of each other roster.
    pub(crate) others: Vec<Vec<u32>>,
}

/// Numbers series as they are found.
struct SeriesNumbers {
    series: Vec<Labels>,
    numbers: HashMap<Labels, u32>,
}

impl SeriesUnion {
    /// Joins the `archived` series, which are distinct and in the archive's order, with the series of `others`. The text of their
    /// labels is not charged here.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) fn new<'a>(
        archived: Vec<Labels>,
        others: impl IntoIterator<Item = &'a SharedRoster>,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let archived_series = archived.len();
        let others: Vec<&SharedRoster> = others.into_iter().collect();
        let expected = archived_series.max(others.iter().map(|roster| roster.len()).sum());
        let mut found = SeriesNumbers::new(archived, expected, meter)?;
        let mut numbers = vec![];
        for roster in others {
            numbers.push(found.add(roster, meter)?);
        }
        drop(found.numbers);
        let (roster, mut places) = in_order(found.series, archived_series, meter)?;
        for number in numbers.iter_mut().flatten() {
            *number = places[*number as usize];
        }
        places.truncate(archived_series);
        Ok(Self { roster, archived: places, others: numbers })
    }
}

impl SeriesNumbers {
    /// Gives `series` the first numbers, and reserves room for `expected` series in all.
    fn new(
        mut series: Vec<Labels>,
        expected: usize,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        meter.charge(expected * size_of::<(Labels, u32)>())?;
        let mut numbers = HashMap::with_capacity(expected);
        series.reserve_exact(expected - series.len());
        for (number, labels) in series.iter().enumerate() {
            meter.series(size_of::<Labels>())?;
            numbers.insert(labels.clone(), series_index(number));
        }
        Ok(Self { series, numbers })
    }

    /// The numbers of another roster's series.
    fn add(&mut self, roster: &Roster, meter: &mut Meter<'_>) -> Result<Vec<u32>, OpError> {
        let mut numbers = Vec::with_capacity(roster.len());
        for labels in &roster.series {
            meter.series(size_of::<u32>())?;
            let number = match self.numbers.get(labels) {
                Some(known) => *known,
                None => {
                    meter.charge(size_of::<(Labels, Labels, u32)>())?;
                    let number = series_index(self.series.len());
                    self.series.push(labels.clone());
                    self.numbers.insert(labels.clone(), number);
                    number
                }
            };
            numbers.push(number);
        }
        Ok(numbers)
    }
}

/// Brings `series` into the order of the archive, in which the first `archived` are already. Returns where each has gone,
/// too.
fn in_order(
    series: Vec<Labels>,
    archived: usize,
    meter: &mut Meter<'_>,
) -> Result<(SharedRoster, Vec<u32>), OpError> {
    let compare = |a: &u32, b: &u32| compare_series(&series[*a as usize], &series[*b as usize]);
    let mut others: Vec<u32> = (series_index(archived)..series_index(series.len())).collect();
    meter.sort_by(&mut others, compare)?;
    let mut order = Vec::with_capacity(series.len());
    let mut archived = (0..series_index(archived)).peekable();
    for other in others {
        order.extend(std::iter::from_fn(|| archived.next_if(|next| compare(next, &other).is_lt())));
        order.push(other);
    }
    order.extend(archived);
    let mut places = vec![0; series.len()];
    for (place, number) in order.iter().enumerate() {
        places[*number as usize] = series_index(place);
    }
    let series = order.iter().map(|number| series[*number as usize].clone()).collect();
    Ok((Roster::shared(series), places))
}
