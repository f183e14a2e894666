//! What the cluster status says about a shorter retention of the archive.

use archive::retention::RetentionRecord;

use super::Config;
use super::policy::RetentionSettings;
use super::summary::when;

/// The pending change, or else why the shorter `settings` of this process have no effect.
pub(super) fn of(record: &RetentionRecord, settings: &RetentionSettings) -> Option<String> {
    let current = Config::of_policies(&record.policies).ok()?;
    if let Some(pending) = &record.pending {
        return Some(format!(
            "a shorter retention {}; varve archive retention shows it; to cancel it, set the current value; to apply it now, \
             run varve archive retention --apply",
            when(pending.due_ms)
        ));
    }
    let mut wanted = Config::of_policies(&settings.applied_to_all(&record.policies)).ok()?;
    // The same percentage of similar volumes differs slightly.
    if wanted.bytes_max.zip(current.bytes_max).is_some_and(|(own, all)| own >= all / 10 * 9) {
        wanted.bytes_max = current.bytes_max;
    }
    let text = "its shorter retention has no effect, because another process has a longer one; varve archive retention shows \
                what applies; set the same retention on all ingesters and compactors";
    (!wanted.covers(&current)).then(|| text.to_owned())
}
