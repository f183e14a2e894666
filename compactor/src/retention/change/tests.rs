//! Processes with other settings than the stored ones.

use archive::retention::PolicyOverride;
use config::RequestedRetention;
use model::{Day, Labels, TenantId, Tier};

use super::*;
use crate::retention::DAY_MS;

fn raw(days: i64) -> RetentionSettings {
    let ages_ms = [Some(days * DAY_MS), None, None, None];
    RetentionSettings { ages_ms, ..RetentionSettings::default() }
}

/// 15 days, but for these jobs.
fn jobs(days: &[(&str, i64)]) -> RetentionSettings {
    let overrides = days.iter().map(|(job, days)| PolicyOverride {
        tenant: None,
        selector: Some(format!("{{job={job:?}}}")),
        ages_ms: raw(*days).ages_ms,
    });
    RetentionSettings { overrides: ConfiguredOverrides::Listed(overrides.collect()), ..raw(15) }
}

struct Stored(RetentionRecord);

impl Stored {
    fn of(settings: &RetentionSettings) -> Self {
        let policies = vec![settings.applied_to(&RetentionPolicy::default())];
        Self(RetentionRecord { number: 1, policies, pending: None, honors_config_file: true })
    }

    /// Lets a process change the record, after which it has nothing more to change.
    fn poll(&mut self, settings: &RetentionSettings, hour: i64, turn: Turn) {
        if let Some(record) = next(&self.0, settings, hour * HOUR_MS, turn).unwrap() {
            self.0 = record;
        }
        assert_eq!(next(&self.0, settings, hour * HOUR_MS, turn).unwrap(), None);
    }

    /// How many days of raw samples are kept of a job.
    fn days(&self, job: &str) -> usize {
        let retention = Config::of_policies(&self.0.policies).unwrap().retention;
        let (retention, labels) =
            (retention.of_tenant(&TenantId::anonymous()), Labels::from_pairs([("job", job)]));
        (0..1_000).filter(|day| retention.kept(Tier::Raw, Day(*day), Day(999)).has(&labels)).count()
    }

    fn due_hour(&self) -> Option<i64> {
        self.0.pending.as_ref().map(|pending| pending.due_ms / HOUR_MS)
    }
}

#[test]
fn a_process_without_settings_changes_nothing() {
    let with_size = RetentionSettings { bytes_max: Some(9), ..raw(365) };
    for settings in [raw(3), with_size, jobs(&[("a", 90), ("b", 3)])] {
        let record = Stored::of(&settings).0;
        assert_eq!(next(&record, &RetentionSettings::default(), 0, Turn::First).unwrap(), None);
    }
}

#[test]
fn a_longer_retention_applies_at_once_and_a_shorter_one_after_a_day() {
    let mut stored = Stored::of(&raw(30));
    stored.poll(&raw(90), 0, Turn::First);
    assert_eq!((stored.days("a"), stored.due_hour()), (90, None));
    stored.poll(&raw(3), 1, Turn::First);
    stored.poll(&raw(3), 24, Turn::First);
    assert_eq!((stored.days("a"), stored.due_hour()), (90, Some(25)), "a restart changes nothing");
    stored.poll(&raw(3), 100, Turn::First);
    assert_eq!((stored.days("a"), stored.due_hour()), (3, None));
}

#[test]
fn a_shorter_retention_that_no_process_wants_any_more_lapses() {
    let mut stored = Stored::of(&raw(90));
    stored.poll(&raw(3), 0, Turn::First);
    stored.poll(&RetentionSettings::default(), 24, Turn::First);
    assert_eq!((stored.days("a"), stored.due_hour()), (90, Some(24)));
    stored.poll(&RetentionSettings::default(), 25, Turn::Repeat);
    assert_eq!((stored.days("a"), stored.due_hour()), (90, None));
}

#[test]
fn of_two_processes_the_longer_setting_applies() {
    let mut stored = Stored::of(&raw(90));
    stored.poll(&raw(30), 0, Turn::First);
    stored.poll(&raw(90), 0, Turn::Repeat);
    stored.poll(&raw(30), 0, Turn::Wait);
    assert_eq!(stored.due_hour(), None);
    stored.poll(&raw(30), 1, Turn::Repeat);
    stored.poll(&raw(60), 2, Turn::First);
    stored.poll(&raw(30), 26, Turn::Repeat);
    assert_eq!((stored.days("a"), stored.due_hour()), (90, Some(26)));
    stored.poll(&raw(60), 26, Turn::Repeat);
    assert_eq!((stored.days("a"), stored.due_hour()), (60, None));
}

#[test]
fn the_longer_part_of_a_change_does_not_wait_for_the_shorter_one() {
    let days = |stored: &Stored| ["a", "b", "c", "d"].map(|job| stored.days(job));
    let (mut stored, changed) = (Stored::of(&jobs(&[("a", 90)])), jobs(&[("b", 60), ("c", 3)]));
    stored.poll(&changed, 0, Turn::First);
    assert_eq!((days(&stored), stored.due_hour()), ([90, 60, 15, 15], Some(24)));
    stored.poll(&changed, 24, Turn::Wait);
    assert_eq!((days(&stored), stored.0.policies.len()), ([15, 60, 3, 15], 1));
    stored.poll(&jobs(&[("a", 20), ("c", 3), ("b", 60)]), 25, Turn::First);
    assert_eq!((days(&stored), stored.due_hour()), ([20, 60, 3, 15], None), "nothing is shorter");
}

#[test]
fn a_file_without_overrides_ends_only_those_that_delete_early() {
    let mut stored = Stored::of(&jobs(&[("a", 90), ("b", 3)]));
    let omitted = RetentionSettings { overrides: ConfiguredOverrides::Omitted, ..raw(15) };
    stored.poll(&omitted, 0, Turn::First);
    assert_eq!((stored.days("a"), stored.days("b"), stored.due_hour()), (90, 15, None));
    stored.poll(&jobs(&[]), 0, Turn::First);
    assert_eq!((stored.days("a"), stored.due_hour()), (90, Some(24)));
}

#[test]
fn a_size_limit_is_a_shorter_retention() {
    let size = |bytes| RetentionSettings { bytes_max: Some(bytes), ..RetentionSettings::default() };
    let mut stored = Stored::of(&raw(15));
    for (bytes, hour, expected) in [(9, 0, None), (9, 24, Some(9)), (0, 25, None)] {
        stored.poll(&size(bytes), hour, Turn::First);
        assert_eq!(Config::of_policies(&stored.0.policies).unwrap().bytes_max, expected);
    }
}

/// A process whose file has `storage.tsdb.retention.time`.
fn key(days: Option<i64>) -> RetentionSettings {
    let requested = RequestedRetention { age_ms: days.map(|it| it * DAY_MS), ..<_>::default() };
    RetentionSettings::new(requested, Some(&config::ConfigFile::default())).unwrap()
}

#[test]
fn a_key_that_had_no_effect_shortens_nothing_until_it_is_confirmed() {
    let mut stored = Stored::of(&raw(15));
    stored.0.honors_config_file = false;
    stored.poll(&key(Some(5)), 0, Turn::First);
    stored.poll(&key(None), 1, Turn::First);
    assert_eq!(stored.due_hour(), None, "the key was removed");
    stored.poll(&key(Some(5)), 2, Turn::First);
    stored.poll(&key(Some(5)), 1_000, Turn::First);
    assert_eq!(stored.days("a"), 15);
    stored.0 = applied(&stored.0).unwrap();
    stored.poll(&key(Some(3)), 1_000, Turn::First);
    assert_eq!((stored.days("a"), stored.due_hour()), (5, Some(1_024)));
}

#[test]
fn a_missing_or_invalid_file_shortens_nothing() {
    let requested = RequestedRetention::of_flags(Some(3 * DAY_MS), None);
    let uncertain = RequestedRetention { is_uncertain: true, ..requested };
    let mut stored = Stored::of(&raw(90));
    stored.poll(&RetentionSettings::new(requested, None).unwrap(), 0, Turn::First);
    stored.poll(&RetentionSettings::new(uncertain, None).unwrap(), 24, Turn::First);
    assert_eq!(stored.days("a"), 90);
    assert_eq!(stored.0.pending.unwrap().due_ms, PendingPolicies::UNCONFIRMED_MS);
}

#[test]
fn the_retention_period_of_a_tenant_only_extends_its_retention() {
    let period = |days: i64| raw(15).with_tenants([(TenantId::anonymous(), days * DAY_MS)].into());
    assert_eq!(Stored::of(&period(3)).days("a"), 15);
    let mut stored = Stored::of(&raw(15));
    stored.poll(&period(90), 0, Turn::First);
    assert_eq!((stored.days("a"), stored.due_hour()), (90, None));
}
