//! The limit on the compiled regular expressions of one request.

use std::collections::HashSet;

use super::automaton::{CACHED_BYTES_MAX, CACHED_TEXT_BYTES_MAX};
use super::{MatchOp, Matcher, MatcherError, REGEX_BYTES_MAX, ValueRegex, refusal};

/// The most memory for the large expressions of one request: twice that of 128 automata of the largest size.
const REQUEST_BYTES_MAX: usize = 256 << 20;

/// Calls a function that may compute for long, once.
pub type RunSlow = fn(&mut dyn FnMut());

/// Builds the matchers of one request. A large expression that is repeated is compiled and counted once.
#[derive(Debug)]
pub struct RegexBudget {
    bytes_left: usize,
    large: Vec<Matcher>,
    is_stored: bool,
    run_slow: RunSlow,
}

impl Default for RegexBudget {
    /// A budget that compiles everything on the calling thread.
    fn default() -> Self {
        Self::new(|work| work())
    }
}

impl RegexBudget {
    /// A budget that passes slow compilations to `run_slow`.
    #[must_use]
    pub const fn new(run_slow: RunSlow) -> Self {
        Self { bytes_left: REQUEST_BYTES_MAX, large: Vec::new(), is_stored: false, run_slow }
    }

    /// Accepts only what [`Matcher::new`] accepts, so that every release can read the matchers once they are stored.
    #[must_use]
    pub fn for_storage(self) -> Self {
        Self { is_stored: true, ..self }
    }

    /// As [`Matcher::new`], but long lists of names do not count toward the size of the automaton.
    ///
    /// # Errors
    /// When the expression is invalid, or too large by itself or together with the earlier ones.
    pub fn matcher(
        &mut self,
        name: &str,
        op: MatchOp,
        value: &str,
    ) -> Result<Matcher, MatcherError> {
        if matches!(op, MatchOp::Equal | MatchOp::NotEqual) {
            return Matcher::new(name, op, value);
        }
        if let Some(same) = self.large.iter().find(|it| it.value() == value) {
            return Ok(Matcher { name: name.into(), op, ..same.clone() });
        }
        let regex = Some(self.compile(value)?);
        let matcher = Matcher { name: name.into(), op, value: value.into(), regex };
        let bytes = matcher.large_bytes();
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(|| exhausted(value))?;
        if bytes > 0 {
            self.large.push(matcher.clone());
        }
        Ok(matcher)
    }

    fn compile(&self, text: &str) -> Result<ValueRegex, MatcherError> {
        if text.len() <= CACHED_TEXT_BYTES_MAX && !may_fold_classes(text) {
            match ValueRegex::new(text, CACHED_BYTES_MAX) {
                Err(error) if error.is_too_large => {}
                compiled => return compiled,
            }
        }
        let mut compiled = None;
        (self.run_slow)(&mut || {
            compiled = Some(match self.is_stored {
                true => ValueRegex::new(text, REGEX_BYTES_MAX),
                false => ValueRegex::with_lists(text),
            });
        });
        compiled.expect("`run_slow` calls its argument")
    }
}

/// The memory of the large compiled expressions among `matchers`. Equal expressions count once.
pub fn large_regex_bytes<'a>(matchers: impl IntoIterator<Item = &'a Matcher>) -> usize {
    let mut seen = HashSet::new();
    let large = matchers.into_iter().filter(|it| it.large_bytes() > 0 && seen.insert(it.value()));
    large.map(Matcher::large_bytes).sum()
}

/// Whether `text` may have a character class under `(?i)`. Folding the case of a wide class takes milliseconds.
fn may_fold_classes(text: &str) -> bool {
    let sets_flag = |rest: &str| rest.trim_start_matches(['m', 's', 'U']).starts_with('i');
    text.split("(?").skip(1).any(sets_flag) && text.contains(['[', '\\'])
}

fn exhausted(text: &str) -> MatcherError {
    let reason =
        format!("the request's compiled regular expressions exceed {REQUEST_BYTES_MAX} bytes");
    let message = format!("{}; use fewer or shorter expressions", refusal(&reason, text));
    MatcherError { message, is_too_large: true }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static SLOW_RUNS: Cell<u32> = const { Cell::new(0) };
    }

    fn long_list() -> String {
        let names: Vec<String> = (0..10_000).map(|i| format!("{i:05}-payment-service")).collect();
        format!("({})-[a-z0-9]+", names.join("|"))
    }

    #[test]
    fn only_slow_compilations_leave_the_calling_thread() {
        let mut budget = RegexBudget::new(|work| {
            SLOW_RUNS.set(SLOW_RUNS.get() + 1);
            work();
        });
        let list = long_list();
        for (text, slow_runs, why) in [
            ("a|b", 0, "a short list"),
            ("(?i).*error.*", 0, "a small automaton"),
            (r"(?i)\pN", 1, "a folded class"),
            (".{200}", 1, "a large automaton"),
            (&list, 1, "a long text"),
            (&list, 0, "a repetition"),
        ] {
            budget.matcher("l", MatchOp::Regex, text).unwrap();
            assert_eq!(SLOW_RUNS.take(), slow_runs, "{why}");
        }
    }

    #[test]
    fn the_expressions_of_a_request_share_one_limit() {
        let mut budget = RegexBudget { bytes_left: 2 << 20, ..RegexBudget::default() };
        let accepted = [".{200}", ".{201}", ".{200}", "small.*x"];
        let accepted = accepted.map(|text| budget.matcher("l", MatchOp::NotRegex, text).unwrap());
        assert_eq!(large_regex_bytes(&accepted), 2 << 20);
        assert_eq!(
            budget.matcher("l", MatchOp::Regex, ".{202}").unwrap_err().message,
            "the request's compiled regular expressions exceed 268435456 bytes: `.{202}`; \
             use fewer or shorter expressions"
        );
    }

    #[test]
    fn stored_matchers_keep_the_limit_of_earlier_releases() {
        let compile = |mut budget: RegexBudget| budget.matcher("l", MatchOp::Regex, &long_list());
        assert!(compile(RegexBudget::default()).unwrap().matches("09999-payment-service-x7"));
        assert!(compile(RegexBudget::default().for_storage()).unwrap_err().is_too_large);
    }
}
