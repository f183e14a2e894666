//! The tables `metrics` and `usage`, which have one row for each metric.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{
    ArrayRef, BooleanArray, Int64Array, RecordBatch, StringViewArray, TimestampMillisecondArray,
};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::datasource::MemTable;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use model::Failure;
use model::metadata::FamilyMetadata;

use super::Tables;
use super::columns::TIME_ZONE;
use crate::failure::to_datafusion;
use crate::source::UsageRow;

/// What the name of a metric may add to that of its family.
const SUFFIXES: [&str; 9] =
    ["", "_total", "_bucket", "_count", "_sum", "_created", "_info", "_gcount", "_gsum"];

type NamedColumns = Vec<(&'static str, ArrayRef)>;

#[derive(Debug, Clone, Copy)]
pub(super) enum ListKind {
    Metrics,
    Usage,
}

/// Read only when it is scanned.
#[derive(Debug)]
pub(super) struct ListTable {
    pub(super) tables: Tables,
    pub(super) kind: ListKind,
}

impl ListKind {
    pub(super) const ALL: [Self; 2] = [Self::Metrics, Self::Usage];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Metrics => "metrics",
            Self::Usage => "usage",
        }
    }
}

impl ListTable {
    async fn read(&self) -> Result<NamedColumns, Failure> {
        let Tables { source, now_ms, .. } = &self.tables;
        Ok(match self.kind {
            ListKind::Metrics => metrics(&source.metric_names().await?, &source.metadata().await?),
            ListKind::Usage => usage(&source.usage(*now_ms).await?),
        })
    }
}

#[async_trait]
impl TableProvider for ListTable {
    fn schema(&self) -> SchemaRef {
        let empty = match self.kind {
            ListKind::Metrics => metrics(&[], &[]),
            ListKind::Usage => usage(&[]),
        };
        let fields =
            empty.iter().map(|(name, column)| Field::new(*name, column.data_type().clone(), true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        _filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (_, columns): (Vec<_>, Vec<_>) =
            self.read().await.map_err(to_datafusion)?.into_iter().unzip();
        let batch = RecordBatch::try_new(self.schema(), columns)?;
        let table = MemTable::try_new(batch.schema(), vec![vec![batch]])?;
        table.scan(state, projection, &[], limit).await
    }
}

fn metrics(names: &[String], metadata: &[FamilyMetadata]) -> NamedColumns {
    let families: HashMap<&str, &FamilyMetadata> =
        metadata.iter().rev().map(|it| (it.family.as_str(), it)).collect();
    let found: Vec<Option<&FamilyMetadata>> = names
        .iter()
        .map(|name| {
            SUFFIXES.iter().find_map(|suffix| families.get(name.strip_suffix(suffix)?).copied())
        })
        .collect();
    let column =
        |part: fn(&FamilyMetadata) -> &str| texts(found.iter().map(|it| it.map_or("", part)));
    vec![
        ("name", texts(names.iter())),
        ("type", column(|it| it.kind)),
        ("unit", column(|it| &it.unit)),
        ("help", column(|it| &it.help)),
    ]
}

fn usage(rows: &[UsageRow]) -> NamedColumns {
    let list = |part: fn(&UsageRow) -> &[String]| texts(rows.iter().map(|it| part(it).join(", ")));
    let number = |part: fn(&UsageRow) -> u64| -> ArrayRef {
        Arc::new(rows.iter().map(|it| i64::try_from(part(it)).ok()).collect::<Int64Array>())
    };
    let used: BooleanArray = rows.iter().map(|it| Some(it.used)).collect();
    let last_read: TimestampMillisecondArray = rows.iter().map(|it| it.last_read_ms).collect();
    vec![
        ("metric", texts(rows.iter().map(|it| &it.metric))),
        ("series", number(|it| it.series)),
        ("used", Arc::new(used) as ArrayRef),
        ("used_labels", list(|it| &it.used_labels)),
        ("unused_labels", list(|it| &it.unused_labels)),
        ("series_needed", number(|it| it.series_needed)),
        ("aggregations", list(|it| &it.aggregations)),
        ("reads", number(|it| it.reads)),
        ("last_read", Arc::new(last_read.with_timezone(TIME_ZONE)) as ArrayRef),
        ("read_by", texts(rows.iter().map(|it| it.read_by.join("; ")))),
        ("tenant", texts(rows.iter().map(|it| it.tenant.as_str()))),
    ]
}

/// Empty strings are NULL, as absent labels are.
fn texts<T: AsRef<str>>(values: impl Iterator<Item = T>) -> ArrayRef {
    let values = values.map(|text| (!text.as_ref().is_empty()).then_some(text));
    Arc::new(values.collect::<StringViewArray>())
}
