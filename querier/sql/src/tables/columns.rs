//! The columns of a table of series.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::logical_expr::Expr;
use model::{Failure, FailureKind};

pub(super) const DAY_MS: i64 = 86_400_000;
pub(super) const NANOS_PER_MS: i64 = 1_000_000;
pub(super) const TIME_ZONE: &str = "UTC";

/// Planning takes time quadratic in the number of columns.
const LABELS_MAX: usize = 1_000;

const SAMPLE_COLUMNS: [(&str, Content); 3] =
    [("time", Content::Time), ("value", Content::Value), ("histogram", Content::Histogram)];

/// What a column contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Content {
    Label(String),
    /// In a summary of several samples, the time of the first.
    Time,
    Value,
    Histogram,
    /// This and the following exist only in summaries.
    LastTime,
    SampleCount,
    FloatCount,
    Sum,
    Min,
    Max,
}

/// Names and contents. Labels are in the order of their stored names.
#[derive(Debug, Clone)]
pub(super) struct Columns(pub(super) Vec<(String, Content)>);

impl Columns {
    /// Columns for the sorted `labels`, after those of samples if the table has any.
    pub(super) fn new(labels: &[String], has_samples: bool) -> Result<Self, Failure> {
        if labels.len() > LABELS_MAX {
            let text = format!(
                "the selected series have {} label names, but a table can have at most {LABELS_MAX}; select fewer \
                 series with samples('selector'), or aggregate them with promql()",
                labels.len()
            );
            return Err(Failure::new(
                FailureKind::Execution,
                "err-varve-sql-too-many-labels",
                text,
            ));
        }
        let mut columns = vec![];
        if has_samples {
            columns.extend(SAMPLE_COLUMNS.map(|(name, content)| (name.to_owned(), content)));
        }
        for label in labels {
            let mut name = label.clone();
            let is_reserved =
                SAMPLE_COLUMNS.iter().any(|(reserved, _)| *reserved == label.as_str());
            while is_reserved && labels.contains(&name) {
                name.insert_str(0, "label_");
            }
            columns.push((name, Content::Label(label.clone())));
        }
        Ok(Self(columns))
    }

    pub(super) fn schema(&self) -> SchemaRef {
        let fields = self.0.iter().map(|(name, content)| match content {
            Content::Label(_) | Content::Histogram => Field::new(name, DataType::Utf8View, true),
            Content::Time | Content::LastTime => Field::new(name, time_type(), false),
            Content::SampleCount | Content::FloatCount => Field::new(name, DataType::Int64, false),
            Content::Value | Content::Sum | Content::Min | Content::Max => {
                Field::new(name, DataType::Float64, true)
            }
        });
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    pub(super) fn named(&self, name: &str) -> Option<&Content> {
        self.0.iter().find(|(own, _)| own == name).map(|(_, content)| content)
    }

    /// The content of `expr`, if it is a column.
    pub(super) fn content(&self, expr: &Expr) -> Option<&Content> {
        let Expr::Column(column) = expr else { return None };
        self.named(&column.name)
    }

    /// The name of the label, if `expr` is one.
    pub(super) fn label(&self, expr: &Expr) -> Option<&str> {
        self.content(expr)?.label()
    }

    pub(super) fn is_time(&self, expr: &Expr) -> bool {
        self.content(without_exact_casts(expr)) == Some(&Content::Time)
    }

    /// The name of the column with `content`, which is added if necessary.
    pub(super) fn add(&mut self, content: Content) -> String {
        if let Some((name, _)) = self.0.iter().find(|(_, own)| *own == content) {
            return name.clone();
        }
        let mut name = format!("{content:?}");
        while self.named(&name).is_some() {
            name.push('_');
        }
        self.0.push((name.clone(), content));
        name
    }
}

impl Content {
    pub(super) fn label(&self) -> Option<&str> {
        if let Self::Label(name) = self { Some(name) } else { None }
    }
}

/// Removes casts that change neither an instant nor its time of day.
pub(super) fn without_exact_casts(mut expr: &Expr) -> &Expr {
    while let Expr::Cast(cast) = expr
        && let DataType::Timestamp(unit, zone) = cast.field.data_type()
        && *unit != TimeUnit::Second
        && matches!(zone.as_deref(), None | Some(TIME_ZONE | "+00:00" | "+00"))
    {
        expr = &cast.expr;
    }
    expr
}

fn time_type() -> DataType {
    DataType::Timestamp(TimeUnit::Millisecond, Some(TIME_ZONE.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_with_reserved_names_get_a_prefix_that_is_not_taken() {
        let columns = Columns::new(&["label_time", "time", "value"].map(str::to_owned), true);
        let names: Vec<String> = columns.unwrap().0.into_iter().map(|(name, _)| name).collect();
        assert_eq!(names[3..], ["label_time", "label_label_time", "label_value"]);
    }
}
