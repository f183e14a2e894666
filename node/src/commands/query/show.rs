//! Results as a table or as CSV, with one row for each point.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};

use clap::ValueEnum;
use model::calendar::rfc3339;
use model::csv;

use super::result::{ShownSeries, series_name};
use crate::commands::output::report;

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
    let columns = names.iter().map(|name| {
        let is_taken = POINT_COLUMNS.contains(&name.trim_start_matches("label_"));
        format!("{}{name}", if is_taken { "label_" } else { "" })
    });
    let mut row = vec![];
    csv::put_fields(
        &mut row,
        POINT_COLUMNS.map(str::to_owned).into_iter().chain(columns).map(Some),
    );
    row.push(b'\n');
    out.write_all(&row)?;
    for series in series {
        let labels: Vec<Option<&str>> = names.iter().map(|name| series.labels.get(name)).collect();
        for (ms, value) in &series.points {
            let (time, value) = (rfc3339(*ms), value.to_string());
            let point = [Some(time.as_str()), Some(value.as_str())];
            row.clear();
            csv::put_fields(&mut row, point.into_iter().chain(labels.iter().copied()));
            row.push(b'\n');
            out.write_all(&row)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::commands::query::result::ApiResult;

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
    fn csv_has_no_formulas_in_names_labels_or_strings() {
        let vector = r#"{"resultType":"vector","result":[
            {"metric":{"=2+2":"=1+1","a":"+1+1","b":"@SUM(1)","c":"x;=1","le":"+Inf"},"value":[1,"-1"]}]}"#;
        expect![[r#"
            timestamp,value,"'=2+2",a,b,c,le
            1970-01-01T00:00:01.000Z,-1,"'=1+1","'+1+1","'@SUM(1)","x;=1",+Inf
        "#]]
        .assert_eq(&written(vector, write_csv));
        let string = written(r#"{"resultType":"string","result":[1,"=1"]}"#, write_csv);
        assert!(string.ends_with(",\"'=1\"\n"), "{string}");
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
