//! Statistics of a query as Prometheus writes them, and its trace in the form that VictoriaMetrics' viewers read.
//!
//! ```text
//!  "stats":{"timings":{"evalTotalTime":0.002,…},"samples":{"totalQueryableSamples":12,…}}
//!  "trace":{"duration_msec":2.1,"message":"sum(up)","children":[…]}
//! ```

use std::io::Write as _;
use std::time::Duration;

use promql::observe::ArchivePart;

use super::number::put_timestamp;
use super::text::put_string;
use super::{put_array, put_comma};
use crate::query::report::{Statistics, StepStatistics, Trace};

/// Writes `,"stats":{…}`, which stands beside the result.
pub(super) fn put_statistics(out: &mut Vec<u8>, statistics: &Statistics) {
    let timings = &statistics.timings;
    let evaluation = timings.preparation + timings.evaluation + timings.sorting;
    out.extend_from_slice(br#","stats":{"timings":{"#);
    for (i, (name, took)) in [
        ("evalTotalTime", evaluation),
        ("resultSortTime", timings.sorting),
        ("queryPreparationTime", timings.preparation),
        ("innerEvalTime", timings.evaluation),
        ("execQueueTime", timings.queue),
        ("execTotalTime", timings.total),
    ]
    .into_iter()
    .enumerate()
    {
        put_comma(out, i);
        put_number(out, name, took.as_secs_f64());
    }
    out.extend_from_slice(br#"},"samples":{"#);
    put_steps(out, "totalQueryableSamplesPerStep", statistics, |step| step.looked_at);
    put_number(out, "totalQueryableSamples", statistics.samples_looked_at);
    out.push(b',');
    put_steps(out, "samplesReadPerStep", statistics, |step| step.read);
    put_number(out, "samplesRead", statistics.samples_read);
    out.push(b',');
    put_number(out, "peakSamples", statistics.samples_peak);
    out.push(b'}');
    if !statistics.archive.is_empty() {
        out.extend_from_slice(br#","archive":"#);
        put_array(out, &statistics.archive, put_archive);
    }
    out.push(b'}');
}

/// Writes `{"selector":"…","resolution":"5m","start":1435781430,"end":1435781490}`.
fn put_archive(out: &mut Vec<u8>, ArchivePart { selector, tier, range }: &ArchivePart) {
    out.extend_from_slice(br#"{"selector":"#);
    put_string(out, selector);
    out.extend_from_slice(br#","resolution":"#);
    put_string(out, tier.name());
    out.extend_from_slice(br#","start":"#);
    put_timestamp(out, range.start_ms);
    out.extend_from_slice(br#","end":"#);
    put_timestamp(out, range.end_ms);
    out.push(b'}');
}

/// Writes `"name":[[1435781430.781,5],…],` if there is something about each step.
fn put_steps(
    out: &mut Vec<u8>,
    name: &str,
    statistics: &Statistics,
    count: impl Fn(&StepStatistics) -> u64,
) {
    let Some(steps) = &statistics.steps else { return };
    put_string(out, name);
    out.extend_from_slice(b":[");
    for (i, step) in steps.iter().enumerate() {
        put_comma(out, i);
        out.push(b'[');
        put_timestamp(out, step.at_ms);
        put_text(out, format_args!(",{}]", count(step)));
    }
    out.extend_from_slice(b"],");
}

/// Writes `,"trace":{…}`, which stands beside the data.
pub(super) fn put_trace(out: &mut Vec<u8>, trace: &Trace) {
    out.extend_from_slice(br#","trace":"#);
    put_phase(out, trace);
}

fn put_phase(out: &mut Vec<u8>, trace: &Trace) {
    out.push(b'{');
    put_number(out, "duration_msec", milliseconds(trace.took));
    out.extend_from_slice(br#","message":"#);
    put_string(out, &trace.message);
    for (name, count) in [("rows", trace.rows), ("samples", trace.samples)] {
        if let Some(count) = count {
            out.push(b',');
            put_number(out, name, count);
        }
    }
    if !trace.children.is_empty() {
        out.extend_from_slice(br#","children":"#);
        put_array(out, &trace.children, put_phase);
    }
    out.push(b'}');
}

/// To microseconds.
fn milliseconds(took: Duration) -> f64 {
    (took.as_secs_f64() * 1e6).round() / 1e3
}

fn put_number(out: &mut Vec<u8>, name: &str, number: impl std::fmt::Display) {
    put_string(out, name);
    put_text(out, format_args!(":{number}"));
}

fn put_text(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a vector takes whatever is written to it");
}

#[cfg(test)]
mod tests {
    use promql::grid::Grid;
    use promql::observe::{StepCounts, StepMapping};

    use super::*;
    use crate::query::report::{StatisticsWanted, Timings};

    fn statistics(wanted: StatisticsWanted) -> String {
        let grid = Grid { start_ms: 1_500, step_ms: 500, steps: 2 };
        let mut counts = StepCounts::new(StepMapping::of_query(grid));
        counts.add(0, 1_500, 5, 5);
        counts.add(1, 2_000, 6, 1);
        let timings = Timings {
            queue: Duration::from_micros(1),
            preparation: Duration::from_millis(2),
            evaluation: Duration::from_millis(30),
            sorting: Duration::ZERO,
            total: Duration::from_secs(2),
        };
        let mut out = vec![];
        put_statistics(&mut out, &Statistics::new(wanted, timings, grid, &counts, 7));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn statistics_have_prometheus_keys() {
        let timings = concat!(
            r#","stats":{"timings":{"evalTotalTime":0.032,"resultSortTime":0,"#,
            r#""queryPreparationTime":0.002,"innerEvalTime":0.03,"execQueueTime":0.000001,"#,
            r#""execTotalTime":2},"samples":{"#,
        );
        let totals = r#""totalQueryableSamples":11,"samplesRead":6,"peakSamples":7}}"#;
        assert_eq!(statistics(StatisticsWanted::Totals), format!("{timings}{totals}"));
        let steps = concat!(
            r#""totalQueryableSamplesPerStep":[[1.500,5],[2,6]],"totalQueryableSamples":11,"#,
            r#""samplesReadPerStep":[[1.500,5],[2,1]],"samplesRead":6,"peakSamples":7}}"#,
        );
        assert_eq!(statistics(StatisticsWanted::Steps), format!("{timings}{steps}"));
    }

    #[test]
    fn a_trace_is_a_tree() {
        let mut trace = Trace::phase("sum(\"x\")", Duration::from_nanos(1_234_567));
        let rows = Some(3);
        trace.children.push(Trace { rows, ..Trace::phase("run", Duration::ZERO) });
        let mut out = vec![];
        put_trace(&mut out, &trace);
        assert_eq!(
            String::from_utf8(out).unwrap(),
            concat!(
                r#","trace":{"duration_msec":1.235,"message":"sum(\"x\")","children":["#,
                r#"{"duration_msec":0,"message":"run","rows":3}]}"#
            )
        );
    }
}
