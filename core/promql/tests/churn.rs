//! The cost of a query follows its samples: ten times as many pods that live a tenth as long cost about the same.

#[path = "churn/pods.rs"]
mod pods;
#[path = "churn/queries.rs"]
mod queries;

use std::error::Error;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::TenantId;
use pods::{STEP_MS, STEPS, Schedule};
use promql::fragment::CounterSign;
use promql::grid::Grid;
use promql::local::{Local, LocalResult};
use promql::memory::MemorySource;
use promql::op::{OpError, OperatorRuntime};
use promql::parse::{ParseOptions, parse};
use promql::plan::{PlanContext, Program, Pushdown};
use promql::roster::NameRemoval;
use promql::source::SampleSource;
use proptest::prelude::{ProptestConfig, prop_assert, proptest};

const FEW_PODS: u32 = 20;
const MANY_PODS: u32 = 10 * FEW_PODS;
const ADDED_PODS: usize = (MANY_PODS - FEW_PODS) as usize;

/// The fixed cost of a pod: labels and bookkeeping for up to three series in each of several operators.
const POD_BYTES: usize = 4 << 10;
/// A tile. The other bounded buffers are equally full with few and with many pods.
const BUFFER_BYTES: usize = 512 << 10;
/// The growth that does not depend on samples, including a bit per group and step.
const ALLOWANCE_BYTES: usize = ADDED_PODS * (POD_BYTES + STEPS as usize / 8) + BUFFER_BYTES;
/// The growth of a single operator that keeps a float for every step and pair of pods.
const DENSE_BYTES: usize = ADDED_PODS / 2 * STEPS as usize * size_of::<f64>();
/// The limit on all growth, so that the factor of two cannot hide a dense operator in an expensive query.
const GROWTH_BYTES_MAX: usize = ALLOWANCE_BYTES * 3 / 2;
const _: () = assert!(GROWTH_BYTES_MAX < DENSE_BYTES * 3 / 4, "a dense operator must fail");

/// An instant query has a value for each pod, in each of a few operators.
const INSTANT_SAMPLES: usize = 4 * ADDED_PODS;

#[derive(Debug, Clone, Copy)]
struct Setup {
    partitions: usize,
    pushdown: Pushdown,
    removal: NameRemoval,
}

const SETUPS: [Setup; 3] = [
    Setup { partitions: 1, pushdown: Pushdown::All, removal: NameRemoval::Delayed },
    Setup { partitions: 3, pushdown: Pushdown::All, removal: NameRemoval::Immediate },
    Setup { partitions: 3, pushdown: Pushdown::Nothing, removal: NameRemoval::Immediate },
];

#[derive(Debug, Default)]
struct Gauge {
    held: AtomicUsize,
    peak: AtomicUsize,
}

/// A runtime without limits that records the charges of a query.
#[derive(Debug, Default)]
struct Charges {
    bytes: Gauge,
    samples: Gauge,
}

#[derive(Debug)]
struct Peak {
    bytes: usize,
    samples: usize,
}

impl Gauge {
    fn add(&self, amount: usize) {
        let held = self.held.fetch_add(amount, Ordering::Relaxed).wrapping_add(amount);
        self.peak.fetch_max(held, Ordering::Relaxed);
    }

    fn subtract(&self, amount: usize) {
        self.held.fetch_sub(amount, Ordering::Relaxed);
    }

    fn finish(self, unit: &str) -> Result<usize, Box<dyn Error>> {
        match (self.held.into_inner(), self.peak.into_inner()) {
            (0, 0) => Err(format!("no {unit} were charged").into()),
            (0, peak) => Ok(peak),
            (held, _) => Err(format!("{} {unit} are still charged", held.cast_signed()).into()),
        }
    }
}

impl OperatorRuntime for Charges {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        self.bytes.add(bytes);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.bytes.subtract(bytes);
    }

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn hold_samples(&self, samples: usize) -> Result<(), OpError> {
        self.samples.add(samples);
        Ok(())
    }

    fn release_samples(&self, samples: usize) {
        self.samples.subtract(samples);
    }
}

fn measure(
    query: &str,
    grid: Grid,
    setup: Setup,
    sources: &[MemorySource],
) -> Result<Peak, Box<dyn Error>> {
    let expr = parse(query, &ParseOptions::all()).map_err(|error| error.to_string())?;
    let tenant = TenantId::anonymous();
    // A plan stays charged for as long as its query exists.
    let planning = Charges::default();
    let context = PlanContext {
        tenant: &tenant,
        grid,
        is_range: grid.steps > 1,
        end_ms: grid.end_ms(),
        lookback_ms: STEP_MS / 2,
        subquery_step_ms: STEP_MS,
        removal: setup.removal,
        uses_starts: false,
        counters: CounterSign::Name,
        counted: None,
        pushdown: setup.pushdown,
        rt: &planning,
    };
    let program = Program::plan(query, &expr, &context).map_err(OpError::from)?;
    let partitions: Vec<_> = sources.iter().map(|source| source as &dyn SampleSource).collect();
    let charges = Charges::default();
    let local = Local { partitions: &partitions, rt: &charges };
    let has_values = match local.run(&program)? {
        LocalResult::Rows { rows, .. } => rows.iter().any(|(_, row)| row.has_value()),
        LocalResult::Scalar(scalar) => (0..grid.steps).any(|step| !scalar.at(step).is_nan()),
        LocalResult::Text(_) | LocalResult::Samples(_) => false,
    };
    if !has_values {
        return Err("the result is empty".into());
    }
    Ok(Peak { bytes: charges.bytes.finish("bytes")?, samples: charges.samples.finish("samples")? })
}

fn compare(few: &Peak, many: &Peak, grid: Grid) -> Result<(), Box<dyn Error>> {
    let limit = Peak {
        bytes: few.bytes + (few.bytes + ALLOWANCE_BYTES).min(GROWTH_BYTES_MAX),
        samples: 2 * few.samples + if grid.steps == 1 { INSTANT_SAMPLES } else { 0 },
    };
    if many.bytes > limit.bytes || many.samples > limit.samples {
        return Err(format!("{few:?} grows to {many:?}, above {limit:?}").into());
    }
    Ok(())
}

/// Returns a line for each query and setup that violates the property.
fn violations(queries: &[String], grid: Grid, schedule: Schedule) -> Vec<String> {
    let mut lines = Vec::new();
    for setup in SETUPS {
        let few = schedule.partitions(FEW_PODS, setup.partitions);
        let many = schedule.partitions(MANY_PODS, setup.partitions);
        let check = |query: &str| -> Result<(), Box<dyn Error>> {
            compare(&measure(query, grid, setup, &few)?, &measure(query, grid, setup, &many)?, grid)
        };
        for query in queries {
            lines.extend(check(query).err().map(|error| format!("{query}: {error} ({setup:?})")));
        }
    }
    lines.sort();
    lines
}

fn range() -> Grid {
    Grid::range(0, i64::from(STEPS - 1) * STEP_MS, STEP_MS)
}

proptest! {
    // A case runs hundreds of queries, and a smaller schedule explains nothing.
    #![proptest_config(ProptestConfig {
        cases: 1,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    #[ignore = "slow"]
    fn aggregations_cost_their_samples(schedule in pods::schedule()) {
        let lines = violations(&queries::aggregations(), range(), schedule);
        prop_assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
    }

    #[test]
    #[ignore = "slow"]
    fn binary_operators_cost_their_samples(schedule in pods::schedule()) {
        let lines = violations(&queries::binary_operators(), range(), schedule);
        prop_assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
    }

    #[test]
    #[ignore = "slow"]
    fn functions_cost_their_samples(schedule in pods::schedule()) {
        let lines = violations(&queries::functions(), range(), schedule);
        prop_assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
    }

    #[test]
    fn long_subqueries_cost_their_samples(schedule in pods::schedule()) {
        let grid = Grid::instant(range().end_ms());
        let lines = violations(&queries::long_subqueries(), grid, schedule);
        prop_assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
    }
}
