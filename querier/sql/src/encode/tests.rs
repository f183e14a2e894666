//! The spelling of values, and the size of pieces.

use datafusion::arrow::array::{
    ArrayRef, Float64Array, Int64Array, StringArray, StringViewArray, TimestampNanosecondArray,
};
use datafusion::arrow::ipc::reader::StreamReader;
use futures::TryStreamExt;
use serde_json::{Value, json};

use super::*;

const JSON: SqlFormat = SqlFormat::Json { limit: None };

async fn pieces(
    format: SqlFormat,
    columns: Vec<(&str, ArrayRef)>,
) -> Result<Vec<Vec<u8>>, Failure> {
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let (schema, batches) = (batch.schema(), stream::iter([Ok(batch)]).boxed());
    let annotations = SqlAnnotations { warnings: vec![], infos: vec!["hint".to_owned()] };
    format.encode(&schema, annotations, batches)?.try_collect().await
}

async fn encoded(format: SqlFormat, columns: Vec<(&str, ArrayRef)>) -> String {
    String::from_utf8(pieces(format, columns).await.unwrap().concat()).unwrap()
}

fn texts(values: &[Option<&str>]) -> ArrayRef {
    Arc::new(StringViewArray::from(values.to_vec()))
}

#[tokio::test]
async fn json_and_csv_preserve_special_values() {
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("f", Arc::new(Float64Array::from(vec![1.0, f64::NAN, f64::NEG_INFINITY]))),
        ("i", Arc::new(Int64Array::from(vec![Some(1 << 53), Some(i64::MIN), None]))),
        (
            "t",
            Arc::new(
                TimestampNanosecondArray::from(vec![Some(0), Some(-1), None]).with_timezone("UTC"),
            ),
        ),
        ("s", texts(&[Some("a,\"b\""), Some(""), None])),
    ];
    let body: Value = serde_json::from_str(&encoded(JSON, columns.clone()).await).unwrap();
    let rows = json!([
        [1.0, 9_007_199_254_740_992_i64, "1970-01-01T00:00:00.000Z", "a,\"b\""],
        ["NaN", "-9223372036854775808", "1969-12-31T23:59:59.999999999Z", ""],
        ["-Inf", null, null, null],
    ]);
    assert_eq!((&body["data"]["rows"], &body["infos"]), (&rows, &json!(["hint"])));
    let csv = r#"f,i,t,s
1.0,9007199254740992,1970-01-01T00:00:00.000Z,"a,""b"""
NaN,-9223372036854775808,1969-12-31T23:59:59.999999999Z,""
-Inf,,,
"#;
    assert_eq!(encoded(SqlFormat::Csv, columns).await, csv);
}

#[tokio::test]
async fn csv_has_no_formulas_and_no_empty_lines() {
    let column = texts(&[Some("=1+1"), Some(" @a"), Some("-1+1"), Some("-1"), Some("+Inf"), None]);
    let csv = encoded(SqlFormat::Csv, vec![("=a", column)]).await;
    assert_eq!(csv, "\"'=a\"\n\"'=1+1\"\n\"' @a\"\n\"'-1+1\"\n-1\n+Inf\n\"\"\n");
}

#[tokio::test]
async fn arrow_has_unique_names_plain_strings_and_annotations() {
    let columns = ["a", "a", "a_1", "a"].map(|name| (name, texts(&[Some("=x")])));
    let body = pieces(SqlFormat::Arrow, columns.to_vec()).await.unwrap().concat();
    let batch = StreamReader::try_new(&body[..], None).unwrap().next().unwrap().unwrap();
    let schema = batch.schema();
    let names: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
    assert_eq!(names, ["a", "a_2", "a_1", "a_3"]);
    assert_eq!(schema.metadata()["infos"], r#"["hint"]"#);
    let plain: ArrayRef = Arc::new(StringArray::from(vec!["=x"]));
    assert_eq!(batch.column(0), &plain);
}

#[tokio::test]
async fn a_limit_warns_only_if_rows_are_omitted() {
    for limit in [1, 2, 3] {
        let format = SqlFormat::Json { limit: NonZeroUsize::new(limit) };
        let body = encoded(format, vec![("a", texts(&[None, None]))]).await;
        assert_eq!(body.matches("[null]").count(), limit.min(2));
        assert_eq!(body.contains("truncated"), limit < 2);
    }
}

#[tokio::test]
async fn wide_batches_are_sliced_and_oversized_rows_are_rejected() {
    let value = "x".repeat(100_000);
    let column = texts(&[Some(value.as_str()); 25]);
    let sliced = pieces(SqlFormat::Csv, vec![("a", Arc::clone(&column))]).await.unwrap();
    assert!(sliced.iter().all(|piece| piece.len() <= SLICE_BYTES));
    assert_eq!(sliced.concat().len(), 2 + 25 * 100_001);
    let failure = pieces(SqlFormat::Csv, vec![("a", column); 100]).await.unwrap_err();
    assert_eq!(failure.id, "err-varve-sql-encoding");
}

#[tokio::test]
async fn a_timestamp_without_a_zone_is_not_marked_as_utc() {
    let local: ArrayRef = Arc::new(TimestampNanosecondArray::from(vec![0_i64]));
    assert_eq!(encoded(SqlFormat::Csv, vec![("t", local)]).await, "t\n1970-01-01T00:00:00.000\n");
}
