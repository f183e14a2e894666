//! `varve export`: samples as Prometheus blocks or OpenMetrics. Messages go to standard error, because the samples may go to
//! standard output.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use flate2::Compression;
use flate2::write::GzEncoder;
use model::{Day, TimeRange, TimestampMs};
use transfer::export::{ExportCounts, ExportPlan};
use transfer::source::InputError;

use crate::commands::arguments::parse_time;
use crate::commands::output::report;
use crate::commands::server::{Server, runtime};

const BUFFER_BYTES: usize = 256 << 10;

/// The formats.
#[derive(Debug, Subcommand)]
pub(crate) enum Export {
    /// Write a Prometheus TSDB block for each day. Run it again to resume.
    Blocks {
        /// Output directory; created if it does not exist.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        #[command(flatten)]
        selection: Selection,
    },
    /// Write OpenMetrics text, without native histograms and stale markers.
    Openmetrics {
        /// Output file, compressed if its name ends in `.gz`; `-` is standard output.
        #[arg(value_name = "FILE", default_value = "-")]
        file: PathBuf,
        #[command(flatten)]
        selection: Selection,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Export only the series that match this selector. Repeat it to add series.
    #[arg(long = "match", value_name = "SELECTOR")]
    selectors: Vec<String>,
    /// Start time, inclusive: a date, a time such as 2026-01-02T13:37:00Z, or Unix seconds. Defaults to the oldest sample.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    start: Option<TimestampMs>,
    /// End time, inclusive. Defaults to now.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    end: Option<TimestampMs>,
    /// Tenant to export.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    server: Server,
}

impl Export {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let (Self::Blocks { selection, .. } | Self::Openmetrics { selection, .. }) = &self;
        let runtime = runtime()?;
        let plan = selection.plan(runtime.handle())?;
        if plan.is_restricted() {
            report(
                "warning: the login has matchers, so only the series that it may read are exported",
            );
        }
        if let Some(day) = plan.downsampled_until() {
            report(&format!(
                "warning: days up to {day} are downsampled. Each rollup is exported as a few samples with its minimum, its \
                 maximum and a counter's increase; times, counts, sums and averages are approximate"
            ));
        }
        let exported = match &self {
            Self::Blocks { directory, .. } => {
                fs::create_dir_all(directory)
                    .with_context(|| format!("failed to create {}", directory.display()))?;
                each_day(&plan, |day| plan.write_block(day, directory))
            }
            Self::Openmetrics { file, .. } if file.as_os_str() == "-" => {
                write_text(&plan, io::stdout().lock())
            }
            Self::Openmetrics { file, .. } => write_file(&plan, file)
                .with_context(|| format!("failed to export to {}", file.display())),
        };
        match exported {
            Ok(counts) => {
                if plan.is_restricted() && counts.existing_blocks > 0 {
                    report(
                        "warning: if the login's matchers have changed since the earlier run, use a new directory",
                    );
                }
                report(&summary(counts));
            }
            // The reader, such as `head`, has seen enough.
            Err(error) if is_closed_pipe(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Selection {
    fn plan(&self, runtime: &tokio::runtime::Handle) -> anyhow::Result<ExportPlan> {
        let varve = self.server.client(self.tenant.as_deref(), runtime)?;
        // The end is part of a block's name. One in the future would make a later run skip an incomplete day.
        let now_ms = chassis::Context::system().clock.now_ms();
        let range = TimeRange::new(self.start.unwrap_or(0), self.end.unwrap_or(now_ms).min(now_ms));
        ensure!(
            !range.is_empty(),
            "--start is later than --end, or in the future; Unix timestamps are in seconds"
        );
        let selectors = self.selectors.iter().map(|text| {
            promql::parse::parse_match(text).with_context(|| format!("invalid --match {text}"))
        });
        Ok(ExportPlan::new(varve, selectors.collect::<anyhow::Result<_>>()?, range)?)
    }
}

fn each_day(
    plan: &ExportPlan,
    mut write: impl FnMut(Day) -> Result<ExportCounts, InputError>,
) -> anyhow::Result<ExportCounts> {
    let (mut total, days) = (ExportCounts::default(), plan.days().count());
    for (index, day) in plan.days().enumerate() {
        let counts = write(day)?;
        if counts.samples > 0 {
            report(&format!("{day}: {} samples (day {} of {days})", counts.samples, index + 1));
        }
        total += counts;
    }
    Ok(total)
}

fn write_file(plan: &ExportPlan, path: &Path) -> anyhow::Result<ExportCounts> {
    ensure!(
        !path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0),
        "the file exists; delete it, or choose another name"
    );
    let file = File::create(path)?;
    let counts = if path.extension().is_some_and(|extension| extension == "gz") {
        let mut encoder = GzEncoder::new(&file, Compression::new(2));
        let counts = write_text(plan, &mut encoder)?;
        encoder.finish()?;
        counts
    } else {
        write_text(plan, &file)?
    };
    if file.metadata()?.is_file() {
        file.sync_all()?;
    }
    Ok(counts)
}

/// Only a complete export ends with `# EOF`.
fn write_text(plan: &ExportPlan, out: impl Write) -> anyhow::Result<ExportCounts> {
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let counts = each_day(plan, |day| plan.write_openmetrics(day, &mut out))?;
    out.write_all(b"# EOF\n")?;
    out.flush()?;
    Ok(counts)
}

pub(crate) fn is_closed_pipe(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref::<InputError>(), Some(InputError::Stopped))
        || error
            .downcast_ref::<io::Error>()
            .is_some_and(|it| it.kind() == io::ErrorKind::BrokenPipe)
}

fn summary(counts: ExportCounts) -> String {
    if counts == ExportCounts::default() {
        return "exported 0 samples; check --match, --start, --end and --tenant".to_owned();
    }
    let details = [
        ("new blocks", counts.blocks),
        ("blocks from an earlier run", counts.existing_blocks),
        ("skipped native histograms", counts.skipped_histograms),
        ("skipped stale markers", counts.skipped_stale_markers),
    ];
    let details = details.iter().filter(|(_, count)| *count > 0);
    details.fold(format!("exported {} samples", counts.samples), |text, (what, count)| {
        format!("{text}; {what}: {count}")
    })
}
