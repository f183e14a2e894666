//! A job as it is scraped: every setting has a value, its own, `global`'s, or Prometheus' default.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::Labels;
use model::relabel::LabelRule;
use xxhash_rust::xxh3::Xxh3Default;

use super::inline::With;
use super::sections::global::{EscapingScheme, Global, ScrapeProtocol, ValidationScheme};
use super::sections::relabel::compile;
use super::sections::scrape::{Job, JobSettings, Scheme, Targets};
use super::shown;
use super::values::{Count, Period};

/// What a gateway is configured to scrape.
#[derive(Debug, Clone, Default)]
pub struct ScrapeSettings {
    /// All jobs of the configuration and of the files that it names, in their order.
    pub jobs: Vec<Arc<ScrapeJob>>,
    /// `external_labels`. Samples that are stored do not get them.
    pub external_labels: Labels,
    /// `--web.external-url`, if it was given.
    pub external_url: Option<String>,
    /// How far `jobs` include those of `kubernetes_resources`.
    pub kubernetes: KubernetesJobs,
    /// The names of those that are the last valid version of an invalid object. Other gateways may lack them.
    pub outdated_jobs: Vec<String>,
}

/// How much a gateway knows of the jobs that Kubernetes objects define.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum KubernetesJobs {
    /// It reads no objects.
    #[default]
    Disabled,
    /// It has just started, and takes no share of the targets yet.
    Awaited,
    /// It no longer waits.
    Known {
        /// Zero if it knows all jobs and their targets, and higher the more it lacks.
        missing: u32,
    },
}

/// The features of `--enable-feature` that change all jobs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScrapeFeatures {
    /// `created-timestamp-zero-ingestion`: scrapes prefer protobuf, and read `_created` lines as start timestamps.
    pub reads_created_timestamps: bool,
    /// `extra-scrape-metrics`: the default of `extra_scrape_metrics`.
    pub has_extra_metrics: bool,
}

/// One of `scrape_configs`.
#[derive(Debug, Clone)]
pub struct ScrapeJob {
    /// Another one after any change, also of a secret or of what the job inherits; the same on all nodes that have the
    /// same job.
    pub id: u64,
    /// `job_name`.
    pub name: String,
    /// Between two scrapes of a target.
    pub interval: Duration,
    /// For connecting, headers and body.
    pub timeout: Duration,
    /// `extra_scrape_metrics`, if the job or `global` sets it.
    pub extra_metrics: Option<bool>,
    /// How the job's targets are found, and the HTTP client that reaches them.
    pub targets: Arc<Targets>,
    /// What is asked, and how.
    pub request: ScrapeRequest,
    /// What becomes of a page.
    pub page: PageSettings,
    /// `relabel_configs`.
    pub relabel: Arc<[LabelRule]>,
    /// `target_limit`; 0 for none.
    pub targets_max: u64,
    /// `keep_dropped_targets`; 0 for all.
    pub dropped_targets_max: u64,
    /// `scrape_failure_log_file`.
    pub failure_log: Option<PathBuf>,
    /// The job as YAML, its secrets covered.
    pub shown: String,
}

/// What a target is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScrapeRequest {
    /// `http` or `https`.
    pub scheme: &'static str,
    /// `metrics_path`.
    pub path: String,
    /// `params`.
    pub params: BTreeMap<String, Vec<String>>,
    /// The formats that are asked for, the best one first.
    pub protocols: Vec<ScrapeProtocol>,
    /// Neither the job nor `global` has `scrape_protocols`.
    has_default_protocols: bool,
    /// That of a target which does not say one that is known.
    pub fallback_protocol: Option<ScrapeProtocol>,
    /// `metric_name_escaping_scheme`.
    pub escaping: EscapingScheme,
    /// `enable_compression`.
    pub is_compressed: bool,
    /// `body_size_limit`, after unpacking; 0 for none.
    pub body_bytes_max: u64,
}

/// How a page becomes samples.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "these are switches of a job")]
pub struct PageSettings {
    /// `honor_labels`.
    pub honors_labels: bool,
    /// `honor_timestamps`.
    pub honors_timestamps: bool,
    /// `track_timestamps_staleness`.
    pub tracks_timestamps_staleness: bool,
    /// `metric_relabel_configs`.
    pub relabel: Arc<[LabelRule]>,
    /// `metric_name_validation_scheme`.
    pub names: ValidationScheme,
    /// Limits; 0 for none.
    pub limits: PageLimits,
    /// `scrape_native_histograms`, `always_scrape_classic_histograms` and `convert_classic_histograms_to_nhcb`.
    pub histograms: HistogramSettings,
    /// `extra_scrape_metrics`.
    pub has_extra_metrics: bool,
    /// The `_created` lines of OpenMetrics are start timestamps, not samples.
    pub reads_created_lines: bool,
}

/// The most that a page may have.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct PageLimits {
    /// `sample_limit`.
    pub samples: u64,
    /// `label_limit`.
    pub labels: u64,
    /// `label_name_length_limit`.
    pub label_name_bytes: u64,
    /// `label_value_length_limit`.
    pub label_value_bytes: u64,
    /// `native_histogram_bucket_limit`.
    pub buckets: u64,
    /// `native_histogram_min_bucket_factor`.
    pub min_bucket_factor: f64,
}

/// Which forms of histograms are stored. A target's own labels may say otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "these are switches of a job")]
pub struct HistogramSettings {
    /// Native ones.
    pub native: bool,
    /// Classic ones, even where there is another form.
    pub always_classic: bool,
    /// Classic ones as native ones with custom buckets.
    pub converts_classic: bool,
}

impl ScrapeJob {
    /// The job that a section describes, which inherits from `global`.
    pub(super) fn new(job: Job, global: &Global) -> Result<Self, String> {
        Self::with_shown(job, global, shown::section)
    }

    /// The same, with its own way to show the job.
    pub(super) fn with_shown(
        mut job: Job,
        global: &Global,
        show: impl FnOnce(&Job) -> Result<String, String>,
    ) -> Result<Self, String> {
        let has_default_protocols =
            job.own.scrape_protocols.is_none() && global.scrape_protocols.is_none();
        job.own.inherit(global)?;
        let shown = show(&job)?;
        let With { own, inline: targets } = job;
        // Other nodes compare it, whatever they were compiled with.
        let mut hasher = Xxh3Default::new();
        (&shown, &targets).hash(&mut hasher);
        let page = page_settings(&own)?;
        Ok(Self {
            id: hasher.finish(),
            interval: duration(own.scrape_interval),
            timeout: duration(own.scrape_timeout),
            extra_metrics: own.extra_scrape_metrics,
            targets: Arc::new(targets),
            relabel: compile(own.relabel_configs.as_ref(), page.names)?,
            page,
            targets_max: count(own.target_limit),
            dropped_targets_max: count(own.keep_dropped_targets),
            failure_log: own.scrape_failure_log_file.as_ref().map(PathBuf::from),
            name: own.job_name.clone().unwrap_or_default(),
            request: request(own, has_default_protocols),
            shown,
        })
    }

    /// The job as it is scraped with `features`.
    #[must_use]
    pub fn with_features(&self, features: ScrapeFeatures) -> Self {
        let mut job = self.clone();
        job.page.has_extra_metrics = self.extra_metrics.unwrap_or(features.has_extra_metrics);
        job.page.reads_created_lines = features.reads_created_timestamps;
        if features.reads_created_timestamps && job.request.has_default_protocols {
            job.request.protocols = ScrapeProtocol::usual(true);
        }
        job
    }
}

/// Every setting has a value by now that does not stand for nothing.
fn request(job: JobSettings, has_default_protocols: bool) -> ScrapeRequest {
    ScrapeRequest {
        scheme: if job.scheme == Some(Scheme::Https) { "https" } else { "http" },
        path: job.metrics_path.unwrap_or_default(),
        params: job.params.unwrap_or_default(),
        protocols: job.scrape_protocols.unwrap_or_default(),
        has_default_protocols,
        fallback_protocol: job.fallback_scrape_protocol,
        escaping: job.metric_name_escaping_scheme.unwrap_or(EscapingScheme::Unset),
        is_compressed: job.enable_compression == Some(true),
        body_bytes_max: job.body_size_limit.map_or(0, |size| size.bytes),
    }
}

fn page_settings(job: &JobSettings) -> Result<PageSettings, String> {
    let names = job.metric_name_validation_scheme.unwrap_or(ValidationScheme::Unset);
    Ok(PageSettings {
        honors_labels: job.honor_labels == Some(true),
        honors_timestamps: job.honor_timestamps == Some(true),
        tracks_timestamps_staleness: job.track_timestamps_staleness == Some(true),
        relabel: compile(job.metric_relabel_configs.as_ref(), names)?,
        names,
        limits: PageLimits {
            samples: count(job.sample_limit),
            labels: count(job.label_limit),
            label_name_bytes: count(job.label_name_length_limit),
            label_value_bytes: count(job.label_value_length_limit),
            buckets: count(job.native_histogram_bucket_limit),
            min_bucket_factor: job.native_histogram_min_bucket_factor.unwrap_or_default(),
        },
        histograms: HistogramSettings {
            native: job.scrape_native_histograms == Some(true),
            always_classic: job.always_scrape_classic_histograms == Some(true),
            converts_classic: job.convert_classic_histograms_to_nhcb == Some(true),
        },
        has_extra_metrics: job.extra_scrape_metrics == Some(true),
        reads_created_lines: false,
    })
}

fn count(count: Option<Count>) -> u64 {
    count.map_or(0, |Count(count)| count)
}

fn duration(period: Option<Period>) -> Duration {
    Duration::from_millis(period.map_or(0, |period| period.ms.unsigned_abs()))
}

#[cfg(test)]
mod tests;
