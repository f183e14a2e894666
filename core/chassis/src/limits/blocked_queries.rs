//! The entries of a tenant's `blocked_queries`, with Mimir's keys. An entry blocks a query if all its conditions hold.

use std::sync::OnceLock;

use config::mistake::refused;
use config::values::{Period, Text};
use model::{MatchOp, Matcher};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// One entry.
#[derive(Debug, Clone)]
pub struct BlockedQuery {
    section: Section,
    regex: Option<Matcher>,
    /// The pattern as PromQL prints it. This crate cannot parse PromQL, so the first check provides it.
    formatted: OnceLock<Option<String>>,
}

/// The times of a query, as far as entries have conditions on them. The default is an instant query.
#[derive(Debug, Clone, Copy, Default)]
pub struct QueryExtent {
    /// From start to end.
    pub range_ms: i64,
    /// Only range queries have one.
    pub step_ms: Option<i64>,
    /// Whether start or end is not a multiple of the step.
    pub is_unaligned: bool,
}

/// An entry as it is written.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct Section {
    pattern: Text,
    regex: bool,
    reason: Text,
    time_range_longer_than: Option<Period>,
    step_size_shorter_than: Option<Period>,
    unaligned_range_queries: bool,
    // The operator's notes, which tenants are not shown.
    #[serde(skip_serializing)]
    id: Text,
    #[serde(skip_serializing)]
    note: Text,
    #[serde(skip_serializing)]
    created_by: Text,
    #[serde(skip_serializing)]
    created_at: Text,
    #[serde(skip_serializing)]
    expires_at: Text,
}

impl BlockedQuery {
    /// Returned to the client; may be empty.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.section.reason.0
    }

    /// Whether it blocks the query that is printed as `text`. `format` prints a pattern the same way, if it is PromQL.
    pub fn blocks(
        &self,
        text: &str,
        extent: QueryExtent,
        format: fn(&str) -> Option<String>,
    ) -> bool {
        let pattern = self.section.pattern.0.trim();
        // As in Mimir, a regular expression also matches literally.
        self.section.applies_to(extent)
            && (pattern.is_empty()
                || self.regex.as_ref().is_some_and(|regex| regex.matches(text))
                || self.formatted.get_or_init(|| format(pattern)).as_deref().unwrap_or(pattern)
                    == text)
    }

    /// The pattern, unless it is a regular expression or absent.
    #[must_use]
    pub fn literal(&self) -> Option<&str> {
        Some(self.section.pattern.0.trim()).filter(|it| !it.is_empty() && self.regex.is_none())
    }
}

impl Section {
    fn applies_to(&self, extent: QueryExtent) -> bool {
        let enabled = |period: Option<Period>| period.map(|it| it.ms).filter(|ms| *ms > 0);
        let is_shorter = |min_ms: i64| extent.step_ms.is_some_and(|step_ms| step_ms < min_ms);
        enabled(self.time_range_longer_than).is_none_or(|max_ms| extent.range_ms > max_ms)
            && enabled(self.step_size_shorter_than).is_none_or(is_shorter)
            && (extent.is_unaligned || !self.unaligned_range_queries)
    }
}

impl PartialEq for BlockedQuery {
    fn eq(&self, other: &Self) -> bool {
        self.section == other.section
    }
}

impl<'de> Deserialize<'de> for BlockedQuery {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let section = Section::deserialize(deserializer)?;
        let pattern = section.pattern.0.trim();
        if pattern.is_empty() && section.applies_to(QueryExtent::default()) {
            return Err(refused(
                "a blocked query needs a pattern; to block all queries, use the pattern '.*' with regex: true",
            ));
        }
        let regex = section.regex.then(|| Matcher::new("", MatchOp::Regex, pattern)).transpose();
        let regex = regex.map_err(|error| refused::<D::Error>(&error.to_string()))?;
        Ok(Self { section, regex, formatted: OnceLock::new() })
    }
}

impl Serialize for BlockedQuery {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.section.serialize(serializer)
    }
}
