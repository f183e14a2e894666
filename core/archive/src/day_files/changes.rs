//! What a commit does to the days of a table.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_schema::{DataType, Field, Schema};
use model::{Day, Matcher, Tier};

use crate::delta::{DataFile, TableChange, TableOperation, TableSnapshot};
use crate::raw::{LabelColumns, SampleTable, Table, schema};
use crate::tables::days::{
    DayVersion, TableDay, set_days, set_distributions, set_estimated, set_imports, set_kept,
};
use crate::tables::{DAY_COLUMN, Partition};

/// The change that replaces the old files of a day with new ones.
#[must_use]
pub fn replace_day<T: SampleTable>(
    labels: &LabelColumns,
    old: &[Arc<DataFile>],
    new: &[Arc<DataFile>],
) -> TableChange {
    replace::<T>(labels, DAY_COLUMN, old, new)
}

/// What puts new files of a tier in the place of the old ones. Each has all of `days`, with the versions of the samples
/// from which the rollups come.
///
/// If they only join files, let the operation be [`TableOperation::Optimize`].
#[must_use]
pub fn replace_rollups<T: Table>(
    tier: Tier,
    labels: &LabelColumns,
    days: &BTreeMap<Day, DayVersion>,
    old: &[Arc<DataFile>],
    new: &[Arc<DataFile>],
) -> TableChange {
    let column = Partition::of(tier, Day::NONE).column();
    let mut change = replace::<T>(labels, column, old, new);
    change.add.iter_mut().for_each(|file| set_days(file, days));
    change
}

/// What puts new files of days that retention has taken some series from in the place of the old ones.
#[must_use]
pub fn replace_rest(
    table: &TableSnapshot,
    old: &[Arc<DataFile>],
    new: &[Arc<DataFile>],
) -> TableChange {
    let add = new.iter().map(|file| DataFile::clone(file)).collect();
    TableChange { add, ..delete_files(table, old) }
}

/// Notes in the log's entries for new files which versions of days they have.
#[must_use]
pub fn mark_days(files: &[Arc<DataFile>], days: &BTreeMap<Day, DayVersion>) -> Vec<Arc<DataFile>> {
    marked(files, |file| set_days(file, days))
}

/// Notes in the log's entries for new files that retention has taken some series from their days. `kept` says which ones are
/// left, so that queries for others look into the next tier. The days keep their versions.
#[must_use]
pub fn mark_rest(
    files: &[Arc<DataFile>],
    days: &BTreeMap<Day, DayVersion>,
    kept: &[Vec<Matcher>],
) -> Vec<Arc<DataFile>> {
    marked(files, |file| {
        set_days(file, days);
        set_kept(file, kept);
    })
}

/// Notes in the log's entries for new files of which series they have distributions.
#[must_use]
pub fn mark_distributions(files: &[Arc<DataFile>], series: &[Vec<Matcher>]) -> Vec<Arc<DataFile>> {
    marked(files, |file| set_distributions(file, series))
}

/// Notes everything about `days` in the log's entries for new files. All days keep the same series and distributions.
#[must_use]
pub fn mark_as(files: &[Arc<DataFile>], days: &BTreeMap<Day, TableDay>) -> Vec<Arc<DataFile>> {
    let versions = days.iter().map(|(day, of)| (*day, of.version)).collect();
    let first = days.values().next().cloned().unwrap_or_default();
    marked(files, |file| {
        set_days(file, &versions);
        set_distributions(file, &first.distributions);
        set_estimated(file, days.iter().filter(|(_, of)| of.is_estimated).map(|(day, _)| *day));
        set_imports(file, days);
        if let Some(kept) = &first.kept {
            set_kept(file, kept);
        }
    })
}

/// What takes files out of `table`.
#[must_use]
pub fn delete_files(table: &TableSnapshot, files: &[Arc<DataFile>]) -> TableChange {
    TableChange {
        operation: TableOperation::Delete,
        schema: Arc::clone(table.schema()),
        partition_columns: table.partition_columns().to_vec(),
        add: Vec::new(),
        remove: files.iter().map(|file| file.path.clone()).collect(),
        transaction: None,
    }
}

fn replace<T: Table>(
    labels: &LabelColumns,
    partition: &str,
    old: &[Arc<DataFile>],
    new: &[Arc<DataFile>],
) -> TableChange {
    let mut columns = schema::<T>(labels).fields().to_vec();
    columns.push(Arc::new(Field::new(partition, DataType::Date32, false)));
    TableChange {
        operation: TableOperation::Write,
        schema: Arc::new(Schema::new(columns)),
        partition_columns: vec![partition.to_owned()],
        add: new.iter().map(|file| DataFile::clone(file)).collect(),
        remove: old.iter().map(|file| file.path.clone()).collect(),
        transaction: None,
    }
}

/// Copies of `files` with changed tags.
fn marked(files: &[Arc<DataFile>], mark: impl Fn(&mut DataFile)) -> Vec<Arc<DataFile>> {
    let mut files = files.to_vec();
    files.iter_mut().for_each(|file| mark(Arc::make_mut(file)));
    files
}
