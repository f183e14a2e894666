//! Experimental parts of the language (`--enable-feature`), by Prometheus' names.

use promql::fragment::CounterSign;
use promql::parse::{Feature, ParseOptions};
use promql::roster::NameRemoval;
use tracing::warn;

/// The enabled features.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Features {
    /// The syntax that is enabled.
    pub(crate) parse: ParseOptions,
    /// When series lose their names.
    pub(crate) removal: NameRemoval,
    /// Whether counters are taken to begin at the start timestamps of their samples.
    pub(crate) uses_starts: bool,
    /// How counters are distinguished from other metrics.
    pub(crate) counters: CounterSign,
}

impl Features {
    /// The features with these names. Unknown ones are logged and ignored, so that Prometheus' flags can be used
    /// unchanged.
    pub(crate) fn named(names: &[String]) -> Self {
        let mut features = Self::default();
        for name in names.iter().flat_map(|names| names.split(',')) {
            features.enable(name.trim());
        }
        features
    }

    fn enable(&mut self, name: &str) {
        let parse = self.parse;
        match name {
            "promql-experimental-functions" => {
                self.parse = parse.with(Feature::ExperimentalFunctions);
            }
            "promql-extended-range-selectors" => {
                self.parse = parse.with(Feature::ExtendedRangeSelectors);
            }
            "promql-binop-fill-modifiers" => self.parse = parse.with(Feature::FillModifiers),
            "promql-delayed-name-removal" => self.removal = NameRemoval::Delayed,
            "use-start-timestamps" => self.uses_starts = true,
            "type-and-unit-labels" => self.counters = CounterSign::Type,
            // Other roles read the first four. The others are the default.
            "auto-reload-config"
            | "extra-scrape-metrics"
            | "created-timestamp-zero-ingestion"
            | "otlp-native-delta-ingestion"
            | "otlp-deltatocumulative"
            | "concurrent-rule-eval"
            | "exemplar-storage"
            | "promql-duration-expr"
            | "promql-per-step-stats"
            | "" => {}
            _ => warn!(feature = name, "no such feature for --enable-feature"),
        }
    }
}

impl Default for Features {
    fn default() -> Self {
        Self {
            parse: ParseOptions::default(),
            removal: NameRemoval::Immediate,
            uses_starts: false,
            counters: CounterSign::Name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_have_the_names_of_prometheus() {
        let names = ["promql-binop-fill-modifiers, promql-delayed-name-removal".to_owned()];
        let features = Features::named(&names);
        assert!(features.parse.has(Feature::FillModifiers));
        assert!(!features.parse.has(Feature::ExperimentalFunctions));
        assert_eq!(features.removal, NameRemoval::Delayed);
        let unknown = Features::named(&["native-histograms".to_owned(), String::new()]);
        assert_eq!(unknown.parse, ParseOptions::default());
    }
}
