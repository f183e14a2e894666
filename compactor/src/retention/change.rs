//! How a process changes the stored retention: a function of the record, its own settings and the time.
//!
//! - What it wants to keep longer is kept longer at once. That cancels a pending change which would delete it.
//! - What it wants to keep for a shorter time becomes pending, and applies after [`RETENTION_DELAY_MS`].
//! - It waits for an operator instead if a file may hide a longer setting, or the setting had no effect on this archive before.
//! - Only a process that wants exactly the pending change applies it. Without one, the change lapses.
//!
//! So of two processes with different settings, the longer one applies for as long as both run.

use archive::retention::{PendingPolicies, RetentionPolicy, RetentionRecord};
use config::RETENTION_DELAY_MS;
use model::{Failure, FailureKind, TimestampMs};

use super::Config;
use super::policy::{ConfiguredOverrides, RetentionSettings, without_redundant};

const HOUR_MS: i64 = 3_600_000;

/// How long a shorter retention stays pending beyond its time, for a process that wants it.
const LAPSE_MS: i64 = HOUR_MS;

/// The most policies that apply at a time.
const POLICIES_MAX: usize = 8;

/// Whether a process may request a shorter retention. Two that disagree must not overrule each other at every poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    /// Its settings are new: it may replace another request.
    First,
    /// It may repeat its request if none is pending.
    Repeat,
    /// It has made one recently.
    Wait,
}

/// The record that follows `record`, if a process with `settings` has anything to change.
pub(super) fn next(
    record: &RetentionRecord,
    settings: &RetentionSettings,
    now_ms: TimestampMs,
    turn: Turn,
) -> Result<Option<RetentionRecord>, Failure> {
    let wanted = settings.applied_to_all(&record.policies);
    if wanted == record.policies && record.pending.is_none() {
        return Ok(None);
    }
    let (current, target) = (Config::of_policies(&record.policies)?, Config::of_policies(&wanted)?);
    let is_shorter = !target.covers(&current);
    let is_held = is_shorter && needs_confirmation(record, settings, &wanted)?;
    let mut next = record.clone();
    if !current.covers(&target) {
        next.policies = without_redundant(record.policies.iter().chain(&wanted).cloned())?;
        next.pending = None;
    } else if let Some(pending) = &record.pending {
        let planned = Config::of_policies(&pending.policies)?;
        let amended = Config::of_policies(&settings.applied_to_all(&pending.policies))?;
        let is_own = is_shorter && planned.covers(&target) && target.covers(&planned);
        if is_own && !is_held && now_ms >= pending.due_ms {
            return Ok(applied(record));
        }
        let has_lapsed = now_ms >= pending.due_ms.saturating_add(LAPSE_MS);
        let is_replaced = turn == Turn::First && !amended.covers(&planned);
        // One that waits for an operator never lapses, so a process with a new file withdraws it.
        let was_held = pending.due_ms == PendingPolicies::UNCONFIRMED_MS;
        let has_new_file =
            turn == Turn::First && settings.overrides != ConfiguredOverrides::Unknown;
        let is_misdated = if is_held { is_own && !was_held } else { was_held && has_new_file };
        if !planned.covers(&amended) || has_lapsed || is_replaced || is_misdated {
            next.pending = None;
        }
    }
    if is_shorter && next.pending.is_none() && turn != Turn::Wait {
        let due_ms = match is_held {
            true => PendingPolicies::UNCONFIRMED_MS,
            false => now_ms.saturating_add(RETENTION_DELAY_MS),
        };
        next.pending = Some(PendingPolicies { policies: without_redundant(wanted)?, due_ms });
    }
    if next.policies.len() > POLICIES_MAX {
        let text = format!(
            "the retention was changed {POLICIES_MAX} times without a shorter part taking effect; run varve archive \
             retention --apply"
        );
        return Err(Failure::new(FailureKind::Unavailable, "err-varve-archive-conflict", text));
    }
    Ok((next != *record).then(|| RetentionRecord { number: record.number + 1, ..next }))
}

/// Whether only an operator may shorten the retention to `wanted`.
fn needs_confirmation(
    record: &RetentionRecord,
    settings: &RetentionSettings,
    wanted: &[RetentionPolicy],
) -> Result<bool, Failure> {
    if settings.requested.is_uncertain || record.honors_config_file {
        return Ok(settings.requested.is_uncertain);
    }
    let of_flags = settings.without_file().applied_to_all(&record.policies);
    Ok(!Config::of_policies(wanted)?.covers(&Config::of_policies(&of_flags)?))
}

/// The record in which the pending change applies, if there is one.
pub(super) fn applied(record: &RetentionRecord) -> Option<RetentionRecord> {
    let PendingPolicies { policies, due_ms } = record.pending.clone()?;
    let honors_config_file = record.honors_config_file || due_ms == PendingPolicies::UNCONFIRMED_MS;
    Some(RetentionRecord { number: record.number + 1, policies, pending: None, honors_config_file })
}

#[cfg(test)]
mod tests;
