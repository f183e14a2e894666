//! The part of an info about downsampled data that the engine acts on.

use model::Day;

/// Up to which day values are approximate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Downsampling {
    /// The last day with approximate values.
    pub until: Day,
    /// Whether stored samples were requested, and had to be taken from rollups.
    pub is_thinned: bool,
}

impl Downsampling {
    /// Decodes the text of an info from another node. Messages have no field for this, so the beginnings of these texts are
    /// part of the protocol.
    #[must_use]
    pub fn decode(text: &str) -> Option<Self> {
        let after = |prefix: &str| {
            let (day, rest) = text.strip_prefix(prefix)?.split_once([' ', ','])?;
            Some((Day::parse(day)?, rest))
        };
        let last = ["Data up to ", "Some data up to ", "up to "].into_iter().find_map(after);
        let before = || after("Data before ").map(|(day, rest)| (day.previous(), rest));
        let (until, rest) = last.or_else(before)?;
        let is_thinned = rest.starts_with(" only the first and the last sample of each");
        Some(Self { until, is_thinned })
    }
}
