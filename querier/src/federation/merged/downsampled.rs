//! Steps that read days of which a cluster has only rollups.
//!
//! It then returns only a few samples for each rollup: `rate(x[5m])` over these is mostly empty, and
//! `count_over_time` far too small. So the cluster evaluates the windows of each replica from its rollups, and each step
//! takes the first replica that has a value. The rest of the fragment runs here, over these values.

use cluster::client::reads::ResolutionMode;
use model::{Day, Failure, TimeRange, TimestampMs};
use promql::annotation::Annotation;
use promql::fragment::{Fragment, MapStep, Selector, Window};
use promql::roster::NameRemoval;

use super::computation::Computed;
use super::input::{ClusterResponse, FetchedInput};
use super::scan::{Batch, InputSeries};

/// A range up to this long is incomplete at few steps, so the info is enough.
const SHORT_RANGE_MS_MAX: i64 = 3_600_000;

const ACROSS_SOURCES: &str = "counts, sums, extremes and increases may be incomplete, because ranges on downsampled days are \
                              not joined with a source that has `until`; use shorter ranges, or import the source's data";

/// The values of the windows that read downsampled days, from each input that has such days, and their annotations.
pub(super) async fn fetch(
    fetched: &mut [FetchedInput<'_>],
    fragment: &Fragment,
) -> Result<(Vec<InputSeries>, Vec<Annotation>), Failure> {
    let (mut values, mut annotations) = (vec![], vec![]);
    if fragment.window.sends_samples() || !fragment.reads_samples {
        return Ok((values, annotations));
    }
    let has_seam = has_seam(fetched, fragment);
    for input in fetched {
        let last_day = input.annotations.iter().filter_map(Annotation::thinned_until).max();
        let (Some(last_day), Some((reader, matchers))) = (last_day, &input.cluster) else {
            continue;
        };
        input.annotations.retain(|annotation| annotation.thinned_until().is_none());
        let raw = TimeRange::new(last_day.end_ms().saturating_add(1), TimestampMs::MAX);
        let mut steps = fragment.steps_within(raw).start;
        annotations.extend((steps > 0).then(|| approximation(fragment, last_day)));
        if steps > 0 && has_seam && !input.series.is_empty() {
            annotations.push(Annotation::warning(fragment.selector.span, ACROSS_SOURCES));
        }
        if let Some(until_ms) = input.series.until_ms {
            steps = steps.min(fragment.steps_before(until_ms.saturating_add(1)));
        }
        if steps == 0 {
            continue;
        }
        let mut windows = Fragment { counted: None, ..windows_of(fragment).at_steps(0..steps) };
        windows.selector.matchers.clone_from(matchers);
        let response = ClusterResponse::receive(*reader, windows.clone()).await?;
        annotations.extend(response.answers.annotations().cloned());
        values.push(InputSeries {
            batches: response.batches(&windows)?,
            replica_labels: input.series.replica_labels.clone(),
            until_ms: None,
            _charged: response.rt,
        });
    }
    Ok((values, annotations))
}

/// Runs `fragment` over the `values` of its windows. Steps without such a value are computed from `samples`.
pub(super) fn compute(
    fragment: &Fragment,
    samples: &[InputSeries],
    mut values: Vec<InputSeries>,
    mode: ResolutionMode,
) -> Result<Computed, Failure> {
    let windows = windows_of(fragment);
    let Computed { roster, tiles, end, annotations, rt, .. } =
        Computed::new(&windows, samples, mode)?;
    let batches = tiles.iter().map(|tile| Batch::of_tile(&windows, &roster, tile));
    let batches = batches.collect::<Result<_, _>>()?;
    values.push(InputSeries { batches, replica_labels: vec![], until_ms: None, _charged: rt });
    // Each value is now a sample at the time of its step.
    let Selector { matchers, span, .. } = windows.selector;
    let selector = Selector { span, ..Selector::new(matchers) };
    let window = Window::Instant { lookback_ms: 1 };
    let mut rest = Fragment { selector, window, counted: None, ..fragment.clone() };
    if fragment.window.drops_name() {
        rest.maps.insert(0, MapStep::DropName);
    }
    let mut computed = Computed::new(&rest, &values, mode)?;
    computed.end = end;
    computed.annotations.extend(annotations);
    Ok(computed)
}

/// Whether a long range may start in a source with `until`, and end in another input. These can overlap, so the seam is not
/// always at `until`.
fn has_seam(fetched: &[FetchedInput<'_>], fragment: &Fragment) -> bool {
    let mut inputs = fetched.iter().map(|input| &input.series).filter(|series| !series.is_empty());
    matches!(fragment.window, Window::Range { .. })
        && fragment.window.width_ms() > SHORT_RANGE_MS_MAX
        && inputs.clone().count() > 1
        && inputs.any(|series| series.until_ms.is_some())
}

/// Only the windows of `fragment`. Series keep their names, by which replicas are matched.
fn windows_of(fragment: &Fragment) -> Fragment {
    let removal = NameRemoval::Delayed;
    Fragment { maps: vec![], aggregate: None, choice: None, removal, ..fragment.clone() }
}

fn approximation(fragment: &Fragment, last_day: Day) -> Annotation {
    let text = format!(
        "Data up to {last_day} is downsampled, so deduplication is approximate: each value comes from one replica or \
         source, and gaps inside its range are not filled, so counts, sums and increases can be too low."
    );
    Annotation::downsampled(fragment.selector.span, text, last_day, false)
}
