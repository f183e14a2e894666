//! The exemplars of a series: checked, and encoded as they travel on.

use model::TimestampMs;
use model::labels::put_text;
use smallvec::SmallVec;

use crate::labels::SentLabel;
use crate::rejections::Reason;

/// Characters of an exemplar's label names and values together; OpenMetrics' limit, and
/// Prometheus'.
const LABEL_RUNES_MAX: usize = 128;

/// An exemplar as it was sent, still unchecked.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct SentExemplar<'a> {
    pub(crate) timestamp_ms: TimestampMs,
    pub(crate) value: f64,
    labels: SmallVec<SentLabel<'a>, 4>,
}

impl<'a> SentExemplar<'a> {
    pub(crate) fn push_label(&mut self, label: SentLabel<'a>) {
        // More than that cannot be within the limit of characters, since a name has one at least. One too many is
        // enough to refuse the exemplar.
        if self.labels.len() <= LABEL_RUNES_MAX {
            self.labels.push(label);
        }
    }

    /// Checks the labels, and writes them to `out` in [`model::Labels`]' encoding.
    ///
    /// # Errors
    /// Why the exemplar is dropped.
    pub(crate) fn encode_labels(&mut self, out: &mut Vec<u8>) -> Result<(), Reason> {
        out.clear();
        if self.labels.len() > LABEL_RUNES_MAX {
            return Err(Reason::ExemplarLabelsTooLong);
        }
        self.labels.sort_unstable_by_key(|(name, _)| *name);
        let (mut runes, mut before) = (0, "");
        for (name, value) in self.labels.iter().copied() {
            let text = |bytes| std::str::from_utf8(bytes).map_err(|_| Reason::InvalidExemplar);
            let (name, value) = (text(name)?, text(value)?);
            if name.is_empty() || !value.is_empty() && name == before {
                return Err(Reason::InvalidExemplar);
            }
            runes += name.chars().count() + value.chars().count();
            if runes > LABEL_RUNES_MAX {
                return Err(Reason::ExemplarLabelsTooLong);
            }
            // An empty value is no label.
            if !value.is_empty() {
                put_text(out, name);
                put_text(out, value);
                before = name;
            }
        }
        Ok(())
    }
}
