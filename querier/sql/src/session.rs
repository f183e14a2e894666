//! DataFusion's session for one query: allowed functions only, and no object store, disk, file format or table factory.

use std::sync::Arc;

use chrono::DateTime;
use datafusion::error::Result;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder, SessionStateDefaults};
use datafusion::prelude::SessionConfig;

/// Rows of a batch, unless they are wide.
pub(crate) const BATCH_ROWS_MAX: usize = 8_192;

/// Functions allocate outside the memory pool. Before adding one whose result can be longer than its longest argument,
/// add a rule for it in `footprint/expression.rs`.
const SCALAR_FUNCTIONS: &str = "\
    arrow_typeof coalesce greatest least nullif nvl nvl2 \
    current_date current_time date_bin date_part date_trunc from_unixtime make_date make_time now timezone to_char \
    to_date to_local_time to_time to_timestamp to_timestamp_micros to_timestamp_millis to_timestamp_nanos \
    to_timestamp_seconds to_unixtime \
    abs acos acosh asin asinh atan atan2 atanh cbrt ceil cos cosh cot degrees exp factorial floor gcd isnan iszero lcm \
    ln log log10 log2 nanvl pi power radians random round signum sin sinh sqrt tan tanh trunc \
    regexp_count regexp_instr regexp_like regexp_replace \
    ascii bit_length btrim character_length chr concat concat_ws contains ends_with find_in_set initcap left lower \
    ltrim octet_length overlay replace reverse right rtrim split_part starts_with strpos substr substr_index to_hex \
    translate upper";

/// Without sketches, which allocate their full size for each group before the pool is asked.
const AGGREGATE_FUNCTIONS: &str = "\
    any_value avg bit_and bit_or bit_xor bool_and bool_or corr count covar_pop covar_samp first_value grouping \
    last_value max median min percentile_cont regr_avgx regr_avgy regr_count regr_intercept regr_r2 regr_slope \
    regr_sxx regr_sxy regr_syy stddev stddev_pop string_agg sum var var_pop";

/// A session whose `now()` is `now_ms`.
pub(crate) fn new(pool: Arc<dyn MemoryPool>, now_ms: i64) -> Result<SessionState> {
    let runtime = RuntimeEnvBuilder::new()
        .with_memory_pool(pool)
        .with_disk_manager_builder(
            DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled),
        )
        .build_arc()?;
    runtime.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
    let allowed: Vec<_> = SCALAR_FUNCTIONS.split(' ').collect();
    let mut scalars = SessionStateDefaults::default_scalar_functions();
    scalars.retain(|function| allowed.contains(&function.name()));
    let allowed: Vec<_> = AGGREGATE_FUNCTIONS.split(' ').collect();
    let mut aggregates = SessionStateDefaults::default_aggregate_functions();
    aggregates.retain(|function| allowed.contains(&function.name()));
    let mut state = SessionStateBuilder::new()
        .with_config(config()?)
        .with_runtime_env(runtime)
        .with_expr_planners(SessionStateDefaults::default_expr_planners())
        .with_scalar_functions(scalars)
        .with_aggregate_functions(aggregates)
        .with_window_functions(SessionStateDefaults::default_window_functions())
        .build();
    state.mark_start_execution();
    state.execution_props_mut().query_execution_start_time =
        DateTime::from_timestamp_millis(now_ms);
    Ok(state)
}

fn config() -> Result<SessionConfig> {
    let mut config = SessionConfig::new()
        .with_target_partitions(1)
        .with_batch_size(BATCH_ROWS_MAX)
        .with_create_default_catalog_and_schema(false);
    let options = config.options_mut();
    // Metric and label names are case-sensitive.
    options.sql_parser.enable_ident_normalization = false;
    options.sql_parser.collect_spans = true;
    options.execution.time_zone = Some("UTC".parse()?);
    options.execution.sort_spill_reservation_bytes = 0;
    // It allocates for as many groups as LIMIT says, outside the pool.
    options.optimizer.enable_topk_aggregation = false;
    // No table uses filters that are computed during execution.
    options.set("datafusion.optimizer.enable_dynamic_filter_pushdown", "false")?;
    Ok(config)
}

/// Makes operators work on at most `rows` rows at a time.
pub(crate) fn limit_batches(state: &mut SessionState, rows: usize) {
    if rows < BATCH_ROWS_MAX {
        let mut config = state.config().clone().with_batch_size(rows);
        // Below this size, a sort would compute the keys of all its input at once.
        config.options_mut().execution.sort_in_place_threshold_bytes = 0;
        *state.config_mut() = config;
    }
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::GreedyMemoryPool;

    use super::*;

    #[test]
    fn a_session_has_the_allowed_functions_and_no_access_to_files() {
        let state = new(Arc::new(GreedyMemoryPool::new(0)), 0).unwrap();
        for name in SCALAR_FUNCTIONS.split(' ') {
            assert!(state.scalar_functions().contains_key(name), "{name}");
        }
        for name in AGGREGATE_FUNCTIONS.split(' ') {
            assert!(state.aggregate_functions().contains_key(name), "{name}");
        }
        assert!(state.runtime_env().object_store(ObjectStoreUrl::local_filesystem()).is_err());
        assert!(!state.runtime_env().disk_manager.tmp_files_enabled());
        assert!(state.table_factories().is_empty());
    }
}
