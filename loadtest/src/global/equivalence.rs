//! Compares a global endpoint with one cluster that has all series: values, order, errors and annotations.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fmt, thread};

use anyhow::Context;
use promql_oracle::fuzz::comparison::{self, EngineAnswer};
use promql_oracle::fuzz::{FuzzCase, hangs_on_last_bits};
use promql_oracle::{MetricNameRemoval, QueryValue, Series};
use testkit::query::QueryClient;

use super::cases::QueryCase;
use super::deployment::{Deployment, Distribution, SourceLayout};
use crate::{answer, served};

/// For each pair of statuses, so that a frequent fault does not hide the others.
const EXAMPLES_MAX: usize = 20;

/// The outcome of a comparison.
#[derive(Debug, Default)]
pub struct EquivalenceReport {
    compared: usize,
    /// Compared queries that return at least one series in the single cluster.
    with_series: usize,
    /// Compared queries that fail there.
    with_errors: usize,
    differing: usize,
    /// Queries whose results differ, but depend on rounding.
    skipped: usize,
    /// Cases with samples that remote write rejects. Their queries run over the other samples.
    incomplete: BTreeSet<String>,
    samples: usize,
    /// Those that only a source has.
    remote_samples: usize,
    /// The first difference of each case, by the found and the expected status.
    examples: BTreeMap<[u16; 2], Vec<String>>,
}

/// Starts the servers of `layout`, and runs all cases.
///
/// # Errors
/// A server does not start, rejects its configuration, or does not respond.
pub fn compare(
    varve: &Path,
    layout: SourceLayout,
    cases: impl IntoIterator<Item = QueryCase>,
) -> anyhow::Result<EquivalenceReport> {
    let mut deployment = Deployment::start(varve, layout)?;
    let mut report = EquivalenceReport::default();
    for case in cases {
        let (distribution, has_invalid) =
            deployment.load(&case).with_context(|| format!("load {}", case.name))?;
        report.compare(&case, &distribution, &deployment.clients())?;
        report.incomplete.extend(has_invalid.then_some(case.name));
    }
    Ok(report)
}

/// The status and the result of each query.
fn run_queries(client: &QueryClient, case: &QueryCase) -> anyhow::Result<Vec<(u16, EngineAnswer)>> {
    let results = case.queries.iter().map(|query| {
        let (status, body) = served::evaluate(client, &query.expr, query.time)
            .with_context(|| format!("{}: {query:?}", case.name))?;
        Ok((status, answer::read(&body).map(|result| comparison::normalized(&query.expr, result))))
    });
    results.collect()
}

impl EquivalenceReport {
    /// Whether nothing differs, in a run that had results and samples in the sources, and skipped under a tenth.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        let is_meaningful = self.with_series > 0 && self.remote_samples > 0;
        is_meaningful && self.differing == 0 && self.skipped * 9 < self.compared
    }

    fn compare(
        &mut self,
        case: &QueryCase,
        distribution: &Distribution,
        [endpoint, single]: &[QueryClient; 2],
    ) -> anyhow::Result<()> {
        let samples = |series: &Series| series.points.len();
        self.samples += distribution.all.iter().map(samples).sum::<usize>();
        self.remote_samples += distribution.remote.iter().flatten().map(samples).sum::<usize>();
        let (found, wanted) = thread::scope(|scope| {
            let wanted = scope.spawn(|| run_queries(single, case));
            (run_queries(endpoint, case), wanted.join().expect("queries do not panic"))
        });
        let mut seen = BTreeSet::new();
        for (query, (found, wanted)) in case.queries.iter().zip(found?.iter_mut().zip(&mut wanted?))
        {
            // Only a cluster without sources propagates matchers.
            comparison::omit_unread_annotations(query, &mut wanted.1, &mut found.1);
            if let Err(difference) = same(found, wanted) {
                let suspect = FuzzCase { series: distribution.all.clone(), query: query.clone() };
                if found.0 < 500
                    && hangs_on_last_bits(&suspect, MetricNameRemoval::Delayed, comparison::same)?
                {
                    self.skipped += 1;
                    continue;
                }
                self.differing += 1;
                let (name, section) = (&case.name, &distribution.section);
                let statuses = [found.0, wanted.0];
                let examples = self.examples.entry(statuses).or_default();
                if seen.insert(statuses) && examples.len() < EXAMPLES_MAX {
                    examples.push(format!(
                        "{name}: {} at {:?}\n{section}\n{difference:.1000}",
                        query.expr, query.time
                    ));
                }
            }
            self.compared += 1;
            match wanted.1.as_ref().map(|result| &result.value) {
                Ok(QueryValue::Vector(vector)) if !vector.is_empty() => self.with_series += 1,
                Ok(QueryValue::Matrix(matrix)) if !matrix.is_empty() => self.with_series += 1,
                Ok(_) => {}
                Err(_) => self.with_errors += 1,
            }
        }
        Ok(())
    }
}

/// The fuzzer accepts any two different errors, so the status must tell a failed source from an invalid query.
fn same(
    (found_status, found): &(u16, EngineAnswer),
    (status, wanted): &(u16, EngineAnswer),
) -> Result<(), String> {
    comparison::same(found, wanted)?;
    match found_status == status {
        true => Ok(()),
        false => Err(format!("{found_status} {found:?}\nexpected {status} {wanted:?}")),
    }
}

impl fmt::Display for EquivalenceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { compared, with_series, with_errors, differing, samples, remote_samples, .. } =
            self;
        let skipped = self.skipped;
        writeln!(
            f,
            "{compared} compared, {skipped} skipped (they depend on rounding), {differing} differing"
        )?;
        writeln!(f, "  {with_series} return series, {with_errors} an error")?;
        write!(f, "  {remote_samples} of {samples} samples are in sources")?;
        for name in &self.incomplete {
            write!(f, "\n  {name} is compared without the samples that remote write rejects")?;
        }
        self.examples.values().flatten().try_for_each(|example| write!(f, "\n\n{example}"))
    }
}
