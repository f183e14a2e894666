//! The settings of a translation: the `otlp` section of the configuration file, and some flags.

use std::collections::BTreeSet;

use config::sections::otlp::{Otlp, TranslationStrategy};

/// The settings that come from flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TranslationFlags {
    /// Deltas are stored as they are, not summed.
    pub native_deltas: bool,
    /// Series get the labels `__type__` and `__unit__`.
    pub type_and_unit_labels: bool,
    /// The lookback delta of queries. `target_info` gets two samples in this time.
    pub lookback_ms: i64,
}

/// How requests are translated.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Options {
    pub(crate) flags: TranslationFlags,
    pub(crate) escapes: bool,
    pub(crate) adds_suffixes: bool,
    pub(crate) promotes_all: bool,
    /// The ignored resource attributes if all are promoted, otherwise the promoted ones.
    listed: BTreeSet<String>,
    pub(crate) keeps_identifying: bool,
    pub(crate) custom_buckets: bool,
    pub(crate) promotes_scope: bool,
    pub(crate) prefixes_underscore: bool,
    pub(crate) preserves_underscores: bool,
    /// All other fields as text. It is part of each key, so a reload needs no cache invalidation.
    pub(crate) identity: String,
}

impl Default for TranslationFlags {
    fn default() -> Self {
        Self { native_deltas: false, type_and_unit_labels: false, lookback_ms: 300_000 }
    }
}

impl Options {
    /// The options of an `otlp` section, with Prometheus' defaults.
    pub fn new(section: Option<&Otlp>, flags: TranslationFlags) -> Self {
        let default = Otlp::default();
        let section = section.unwrap_or(&default);
        let (escapes, adds_suffixes) = match section.translation_strategy {
            None | Some(TranslationStrategy::UnderscoreEscapingWithSuffixes) => (true, true),
            Some(TranslationStrategy::UnderscoreEscapingWithoutSuffixes) => (true, false),
            Some(TranslationStrategy::NoUtf8EscapingWithSuffixes) => (false, true),
            // Prometheus does not replace an empty string with the default.
            Some(TranslationStrategy::NoTranslation | TranslationStrategy::Unset) => (false, false),
        };
        let promotes_all = section.promote_all_resource_attributes.unwrap_or(false);
        let listed = match promotes_all {
            true => &section.ignore_resource_attributes,
            false => &section.promote_resource_attributes,
        };
        let options = Self {
            flags,
            escapes,
            adds_suffixes,
            promotes_all,
            listed: listed.iter().flatten().map(|name| name.trim().to_owned()).collect(),
            keeps_identifying: section.keep_identifying_resource_attributes.unwrap_or(false),
            custom_buckets: section.convert_histograms_to_nhcb.unwrap_or(false),
            promotes_scope: section.promote_scope_metadata.unwrap_or(false),
            prefixes_underscore: section.label_name_underscore_sanitization.unwrap_or(true),
            preserves_underscores: section.label_name_preserve_multiple_underscores.unwrap_or(true),
            identity: String::new(),
        };
        Self { identity: format!("{options:?}"), ..options }
    }

    /// Whether this resource attribute becomes a label of all series of its resource.
    pub(crate) fn promotes(&self, key: &str) -> bool {
        self.promotes_all != self.listed.contains(key)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self::new(None, TranslationFlags::default())
    }
}
