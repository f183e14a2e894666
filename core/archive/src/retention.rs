//! The retention that is stored with the archive, so that every process uses the same one.
//!
//! `retention/<N>.json` is the Nth version, and the highest number applies. Each is created once, so of two concurrent changes
//! one succeeds, and the other is made again on top of it. The compactor decides what a record means.

use model::{Failure, TimestampMs};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;
use crate::store::ArchiveStore;
use crate::{checksum, sealed_json};

const FOLDER: &str = "retention";

/// The version of records that is written, and the newest that is read.
const FORMAT: u32 = 1;

/// Older records are deleted.
const RECORDS_MAX: u64 = 100;

/// Stands for no age limit: 100 years.
const UNLIMITED_MS: i64 = 100 * 365 * 86_400_000;

/// For each tier, finest first, the configured age in milliseconds.
pub type ConfiguredAges = [Option<i64>; 4];

/// One set of retention settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionPolicy {
    /// Of series without an override.
    pub ages_ms: ConfiguredAges,
    /// The first one that has a series applies.
    pub overrides: Vec<PolicyOverride>,
    /// The size limit of an archive in a folder.
    pub bytes_max: Option<u64>,
}

/// Series that are kept for another time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyOverride {
    /// Whose series; those of all tenants without one.
    pub tenant: Option<String>,
    /// Which series; all without one.
    pub selector: Option<String>,
    /// How long they are kept.
    pub ages_ms: ConfiguredAges,
}

/// One version of the archive's retention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionRecord {
    /// The first one is 1.
    pub number: u64,
    /// A sample is kept if any of these keeps it.
    pub policies: Vec<RetentionPolicy>,
    /// A shorter retention that has been requested.
    pub pending: Option<PendingPolicies>,
    /// Whether `storage.tsdb.retention` may shorten it without a confirmation. Up to version 0.3.0, that key had no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub honors_config_file: bool,
}

/// Policies that do not apply yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingPolicies {
    /// What will replace [`RetentionRecord::policies`].
    pub policies: Vec<RetentionPolicy>,
    /// When, or [`Self::UNCONFIRMED_MS`].
    pub due_ms: TimestampMs,
}

impl PendingPolicies {
    /// The due time of policies that only an operator can apply: the end of the year 9999.
    pub const UNCONFIRMED_MS: TimestampMs = 253_402_300_799_000;
}

#[derive(Debug, Serialize, Deserialize)]
struct Object {
    format: u32,
    retention: RetentionRecord,
    /// Behind everything that users have named.
    checksum: String,
}

impl RetentionRecord {
    /// A first record that keeps raw samples for `age_ms`, or without a limit. Other tiers are kept at least as long.
    #[must_use]
    pub fn of_raw(age_ms: Option<i64>) -> Self {
        let ages_ms = [Some(age_ms.unwrap_or(UNLIMITED_MS)), None, None, None];
        let policies = vec![RetentionPolicy { ages_ms, ..RetentionPolicy::default() }];
        Self { number: 1, policies, pending: None, honors_config_file: false }
    }

    /// The newest record, if any. `known` is not read again.
    ///
    /// # Errors
    /// When the store does not answer, the archive is not there, or the record is damaged.
    #[chassis::boxed]
    pub async fn newest(
        store: &ArchiveStore,
        known: Option<&Self>,
    ) -> Result<Option<Self>, Failure> {
        let objects = store.list(&Path::from(FOLDER)).await?;
        let names = objects.iter().filter_map(|it| it.location.filename()?.strip_suffix(".json"));
        let number = names.filter_map(|name| name.parse::<u64>().ok()).max().unwrap_or(0);
        if number == 0 {
            store.check_is_there().await?;
            return Ok(None);
        }
        if let Some(known) = known.filter(|known| known.number == number) {
            return Ok(Some(known.clone()));
        }
        let path = path_of(number);
        Ok(Some(Self::decode(&path, &store.get(&path).await?)?))
    }

    /// Stores it, unless its number is taken. Read the newest record afterwards to learn which one applies.
    ///
    /// # Errors
    /// When the store refuses, or does not answer.
    #[chassis::boxed]
    pub async fn create(&self, store: &ArchiveStore) -> Result<(), ArchiveError> {
        let path = path_of(self.number);
        store.create(&path, self.encode(&path)?.into()).await?;
        if self.number > RECORDS_MAX {
            // The compactor reports a store that refuses deletes.
            _ = store.delete(&path_of(self.number - RECORDS_MAX)).await;
        }
        Ok(())
    }

    fn encode(&self, path: &Path) -> Result<Vec<u8>, ArchiveError> {
        let checksum = checksum::UNSEALED.to_owned();
        sealed_json::encode(path, &Object { format: FORMAT, retention: self.clone(), checksum })
    }

    fn decode(path: &Path, object: &[u8]) -> Result<Self, ArchiveError> {
        let damaged = |reason: String| ArchiveError::Damaged {
            object: path.clone(),
            reason: format!("{reason}; delete it to fall back to the previous record"),
        };
        Ok(sealed_json::decode::<Object>(path, object, FORMAT, damaged)?.retention)
    }
}

fn path_of(number: u64) -> Path {
    Path::from_iter([FOLDER, &format!("{number:020}.json")])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestStore;

    const GOLDEN: &[u8] = include_bytes!("retention/00000000000000000007.json");

    fn example() -> RetentionRecord {
        let policy = |raw_ms| RetentionPolicy {
            ages_ms: [Some(raw_ms), None, None, None],
            ..RetentionPolicy::default()
        };
        let overrides = vec![PolicyOverride {
            tenant: Some("a".to_owned()),
            selector: Some("{job=\"b\"}".to_owned()),
            ages_ms: [None, Some(259_200_000), None, None],
        }];
        let policies =
            vec![RetentionPolicy { overrides, bytes_max: Some(9), ..policy(172_800_000) }];
        let pending = Some(PendingPolicies { policies: vec![policy(86_400_000)], due_ms: 5 });
        RetentionRecord { number: 7, policies, pending, honors_config_file: false }
    }

    #[test]
    fn a_record_is_stored_as_documented() {
        assert_eq!(example().encode(&path_of(7)).unwrap(), GOLDEN);
        assert_eq!(RetentionRecord::decode(&path_of(7), GOLDEN).unwrap(), example());
    }

    #[tokio::test]
    async fn the_first_record_with_the_highest_number_applies_unless_it_is_damaged() {
        let objects = TestStore::default();
        let store = objects.open();
        let unmounted = RetentionRecord::newest(&store, None).await.unwrap_err();
        assert_eq!(unmounted.id, "err-varve-archive-gone");
        store.claim(uuid::Uuid::nil()).await.unwrap();
        assert_eq!(RetentionRecord::newest(&store, None).await.unwrap(), None);
        let other = |number| RetentionRecord { number, pending: None, ..example() };
        for record in [other(6), example(), other(7)] {
            record.create(&store).await.unwrap();
        }
        assert_eq!(RetentionRecord::newest(&store, None).await.unwrap(), Some(example()));
        objects.damage(&path_of(7)).await;
        let failure = RetentionRecord::newest(&store, None).await.unwrap_err();
        assert_eq!(failure.id, "err-varve-archive-file-damaged");
    }
}
