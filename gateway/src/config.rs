//! Settings of the gateway.

use chassis::limits::{HISTOGRAM_BUCKETS_MAX, LimitsWatch, TenantLimits};
use chassis::server::CorsOrigin;
use chassis::sizing::MachineDefaults;
use config::scrape_job::ScrapeFeatures;
use config::{RangeError, check_numbers, parse_bytes, parse_ms};
use model::TenantId;
use model::tenant::ANONYMOUS;

use crate::ha_pairs::config::HaTrackerConfig;
use crate::labels::LabelLimits;

const MIB: usize = 1 << 20;

/// The default size limit of a request, as in Prometheus.
const REQUEST_BYTES: usize = 32 * MIB;

/// The same for OTLP, as its specification recommends.
const OTLP_REQUEST_BYTES: usize = 64 * MIB;

/// The default lookback delta of queries.
const LOOKBACK_MS: i64 = 300_000;

/// Settings of the gateway. Sizes are in bytes, times in milliseconds; flags also take `32MiB` and `10s`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "gateway")]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// Maximum size of a compressed write request; larger ones get 413. By default 32 MiB, and 64 MiB for OTLP.
    #[arg(long = "gateway.request-bytes-max", value_parser = parse_bytes::<usize>)]
    pub request_bytes_max: Option<usize>,

    /// Maximum size of a write request after decompression; larger ones get 400 or 413. By default 32 MiB, and 64 MiB
    /// for OTLP.
    #[arg(long = "gateway.decoded-bytes-max", value_parser = parse_bytes::<usize>)]
    pub decoded_bytes_max: Option<usize>,

    /// Maximum number of samples, histograms and exemplars in a write request; larger ones get 400.
    #[arg(long = "gateway.request-samples-max", default_value_t = 2_000_000)]
    pub request_samples_max: usize,

    /// Total size of all write requests in progress; further ones get 503.
    #[arg(long = "gateway.in-flight-bytes-max", value_parser = parse_bytes::<usize>, default_value_t = 128 * MIB)]
    pub in_flight_bytes_max: usize,

    /// Time for a write request's body to arrive; slower ones get 503.
    #[arg(long = "gateway.body-timeout-ms", value_parser = parse_ms, default_value_t = 30_000)]
    pub body_timeout_ms: u64,

    /// Time limit of a write; slower ones get 503. Shorter than the sender's own timeout of 30 s, so that
    /// the sender gets the response.
    #[arg(
        id = "gateway_write_timeout_ms",
        long = "gateway.write-timeout-ms",
        value_parser = parse_ms,
        default_value_t = 10_000
    )]
    pub write_timeout_ms: u64,

    /// Maximum number of series in the series cache, at about 32 bytes each. The cache grows as needed. 0 for a
    /// sixteenth of the memory that the process may use, and at least 4 million series.
    #[arg(long = "gateway.series-cache-entries-max", default_value_t = 0)]
    pub series_cache_entries_max: usize,

    /// Maximum compressed size of scraped pages buffered while ingesters are unavailable; the oldest are dropped. By default a
    /// 64th of the memory that the process may use, and at least 64 MiB.
    #[arg(long = "scrape.held-bytes-max", value_parser = parse_bytes::<usize>)]
    pub scrape_held_bytes_max: Option<usize>,

    /// Maximum number of labels per series, including the metric name. By default 1,024.
    #[arg(long = "limits.label-names-per-series-max")]
    pub label_names_per_series_max: Option<usize>,

    /// Maximum length of a label name, in bytes. By default 256 KiB, and 1 KiB in OTLP's `target_info`.
    #[arg(long = "limits.label-name-bytes-max", value_parser = parse_bytes::<usize>)]
    pub label_name_bytes_max: Option<usize>,

    /// Maximum length of a label value, in bytes. By default 256 KiB, and 2 KiB in OTLP's `target_info`.
    #[arg(long = "limits.label-value-bytes-max", value_parser = parse_bytes::<usize>)]
    pub label_value_bytes_max: Option<usize>,

    /// Maximum number of buckets in a native histogram, positive and negative together; also of spans per
    /// side and of custom bounds.
    #[arg(long = "limits.histogram-buckets-max", default_value_t = 8_192)]
    pub histogram_buckets_max: usize,

    /// Maximum number of samples per second that a tenant can write through this gateway; further requests
    /// get 429. 0 for no limit.
    #[arg(long = "limits.samples-per-second-max", default_value_t = 0)]
    pub samples_per_second_max: u64,

    /// The tenant of scraped series, if tenancy is enabled. A target's `__tenant_id__` label overrides it.
    #[arg(long = "scrape.tenant", value_parser = TenantId::new, default_value = ANONYMOUS)]
    pub scrape_tenant: TenantId,

    /// Which senders are replicas of each other.
    #[command(flatten)]
    pub ha_tracker: HaTrackerConfig,

    /// Whether requests name their tenant in `X-Scope-OrgID`. Without it all is one tenant's,
    /// `anonymous`. Set by the node from `--tenancy.enabled`, which all roles share.
    #[arg(skip)]
    pub tenancy_enabled: bool,

    /// Whether remote write is not served. Set by the node from `--web.enable-remote-write-receiver=false`.
    #[arg(skip)]
    pub disables_remote_write: bool,

    /// Whether OTLP is not served over HTTP. Set by the node from `--web.enable-otlp-receiver=false`.
    #[arg(skip)]
    pub disables_otlp: bool,

    /// Whether OTLP deltas are stored as they are, instead of summed. Set by the node from `--enable-feature`.
    #[arg(skip)]
    pub otlp_native_deltas: bool,

    /// The features that change all scrape jobs. Set by the node from `--enable-feature`.
    #[arg(skip)]
    pub scrape_features: ScrapeFeatures,

    /// The memory limit of the process, of which scrapes get a share. Set by the node from `--ingester.memory-limit`.
    #[arg(skip)]
    pub memory_limit_bytes: u64,

    /// Whether OTLP series get the labels `__type__` and `__unit__`. Set by the node from `--enable-feature`.
    #[arg(skip)]
    pub type_and_unit_labels: bool,

    /// Determines the interval of OTLP's `target_info`. Set by the node from `--query.lookback-delta`.
    #[arg(skip = LOOKBACK_MS)]
    pub lookback_ms: i64,

    /// Origins whose web pages may write if the operator has named them. Set by the node from
    /// `--web.cors.origin`.
    #[arg(skip)]
    pub cors_origin: Option<CorsOrigin>,

    /// The id of the cluster, which does not take what it has forwarded itself. Set by the node.
    #[arg(skip)]
    pub cluster: String,

    /// What each tenant may do. Set by the node; without it, the flags hold for all tenants.
    #[arg(skip)]
    pub limits: Option<LimitsWatch>,
}

/// The size limits of one protocol's requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestSizes {
    pub(crate) sent_bytes_max: usize,
    pub(crate) decoded_bytes_max: usize,
}

impl Config {
    /// Checks that the settings can work.
    ///
    /// # Errors
    /// Names the first flag that cannot.
    pub fn validate(&self) -> Result<(), RangeError> {
        // Offsets into a body are 32 bits; a label's text has 24 bits of length.
        let body_max = 1 << 30;
        let text_max = model::labels::LABEL_BYTES_MAX;
        let labels = self.label_limits();
        self.ha_tracker.validate()?;
        check_numbers([
            ("gateway.request-bytes-max", self.sizes().sent_bytes_max, 1, body_max),
            ("gateway.decoded-bytes-max", self.sizes().decoded_bytes_max, 1, body_max),
            ("gateway.request-samples-max", self.request_samples_max, 1, body_max),
            ("gateway.in-flight-bytes-max", self.in_flight_bytes_max, 1, 1 << 40),
            ("gateway.series-cache-entries-max", self.series_cache_entries_max, 0, 1 << 31),
            ("limits.label-names-per-series-max", labels.names_per_series_max, 1, 1 << 16),
            ("limits.label-name-bytes-max", labels.name_bytes_max, 8, text_max),
            ("limits.label-value-bytes-max", labels.value_bytes_max, 1, text_max),
            ("limits.histogram-buckets-max", self.histogram_buckets_max, 1, HISTOGRAM_BUCKETS_MAX),
        ])
    }

    /// The flags whose default depends on the protocol, with their values for remote write.
    #[must_use]
    pub fn size_flags(&self) -> [(&'static str, usize); 5] {
        let sizes = self.sizes();
        let labels = self.label_limits();
        [
            ("gateway.request-bytes-max", sizes.sent_bytes_max),
            ("gateway.decoded-bytes-max", sizes.decoded_bytes_max),
            ("limits.label-names-per-series-max", labels.names_per_series_max),
            ("limits.label-name-bytes-max", labels.name_bytes_max),
            ("limits.label-value-bytes-max", labels.value_bytes_max),
        ]
    }

    fn label_limits(&self) -> LabelLimits {
        let mut limits = TenantLimits::default();
        self.set_limits(&mut limits);
        LabelLimits::of(&limits)
    }

    /// The limits of all protocols except OTLP.
    pub(crate) fn sizes(&self) -> RequestSizes {
        self.sizes_or(REQUEST_BYTES)
    }

    pub(crate) fn otlp_sizes(&self) -> RequestSizes {
        self.sizes_or(OTLP_REQUEST_BYTES)
    }

    fn sizes_or(&self, default: usize) -> RequestSizes {
        RequestSizes {
            sent_bytes_max: self.request_bytes_max.unwrap_or(default),
            decoded_bytes_max: self.decoded_bytes_max.unwrap_or(default),
        }
    }

    /// How many series the cache may know: as set, or what suits the machine.
    pub(crate) fn series_cache_entries(&self) -> usize {
        match self.series_cache_entries_max {
            0 => MachineDefaults::current().series_cache_entries,
            entries => entries,
        }
    }

    /// Has `limits` say what the flags do.
    pub fn set_limits(&self, limits: &mut TenantLimits) {
        limits.ingestion_rate = self.samples_per_second_max as f64;
        limits.max_label_names_per_series = self.label_names_per_series_max;
        limits.max_label_name_length = self.label_name_bytes_max;
        limits.max_label_value_length = self.label_value_bytes_max;
        limits.max_native_histogram_buckets = self.histogram_buckets_max;
        self.ha_tracker.set_limits(limits);
    }

    /// What each tenant may do.
    pub(crate) fn limits(&self) -> LimitsWatch {
        self.limits
            .clone()
            .unwrap_or_else(|| LimitsWatch::of_flags(|limits| self.set_limits(limits)))
    }
}

impl Default for Config {
    fn default() -> Self {
        chassis::flag_defaults()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
    }

    #[test]
    fn a_setting_that_cannot_work_is_named() {
        let config = Config { decoded_bytes_max: Some(1 << 32), ..Config::default() };
        assert_eq!(
            config.validate().unwrap_err().to_string(),
            "--gateway.decoded-bytes-max is 4294967296, it must be between 1 and 1073741824"
        );
    }
}
