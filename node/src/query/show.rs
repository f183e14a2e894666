//! Results as a table or as CSV, with one row for each point.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};

use clap::ValueEnum;
use model::calendar::rfc3339;

use super::result::{ShownSeries, series_name};
use crate::cli::output::report;

/// The first columns of CSV.
const POINT_COLUMNS: [&str; 2] = ["timestamp", "value"];

/// A longer series name does not widen the other rows.
const NAME_WIDTH_MAX: usize = 160;

/// How a result is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum ResultFormat {
    // `VARVE_OUTPUT=text` is valid for other commands.
    #[value(alias = "text")]
    Table,
    Json,
    Csv,
}

pub(super) fn print_table(series: &[ShownSeries]) -> anyhow::Result<()> {
    if series.is_empty() {
        report("empty result");
        return Ok(());
    }
    print_rows(|out| write_table(out, series))
}

pub(super) fn print_csv(series: &[ShownSeries]) -> anyhow::Result<()> {
    print_rows(|out| write_csv(out, series))
}

/// Rows repeat their labels and can be far larger than the response, so they are streamed.
fn print_rows(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> anyhow::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    match write(&mut out).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

fn write_table(out: &mut dyn Write, series: &[ShownSeries]) -> io::Result<()> {
    let names: Vec<String> = series.iter().map(|it| series_name(&it.labels)).collect();
    let width = names
        .iter()
        .map(|name| name.chars().count())
        .fold("SERIES".len(), usize::max)
        .min(NAME_WIDTH_MAX);
    let times = series.iter().flat_map(|it| it.points.keys());
    let time_width = times.map(|ms| rfc3339(*ms).len()).max().unwrap_or_default();
    writeln!(out, "{:width$}  {:time_width$}  VALUE", "SERIES", "TIME")?;
    for (name, series) in names.iter().zip(series) {
        for (ms, value) in &series.points {
            writeln!(out, "{name:width$}  {:time_width$}  {value}", rfc3339(*ms))?;
        }
    }
    Ok(())
}

fn write_csv(out: &mut dyn Write, series: &[ShownSeries]) -> io::Result<()> {
    let names: BTreeSet<&str> =
        series.iter().flat_map(|it| &it.labels).map(|(name, _)| name).collect();
    write!(out, "{}", POINT_COLUMNS.join(","))?;
    for name in &names {
        let prefix =
            if POINT_COLUMNS.contains(&name.trim_start_matches("label_")) { "label_" } else { "" };
        write!(out, ",{}", csv_field(&format!("{prefix}{name}")))?;
    }
    writeln!(out)?;
    for series in series {
        let values = names.iter().map(|name| series.labels.get(name).unwrap_or_default());
        let labels = values.fold(String::new(), |row, value| row + "," + &csv_field(value));
        for (ms, value) in &series.points {
            writeln!(out, "{},{}{labels}", rfc3339(*ms), csv_field(&value.to_string()))?;
        }
    }
    Ok(())
}

fn csv_field(text: &str) -> String {
    if text.contains([',', '"', '\n', '\r']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::query::result::ApiResult;

    const MATRIX: &str = r#"{"resultType":"matrix","result":[
        {"metric":{"__name__":"a:b","value":"x,\"y\""},"values":[[1,"NaN"],[3,"1e-9"]],
         "histograms":[[2,{"count":"3","sum":"4","buckets":[[0,"1","2","3"]]}]]},
        {"metric":{"__name__":"c.d"},"values":[[1,"+Inf"]]}]}"#;

    fn written(json: &str, write: fn(&mut dyn Write, &[ShownSeries]) -> io::Result<()>) -> String {
        let mut out = vec![];
        write(&mut out, &serde_json::from_str::<ApiResult>(json).unwrap().into_series()).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_table_has_floats_and_histograms_in_time_order() {
        expect![[r#"
            SERIES                TIME                      VALUE
            a:b{value="x,\"y\""}  1970-01-01T00:00:01.000Z  NaN
            a:b{value="x,\"y\""}  1970-01-01T00:00:02.000Z  {count:3, sum:4, (1,2]:3}
            a:b{value="x,\"y\""}  1970-01-01T00:00:03.000Z  1e-9
            {__name__="c.d"}      1970-01-01T00:00:01.000Z  +Inf
        "#]]
        .assert_eq(&written(MATRIX, write_table));
    }

    #[test]
    fn csv_has_a_distinct_column_for_each_label() {
        expect![[r#"
            timestamp,value,__name__,label_value
            1970-01-01T00:00:01.000Z,NaN,a:b,"x,""y"""
            1970-01-01T00:00:02.000Z,"{count:3, sum:4, (1,2]:3}",a:b,"x,""y"""
            1970-01-01T00:00:03.000Z,1e-9,a:b,"x,""y"""
            1970-01-01T00:00:01.000Z,+Inf,c.d,
        "#]]
        .assert_eq(&written(MATRIX, write_csv));
    }

    #[test]
    fn scalars_and_empty_results_have_no_label_columns() {
        let scalar = written(r#"{"result":[1,"2"],"resultType":"scalar","stats":{}}"#, write_csv);
        assert_eq!(scalar, format!("timestamp,value\n{},2\n", rfc3339(1000)));
        assert_eq!(
            written(r#"{"resultType":"vector","result":null}"#, write_csv),
            "timestamp,value\n"
        );
    }
}
