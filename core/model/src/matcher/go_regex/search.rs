//! Regular expressions that look for their matches anywhere in a text, as the templates of alerts need them.

use std::sync::Arc;

use regex::Regex;

use super::{GoCaptures, GoRegex, Groups};
use crate::matcher::{MatcherError, REGEX_BYTES_MAX, compile_as};

/// An expression of Go's dialect that may match parts of a text.
#[derive(Debug, Clone)]
pub struct GoSearch {
    regex: Arc<Regex>,
    /// The same, for its groups.
    groups: GoRegex,
}

impl GoSearch {
    /// Compiles `text`.
    ///
    /// # Errors
    /// When it is no regular expression, or one of absurd size.
    pub fn new(text: &str) -> Result<Self, MatcherError> {
        let regex = Arc::new(compile_as(text, |ours| ours.to_owned(), REGEX_BYTES_MAX)?);
        let groups = GoRegex { set: None, groups: Groups::Parts(Arc::clone(&regex)) };
        Ok(Self { regex, groups })
    }

    /// Whether it matches a part of `text`.
    #[must_use]
    pub fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    /// `text` with `replacement` for each match, in which `$1`, `${name}` and the like stand for what the groups match.
    /// `None` if that has more than `bytes_max`.
    #[must_use]
    pub fn replace_all(&self, text: &str, replacement: &str, bytes_max: usize) -> Option<String> {
        let template = self.groups.template(replacement);
        let (mut out, mut end) = (String::new(), 0);
        for parts in self.regex.captures_iter(text) {
            let Some(whole) = parts.get(0) else { continue };
            out.push_str(&text[end..whole.start()]);
            end = whole.end();
            out.push_str(&GoCaptures { text, parts: Some(parts) }.expand(&template));
            if out.len() > bytes_max {
                return None;
            }
        }
        out.push_str(&text[end..]);
        (out.len() <= bytes_max).then_some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_are_replaced_as_in_go() {
        for (expression, replacement, text, expected) in [
            ("(a)b", "x$1", "ab cab", "xa cxa"),
            ("", "-", "ab", "-a-b-"),
            ("a*", "x", "baaac", "xbxcx"),
            ("(?P<first>[a-z]+)=([0-9]+)", "$2=${first}", "a=1, bc=23", "1=a, 23=bc"),
            (r"\d", "$", "1 ٣", "$ ٣"),
            ("b.c", "x", "b\nc", "b\nc"),
        ] {
            let search = GoSearch::new(expression).unwrap();
            let replaced = search.replace_all(text, replacement, 100);
            assert_eq!(replaced.as_deref(), Some(expected), "{expression}");
        }
        assert!(GoSearch::new("b+").unwrap().is_match("abc"));
        assert!(GoSearch::new("a)(b").is_err());
    }

    #[test]
    fn a_text_that_explodes_is_refused() {
        let search = GoSearch::new("").unwrap();
        assert_eq!(search.replace_all("ab", "0123456789", 32).map(|text| text.len()), Some(32));
        assert_eq!(search.replace_all("ab", "0123456789", 31), None);
    }
}
