//! What becomes of a silence that somebody posts: a new one, an edited one, or one that replaces another.

use std::collections::BTreeMap;

use model::matcher::MatcherError;
use model::{Matcher, TimestampMs};

use super::{Silence, SilenceState};
use crate::alert_matcher::{AlertMatchers, MatcherFields};

/// A silence as API v2 takes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostedSilence {
    /// Which silence is edited; empty for a new one.
    pub id: String,
    /// What an alert has to meet.
    pub matchers: Vec<MatcherFields>,
    /// When it begins; now, unless given.
    pub starts_at_ms: Option<TimestampMs>,
    /// When it ends.
    pub ends_at_ms: TimestampMs,
    /// Who makes it.
    pub created_by: String,
    /// Why.
    pub comment: String,
    /// More about it.
    pub annotations: BTreeMap<String, String>,
}

/// What there is when a silence is posted.
#[derive(Debug, Clone, Copy)]
pub struct KnownSilences<'a> {
    /// The one with the posted id.
    pub edited: Option<&'a Silence>,
    /// The number of all, expired ones too.
    pub count: usize,
    /// How many and how large they may be.
    pub limits: SilenceLimits,
}

/// Limits of a tenant's silences; 0 stands for none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SilenceLimits {
    /// The most silences, expired ones too.
    pub count_max: usize,
    /// The largest record of a silence.
    pub bytes_max: usize,
}

/// Why a silence is refused, in Alertmanager's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SilenceError {
    /// There is none with the posted id.
    #[error("silence not found")]
    NotFound,
    /// It would never be active.
    #[error("Failed to create silence: start time must be before end time")]
    EndBeforeStart,
    /// It would have ended already.
    #[error("Failed to create silence: end time can't be in the past")]
    EndInPast,
    /// It has no condition.
    #[error("invalid silence: matcher set 0 is empty")]
    NoMatchers,
    /// A condition is for no label.
    #[error("invalid silence: invalid label matcher {index} in set 0: invalid label name {name:?}")]
    Name {
        /// The number of the condition, from 0.
        index: usize,
        /// What was posted.
        name: String,
    },
    /// A condition has an expression that is none.
    #[error(
        "invalid silence: invalid label matcher {index} in set 0: invalid regular expression {regex:?}: {source}"
    )]
    Regex {
        /// The number of the condition, from 0.
        index: usize,
        /// What was posted.
        regex: String,
        /// What is wrong with it.
        source: MatcherError,
    },
    /// It would select alerts by what they lack, and so nearly all.
    #[error("invalid silence: matcher set 0: at least one matcher must not match the empty string")]
    MatchesEmpty,
    /// There is no room for another one.
    #[error("exceeded maximum number of silences: {count} (limit: {count_max})")]
    TooMany {
        /// How many there are.
        count: usize,
        /// How many there may be.
        count_max: usize,
    },
    /// It is too large.
    #[error("silence exceeded maximum size: {bytes} bytes (limit: {bytes_max} bytes)")]
    TooLarge {
        /// How large it is.
        bytes: usize,
        /// How large it may be.
        bytes_max: usize,
    },
}

impl PostedSilence {
    /// What to record: first the posted silence, with its own id or `new_id`, then the one that ends because of it, if any.
    ///
    /// # Errors
    /// When it is not valid, there is no room, or nothing to edit.
    pub fn set(
        self,
        known: &KnownSilences<'_>,
        new_id: String,
        now_ms: TimestampMs,
    ) -> Result<Vec<Silence>, SilenceError> {
        let posted = self.checked(now_ms)?;
        let edited = match (known.edited, posted.id.is_empty()) {
            (None, false) => return Err(SilenceError::NotFound),
            (edited, _) => edited,
        };
        if edited.is_some_and(|edited| can_become(edited, &posted, now_ms)) {
            known.limits.check_size(&posted)?;
            return Ok(vec![posted]);
        }
        let (count, count_max) = (known.count, known.limits.count_max);
        if count_max > 0 && count >= count_max {
            return Err(SilenceError::TooMany { count, count_max });
        }
        let starts_at_ms = posted.starts_at_ms.max(now_ms);
        let new = Silence { id: new_id, starts_at_ms, ..posted };
        known.limits.check_size(&new)?;
        let replaced = edited.and_then(|edited| edited.expired(now_ms));
        Ok(std::iter::once(new).chain(replaced).collect())
    }

    fn checked(self, now_ms: TimestampMs) -> Result<Silence, SilenceError> {
        let starts_at_ms = self.starts_at_ms.unwrap_or(now_ms);
        if starts_at_ms >= self.ends_at_ms {
            return Err(SilenceError::EndBeforeStart);
        }
        if self.ends_at_ms < now_ms {
            return Err(SilenceError::EndInPast);
        }
        if self.matchers.is_empty() {
            return Err(SilenceError::NoMatchers);
        }
        let matchers =
            self.matchers.iter().enumerate().map(|(index, fields)| matcher(index, fields));
        let matchers = matchers.collect::<Result<Vec<_>, _>>()?;
        // What a label must not be selects alerts, even if it is never missing.
        if matchers.iter().all(|matcher| matcher.is_positive() && matcher.matches_empty()) {
            return Err(SilenceError::MatchesEmpty);
        }
        Ok(Silence {
            id: self.id,
            matchers: AlertMatchers::from(matchers),
            starts_at_ms,
            ends_at_ms: self.ends_at_ms,
            updated_at_ms: now_ms,
            created_by: self.created_by,
            comment: self.comment,
            annotations: self.annotations,
        })
    }
}

impl SilenceLimits {
    fn check_size(self, silence: &Silence) -> Result<(), SilenceError> {
        let record = serde_json::to_vec(silence).expect("a silence has only texts and numbers");
        match record.len() {
            bytes if self.bytes_max > 0 && bytes > self.bytes_max => {
                Err(SilenceError::TooLarge { bytes, bytes_max: self.bytes_max })
            }
            _ => Ok(()),
        }
    }
}

fn matcher(index: usize, fields: &MatcherFields) -> Result<Matcher, SilenceError> {
    if fields.name.is_empty() {
        return Err(SilenceError::Name { index, name: fields.name.clone() });
    }
    let wrong = |source| SilenceError::Regex { index, regex: fields.value.clone(), source };
    fields.matcher().map_err(wrong)
}

/// Whether a silence can be edited in place: the past, and which alerts it mutes, stay as they are.
fn can_become(known: &Silence, posted: &Silence, now_ms: TimestampMs) -> bool {
    let second = |ms: TimestampMs| ms.div_euclid(1_000);
    known.matchers == posted.matchers
        && match known.state_at(now_ms) {
            SilenceState::Active => {
                // People write a start with seconds.
                second(known.starts_at_ms) == second(posted.starts_at_ms)
                    && posted.ends_at_ms >= now_ms
            }
            SilenceState::Pending => posted.starts_at_ms >= now_ms,
            SilenceState::Expired => false,
        }
}
