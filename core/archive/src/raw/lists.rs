//! Columns of numbers and of lists of numbers: how they are declared, built, and looked at.
//!
//! Elements are never null, which saves readers a level to decode for each number.

use arrow_array::builder::{ListBuilder, PrimitiveBuilder};
use arrow_array::cast::AsArray as _;
use arrow_array::types::TimestampMillisecondType;
use arrow_array::{Array, ArrowPrimitiveType, ListArray, PrimitiveArray, RecordBatch};
use arrow_schema::{DataType, Field, TimeUnit};

/// The type of timestamps. Milliseconds, as other units cannot hold all of ours.
pub(super) fn timestamp() -> DataType {
    DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into()))
}

fn element(data_type: DataType) -> Field {
    Field::new("element", data_type, false)
}

/// A column of lists, each of which may be absent.
pub(super) fn list_field(name: &str, of: DataType) -> Field {
    Field::new(name, DataType::List(element(of).into()), true)
}

/// Builds a column of lists.
#[derive(Debug)]
pub(super) struct ListsBuilder<T: ArrowPrimitiveType>(ListBuilder<PrimitiveBuilder<T>>);

impl<T: ArrowPrimitiveType> Default for ListsBuilder<T> {
    fn default() -> Self {
        Self::of(T::DATA_TYPE, 0)
    }
}

impl ListsBuilder<TimestampMillisecondType> {
    pub(super) fn of_timestamps() -> Self {
        Self::of(timestamp(), 0)
    }
}

impl<T: ArrowPrimitiveType> ListsBuilder<T> {
    fn of(data_type: DataType, capacity: usize) -> Self {
        let numbers = PrimitiveBuilder::with_capacity(capacity).with_data_type(data_type.clone());
        Self(ListBuilder::new(numbers).with_field(element(data_type)))
    }

    pub(super) fn append(&mut self, numbers: &[T::Native]) {
        self.0.values().append_slice(numbers);
        self.0.append(true);
    }

    /// As [`Self::append`], number by number.
    pub(super) fn extend(&mut self, numbers: impl Iterator<Item = T::Native>) {
        let values = self.0.values();
        numbers.for_each(|number| values.append_value(number));
        self.0.append(true);
    }

    /// A list, or none where there is nothing to tell.
    pub(super) fn append_unless_empty(&mut self, numbers: &[T::Native]) {
        if numbers.is_empty() { self.append_null() } else { self.append(numbers) }
    }

    pub(super) fn append_null(&mut self) {
        self.0.append(false);
    }

    pub(super) fn finish(&mut self) -> ListArray {
        let lists = self.0.finish();
        // The next page is usually as large, and growing would copy it several times.
        *self = Self::of(lists.value_type(), lists.values().len());
        lists
    }
}

/// A column that is not there, or holds something else.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ColumnMissing(pub(super) &'static str);

/// A column of lists to look at.
#[derive(Debug)]
pub(super) struct Lists<T: ArrowPrimitiveType> {
    lists: ListArray,
    numbers: PrimitiveArray<T>,
}

impl<T: ArrowPrimitiveType> Lists<T> {
    pub(super) fn of(batch: &RecordBatch, name: &'static str) -> Result<Self, ColumnMissing> {
        let lists = batch.column_by_name(name).and_then(|column| column.as_list_opt());
        let lists: &ListArray = lists.ok_or(ColumnMissing(name))?;
        let numbers = lists.values().as_primitive_opt().filter(|numbers| numbers.null_count() == 0);
        Ok(Self { lists: lists.clone(), numbers: numbers.ok_or(ColumnMissing(name))?.clone() })
    }

    /// The list of a row; `None` when there is none.
    pub(super) fn get(&self, row: usize) -> Option<&[T::Native]> {
        if self.lists.is_null(row) {
            return None;
        }
        let [start, end] = [row, row + 1].map(|at| self.lists.value_offsets()[at]);
        self.numbers.values().get(usize::try_from(start).ok()?..usize::try_from(end).ok()?)
    }
}

/// A column of numbers to look at.
pub(super) fn numbers<T: ArrowPrimitiveType>(
    batch: &RecordBatch,
    name: &'static str,
) -> Result<PrimitiveArray<T>, ColumnMissing> {
    let column = batch.column_by_name(name).and_then(|column| column.as_primitive_opt());
    column.cloned().ok_or(ColumnMissing(name))
}

/// The number of a row; `None` when there is none.
pub(super) fn number<T: ArrowPrimitiveType>(
    column: &PrimitiveArray<T>,
    row: usize,
) -> Option<T::Native> {
    column.is_valid(row).then(|| column.value(row))
}
