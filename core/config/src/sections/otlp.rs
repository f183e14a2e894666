//! `otlp`: what becomes of OpenTelemetry's attributes and names.

use serde::{Deserialize, Serialize};

use crate::inline::Check;

/// How OpenTelemetry's metrics are stored.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Otlp {
    pub promote_all_resource_attributes: Option<bool>,
    pub promote_resource_attributes: Option<Vec<String>>,
    pub ignore_resource_attributes: Option<Vec<String>>,
    pub translation_strategy: Option<TranslationStrategy>,
    pub keep_identifying_resource_attributes: Option<bool>,
    pub convert_histograms_to_nhcb: Option<bool>,
    pub promote_scope_metadata: Option<bool>,
    /// True unless given.
    pub label_name_underscore_sanitization: Option<bool>,
    /// True unless given.
    pub label_name_preserve_multiple_underscores: Option<bool>,
}

#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
pub enum TranslationStrategy {
    #[serde(rename = "")]
    Unset,
    UnderscoreEscapingWithSuffixes,
    UnderscoreEscapingWithoutSuffixes,
    #[serde(rename = "NoUTF8EscapingWithSuffixes")]
    NoUtf8EscapingWithSuffixes,
    NoTranslation,
}

impl Check for Otlp {
    fn check(&self, (): &()) -> Result<(), String> {
        let all = self.promote_all_resource_attributes == Some(true);
        let promoted = self.promote_resource_attributes.as_deref().unwrap_or_default();
        let ignored = self.ignore_resource_attributes.as_deref().unwrap_or_default();
        if all && !promoted.is_empty() {
            let text = "'promote_all_resource_attributes' and 'promote_resource_attributes' cannot be \
                        configured simultaneously";
            return Err(text.to_owned());
        }
        if !all && !ignored.is_empty() {
            let text = "'ignore_resource_attributes' cannot be configured unless \
                        'promote_all_resource_attributes' is true";
            return Err(text.to_owned());
        }
        let attributes = if all { ignored } else { promoted };
        let is_wrong = |(i, name): (usize, &String)| {
            name.trim().is_empty()
                || attributes[..i].iter().any(|other| other.trim() == name.trim())
        };
        match attributes.iter().enumerate().any(is_wrong) {
            true => Err("a resource attribute is empty or duplicated".to_owned()),
            false => Ok(()),
        }
    }
}
