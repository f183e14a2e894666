//! What matchers match, and which expressions they reject.

use proptest::prelude::{prop_assert_eq, proptest};

use super::*;

fn matches(op: MatchOp, pattern: &str, value: &str) -> bool {
    Matcher::new("l", op, pattern).unwrap().matches(value)
}

#[test]
fn expressions_match_whole_values_and_dots_match_line_breaks() {
    for (pattern, value, expected) in [
        ("a", "a", true),
        ("a", "ab", false),
        ("a.b", "a\nb", true),
        ("a|b", "b", true),
        ("a|b", "ab", false),
        ("ab*", "a", true),
        ("ab?c", "ac", true),
        ("ab{0}", "a", true),
        ("ab+", "abb", true),
        ("(?i)abc", "ABC", true),
        ("x|y*", "", true),
        ("", "", true),
        (".+", "", false),
        ("foo.*", "foobar", true),
        ("foo.*", "fobar", false),
        ("a\\|b", "a|b", true),
    ] {
        assert_eq!(matches(MatchOp::Regex, pattern, value), expected, "{pattern} ~ {value:?}");
        assert_eq!(matches(MatchOp::NotRegex, pattern, value), !expected);
    }
}

#[test]
fn tests_for_presence_need_no_values() {
    for (op, value, expected) in [
        (MatchOp::NotEqual, "", Some(true)),
        (MatchOp::Regex, ".+", Some(true)),
        (MatchOp::Regex, "(.*)", Some(true)),
        (MatchOp::Regex, "", Some(false)),
        (MatchOp::Regex, "a.*", None),
        (MatchOp::Regex, "|a", None),
        (MatchOp::Equal, "a", None),
    ] {
        let matcher = Matcher::new("l", op, value).unwrap();
        assert_eq!(matcher.matches_nonempty(), expected, "{matcher}");
        assert_eq!(matcher.negated().matches_nonempty(), expected.map(|it| !it), "{matcher}");
    }
}

#[test]
fn a_list_of_machines_may_be_long() {
    let names: Vec<String> = (0..20_000).map(|i| format!("web-{i}.eu-1.example:9100")).collect();
    let escaped: Vec<String> = names.iter().map(|name| name.replace('.', "\\.")).collect();
    let list = escaped.join("|");
    for expression in [list.clone(), format!("({list})"), format!("^(?:{list}|)$")] {
        let wanted = Matcher::new("instance", MatchOp::Regex, &expression).unwrap();
        let forbidden = Matcher::new("instance", MatchOp::NotRegex, &expression).unwrap();
        assert!(wanted.listed().is_some_and(|values| values.len() >= names.len()));
        assert_eq!(wanted.listed(), forbidden.listed());
        for (value, is_listed) in
            [(&*names[19_999], true), ("web-7.eu-1.example:91000", false), ("web-7", false)]
        {
            assert_eq!(wanted.matches(value), is_listed, "{value}");
            assert_eq!(forbidden.matches(value), !is_listed, "{value}");
        }
        assert_eq!(wanted.matches_empty(), expression.ends_with("|)$"));
    }
}

#[test]
fn what_is_refused_is_told_in_a_line() {
    let deep = format!("{}a{}", "(".repeat(300), ")".repeat(300));
    let start = format!("{}…", "(".repeat(100));
    for (text, reason, culprit) in [
        (&*deep, "expression nests too deeply", &*start),
        ("\\p{Klingon}", "invalid character class range", "\\p{Klingon}"),
        ("a\n(", "missing closing )", "a\n("),
        ("a{1001}", "invalid repeat count", "{1001}"),
    ] {
        let error = Matcher::new("l", MatchOp::Regex, text).unwrap_err().to_string();
        assert_eq!(error, format!("error parsing regexp: {reason}: `{culprit}`"));
    }
}

#[test]
fn an_expression_must_be_sound_by_itself() {
    for text in ["a)|(b", "a\\", ")(?:", "a)\\"] {
        assert!(Matcher::new("l", MatchOp::Regex, text).is_err(), "{text}");
    }
    for text in ["(a)|(b)", "a\\\\", "\\)"] {
        assert!(Matcher::new("l", MatchOp::Regex, text).is_ok(), "{text}");
    }
}

proptest! {
    #[test]
    fn shortcuts_change_nothing(
        pattern in "([ab|.*?+(){1}\\[\\]^$-]|\\\\[.|a-d-]|\\.[*+]|\\(\\?:){0,8}", value in "[ab|.\n]{0,5}",
    ) {
        let Ok(matcher) = Matcher::new("l", MatchOp::Regex, &pattern) else { return Ok(()) };
        let translated = dialect::translate(&pattern).unwrap();
        let plain = Regex::new(&format!("^(?s:{translated})$")).unwrap();
        prop_assert_eq!(matcher.matches(&value), plain.is_match(&value));
        if let Some(expected) = matcher.matches_nonempty().filter(|_| !value.is_empty()) {
            prop_assert_eq!(matcher.matches(&value), expected);
        }
        if let Some(values) = matcher.listed() {
            prop_assert_eq!(matcher.matches(&value), values.contains(&value.into()));
        }
    }
}
