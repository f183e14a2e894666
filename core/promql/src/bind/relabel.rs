//! `label_replace` and `label_join`: other labels for the same rows.

use model::labels::METRIC_NAME;
use model::{FailureKind, GoRegex, GoTemplate, Labels};

use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{Roster, SharedRoster, labels_bytes};

/// The longest invalid pattern that an error repeats whole.
const QUOTED_BYTES_MAX: usize = 256;

/// How labels change.
#[derive(Debug, Clone)]
pub enum Relabel {
    /// `label_replace`
    Replace {
        /// The label that is set where the pattern matches.
        destination: String,
        /// What it is set to.
        replacement: GoTemplate,
        /// The label that the pattern is held against.
        source: String,
        /// Must match the whole value.
        pattern: GoRegex,
    },
    /// `label_join`
    Join {
        /// The label that is set.
        destination: String,
        /// Stands between the values.
        separator: String,
        /// The labels whose values are joined.
        sources: Vec<String>,
    },
}

impl Relabel {
    /// `label_replace(…, destination, replacement, source, pattern)`
    ///
    /// # Errors
    /// When the pattern is no regular expression or the destination no label name; Prometheus'
    /// texts.
    pub fn replace(
        destination: &str,
        replacement: &str,
        source: &str,
        pattern: &str,
    ) -> Result<Self, OpError> {
        let compiled = GoRegex::new(pattern).map_err(|error| {
            // Prometheus repeats the pattern. The error has only its start, and the cause.
            let is_plain = !error.is_too_large && pattern.len() <= QUOTED_BYTES_MAX;
            let detail = if is_plain { pattern } else { &error.message };
            refused(format!("invalid regular expression in label_replace(): {detail}"))
        })?;
        check_name("destination", "label_replace", destination)?;
        Ok(Self::Replace {
            destination: destination.to_owned(),
            replacement: compiled.template(replacement),
            source: source.to_owned(),
            pattern: compiled,
        })
    }

    /// `label_join(…, destination, separator, sources…)`
    ///
    /// # Errors
    /// When one of the labels has no possible name; Prometheus' texts.
    pub fn join(destination: &str, separator: &str, sources: Vec<String>) -> Result<Self, OpError> {
        for source in &sources {
            check_name("source", "label_join", source)?;
        }
        check_name("destination", "label_join", destination)?;
        let (destination, separator) = (destination.to_owned(), separator.to_owned());
        Ok(Self::Join { destination, separator, sources })
    }

    /// The same series with their new labels. A name that is set stays to the end of the query.
    ///
    /// # Errors
    /// When the query may not go on.
    pub fn apply(&self, roster: &Roster, meter: &mut Meter<'_>) -> Result<SharedRoster, OpError> {
        let (mut leaving, mut buffer) = (roster.leaving.clone(), vec![]);
        let mut relabelled = |(i, labels): (usize, &Labels)| {
            let Some((destination, value)) = self.value(labels) else { return labels.clone() };
            if destination == METRIC_NAME && !leaving.is_empty() {
                leaving[i] = false;
            }
            labels.with(destination, &value, &mut buffer)
        };
        let series = roster.series.iter().enumerate().map(|one| {
            let labels = relabelled(one);
            meter.series(labels_bytes(&labels))?;
            Ok(labels)
        });
        let series = series.collect::<Result<Vec<Labels>, OpError>>()?;
        Ok(SharedRoster::new(Roster { series, leaving }))
    }

    /// The name of the function.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Replace { .. } => "label_replace",
            Self::Join { .. } => "label_join",
        }
    }

    /// Which label is set to what; `None` when the labels stay as they are.
    fn value(&self, labels: &Labels) -> Option<(&str, String)> {
        match self {
            Self::Replace { destination, replacement, source, pattern } => {
                let value = labels.get(source).unwrap_or_default();
                Some((destination, pattern.expand(value, replacement)?))
            }
            Self::Join { destination, separator, sources } => {
                let values: Vec<&str> =
                    sources.iter().map(|it| labels.get(it).unwrap_or_default()).collect();
                Some((destination, values.join(separator)))
            }
        }
    }
}

/// A label may be called anything but nothing.
fn check_name(role: &str, function: &str, name: &str) -> Result<(), OpError> {
    // What was no UTF-8 has been replaced by this character on the way.
    if name.is_empty() || name.contains(char::REPLACEMENT_CHARACTER) {
        return Err(refused(format!("invalid {role} label name in {function}(): {name}")));
    }
    Ok(())
}

fn refused(text: String) -> OpError {
    OpError::new(FailureKind::Execution, "err-varve-relabel", text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ledger;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        Labels::from_pairs(pairs.iter().copied())
    }

    fn replaced(destination: &str, replacement: &str, source: &str, pattern: &str) -> String {
        let roster = Roster::shared(vec![labels(&[("__name__", "m"), ("src", "source-value-10")])]);
        let relabel = Relabel::replace(destination, replacement, source, pattern).unwrap();
        applied(&relabel, &roster).series[0].to_string()
    }

    fn applied(relabel: &Relabel, roster: &Roster) -> SharedRoster {
        relabel.apply(roster, &mut Meter::new(&Ledger::default())).unwrap()
    }

    #[test]
    fn parts_of_the_match_are_filled_in() {
        for (replacement, source, pattern, expected) in [
            (
                "to-$1",
                "src",
                "source-value-(.*)",
                r#"{__name__="m", dst="to-10", src="source-value-10"}"#,
            ),
            ("a$01${1-}", "src", "(s).*", r#"{__name__="m", dst="a${1-}", src="source-value-10"}"#),
            ("to-$1", "src", "value-(.*)", r#"{__name__="m", src="source-value-10"}"#),
            ("", "src", ".*", r#"{__name__="m", src="source-value-10"}"#),
            ("x", "missing", "^$", r#"{__name__="m", dst="x", src="source-value-10"}"#),
            ("${1}y$$", "src", "(s).*", r#"{__name__="m", dst="sy$", src="source-value-10"}"#),
        ] {
            assert_eq!(replaced("dst", replacement, source, pattern), expected);
        }
        assert_eq!(replaced("src", "", "src", ".*"), r#"{__name__="m"}"#);
    }

    #[test]
    fn values_are_joined() {
        let roster = Roster::shared(vec![labels(&[("a", "x"), ("c", "z")])]);
        let sources = ["a", "b", "c"].map(str::to_owned).to_vec();
        let join = Relabel::join("d", "-", sources).unwrap();
        assert_eq!(applied(&join, &roster).series[0].get("d"), Some("x--z"));
    }

    #[test]
    fn a_name_that_is_set_stays() {
        let series = vec![labels(&[("__name__", "m"), ("a", "x")])];
        let roster = Roster { series, leaving: vec![true] };
        let replace = Relabel::replace("__name__", "n", "a", "x").unwrap();
        assert!(!applied(&replace, &roster).is_leaving(0));
        let replace = Relabel::replace("b", "n", "a", "x").unwrap();
        assert!(applied(&replace, &roster).is_leaving(0));
    }

    #[test]
    fn a_long_or_large_pattern_is_refused_briefly_with_the_cause() {
        let unclosed = format!("({}", "a".repeat(9_000));
        for (pattern, cause) in
            [(&*unclosed, "missing closing )"), (r"(\pL{1,100}x){1,10}", "use fewer")]
        {
            let text = Relabel::replace("dst", "", "src", pattern).unwrap_err().to_string();
            assert!(text.len() < 400 && text.contains(cause), "{text}");
        }
    }

    #[test]
    fn what_cannot_be_is_refused_in_prometheus_words() {
        let text = |result: Result<Relabel, OpError>| result.unwrap_err().to_string();
        assert_eq!(
            text(Relabel::replace("dst", "", "src", "(.*")),
            "invalid regular expression in label_replace(): (.*"
        );
        assert_eq!(
            text(Relabel::replace("", "", "src", "")),
            "invalid destination label name in label_replace(): "
        );
        assert_eq!(
            text(Relabel::join("d", "", vec![String::new()])),
            "invalid source label name in label_join(): "
        );
    }
}
