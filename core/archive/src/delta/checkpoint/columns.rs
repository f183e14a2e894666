//! Actions as columns of structs, and back.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_array::builder::{ListBuilder, MapBuilder, MapFieldNames, StringBuilder};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type};
use arrow_array::{
    Array, ArrayRef, BooleanArray, Int32Array, Int64Array, MapArray, RecordBatch, StringArray,
    StructArray,
};
use arrow_schema::{ArrowError, DataType, Field, Fields};
use object_store::path::Path;

use crate::delta::action::{Add, FileFormat, Protocol, Remove, TableMetadata, Transaction};
use crate::delta::file::{self, DataFile};

type Texts = BTreeMap<String, String>;

pub(super) fn protocols(actions: &[Protocol]) -> Result<StructArray, ArrowError> {
    let versions = |version: fn(&Protocol) -> i32| -> ArrayRef {
        Arc::new(Int32Array::from_iter_values(actions.iter().map(version)))
    };
    structs([
        ("minReaderVersion", versions(|protocol| protocol.min_reader_version)),
        ("minWriterVersion", versions(|protocol| protocol.min_writer_version)),
    ])
}

pub(super) fn metadata(actions: &[TableMetadata]) -> Result<StructArray, ArrowError> {
    let format = structs([
        ("provider", texts(actions.iter().map(|table| table.format.provider.as_str()))),
        ("options", maps(actions.iter().map(|table| &table.format.options))?),
    ])?;
    let item = Field::new("element", DataType::Utf8, true);
    let mut partition_columns = ListBuilder::new(StringBuilder::new()).with_field(item);
    for table in actions {
        partition_columns.append_value(table.partition_columns.iter().map(Some));
    }
    structs([
        ("id", texts(actions.iter().map(|table| table.id.as_str()))),
        ("format", Arc::new(format)),
        ("schemaString", texts(actions.iter().map(|table| table.schema_string.as_str()))),
        ("partitionColumns", Arc::new(partition_columns.finish())),
        ("configuration", maps(actions.iter().map(|table| &table.configuration))?),
        ("createdTime", longs(actions.iter().map(|table| table.created_time))),
    ])
}

pub(super) fn transactions(actions: &[(&String, &i64)]) -> Result<StructArray, ArrowError> {
    structs([
        ("appId", texts(actions.iter().map(|(application, _)| application.as_str()))),
        ("version", longs(actions.iter().map(|(_, version)| **version))),
    ])
}

pub(super) fn removed(actions: &[(&Path, &i64)]) -> Result<StructArray, ArrowError> {
    let paths: Vec<_> = actions.iter().map(|(path, _)| file::to_uri(path)).collect();
    structs([
        ("path", texts(paths.iter().map(String::as_str))),
        ("deletionTimestamp", longs(actions.iter().map(|(_, removed_ms)| **removed_ms))),
        ("dataChange", unchanged(actions.len())),
    ])
}

pub(super) fn added(files: &[&Arc<DataFile>]) -> Result<StructArray, ArrowError> {
    let actions: Vec<_> = files.iter().map(|file| Add::new(file, false)).collect();
    structs([
        ("path", texts(actions.iter().map(|add| add.path.as_str()))),
        ("partitionValues", maps(actions.iter().map(|add| &add.partition_values))?),
        ("size", longs(actions.iter().map(|add| add.size))),
        ("modificationTime", longs(actions.iter().map(|add| add.modification_time))),
        ("dataChange", unchanged(actions.len())),
        ("stats", texts(actions.iter().map(|add| add.stats.as_str()))),
        ("tags", maps(actions.iter().map(|add| &add.tags))?),
    ])
}

fn structs<const N: usize>(columns: [(&str, ArrayRef); N]) -> Result<StructArray, ArrowError> {
    let field =
        |(name, column): &(&str, ArrayRef)| Field::new(*name, column.data_type().clone(), true);
    let fields: Fields = columns.iter().map(field).collect();
    StructArray::try_new(fields, columns.into_iter().map(|(_, column)| column).collect(), None)
}

fn texts<'a>(values: impl Iterator<Item = &'a str>) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(values))
}

fn longs(values: impl Iterator<Item = i64>) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values(values))
}

/// A checkpoint repeats what commits have changed, and changes nothing.
fn unchanged(rows: usize) -> ArrayRef {
    Arc::new(BooleanArray::from(vec![false; rows]))
}

fn maps<'a>(values: impl Iterator<Item = &'a Texts>) -> Result<ArrayRef, ArrowError> {
    let [entry, key, value] = ["key_value", "key", "value"].map(str::to_owned);
    let names = MapFieldNames { entry, key, value };
    let mut maps = MapBuilder::new(Some(names), StringBuilder::new(), StringBuilder::new());
    for map in values {
        for (key, value) in map {
            maps.keys().append_value(key);
            maps.values().append_value(value);
        }
        maps.append(true)?;
    }
    Ok(Arc::new(maps.finish()))
}

/// The column of one kind of action.
pub(super) fn of_kind<'a>(rows: &'a RecordBatch, kind: &str) -> Result<&'a StructArray, String> {
    let column = rows.column_by_name(kind).and_then(|column| column.as_struct_opt());
    column.ok_or_else(|| absent(kind))
}

pub(super) fn read_protocols(rows: &StructArray) -> Result<Vec<Protocol>, String> {
    let readers = column(rows, "minReaderVersion", |it| it.as_primitive_opt::<Int32Type>())?;
    let writers = column(rows, "minWriterVersion", |it| it.as_primitive_opt::<Int32Type>())?;
    let read = |row| Protocol {
        min_reader_version: readers.value(row),
        min_writer_version: writers.value(row),
    };
    Ok(valid(rows).map(read).collect())
}

pub(super) fn read_metadata(rows: &StructArray) -> Result<Vec<TableMetadata>, String> {
    let format = column(rows, "format", |it| it.as_struct_opt())?;
    let (provider, options) = (text_column(format, "provider")?, map_column(format, "options")?);
    let (id, schema) = (text_column(rows, "id")?, text_column(rows, "schemaString")?);
    let partition = column(rows, "partitionColumns", |it| it.as_list_opt::<i32>())?;
    let configuration = map_column(rows, "configuration")?;
    let created = long_column(rows, "createdTime")?;
    let read = |row| {
        let names = partition.value(row);
        let names = names.as_string_opt::<i32>().ok_or_else(|| absent("partitionColumns"))?;
        Ok(TableMetadata {
            id: id.value(row).to_owned(),
            format: FileFormat {
                provider: provider.value(row).to_owned(),
                options: read_map(options, row)?,
            },
            schema_string: schema.value(row).to_owned(),
            partition_columns: names.iter().flatten().map(str::to_owned).collect(),
            configuration: read_map(configuration, row)?,
            created_time: created.value(row),
        })
    };
    valid(rows).map(read).collect()
}

pub(super) fn read_transactions(rows: &StructArray) -> Result<Vec<Transaction>, String> {
    let (applications, versions) = (text_column(rows, "appId")?, long_column(rows, "version")?);
    let read = |row| Transaction {
        app_id: applications.value(row).to_owned(),
        version: versions.value(row),
    };
    Ok(valid(rows).map(read).collect())
}

pub(super) fn read_removed(rows: &StructArray) -> Result<Vec<Remove>, String> {
    let (paths, times) = (text_column(rows, "path")?, long_column(rows, "deletionTimestamp")?);
    let read = |row| Remove {
        path: paths.value(row).to_owned(),
        deletion_timestamp: times.value(row),
        data_change: false,
    };
    Ok(valid(rows).map(read).collect())
}

pub(super) fn read_added(rows: &StructArray) -> Result<Vec<Add>, String> {
    let (paths, partitions) = (text_column(rows, "path")?, map_column(rows, "partitionValues")?);
    let (sizes, times) = (long_column(rows, "size")?, long_column(rows, "modificationTime")?);
    let (stats, tags) = (text_column(rows, "stats")?, map_column(rows, "tags")?);
    let read = |row| {
        Ok(Add {
            path: paths.value(row).to_owned(),
            partition_values: read_map(partitions, row)?,
            size: sizes.value(row),
            modification_time: times.value(row),
            data_change: false,
            stats: stats.value(row).to_owned(),
            tags: read_map(tags, row)?,
        })
    };
    valid(rows).map(read).collect()
}

/// The rows that have an action of this kind.
fn valid(rows: &StructArray) -> impl Iterator<Item = usize> {
    (0..rows.len()).filter(|row| rows.is_valid(*row))
}

fn column<'a, T>(
    rows: &'a StructArray,
    name: &str,
    cast: impl FnOnce(&'a ArrayRef) -> Option<&'a T>,
) -> Result<&'a T, String> {
    rows.column_by_name(name).and_then(cast).ok_or_else(|| absent(name))
}

fn text_column<'a>(rows: &'a StructArray, name: &str) -> Result<&'a StringArray, String> {
    column(rows, name, |it| it.as_string_opt::<i32>())
}

fn long_column<'a>(rows: &'a StructArray, name: &str) -> Result<&'a Int64Array, String> {
    column(rows, name, |it| it.as_primitive_opt::<Int64Type>())
}

fn map_column<'a>(rows: &'a StructArray, name: &str) -> Result<&'a MapArray, String> {
    column(rows, name, |it| it.as_map_opt())
}

fn read_map(maps: &MapArray, row: usize) -> Result<Texts, String> {
    let entries = maps.value(row);
    let text =
        |at: usize| entries.column(at).as_string_opt::<i32>().ok_or_else(|| absent("key_value"));
    let (keys, values) = (text(0)?, text(1)?);
    let pair =
        |(key, value): (Option<&str>, Option<&str>)| Some((key?.to_owned(), value?.to_owned()));
    Ok(keys.iter().zip(values.iter()).filter_map(pair).collect())
}

fn absent(column: &str) -> String {
    format!("it has no column {column:?} of the right type")
}
