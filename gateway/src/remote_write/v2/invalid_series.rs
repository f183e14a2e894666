//! The error message for a series that does not keep to remote write 2.0; Prometheus' words.

use std::fmt::Write;

use super::symbols::{Refs, SymbolTable};

/// Numbers of symbols that a text shows. More would lie behind the 1,000 bytes that a sender gets of it.
const REFS_SHOWN_MAX: usize = 250;

/// A series that refers to missing symbols, or has no sample, histogram or exemplar.
#[derive(Debug)]
pub(super) struct InvalidSeries<'a> {
    /// Of its labels.
    pub(super) refs: Refs<'a>,
    pub(super) help: u32,
    pub(super) unit: u32,
}

impl InvalidSeries<'_> {
    pub(super) fn describe(&self, symbols: &SymbolTable, body: &[u8]) -> String {
        let size = symbols.len();
        if let Some(error) = self.wrong_labels(symbols) {
            return format!("parsing labels for series {}: {error}", self.shown());
        }
        for (name, symbol) in [("help_ref", self.help), ("unit_ref", self.unit)] {
            if !symbols.has(symbol) {
                let refs = self.shown();
                return format!(
                    "parsing metadata for series {refs}: metadata {name} {symbol} outside of symbols \
                     table (size {size})"
                );
            }
        }
        let text = "TimeSeries must contain at least one sample or histogram for series";
        match symbols.labels(body, self.refs.clone()) {
            Ok(labels) => format!("{text} {labels}"),
            Err(error) => format!("{text} {}: {error}", self.shown()),
        }
    }

    fn wrong_labels(&self, symbols: &SymbolTable) -> Option<String> {
        let refs = self.refs.clone().map_while(Result::ok);
        let count = refs.clone().count();
        if !count.is_multiple_of(2) {
            return Some(format!("invalid labelRefs length {count}"));
        }
        let mut pairs = refs.clone().step_by(2).zip(refs.skip(1).step_by(2));
        let (name, value) =
            pairs.find(|(name, value)| !symbols.has(*name) || !symbols.has(*value))?;
        let size = symbols.len();
        Some(format!(
            "labelRefs {name} (name) = {value} (value) outside of symbols table (size {size})"
        ))
    }

    /// The numbers as Go prints them.
    fn shown(&self) -> String {
        let mut text = "[".to_owned();
        for (i, symbol) in self.refs.clone().map_while(Result::ok).take(REFS_SHOWN_MAX).enumerate()
        {
            let separator = if i > 0 { " " } else { "" };
            write!(text, "{separator}{symbol}").ok();
        }
        text + "]"
    }
}
