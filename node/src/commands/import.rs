//! `varve import`: the flags, the confirmation and the exit code. [`transfer::import`] does the work.

mod bucket;
mod show;

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use archive::backup::Backup;
use archive::imports::Overlap;
use archive::store;
use clap::{Args, Subcommand};
use config::mistake::Mistake;
use config::sections::global::ValidationScheme;
use config::sections::relabel::{self, Rules};
use config::values::HttpUrl;
use model::relabel::LabelRule;
use model::{Labels, TenantId, TimeRange, TimestampMs};
use tokio::runtime::Handle;
use transfer::backup::GenerationSource;
use transfer::blocks::BlockSource;
use transfer::import::{DayAction, ImportOptions, ImportPlan, Importer};
use transfer::remote_read::RemoteReadSource;
use transfer::source::{ImportSource, SourceFilter};
use transfer::text::{FileFormat, FileSource};

use self::bucket::BucketFlags;
use crate::commands::arguments::{absolute_url, parse_time};
use crate::commands::output::{Output, print};
use crate::commands::server::{Server, api_client};

/// The kinds of sources.
#[derive(Debug, Subcommand)]
pub(crate) enum Import {
    /// Import TSDB blocks: a Prometheus snapshot or data directory, or a bucket of Thanos, Mimir or Cortex.
    Blocks {
        /// Directory or bucket URL, in the format of `--archive.url`. For Mimir and Cortex, include the tenant's prefix.
        #[arg(value_name = "LOCATION")]
        location: String,
        #[command(flatten)]
        bucket: BucketFlags,
        #[command(flatten)]
        flags: ImportFlags,
    },
    /// Import from a running server by remote read. Requires `--start`.
    RemoteRead {
        /// Remote read endpoint, such as `http://prometheus:9090/api/v1/read`.
        #[arg(value_name = "URL")]
        source_url: HttpUrl,
        /// HTTP client configuration file for the source, in the format of `--http.config.file`.
        #[arg(long = "source.http.config.file", value_name = "FILE")]
        source_config_file: Option<PathBuf>,
        /// Tenant to read from the source.
        #[arg(long = "source.tenant", value_name = "TENANT")]
        source_tenant: Option<String>,
        #[command(flatten)]
        flags: ImportFlags,
    },
    /// Import series from a backup that `varve backup` wrote, with their rollups. Select them with `--match`.
    Backup {
        /// The backup's directory or bucket URL, in the format of `--archive.url`.
        #[arg(value_name = "LOCATION")]
        location: String,
        /// Generation to read, as `varve backup ls` lists it. Defaults to the newest.
        #[arg(long, value_name = "N")]
        generation: Option<u64>,
        /// Tenant to read from the backup. Defaults to `--tenant`.
        #[arg(long = "source.tenant", value_name = "TENANT")]
        source_tenant: Option<String>,
        #[command(flatten)]
        bucket: BucketFlags,
        #[command(flatten)]
        flags: ImportFlags,
    },
    /// Import OpenMetrics files, with timestamps in seconds.
    Openmetrics(ImportFiles),
    /// Import files in the Prometheus text format, with timestamps in milliseconds.
    Text(ImportFiles),
    /// Import the JSON lines that VictoriaMetrics exports.
    VmJson(ImportFiles),
}

#[derive(Debug, Args)]
pub(crate) struct ImportFiles {
    /// Files to import, optionally compressed with gzip; `-` is standard input.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    flags: ImportFlags,
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub(crate) struct ImportFlags {
    #[command(flatten)]
    server: Server,
    /// Tenant to import into.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Import only series that match this selector. Can be repeated.
    #[arg(long = "match", value_name = "SELECTOR")]
    selectors: Vec<String>,
    /// Oldest time to import: a date, a time such as 2026-01-02T13:37:00Z, or a Unix timestamp in seconds.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    start: Option<TimestampMs>,
    /// Newest time to import. A date means 00:00 UTC.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    end: Option<TimestampMs>,
    /// Add this label to series that lack it, like an external label. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// YAML file with a list of relabeling rules, as in `write_relabel_configs`.
    #[arg(long = "relabel.file", value_name = "FILE")]
    relabel_file: Option<PathBuf>,
    /// Remove this label, and deduplicate series that differ only in it. Can be repeated.
    #[arg(long = "replica-label", value_name = "NAME")]
    replica_labels: Vec<String>,
    /// Write the values of `le` and `quantile` as Varve and Prometheus 3 scrape them: "1" becomes "1.0".
    #[arg(long)]
    normalize_le: bool,
    /// What to import where Varve or another replica has samples of a series. Defaults to `fill`, and to `union` for a backup.
    #[arg(long, value_enum, value_name = "MODE")]
    overlap: Option<Overlap>,
    /// Directory for temporary files. Defaults to the system's.
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Continue after a damaged block or file. The exit code is still 1.
    #[arg(long)]
    skip_damaged: bool,
    /// Also import days that an earlier run has imported. No sample is stored twice.
    #[arg(long)]
    again: bool,
    /// Afterwards, read the source again and compare it with Varve.
    #[arg(long)]
    verify: bool,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    output: Output,
}

impl Import {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        let runtime = runtime.context("failed to start the async runtime")?;
        let runtime = runtime.handle();
        let files = |format, ImportFiles { files, flags }| {
            flags.run(&FileSource::new(format, files), runtime)
        };
        match self {
            Self::Blocks { location, bucket, flags } => {
                let source = BlockSource::open(&location, &bucket.into(), runtime.clone())?;
                flags.run(&source, runtime)
            }
            Self::RemoteRead { source_url, source_config_file, source_tenant, flags } => {
                let start_ms = flags.start.context("remote-read requires --start")?;
                let now_ms = chassis::Context::system().clock.now_ms();
                let range =
                    TimeRange::new(start_ms.max(0), flags.end.unwrap_or(now_ms).min(now_ms));
                let source = api_client(
                    &source_url,
                    source_config_file.as_deref(),
                    source_tenant.as_deref(),
                    runtime,
                )?;
                flags.run(&RemoteReadSource::new(source, "", range), runtime)
            }
            Self::Backup { location, generation, source_tenant, bucket, mut flags } => {
                // A backup has the same scrapes as the cluster, so short gaps are filled too.
                flags.overlap.get_or_insert(Overlap::Union);
                let config = store::Config { url: Some(absolute_url(&location)?), ..bucket.into() };
                flags.run_backup(&config, generation, source_tenant.as_deref(), runtime)
            }
            Self::Openmetrics(arguments) => files(FileFormat::OpenMetrics, arguments),
            Self::Text(arguments) => files(FileFormat::Text, arguments),
            Self::VmJson(arguments) => files(FileFormat::VmJson, arguments),
        }
    }
}

impl ImportFlags {
    fn run(&self, source: &dyn ImportSource, runtime: &Handle) -> anyhow::Result<()> {
        let options = self.options()?;
        let varve = self.server.client(self.tenant.as_deref(), runtime)?;
        let importer = Importer::new(source, &varve, &options)?;
        let plan = show::with_progress(&importer, || importer.plan())?;
        let mut json = show::plan_json(&plan);
        match self.output {
            Output::Text => print(&show::plan(&plan, source))?,
            Output::Json if self.dry_run => print(&json.to_string())?,
            Output::Json => writeln!(io::stderr(), "{}", show::plan(&plan, source))?,
        }
        if self.dry_run {
            return Ok(());
        }
        self.confirm(&plan)?;
        let report = show::with_progress(&importer, || importer.run(plan));
        let report = report.context("the import has stopped, and resumes when you run it again")?;
        json["result"] = serde_json::to_value(&report)?;
        let text = show::report(&report, options.overlap);
        print(&if self.output == Output::Json { json.to_string() } else { text })?;
        let errors = Vec::from_iter(report.errors);
        ensure!(errors.is_empty(), "the import is incomplete:\n  {}", errors.join("\n  "));
        Ok(())
    }

    fn run_backup(
        &self,
        config: &store::Config,
        generation: Option<u64>,
        tenant: Option<&str>,
        runtime: &Handle,
    ) -> anyhow::Result<()> {
        let backup = runtime.block_on(async {
            let store = store::open_for_reading(config).map_err(source_failure)?;
            let store = store.context("the location is neither a bucket nor a directory")?;
            let backup =
                Backup::open_generation(&store, generation).await.map_err(source_failure)?;
            backup.with_context(|| format!("there is no backup at {store}"))
        })?;
        let tenant = tenant.or(self.tenant.as_deref()).map(TenantId::new).transpose()?;
        let (tenant, clock) =
            (tenant.unwrap_or_else(TenantId::anonymous), chassis::Context::system().clock);
        let ImportOptions { selectors, range, .. } = self.options()?;
        let sources = GenerationSource::open(&backup, &tenant, &selectors, &clock, runtime)?;
        let filter = SourceFilter { range, selectors };
        if !sources.iter().any(|source| source.may_have_samples(&filter)) {
            let mut lines = vec![format!(
                "no series match in generation {} of the backup, for tenant {tenant}; check --match, --start, --end and \
                 --source.tenant, or choose another --generation",
                backup.generation()
            )];
            lines.extend(sources.first().map(GenerationSource::warnings).unwrap_or_default());
            bail!("{}", lines.join("\n  "));
        }
        // A day that fails at one resolution does not keep the other series from being imported.
        let results: Vec<_> = sources.iter().map(|source| self.run(source, runtime)).collect();
        results.into_iter().collect()
    }

    fn options(&self) -> anyhow::Result<ImportOptions> {
        let range = TimeRange::new(self.start.unwrap_or(i64::MIN), self.end.unwrap_or(i64::MAX));
        ensure!(!range.is_empty(), "--start is later than --end");
        let selectors = self.selectors.iter().map(|text| {
            promql::parse::parse_match(text).with_context(|| format!("invalid --match {text}"))
        });
        Ok(ImportOptions {
            selectors: selectors.collect::<anyhow::Result<_>>()?,
            range,
            labels: Labels::from_pairs(self.labels.iter().cloned()),
            normalizes_le: self.normalize_le,
            relabel: self.relabel_file.as_deref().map(read_rules).transpose()?.unwrap_or_default(),
            replica_labels: self.replica_labels.clone(),
            overlap: self.overlap.unwrap_or_default(),
            work_directory: self.work_dir.clone().unwrap_or_else(std::env::temp_dir),
            skips_damaged: self.skip_damaged,
            repeats: self.again,
            verifies: self.verify,
        })
    }

    /// Asks in a terminal. A script is stopped only by labels that seem wrong.
    fn confirm(&self, plan: &ImportPlan) -> anyhow::Result<()> {
        if self.yes || plan.rows().iter().all(|days| days.action != DayAction::Import) {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            ensure!(
                plan.continuity.as_ref().is_none_or(|it| it.warning.is_none()),
                "nothing was imported: correct the labels, or add --yes to import them as they are"
            );
            return Ok(());
        }
        write!(io::stderr(), "An import cannot be undone. Continue? [y/N] ")?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        ensure!(answer.trim_start().starts_with(['y', 'Y']), "canceled; nothing was imported");
        Ok(())
    }
}

/// An error of a backup's store, with the flags of this command.
fn source_failure(error: impl std::fmt::Display) -> anyhow::Error {
    let text = error.to_string().replace("--archive.url", "the location");
    anyhow::Error::msg(text.replace("--archive.", "--source.").replace("the archive", "the backup"))
}

fn read_rules(path: &Path) -> anyhow::Result<Arc<[LabelRule]>> {
    let name = path.display().to_string();
    let rules: Option<Rules> = config::yaml::read(&config::read_text(path)?)
        .map_err(|error| config::Error::invalid(path, [&Mistake::new(&name, &error)]))?;
    relabel::compile(rules.as_ref(), ValidationScheme::Utf8)
        .map_err(anyhow::Error::msg)
        .context(name)
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(name, value)| !name.is_empty() && !value.is_empty());
    let (name, value) = pair.ok_or("expected NAME=VALUE")?;
    // Thanos' `--label` has quotes.
    let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
    Ok((name.to_owned(), unquoted.unwrap_or(value).to_owned()))
}
