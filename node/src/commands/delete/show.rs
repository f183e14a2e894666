//! Previews and receipts as text.

use model::calendar::rfc3339;
use model::deletes::HELD_PURGE_AT_MS;
use model::{Labels, Tier};

use super::api::{Bounds, Counts, Locations, Preview, Receipt};
use crate::commands::output::table;

pub(super) fn preview(
    preview: &Preview,
    url: &str,
    selectors: &[&str],
    examples: &[Labels],
) -> String {
    let selection =
        if selectors.is_empty() { "all series".to_owned() } else { selectors.join(" or ") };
    let mut lines = vec![
        format!("{selection} of tenant {} at {url}", preview.tenant),
        format!("{} series, {}", preview.series, range(preview.range)),
    ];
    lines.extend(examples.iter().map(|labels| format!("  for example {labels}")));
    if preview.is_widened() {
        lines.push(format!(
            "The range was widened, because {} cuts a rollup whose finer data has expired.",
            range(preview.requested_range)
        ));
    }
    lines.push(locations(&preview.locations, &["LOCATION", "SERIES", "SAMPLES", "DAYS"]));
    lines.join("\n")
}

/// The state, and the range if it is not the given one.
pub(super) fn outcome(receipt: &Receipt) -> String {
    let (given, actual) = (receipt.requested_range, receipt.range);
    let is_widened = actual.start_ms != given.start_ms
        || (given.end_ms.is_some() && actual.end_ms > given.end_ms);
    let is_shortened = actual.end_ms < given.end_ms;
    let mut lines = vec![state(receipt)];
    if receipt.state == "hidden" && (is_widened || is_shortened) {
        lines.push(format!("Its range is {}.", range(actual)));
        lines.extend(is_widened.then(|| "It was widened to whole rollups.".to_owned()));
        lines.extend(
            is_shortened
                .then(|| "--end was in the future; later samples are not deleted.".to_owned()),
        );
    }
    lines.join("\n")
}

fn state(Receipt { id, state, purge_at_ms, .. }: &Receipt) -> String {
    match state.as_str() {
        "hidden" if *purge_at_ms == HELD_PURGE_AT_MS => format!(
            "delete {id} is hidden, and held until you purge or undo it; it may cover samples that were written after it"
        ),
        "hidden" => {
            format!("delete {id} is hidden; it can be undone until {}", rfc3339(*purge_at_ms))
        }
        "undone" => format!("delete {id} is undone"),
        "purging" => format!("delete {id} is being purged"),
        "ended" => format!("delete {id} has ended; its range can be written again"),
        state => format!("delete {id} is {state}"),
    }
}

pub(super) fn list(receipts: &[Receipt]) -> String {
    let row = |it: &Receipt| {
        vec![
            it.id.to_string(),
            match it.state.as_str() {
                "hidden" if it.purge_at_ms == HELD_PURGE_AT_MS => "hidden (held)".to_owned(),
                state => state.to_owned(),
            },
            rfc3339(it.requested_ms),
            range(it.range),
            series(it),
        ]
    };
    table(&["ID", "STATE", "REQUESTED", "RANGE", "SERIES"], receipts.iter().map(row))
}

pub(super) fn receipt(receipt: &Receipt) -> String {
    let is_adjusted = receipt.range != receipt.requested_range;
    let fields = [
        ("tenant", Some(receipt.tenant.clone())),
        ("series", Some(series(receipt))),
        ("range", Some(range(receipt.range))),
        ("given range", is_adjusted.then(|| range(receipt.requested_range))),
        ("requested", Some(rfc3339(receipt.requested_ms))),
        ("user", Some(receipt.user.clone()).filter(|user| !user.is_empty())),
        ("waiting for", receipt.waiting_for.clone()),
        ("ended", receipt.ended_ms.map(rfc3339)),
        ("purged files", receipt.ended_ms.map(|_| receipt.purged.files.to_string())),
    ];
    let mut lines = vec![state(receipt)];
    lines.extend(
        fields.into_iter().filter_map(|(name, value)| Some(format!("{name:14}{}", value?))),
    );
    if receipt.ended_ms.is_some() {
        lines.push(format!(
            "\n{}",
            locations(&receipt.purged, &["PURGED FROM", "SERIES", "SAMPLES"])
        ));
    }
    if !receipt.not_deleted.is_empty() {
        lines.push(format!("\nNot deleted:\n- {}", receipt.not_deleted.join("\n- ")));
    }
    lines.join("\n")
}

fn series(receipt: &Receipt) -> String {
    if receipt.whole_tenant {
        "the whole tenant".to_owned()
    } else {
        receipt.selectors.join(" or ")
    }
}

fn range(Bounds { start_ms, end_ms }: Bounds) -> String {
    match (start_ms.map(rfc3339), end_ms.map(rfc3339)) {
        (Some(start), Some(end)) => format!("{start} to {end}"),
        (Some(start), None) => format!("from {start}"),
        (None, Some(end)) => format!("until {end}"),
        (None, None) => "all time".to_owned(),
    }
}

/// A table of name, series, samples and days, with as many of these columns as `heads` has.
fn locations(Locations { ingesters, tiers, .. }: &Locations, heads: &[&str]) -> String {
    let tiers = Tier::ALL
        .into_iter()
        .filter_map(|tier| Some((format!("archive, {}", tier.name()), tiers.get(tier.name())?)));
    let row = |(name, counts): (String, &Counts)| {
        let counts = [counts.series, counts.samples, counts.days];
        let cells = counts.map(|count| count.map_or_else(|| "-".to_owned(), |it| it.to_string()));
        std::iter::once(name).chain(cells).take(heads.len()).collect()
    };
    table(heads, std::iter::once(("ingesters".to_owned(), ingesters)).chain(tiers).map(row))
}
