//! Compiled regular expressions that match whole values, and a cache of them.
//!
//! Dashboards and rules repeat their expressions, and compiling one takes longer than the rest of a small query. A [`Regex`]
//! keeps the buffers of its searches, which can grow to megabytes for each thread. Its clones share only the compiled
//! program, so the cache hands out clones, and its entries never grow.

use std::sync::{Arc, LazyLock};

use regex::Regex;

use super::{MatcherError, compile_as};
use crate::cache::ByteCache;

/// The longest expression that is cached, and the largest automaton.
pub(super) const CACHED_TEXT_BYTES_MAX: usize = 4 << 10;
pub(super) const CACHED_BYTES_MAX: usize = 64 << 10;

/// The library does not tell the size of an automaton, so each counts as the largest one. Most take a fraction of that.
const CACHED_ENTRIES_MAX: usize = 256;

static COMPILED: LazyLock<ByteCache<Box<str>, Regex>> =
    LazyLock::new(|| ByteCache::new(CACHED_ENTRIES_MAX * CACHED_BYTES_MAX));

/// A compiled expression. Its clones also share the buffers of searches.
#[derive(Debug, Clone)]
pub(super) struct Automaton {
    pub(super) regex: Arc<Regex>,
    /// Whether it is too large for the cache.
    pub(super) is_large: bool,
}

impl Automaton {
    /// Compiles an expression in Go's dialect to at most `bytes_max`.
    pub(super) fn new(text: &str, bytes_max: usize) -> Result<Self, MatcherError> {
        let compile = |bytes_max| compile_as(text, |ours| format!("^(?s:{ours})$"), bytes_max);
        let of = |regex, is_large| Self { regex: Arc::new(regex), is_large };
        let is_long = text.len() > CACHED_TEXT_BYTES_MAX;
        // A cached automaton could exceed a lower limit.
        if is_long || bytes_max < CACHED_BYTES_MAX {
            return Ok(of(compile(bytes_max)?, is_long));
        }
        let key = Box::from(text);
        if let Some(regex) = COMPILED.get(&key) {
            return Ok(of(regex, false));
        }
        match compile(CACHED_BYTES_MAX) {
            Ok(regex) => {
                COMPILED.put(&key, regex.clone(), CACHED_BYTES_MAX);
                Ok(of(regex, false))
            }
            Err(error) if error.is_too_large && bytes_max > CACHED_BYTES_MAX => {
                Ok(of(compile(bytes_max)?, true))
            }
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::matcher::REGEX_BYTES_MAX;

    /// Clones of a compiled expression share its text.
    fn is_compiled_once(text: &str) -> bool {
        let [first, second] = [(); 2].map(|()| Automaton::new(text, REGEX_BYTES_MAX).unwrap());
        assert!(!Arc::ptr_eq(&first.regex, &second.regex), "each has its own buffers");
        let is_shared = std::ptr::eq(first.regex.as_str(), second.regex.as_str());
        assert_eq!(first.is_large, !is_shared);
        is_shared
    }

    #[test]
    fn ordinary_expressions_are_compiled_once() {
        assert!(is_compiled_once("(/dev/)?(disk.p.+|nv.+|rb.+|sd.+|vd.+|xv.+|dm-.+|md.+|da.+)"));
        assert!(!is_compiled_once(".{200}"));
        assert!(!is_compiled_once(&format!("[{}]", "a".repeat(CACHED_TEXT_BYTES_MAX))));
    }

    #[test]
    fn a_cached_expression_still_exceeds_a_lower_limit() {
        assert!(is_compiled_once(".{10}"));
        assert!(Automaton::new(".{10}", 100).unwrap_err().is_too_large);
    }

    #[test]
    fn the_cache_is_bounded() {
        for i in 0..2 * CACHED_ENTRIES_MAX {
            Automaton::new(&format!("a+{i}"), REGEX_BYTES_MAX).unwrap();
        }
        assert!(COMPILED.bytes() <= (CACHED_ENTRIES_MAX * CACHED_BYTES_MAX) as u64);
    }
}
