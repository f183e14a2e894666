//! Writes matchers as selectors. Servers differ in their syntax for label names such as `service.name`.

use model::Matcher;
use model::labels::is_legacy_name;
use promql::quote;

use crate::SourceError;
use crate::protocol::non_empty_matchers;

/// How to write a label name that is not an identifier.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameSyntax {
    /// `"service.name"`, as in Prometheus 3.
    Quoted,
    /// `service\.name`, as in VictoriaMetrics.
    Escaped,
    /// Prometheus 2 has no such labels.
    Unsupported,
}

impl NameSyntax {
    /// The syntax to retry with, if `error` is a parser's rejection of a quoted name. Only the text identifies the parser.
    pub(super) fn after(error: &SourceError) -> Option<Self> {
        let SourceError::Status { status: 400 | 422, message } = error else { return None };
        if message.contains("unexpected string") && message.contains("in label matching") {
            return Some(Self::Unsupported);
        }
        // VictoriaMetrics quotes the query first, so the cause may have been cut off.
        let phrases = ["cannot parse", "error when executing query"];
        phrases.iter().any(|phrase| message.contains(phrase)).then_some(Self::Escaped)
    }

    /// A selector for each set that the server can have series for.
    pub(crate) fn selectors(self, sets: &[Vec<Matcher>]) -> Vec<String> {
        sets.iter().filter_map(|set| self.selector(set)).collect()
    }

    fn selector(self, matchers: &[Matcher]) -> Option<String> {
        let mut terms = vec![];
        for matcher in non_empty_matchers(matchers) {
            let name = match self {
                _ if is_legacy_name(matcher.name()) => matcher.name().to_owned(),
                Self::Quoted => quote(matcher.name()),
                Self::Escaped => escape(matcher.name()),
                Self::Unsupported if matcher.matches_empty() => continue,
                Self::Unsupported => return None,
            };
            terms.push(format!("{name}{}{}", matcher.op().symbol(), quote(matcher.value())));
        }
        Some(format!("{{{}}}", terms.join(",")))
    }
}

pub(super) fn has_quoted_names(sets: &[Vec<Matcher>]) -> bool {
    sets.iter().flatten().any(|matcher| !is_legacy_name(matcher.name()))
}

fn escape(name: &str) -> String {
    let escaped =
        |char: char| (!char.is_ascii_alphabetic()).then_some('\\').into_iter().chain([char]);
    name.chars().flat_map(escaped).collect()
}

/// A label name as a segment of a URL's path.
pub(super) fn path_segment(name: &str) -> String {
    // Routers decode and normalize the path first, so these need the escaping of Prometheus 3.
    if name.contains('/') || name.starts_with("U__") || matches!(name, "." | "..") {
        let escaped = name.chars().map(|char| match char {
            'a'..='z' | 'A'..='Z' => char.to_string(),
            _ => format!("_{:x}_", u32::from(char)),
        });
        return format!("U__{}", escaped.collect::<String>());
    }
    url::form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20")
}
