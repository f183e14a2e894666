//! How coarsely old samples are read: `max_source_resolution` and `resolution_mode`.
//!
//! By default, the archive's tiers answer wherever that changes no result. The first parameter is Thanos', so Grafana's
//! data sources can set it.

use cluster::client::reads::{ResolutionMode, SourceResolution};
use model::{Failure, Tier};

use super::bad_parameter;
use super::form::Form;
use super::time::{NANOS_PER_MS, read_duration_ns};

/// What the parameters of a request say.
pub(super) fn of(form: &Form) -> Result<SourceResolution, Failure> {
    let name = "max_source_resolution";
    let coarsest = match form.first(name) {
        "" | "auto" => SourceResolution::default().coarsest,
        text => {
            let most_ns = read_duration_ns(text).map_err(|error| bad_parameter(name, error))?;
            let is_fine =
                |tier: &Tier| tier.resolution_ms().unwrap_or_default() <= most_ns / NANOS_PER_MS;
            Tier::ALL.into_iter().rfind(is_fine).unwrap_or(Tier::Raw)
        }
    };
    let name = "resolution_mode";
    let mode = match form.first(name) {
        "" | "exact" => ResolutionMode::Exact,
        "fast" => ResolutionMode::Fast,
        "strict" => ResolutionMode::Strict,
        other => {
            return Err(bad_parameter(name, format!("{other:?} is not exact, fast or strict")));
        }
    };
    Ok(SourceResolution { coarsest, mode })
}
