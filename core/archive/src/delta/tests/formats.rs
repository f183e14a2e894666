//! Paths, statistics and schemas: what goes into the log comes out of it.

use arrow_schema::{Fields, TimeUnit};
use proptest::prelude::*;

use super::*;
use crate::delta::{file, schema};
use crate::raw::{self, Floats, Histograms, LABEL_COLUMNS_MAX, LabelColumns};

proptest! {
    #[test]
    fn any_path_comes_back_from_its_uri(parts in prop::collection::vec("[^/\\x00-\\x1f\\x7f]{1,12}", 1..4)) {
        let path: Path = parts.iter().map(String::as_str).collect();
        let uri = file::to_uri(&path);
        prop_assert!(uri.bytes().all(|byte| byte.is_ascii_graphic()), "{uri}");
        prop_assert_eq!(file::from_uri(&uri).unwrap(), path);
    }

    #[test]
    fn statistics_bound_every_metric_between(
        mut metrics in prop::collection::vec("([a-z\u{10ffff}]{0,3}|a{126,130}[a-c\u{10ffff}]{0,4})", 1..8),
    ) {
        metrics.sort();
        let statistics = FileStatistics::new(1, &metrics[0], metrics.last().unwrap());
        let back = FileStatistics::from_json(&statistics.to_json()).unwrap();
        prop_assert_eq!(&back, &statistics);
        for metric in &metrics {
            prop_assert!(statistics.may_contain(metric), "{metric:?} in {statistics:?}");
        }
    }
}

#[test]
fn statistics_exclude_other_metrics() {
    let long = "x".repeat(1_000);
    let statistics = FileStatistics::new(1, "node_cpu", &long);
    assert_eq!(statistics.metric_max.chars().count(), 129);
    let found = ["go", "node", "node_cpu", "up", "xy"].map(|name| statistics.may_contain(name));
    assert_eq!(found, [false, false, true, true, false]);
}

/// All types that our tables have.
fn all_types() -> Fields {
    let list = |kind, nullable| DataType::List(Arc::new(Field::new("element", kind, nullable)));
    let text = |name, nullable| Field::new(name, DataType::Utf8, nullable);
    let entries = DataType::Struct(Fields::from(vec![text("key", false), text("value", true)]));
    let time = DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()));
    let spans = Fields::from(vec![Field::new("offset", DataType::Int32, false)]);
    let column = |(name, kind)| Field::new(name, kind, true);
    [
        ("day", DataType::Date32),
        ("__name__", DataType::Utf8),
        ("http.method", DataType::Utf8),
        ("größe", DataType::Utf8),
        ("labels_rest", DataType::Map(Arc::new(Field::new("key_value", entries, false)), false)),
        ("series", DataType::Int32),
        ("start", time.clone()),
        ("times", list(time, false)),
        ("ints", list(DataType::Int64, false)),
        ("mul", DataType::Int64),
        ("div", DataType::Float64),
        ("floats", list(DataType::Float64, true)),
        ("spans", list(DataType::Struct(spans), false)),
        ("stale", DataType::Boolean),
        ("bytes", DataType::Binary),
    ]
    .into_iter()
    .map(column)
    .collect()
}

#[test]
fn a_schema_comes_back_from_the_log() {
    let schema = schema::join(None, &Schema::new(all_types())).unwrap().unwrap();
    assert_eq!(schema.fields(), &all_types());
    assert_eq!(schema::from_json(&schema::to_json(&schema)).unwrap(), schema);
    assert_eq!(schema::join(Some(&schema), &schema).unwrap(), None, "there is nothing to add");
}

#[test]
fn the_files_of_samples_fit_into_a_table() {
    let names: Vec<String> = (0..LABEL_COLUMNS_MAX).map(|n| format!("label_{n}")).collect();
    let mut labels = LabelColumns::default();
    labels.grow(names.iter().map(|name| (name.as_str(), 1)));
    for files in [raw::schema::<Floats>(&labels), raw::schema::<Histograms>(&labels)] {
        let table = schema::join(None, &files).unwrap().unwrap();
        assert_eq!(schema::from_json(&schema::to_json(&table)).unwrap(), table);
        assert_eq!(schema::join(Some(&table), &files).unwrap(), None, "there is nothing to add");
        let columns = table.fields().iter().map(|column| column.name().as_str());
        assert_eq!(LabelColumns::of_table(columns), labels);
    }
}

#[test]
fn tables_get_columns_and_keep_theirs() {
    let table = Schema::new(vec![Field::new("day", DataType::Date32, false)]);
    let with = |name: &str, kind| Schema::new(vec![Field::new(name, kind, false)]);
    let dictionary = DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8));
    let joined = schema::join(Some(&table), &with("job", dictionary)).unwrap().unwrap();
    let expected =
        vec![Field::new("day", DataType::Date32, false), Field::new("job", DataType::Utf8, true)];
    assert_eq!(joined, Schema::new(expected), "files without the column have nulls there");
    let cases = [
        (with("Day", DataType::Date32), "column \"Day\" differs from column \"day\" only in case"),
        (with("day", DataType::Utf8), "column \"day\" has type Utf8, but Date32 in the table"),
        (
            with("n", DataType::UInt64),
            "column \"n\" has type UInt64, which a Delta table cannot have",
        ),
        (
            with("a b", DataType::Utf8),
            "column \"a b\" has a name that SQL engines reject; keep this label in `labels_rest`",
        ),
        (
            Schema::new(
                (0..256)
                    .map(|n| Field::new(n.to_string(), DataType::Utf8, true))
                    .collect::<Fields>(),
            ),
            "the table would have 257 columns, the limit is 256",
        ),
    ];
    for (files, reason) in cases {
        assert_eq!(schema::join(Some(&table), &files).unwrap_err().to_string(), reason);
    }
}

#[tokio::test]
async fn a_commit_adds_the_columns_that_its_files_have() {
    let (store, table) = thirteen_commits().await;
    let wider = TableChange { schema: columns(&["__name__", "job"]), ..change(&["wider"], &[]) };
    commit(&store, &table, &wider).await.unwrap();
    let snapshot = commit(&store, &table, &change(&["narrow"], &[])).await.unwrap();
    assert_eq!(snapshot.schema(), &columns(&["__name__", "job"]));
    assert_eq!(table.snapshot().await.unwrap().unwrap(), snapshot);
    let other = TableChange { partition_columns: vec![], add: vec![], ..wider };
    let error = table.commit(&other).await.unwrap_err();
    let text = "tenants/anonymous/raw rejected this commit: the commit is partitioned by [], and the table by \
        [\"day\"]";
    assert_eq!((error.to_string().as_str(), id(error)), (text, "err-varve-archive-commit-refused"));
}
