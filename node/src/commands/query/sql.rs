//! `varve query sql`. An output file appears only once the result is complete.

use std::fs::{File, Permissions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use axum::http::header;
use chassis::status::{ERROR_MARKER_BYTES_MAX, INFO, WARNING, marked_error};
use clap::{Args, ValueEnum};
use client::ClientResponse;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::runtime::Runtime;
use transfer::api::ApiRequest;

use super::api::{QueryApi, RequestFlags};
use crate::commands::export::is_closed_pipe;
use crate::commands::output::{printable, report};
use crate::commands::promql::from_standard_input;

const PATH: &str = "/api/v1/sql";

/// A table is held in memory to align its columns.
const TABLE_ROWS_MAX: usize = 10_000;

/// A longer value does not widen the other rows.
const COLUMN_WIDTH_MAX: usize = 80;

#[derive(Debug, Args)]
pub(super) struct SqlArgs {
    /// SQL query, or `-` for standard input.
    #[arg(value_name = "SQL")]
    query: String,
    /// Output format. Defaults to the extension of `--output-file`, or to `table`.
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    output: Option<Format>,
    /// Write the result to this file. It is created or replaced only if the query succeeds.
    #[arg(long, value_name = "FILE")]
    output_file: Option<PathBuf>,
    #[command(flatten)]
    request: RequestFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    // `VARVE_OUTPUT=text` is valid for other commands.
    #[value(alias = "text")]
    Table,
    Json,
    Csv,
    #[value(alias = "arrows")]
    Arrow,
    Parquet,
}

#[derive(Debug, Deserialize)]
struct Table {
    columns: Vec<Column>,
    /// Numbers stay text, because parsing could change their last digit.
    rows: Vec<Vec<Box<RawValue>>>,
}

#[derive(Debug, Deserialize)]
struct Column {
    name: String,
}

impl SqlArgs {
    pub(super) fn run(&self, runtime: &Runtime) -> anyhow::Result<()> {
        let format = self.format()?;
        let query = if self.query == "-" { from_standard_input()? } else { self.query.clone() };
        let varve = QueryApi::varve(&self.request, runtime.handle())?;
        let form = varve.form(Some(("query", &query)), &[]);
        let write = |out: &mut dyn Write| match format.media_type() {
            Some(media_type) => {
                copy(runtime, runtime.block_on(open(&varve, form, media_type))?, out)
            }
            None => Ok(runtime.block_on(Table::fetch(&varve, &form))?.write(out)?),
        };
        if let Some(path) = &self.output_file {
            return write_file(path, write)
                .with_context(|| format!("failed to write {}", path.display()));
        }
        ensure!(
            !(matches!(format, Format::Arrow | Format::Parquet) && io::stdout().is_terminal()),
            "this format is binary; use --output-file or a pipe"
        );
        match write(&mut io::stdout().lock()) {
            Err(error) if is_closed_pipe(&error) => Ok(()),
            written => written,
        }
    }

    fn format(&self) -> anyhow::Result<Format> {
        match (self.output, &self.output_file) {
            (Some(format), _) => Ok(format),
            (None, None) => Ok(Format::Table),
            (None, Some(path)) => path
                .extension()
                .and_then(|extension| Format::from_str(extension.to_str()?, true).ok())
                .context(
                    "--output-file does not end in .json, .csv, .arrow or .parquet; set --output",
                ),
        }
    }
}

impl Format {
    /// `None` if the response is not copied as it is.
    const fn media_type(self) -> Option<&'static str> {
        match self {
            Self::Table => None,
            Self::Json => Some("application/json"),
            Self::Csv => Some("text/csv"),
            Self::Arrow => Some("application/vnd.apache.arrow.stream"),
            Self::Parquet => Some("application/vnd.apache.parquet"),
        }
    }
}

impl Table {
    async fn fetch(varve: &QueryApi<'_>, form: &str) -> anyhow::Result<Self> {
        let request = ApiRequest::query(PATH, format!("{form}&limit={TABLE_ROWS_MAX}"));
        let response = varve.send::<Self>(request).await?;
        for annotation in &response.annotations {
            report(&printable(annotation));
        }
        if response.data.rows.len() == TABLE_ROWS_MAX {
            report(&format!(
                "info: a table shows up to {TABLE_ROWS_MAX} rows; --output=csv has all"
            ));
        }
        Ok(response.data)
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut lines: Vec<Vec<String>> =
            vec![self.columns.iter().map(|it| printable(&it.name)).collect()];
        for row in &self.rows {
            lines.push(row.iter().map(|value| cell(value)).collect());
        }
        let width = |column: usize| {
            let cells = lines.iter().filter_map(|line| line.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0).min(COLUMN_WIDTH_MAX)
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        for line in &lines {
            let cells = line.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}"));
            let text = cells.collect::<Vec<_>>().join("  ");
            writeln!(out, "{}", text.trim_end())?;
        }
        out.flush()
    }
}

fn cell(value: &RawValue) -> String {
    match serde_json::from_str::<Option<String>>(value.get()) {
        Ok(Some(text)) => printable(&text),
        Ok(None) => "NULL".to_owned(),
        Err(_) => value.get().to_owned(),
    }
}

/// Sends the query, and reports the warnings in the headers of its response.
async fn open(
    varve: &QueryApi<'_>,
    form: String,
    media_type: &'static str,
) -> anyhow::Result<ClientResponse> {
    let request =
        varve.with_timeout(ApiRequest::query(PATH, form).with_header("accept", media_type));
    let response = varve.client.open(&request).await.map_err(|error| varve.failure(&error))?;
    let content_type = response.headers.get(header::CONTENT_TYPE);
    let has_format =
        content_type.is_some_and(|it| it.as_bytes().starts_with(media_type.as_bytes()));
    if !has_format {
        return Err(varve.error(&varve.client.read(&request, response).await?).into());
    }
    for (prefix, name) in [("warning", WARNING), ("info", INFO)] {
        for value in response.headers.get_all(name) {
            report(&format!("{prefix}: {}", String::from_utf8_lossy(value.as_bytes())));
        }
    }
    Ok(response)
}

fn copy(
    runtime: &Runtime,
    mut response: ClientResponse,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let mut tail = Vec::new();
    let end = loop {
        let chunk = match runtime.block_on(response.chunk()) {
            Ok(Some(chunk)) => chunk,
            end => break end,
        };
        out.write_all(&chunk)?;
        tail.drain(..tail.len().saturating_sub(ERROR_MARKER_BYTES_MAX));
        tail.extend_from_slice(&chunk);
    };
    // Behind a proxy, the response may end regularly after the marker.
    if let Some(error) = marked_error(&tail) {
        bail!("the result is incomplete: {}", printable(&error));
    }
    end.context("the result is incomplete; check --timeout and the node's log")?;
    Ok(out.flush()?)
}

fn write_file(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let existing = path.metadata().ok();
    // A rename would replace a device or a pipe.
    if existing.as_ref().is_some_and(|it| !it.is_file()) {
        return write(&mut File::create(path)?);
    }
    let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
    let mut file = tempfile::Builder::new()
        .prefix("varve-")
        .suffix(".partial")
        .permissions(existing.map_or_else(|| Permissions::from_mode(0o666), |it| it.permissions()))
        .tempfile_in(path.parent().unwrap_or(&path))?;
    write(&mut file)?;
    file.as_file().sync_all()?;
    file.persist(&path).map_err(|failed| failed.error)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_escapes_control_characters_and_keeps_digits() {
        let json =
            r#"{"columns":[{"name":"n"},{"name":"text"}],"rows":[[1.50,"\u001b[0m\nx"],[2,null]]}"#;
        let mut out = Vec::new();
        serde_json::from_str::<Table>(json).unwrap().write(&mut out).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "n     text\n1.50  \\u{1b}[0m\\nx\n2     NULL\n"
        );
    }

    #[test]
    fn a_failed_query_leaves_the_previous_file_and_no_other() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("result.csv");
        write_file(&path, |out| Ok(out.write_all(b"complete")?)).unwrap();
        let failed = write_file(&path, |out| {
            out.write_all(b"partial")?;
            bail!("failed")
        });
        assert!(failed.is_err());
        assert_eq!(std::fs::read(&path).unwrap(), b"complete");
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
    }
}
