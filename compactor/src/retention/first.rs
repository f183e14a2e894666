//! The first record of an archive, which must not expire samples earlier than they would have without it.

use archive::retention::{RetentionPolicy, RetentionRecord};
use model::{Failure, Tier};

use super::AGE_MS_MAX;
use super::Config;
use super::inventory::Inventory;
use super::policy::{RetentionSettings, without_redundant};
use crate::archive::Archive;

/// The retention that the ingesters apply without an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EarlierRetention {
    /// How long raw samples are kept.
    pub age_ms: i64,
    /// The size limit, if any.
    pub bytes_max: Option<u64>,
    /// As [`RetentionRecord::honors_config_file`].
    pub honors_config_file: bool,
    /// Whether it has applied to any samples.
    pub has_samples: bool,
}

impl EarlierRetention {
    pub(super) fn policy(self) -> RetentionPolicy {
        let ages_ms = [Some(self.age_ms), None, None, None];
        RetentionPolicy { ages_ms, overrides: Vec::new(), bytes_max: self.bytes_max }
    }
}

/// What `settings` shorten of the `earlier` retention becomes pending with the next record. If the archive has data, an older
/// version has written it with unknown settings: a tier that has more than these settings would keep does not expire.
pub(super) async fn record(
    archive: &Archive,
    settings: &RetentionSettings,
    earlier: Option<EarlierRetention>,
) -> Result<RetentionRecord, Failure> {
    let default_ms = Tier::Raw.retention_default_ms();
    let mut before = RetentionPolicy::default();
    before.ages_ms[Tier::Raw as usize] = earlier.map(|it| it.age_ms).filter(|ms| *ms > default_ms);
    let own = settings.applied_to(&before);
    let inventory = Inventory::current(archive).await?;
    let has_data = inventory.tenants().next().is_some();
    let honors_config_file = !has_data && earlier.is_none_or(|it| it.honors_config_file);
    let earlier = earlier.filter(|it| it.has_samples);
    let mut policies = vec![own.clone()];
    if has_data || earlier.is_some() {
        let mut kept = RetentionPolicy { overrides: Vec::new(), ..own.clone() };
        if let Some(earlier) = earlier {
            let own_ms = own.ages_ms[Tier::Raw as usize].unwrap_or(default_ms);
            if earlier.age_ms > own_ms {
                kept.ages_ms[Tier::Raw as usize] = Some(earlier.age_ms);
            }
            kept.bytes_max = own.bytes_max.zip(earlier.bytes_max).map(|(own, it)| own.max(it));
        }
        let longest = Config::of_policies(&[kept.clone(), own.clone()])?.retention;
        for tier in Tier::ALL.into_iter().filter(|tier| inventory.exceeds(&longest, *tier)) {
            kept.ages_ms[tier as usize] = Some(AGE_MS_MAX);
        }
        policies = without_redundant([kept, own])?;
    }
    Ok(RetentionRecord { number: 1, policies, pending: None, honors_config_file })
}
