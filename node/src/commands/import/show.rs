//! The plan, the progress and the result of an import, as they are printed.

use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use archive::imports::Overlap;
use model::Tier;
use model::time::format_duration;
use serde_json::{Value, json};
use tokio::time::Instant;
use transfer::import::{
    DayAction, ImportPlan, ImportProgress, ImportReport, ImportStage, Importer, PlannedDays,
    THINNED_LOSS,
};
use transfer::source::ImportSource;

use crate::commands::output::{CLEAR_LINE, table};

pub(super) fn plan(plan: &ImportPlan, source: &dyn ImportSource) -> String {
    let (mut lines, rows) = (vec![plan.summary.clone()], plan.rows());
    lines.push(match rows.is_empty() {
        true => "the source has no samples to import".to_owned(),
        false => table(&["DAYS", "SOURCE HAS", "STORED AS"], rows.iter().map(row)),
    });
    if rows.iter().any(|days| days.action == DayAction::Expired) {
        lines.push("to keep older days, raise the retention in storage.archive first".to_owned());
    }
    lines.extend(match &plan.continuity {
        Some(it) => {
            Some(format!("{}% of the source's newest series continue in Varve", it.percent))
        }
        None if source.is_backup() => None,
        None => Some("labels were not checked: there are no recent series to compare".to_owned()),
    });
    let labels = plan.continuity.iter().flat_map(|it| &it.warning);
    lines.extend(plan.warnings.iter().chain(labels).map(|it| format!("warning: {it}")));
    lines.join("\n")
}

fn row(days: &PlannedDays) -> Vec<String> {
    let PlannedDays { first, last, source, action, .. } = days;
    let stored = match action {
        DayAction::Import => tiers(days).join(" "),
        DayAction::Done => "already imported".to_owned(),
        DayAction::Expired => "nothing: past retention".to_owned(),
    };
    let range = if first == last { first.to_string() } else { format!("{first} to {last}") };
    vec![range, source.name().to_owned(), stored]
}

fn tiers(days: &PlannedDays) -> Vec<&'static str> {
    let is_stored = matches!(days.action, DayAction::Import | DayAction::Done);
    Tier::ALL.into_iter().filter(|tier| is_stored && *tier >= days.stored).map(Tier::name).collect()
}

pub(super) fn plan_json(plan: &ImportPlan) -> Value {
    let days = plan.rows().into_iter().map(|days| {
        json!({
            "first": days.first.to_string(),
            "last": days.last.to_string(),
            "source": days.source.name(),
            "stored": tiers(&days),
            "action": days.action,
        })
    });
    json!({
        "source": plan.summary,
        "days": Vec::from_iter(days),
        "continuity": plan.continuity,
        "warnings": plan.warnings,
    })
}

pub(super) fn report(report: &ImportReport, overlap: Overlap) -> String {
    let ImportReport { imported_days, added_samples, existing_samples, .. } = report;
    let mut lines =
        vec![format!("imported {}: {added_samples} samples added", days(*imported_days))];
    if *existing_samples > 0 {
        let remedy = match overlap {
            Overlap::Fill => "; --overlap union adds those with other timestamps",
            Overlap::Union => "",
        };
        lines.push(format!(
            "left out {existing_samples} samples, because Varve has its own samples for that time{remedy}"
        ));
    }
    if report.earlier_days > 0 {
        lines.push(format!("an earlier run imported {}", days(report.earlier_days)));
    }
    if report.expired_samples > 0 {
        lines.push(format!("skipped {} samples past retention", report.expired_samples));
    }
    for (what, skipped) in &report.skipped {
        lines.push(format!("skipped {} {what}, such as {}", skipped.count, skipped.example));
    }
    lines.extend(report.missing_series().map(|text| format!("warning: {text}")));
    if let Some((first, last)) = report.thinned_days.first().zip(report.thinned_days.last()) {
        lines.push(format!(
            "warning: {} from {first} to {last} arrived thinned, with only a few samples for each rollup, so {THINNED_LOSS}",
            days(report.thinned_days.len())
        ));
    }
    lines.extend(report.verified_samples.map(|samples| format!("verified {samples} samples")));
    if report.overlapping_series > 0 {
        let series = report.overlapping_series;
        lines.push(format!(
            "in up to {series} series a day, Varve has its own samples in place of the source's"
        ));
    }
    lines.join("\n")
}

fn days(count: usize) -> String {
    if count == 1 { "1 day".to_owned() } else { format!("{count} days") }
}

/// Runs `work`, and shows the progress on standard error: in place in a terminal, otherwise as a line now and then.
pub(super) fn with_progress<T>(importer: &Importer<'_>, work: impl FnOnce() -> T) -> T {
    let (clear, end, seconds) =
        if io::stderr().is_terminal() { (CLEAR_LINE, "", 1) } else { ("", "\n", 10) };
    let (running, ended) = sync_channel::<()>(0);
    let show = move || {
        let start = Instant::now();
        // A closed standard error does not stop the import.
        while ended.recv_timeout(Duration::from_secs(seconds)) == Err(RecvTimeoutError::Timeout) {
            let now = importer.progress();
            let _ = write!(io::stderr(), "{clear}{}{end}", progress(&now, start.elapsed()));
        }
        let _ = write!(io::stderr(), "{clear}");
    };
    thread::scope(|scope| {
        let _running = running;
        scope.spawn(show);
        work()
    })
}

fn progress(progress: &ImportProgress, elapsed: Duration) -> String {
    let ImportProgress { stage, days, days_done, samples_read } = *progress;
    let read = match samples_read {
        0..1_000_000 => format!("{samples_read} samples read"),
        _ => format!("{:.1} M samples read", samples_read as f64 / 1e6),
    };
    let done = format!("{days_done} of {days} days");
    match stage {
        ImportStage::Planning => format!("planning: {read}"),
        ImportStage::Uploading if days_done > 0 => {
            let left_s = elapsed.as_secs() * (days - days_done) as u64 / days_done as u64;
            let left = format_duration(left_s.cast_signed() * 1000);
            format!("uploading: {done}, {read}, about {left} left")
        }
        ImportStage::Uploading => format!("uploading: {done}, {read}"),
        ImportStage::Merging => format!("waiting for compactors: {done}"),
        ImportStage::Publishing => format!("waiting for all partitions: {done}"),
        ImportStage::Verifying => format!("verifying: {done}"),
    }
}

#[cfg(test)]
mod tests {
    use transfer::import::SkippedSamples;

    use super::*;

    #[test]
    fn skipped_series_get_a_warning_but_exemplars_do_not() {
        let warns = |what| {
            let skipped = [(what, SkippedSamples { count: 2, example: "x".to_owned() })].into();
            let result = ImportReport { skipped, ..ImportReport::default() };
            report(&result, Overlap::Fill).contains("warning: some series were not imported")
        };
        let reasons = ["series with invalid labels", "invalid native histograms", "exemplars"];
        assert_eq!(reasons.map(warns), [true, true, false]);
    }

    #[test]
    fn samples_that_yield_to_those_of_varve_are_reported_as_left_out() {
        let result = ImportReport { existing_samples: 5, ..ImportReport::default() };
        let [fill, union] = [Overlap::Fill, Overlap::Union].map(|it| report(&result, it));
        assert!(fill.contains("left out 5 samples") && fill.contains("--overlap union"), "{fill}");
        assert!(union.contains("left out 5 samples") && !union.contains("--overlap"), "{union}");
    }
}
