//! Matchers in the three ways in which `alertmanager.yml` may write them: `match`, `match_re`, `matchers`.
//!
//! They are compiled while the file is read, so that an error is reported with its location.

use std::collections::BTreeMap;

use config::mistake::refused;
use config::values::{LabelSet, Text};
use model::labels::is_legacy_name;
use model::{MatchOp, Matcher};
use serde::{Deserialize, Deserializer, Serialize, de};

use crate::alert_matcher::{advice, read_list};

/// The largest compiled expression, in bytes: lists of thousands of machines are valid.
const REGEX_BYTES_MAX: usize = 16 << 20;

/// `match`: labels with their values. Old.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(transparent)]
pub struct ValueMatchers(LabelSet);

/// `match_re`: labels with expressions. Old.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(transparent)]
pub struct RegexMatchers {
    written: LabelSet,
    #[serde(skip)]
    matchers: Vec<Matcher>,
}

/// `matchers`: lines such as `severity="page"` or `{severity="page",team=~"a|b"}`.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(transparent)]
pub struct MatcherLines(Vec<MatcherLine>);

/// One of these lines.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
struct MatcherLine {
    written: String,
    #[serde(skip)]
    matchers: Vec<Matcher>,
}

/// What a route or one side of an inhibit rule has of them.
pub(super) fn all(
    values: Option<&ValueMatchers>,
    regexes: Option<&RegexMatchers>,
    lines: Option<&MatcherLines>,
) -> Vec<Matcher> {
    let values = values.into_iter().flat_map(|ValueMatchers(labels)| labels);
    let values = values.map(|(name, Text(value))| Matcher::equal(name, value));
    let regexes = regexes.into_iter().flat_map(|regexes| regexes.matchers.iter().cloned());
    let lines = lines.into_iter().flat_map(|MatcherLines(lines)| lines);
    values.chain(regexes).chain(lines.flat_map(|line| line.matchers.iter().cloned())).collect()
}

impl<'de> Deserialize<'de> for ValueMatchers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let labels = LabelSet::deserialize(deserializer)?;
        labels.keys().try_for_each(|name| check_name(name))?;
        Ok(Self(labels))
    }
}

impl<'de> Deserialize<'de> for RegexMatchers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (mut written, mut matchers) = (LabelSet::new(), Vec::new());
        for (name, regex) in BTreeMap::<String, Option<String>>::deserialize(deserializer)? {
            check_name(&name)?;
            let missing = || refused(&format!("invalid regexp value for {name:?}"));
            let regex = regex.ok_or_else(missing)?;
            // Group keys have the expression as Alertmanager anchors it.
            let anchored = format!("^(?:{regex})$");
            let matcher =
                Matcher::with_size_limit(&name, MatchOp::Regex, &anchored, REGEX_BYTES_MAX);
            matchers.push(matcher.map_err(|error| refused(&error.to_string()))?);
            written.insert(name, Text(regex));
        }
        Ok(Self { written, matchers })
    }
}

fn check_name<E: de::Error>(name: &str) -> Result<(), E> {
    match is_legacy_name(name) {
        true => Ok(()),
        false => Err(refused(&format!("invalid label name {name:?}"))),
    }
}

impl MatcherLines {
    /// What to write instead of lines that the newer grammar cannot read, or reads differently.
    pub(super) fn advice(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|MatcherLine { written, .. }| {
            let better = advice(written)?;
            Some(format!("matchers should be quoted: write {better} instead of {written}"))
        })
    }
}

impl<'de> Deserialize<'de> for MatcherLine {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = String::deserialize(deserializer)?;
        let matchers = read_list(&written).map_err(|error| refused(&error.to_string()))?;
        Ok(Self { written, matchers })
    }
}
