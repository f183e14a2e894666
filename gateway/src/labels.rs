//! Labels of a series that the cache does not know: sorted, checked, encoded.
//!
//! Senders may send labels in any order, and an empty value is no label. So the labels are brought
//! into their one canonical form first, and position, limits and [`model::Labels`]' encoding, in which
//! they travel on, see only that. A series is checked once, when it is new: its cache entry vouches
//! for the same bytes later.

use std::borrow::Cow;
use std::fmt;

use chassis::limits::drop_rules::DropRules;
use chassis::limits::{SERIES_BYTES_DEFAULT, SERIES_LABELS_DEFAULT, TenantLimits};
use model::TenantId;
use model::labels::{LABEL_BYTES_MAX, METRIC_NAME, is_legacy_name, put_text};
use model::shard::{Position, position_of};
use smallvec::SmallVec;

use crate::rejections::Reason;

/// Labels of a series that need no allocation while they are read.
const USUAL_LABELS: usize = 16;

/// Labels of a series that are kept. Each may have two bytes in a body, and takes 32 in memory.
const LABELS_READ_MAX: usize = 100_000;

/// Labels that a rejection shows. More would lie behind the 1,000 bytes that a sender gets of its text.
const LABELS_SHOWN_MAX: usize = 250;

/// Characters of a text that is shown in a rejection; Cortex shows as many.
const SHOWN_CHARS_MAX: usize = 200;

/// What a series may have at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LabelLimits {
    pub(crate) names_per_series_max: usize,
    pub(crate) name_bytes_max: usize,
    pub(crate) value_bytes_max: usize,
    /// All names and values together.
    pub(crate) series_bytes_max: usize,
}

/// One series' labels as they were sent, sorted by name.
#[derive(Debug)]
pub(crate) struct SentLabels<'a>(SmallVec<SentLabel<'a>, USUAL_LABELS>);

/// Name and value, still unchecked.
pub(crate) type SentLabel<'a> = (&'a [u8], &'a [u8]);

/// Why labels are refused, and their series with them. Small, because a request may have millions of such
/// series, and only the first is described in the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InvalidLabels<'a> {
    /// No metric name, an empty label name, or a text that is not UTF-8.
    Malformed,
    /// A label name twice.
    Duplicate { name: &'a str },
    /// More labels than are allowed.
    TooMany { actual: usize, limit: usize },
    /// A label name longer than is allowed.
    NameTooLong { name: &'a [u8], limit: usize },
    /// A label value longer than is allowed.
    ValueTooLong { name: &'a [u8], bytes: usize, limit: usize },
    /// Names and values that are longer together than is allowed.
    TooLarge { bytes: usize, limit: usize },
}

/// One series' labels, fit to be stored: sorted by name, each name once, none empty.
#[derive(Debug)]
pub(crate) struct CheckedLabels<'a>(SmallVec<(&'a str, &'a str), USUAL_LABELS>);

impl LabelLimits {
    /// The most that can be stored.
    pub(crate) const STORABLE: Self = Self {
        names_per_series_max: 1 << 16,
        name_bytes_max: LABEL_BYTES_MAX,
        value_bytes_max: LABEL_BYTES_MAX,
        series_bytes_max: usize::MAX,
    };

    /// The limits of one tenant. Those that it has raised also raise the size of a series, so that the size takes back nothing
    /// that they allow.
    pub(crate) fn of(limits: &TenantLimits) -> Self {
        Self {
            names_per_series_max: limits
                .max_label_names_per_series
                .unwrap_or(SERIES_LABELS_DEFAULT),
            name_bytes_max: limits.max_label_name_length.unwrap_or(SERIES_BYTES_DEFAULT),
            value_bytes_max: limits.max_label_value_length.unwrap_or(SERIES_BYTES_DEFAULT),
            series_bytes_max: Self::of_target_info(limits)
                .series_bytes_max
                .max(SERIES_BYTES_DEFAULT),
        }
    }

    /// The limits to which a tenant's `target_info` is truncated. Other defaults would change the identity of its series.
    pub(crate) fn of_target_info(limits: &TenantLimits) -> Self {
        let names_per_series_max = limits.max_label_names_per_series.unwrap_or(64);
        let name_bytes_max = limits.max_label_name_length.unwrap_or(1_024);
        let value_bytes_max = limits.max_label_value_length.unwrap_or(2_048);
        let label_bytes_max = name_bytes_max.saturating_add(value_bytes_max);
        let series_bytes_max = names_per_series_max.saturating_mul(label_bytes_max);
        Self { names_per_series_max, name_bytes_max, value_bytes_max, series_bytes_max }
    }
}

impl<'a> SentLabels<'a> {
    /// Gathers the labels of one series.
    ///
    /// # Errors
    /// The first of `labels`.
    pub(crate) fn gather<E>(
        labels: impl Iterator<Item = Result<SentLabel<'a>, E>>,
    ) -> Result<Self, E> {
        let mut kept = SmallVec::<SentLabel<'a>, USUAL_LABELS>::new();
        for label in labels {
            let label = label?;
            // One too many is enough for `check` to refuse the series.
            if kept.len() <= LABELS_READ_MAX {
                kept.push(label);
            }
        }
        // Prometheus sorts before it sends; then there is nothing to do.
        if !kept.is_sorted_by_key(|(name, _)| *name) {
            kept.sort_by_key(|(name, _)| *name);
        }
        Ok(Self(kept))
    }

    /// Checks them. The order of checks decides which text a series with several faults gets; it is
    /// Prometheus' (`write_handler.go`): name and characters, then duplicates; then the limits. Only the
    /// texts of a series that is too large are not read, because symbols can make them far larger than their request.
    ///
    /// # Errors
    /// Why the series is refused.
    pub(crate) fn check(
        &self,
        limits: &LabelLimits,
    ) -> Result<CheckedLabels<'a>, InvalidLabels<'a>> {
        if self.0.len() > LABELS_READ_MAX {
            let (actual, limit) = (self.0.len(), limits.names_per_series_max);
            return Err(InvalidLabels::TooMany { actual, limit });
        }
        let bytes: usize = self.stored().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > limits.series_bytes_max {
            let too_large = InvalidLabels::TooLarge { bytes, limit: limits.series_bytes_max };
            return Err(self.exceeded(limits).unwrap_or(too_large));
        }
        let mut labels = SmallVec::with_capacity(self.0.len());
        for (name, value) in &self.0 {
            let text = |bytes| std::str::from_utf8(bytes).map_err(|_| InvalidLabels::Malformed);
            let (name, value) = (text(name)?, text(value)?);
            if name.is_empty() {
                return Err(InvalidLabels::Malformed);
            }
            if !value.is_empty() {
                labels.push((name, value));
            }
        }
        if labels.iter().all(|(name, _)| *name != METRIC_NAME) {
            return Err(InvalidLabels::Malformed);
        }
        if let Some([(name, _), _]) =
            labels.array_windows().find(|[a, b]: &&[(&str, &str); 2]| a.0 == b.0)
        {
            return Err(InvalidLabels::Duplicate { name });
        }
        self.exceeded(limits).map_or(Ok(CheckedLabels(labels)), Err)
    }

    /// The labels that have a value.
    fn stored(&self) -> impl Iterator<Item = SentLabel<'a>> {
        self.0.iter().copied().filter(|(_, value)| !value.is_empty())
    }

    /// The limit on the number of labels, or on one of them, that the series exceeds.
    fn exceeded(&self, limits: &LabelLimits) -> Option<InvalidLabels<'a>> {
        let actual = self.stored().count();
        if actual > limits.names_per_series_max {
            return Some(InvalidLabels::TooMany { actual, limit: limits.names_per_series_max });
        }
        self.stored().find_map(|label| refuse_long(label, limits))
    }

    /// The index of the rule that drops the series. Rules come before the tenant's label limits, so that dropping a series
    /// that exceeds them ends its errors.
    pub(crate) fn dropped_by(&self, rules: &DropRules, tenant: &TenantId) -> Option<usize> {
        let labels = self.check(&LabelLimits::STORABLE).ok()?;
        rules.dropped_by(tenant, labels.0.iter().copied())
    }

    /// The message for the sender; Prometheus' and Cortex' words.
    pub(crate) fn describe(&self, error: &InvalidLabels<'_>) -> String {
        match error {
            InvalidLabels::Malformed => format!("invalid metric name or labels, got {self}"),
            InvalidLabels::Duplicate { name } => {
                format!("invalid labels for series, labels {self}, duplicated label {name}")
            }
            InvalidLabels::TooMany { actual, limit } => {
                format!(
                    "series has too many labels (actual: {actual}, limit: {limit}) series: {self}"
                )
            }
            InvalidLabels::NameTooLong { name, limit } => {
                self.describe_long("name", name, name.len(), *limit)
            }
            InvalidLabels::ValueTooLong { name, bytes, limit } => {
                self.describe_long("value", name, *bytes, *limit)
            }
            InvalidLabels::TooLarge { bytes, limit } => {
                format!(
                    "labels of a series are too large (actual: {bytes} bytes, limit: {limit}) series: {self}"
                )
            }
        }
    }

    fn describe_long(&self, kind: &str, name: &[u8], actual: usize, limit: usize) -> String {
        let is_metric =
            |(name, value): &&SentLabel<'_>| *name == METRIC_NAME.as_bytes() && !value.is_empty();
        let metric = self.0.iter().find(is_metric);
        let metric = shown(metric.map_or(&[][..], |(_, value)| value));
        let name = shown(name);
        format!(
            "label {kind} too long for metric (actual: {actual}, limit: {limit}) metric: \
             {metric:?} label name: {name:?}"
        )
    }

    /// Truncates long values, and removes labels with long names or beyond the size of the largest series that `limits` allow.
    /// The labels that identify a target stay unchanged. Returns the name of the first label that was affected.
    pub(crate) fn truncate(&mut self, limits: &LabelLimits) -> Option<&'a [u8]> {
        let LabelLimits { name_bytes_max, value_bytes_max, .. } = *limits;
        let mut free_bytes = limits.series_bytes_max;
        let mut first = None;
        self.0.retain_mut(|label| {
            let (name, value) = *label;
            if [METRIC_NAME, "job", "instance"].iter().any(|it| it.as_bytes() == name) {
                return true;
            }
            let end = std::str::from_utf8(value)
                .map_or(value.len(), |it| it.floor_char_boundary(value_bytes_max));
            let fits = name.len() <= name_bytes_max && name.len() + end <= free_bytes;
            if fits {
                free_bytes -= name.len() + end;
                label.1 = &value[..end];
            }
            if !fits || end < value.len() {
                first.get_or_insert(name);
            }
            fits
        });
        first
    }

    /// Takes a label out.
    pub(crate) fn remove(&mut self, name: &str) {
        self.0.retain(|(known, _)| *known != name.as_bytes());
    }

    /// The value of a label, unless it is missing or empty.
    pub(crate) fn value(&self, name: &str) -> Option<&'a [u8]> {
        let (_, value) = self.0.iter().find(|(known, _)| *known == name.as_bytes())?;
        Some(*value).filter(|value| !value.is_empty())
    }

    pub(crate) fn has(&self, label: SentLabel<'_>) -> bool {
        self.0.contains(&label)
    }

    /// All of them, for tests.
    #[cfg(test)]
    pub(crate) fn to_pairs(&self) -> Vec<(String, String)> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        self.0.iter().map(|(name, value)| (text(name), text(value))).collect()
    }
}

impl fmt::Display for SentLabels<'_> {
    /// As [`model::Labels`] prints, but also with what those cannot be; each text cut.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (i, (name, value)) in self.0.iter().take(LABELS_SHOWN_MAX).enumerate() {
            let separator = if i > 0 { ", " } else { "" };
            let (name, value) = (shown(name), shown(value));
            if is_legacy_name(&name) {
                write!(f, "{separator}{name}={value:?}")?;
            } else {
                write!(f, "{separator}{name:?}={value:?}")?;
            }
        }
        f.write_str("}")
    }
}

impl InvalidLabels<'_> {
    /// The reason that metrics count it by.
    pub(crate) const fn reason(&self) -> Reason {
        match self {
            Self::Malformed => Reason::InvalidLabels,
            Self::Duplicate { .. } => Reason::DuplicateLabel,
            Self::TooMany { .. } => Reason::TooManyLabels,
            Self::NameTooLong { .. } => Reason::LabelNameTooLong,
            Self::ValueTooLong { .. } => Reason::LabelValueTooLong,
            Self::TooLarge { .. } => Reason::SeriesTooLarge,
        }
    }
}

impl CheckedLabels<'_> {
    /// The position of their series.
    pub(crate) fn position(&self, tenant: &TenantId) -> Position {
        position_of(tenant, self.0.iter().copied())
    }

    /// Writes them in [`model::Labels`]' encoding.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        for (name, value) in &self.0 {
            put_text(out, name);
            put_text(out, value);
        }
    }
}

fn refuse_long<'a>(label: SentLabel<'a>, limits: &LabelLimits) -> Option<InvalidLabels<'a>> {
    let (name, value) = label;
    let (limit, value_limit) = (limits.name_bytes_max, limits.value_bytes_max);
    if name.len() > limit {
        return Some(InvalidLabels::NameTooLong { name, limit });
    }
    let too_long = InvalidLabels::ValueTooLong { name, bytes: value.len(), limit: value_limit };
    (value.len() > value_limit).then_some(too_long)
}

/// The first [`SHOWN_CHARS_MAX`] characters, with replacements for what is not UTF-8.
pub(crate) fn shown(text: &[u8]) -> Cow<'_, str> {
    let text = &text[..text.len().min(4 * SHOWN_CHARS_MAX)];
    let mut text = String::from_utf8_lossy(text);
    if let Some((end, _)) = text.char_indices().nth(SHOWN_CHARS_MAX) {
        text.to_mut().truncate(end);
    }
    text
}
