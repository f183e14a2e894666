//! Notices senders that expect Influx databases or buckets to keep their series apart.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::series_cache::Fingerprint;
use crate::warnings::{Warning, WarningKind};

/// With more, all are forgotten.
const SCOPES_MAX: usize = 4_096;

/// The latest database of each scope: a tenant and a set of extra labels.
#[derive(Debug, Default)]
pub(super) struct Databases(Mutex<HashMap<Fingerprint, String>>);

impl Databases {
    /// Records a write, and warns if the previous one of its scope named another database.
    pub(super) fn note(&self, scope: Fingerprint, name: &str) -> Option<Warning> {
        let mut latest = self.0.lock();
        if latest.get(&scope).is_some_and(|it| it == name) {
            return None;
        }
        if latest.len() >= SCOPES_MAX {
            latest.clear();
        }
        let other = latest.insert(scope, name.to_owned())?;
        let text = format!(
            "the tenant writes to the Influx databases or buckets {other:?} and {name:?}, which are not stored, so points with \
             the same measurement and tags become one series; add extra_label=db=NAME to the URLs, or a tag in the senders"
        );
        Some(Warning { kind: WarningKind::PointsMerged, text })
    }
}
