//! The settings that all kinds with jobs have: limits, formats, and the interval and timeout.

use config::values::{Period, Size};
use serde_json::Value;

use super::fields::{Fields, Section, set};
use super::translator::Translator;
use crate::object::Invalid;
use crate::policy::UNTRUSTED_INTERVAL_MIN;

/// The limits that `global` has too.
const LIMITS: [(&str, &str); 6] = [
    ("sampleLimit", "sample_limit"),
    ("targetLimit", "target_limit"),
    ("labelLimit", "label_limit"),
    ("labelNameLengthLimit", "label_name_length_limit"),
    ("labelValueLengthLimit", "label_value_length_limit"),
    ("keepDroppedTargets", "keep_dropped_targets"),
];

const HISTOGRAM_SWITCHES: [(&str, &str); 3] = [
    ("scrapeNativeHistograms", "scrape_native_histograms"),
    ("scrapeClassicHistograms", "always_scrape_classic_histograms"),
    ("convertClassicHistogramsToNHCB", "convert_classic_histograms_to_nhcb"),
];

/// The decimal suffixes of a Kubernetes quantity, with their exponents. The API server stores 1.1 as `1100m`.
const SUFFIXES: [(char, i8); 6] = [('n', -9), ('u', -6), ('m', -3), ('k', 3), ('M', 6), ('G', 9)];

/// The settings at the top of `spec`, which apply to each of its jobs.
pub(super) fn shared(
    spec: &mut Fields,
    translator: &mut Translator<'_>,
) -> Result<Section, Invalid> {
    if let Some(class) = spec.text("scrapeClass")? {
        let reason = format!(
            "scrape classes are not supported; replace {class:?} with its settings in this object"
        );
        return Err(spec.invalid("scrapeClass", reason));
    }
    let mut job = Section::new();
    for (field, key) in LIMITS {
        let limit = spec.get::<u64>(field)?;
        let path = spec.path(field);
        set(&mut job, key, limit.filter(|limit| translator.allows_limit(&path, key, *limit)));
    }
    spec.copy::<bool>(&HISTOGRAM_SWITCHES, &mut job)?;
    spec.copy::<u64>(&[("nativeHistogramBucketLimit", "native_histogram_bucket_limit")], &mut job)?;
    spec.copy::<Vec<String>>(&[("scrapeProtocols", "scrape_protocols")], &mut job)?;
    spec.copy::<String>(&[("fallbackScrapeProtocol", "fallback_scrape_protocol")], &mut job)?;
    let field = "nativeHistogramMinBucketFactor";
    if let Some(factor) = spec.get::<Value>(field)? {
        let factor = factor.as_f64().or_else(|| parse_quantity(factor.as_str()?));
        let factor = factor.ok_or_else(|| spec.invalid(field, "expected a number, such as 1.1"))?;
        set(&mut job, "native_histogram_min_bucket_factor", Some(factor));
    }
    Ok(job)
}

fn parse_quantity(text: &str) -> Option<f64> {
    let scaled = SUFFIXES.into_iter().find_map(|(suffix, exponent)| {
        text.strip_suffix(suffix).map(|number| format!("{number}e{exponent}"))
    });
    scaled.as_deref().unwrap_or(text).parse::<f64>().ok().filter(|number| number.is_finite())
}

/// `bodySizeLimit`, which a Probe does not have.
pub(super) fn add_body_size_limit(
    spec: &mut Fields,
    translator: &mut Translator<'_>,
    job: &mut Section,
) -> Result<(), Invalid> {
    let (field, key) = ("bodySizeLimit", "body_size_limit");
    let Some(text) = spec.text(field)? else { return Ok(()) };
    let size = text.parse::<Size>().map_err(|reason| spec.invalid(field, reason))?;
    set(job, key, translator.allows_limit(&spec.path(field), key, size.bytes).then_some(text));
    Ok(())
}

/// The interval and `scrapeTimeout`.
pub(super) fn add_schedule(
    fields: &mut Fields,
    translator: &Translator<'_>,
    job: &mut Section,
) -> Result<(), Invalid> {
    let interval_field = translator.id.kind.interval_field();
    let mut period = |field: &str, key: &str| -> Result<Option<Period>, Invalid> {
        let period = fields.text(field)?.map(|text| text.parse::<Period>()).transpose();
        let period = period.map_err(|reason| fields.invalid(field, reason))?;
        // As in `prometheus.yml`, 0 means the global value.
        let period = period.filter(|period| period.ms > 0);
        set(job, key, period);
        Ok(period)
    };
    match (period(interval_field, "scrape_interval")?, period("scrapeTimeout", "scrape_timeout")?) {
        (Some(interval), Some(timeout)) if timeout > interval => {
            let reason = format!("{timeout} is longer than the interval of {interval}");
            Err(fields.invalid("scrapeTimeout", reason))
        }
        (Some(interval), _)
            if interval.ms.unsigned_abs() < UNTRUSTED_INTERVAL_MIN.as_secs() * 1000 =>
        {
            translator.require_trust(fields.path(interval_field), "scrape more than once a second")
        }
        _ => Ok(()),
    }
}

/// `scheme`, in either case.
pub(super) fn add_scheme(fields: &mut Fields, job: &mut Section) -> Result<(), Invalid> {
    let scheme = fields.text("scheme")?.map(|scheme| scheme.to_lowercase());
    if !matches!(scheme.as_deref(), None | Some("http" | "https")) {
        return Err(fields.invalid("scheme", "expected http or https"));
    }
    set(job, "scheme", scheme);
    Ok(())
}
