//! Texts from Alertmanager's tests (`matcher/compliance`, `matcher/parse`), and what they mean.

use proptest::prelude::{prop, prop_assert_eq, proptest};

use super::*;

/// Matchers as `name`, `op`, `value`.
fn parts(matchers: &[Matcher]) -> Vec<[&str; 3]> {
    matchers
        .iter()
        .map(|matcher| [matcher.name(), matcher.op().symbol(), matcher.value()])
        .collect()
}

#[test]
fn lists_mean_what_they_mean_to_alertmanager() {
    let cases: &[(&str, &[[&str; 3]])] = &[
        ("{}", &[]),
        ("{foo='}", &[["foo", "=", "'"]]),
        ("{foo=`}", &[["foo", "=", "`"]]),
        (r"{foo=\n}", &[["foo", "=", "\n"]]),
        (r"{foo=bar\n}", &[["foo", "=", "bar\n"]]),
        (r"{foo=\t}", &[["foo", "=", r"\t"]]),
        (r"{foo=bar\}", &[["foo", "=", r"bar\"]]),
        (r"{foo=bar\\}", &[["foo", "=", r"bar\"]]),
        (r#"{foo=\"}"#, &[["foo", "=", "\""]]),
        ("{foo=bar}", &[["foo", "=", "bar"]]),
        (r#"{foo="bar"}"#, &[["foo", "=", "bar"]]),
        ("{foo=~bar.*}", &[["foo", "=~", "bar.*"]]),
        (r#"{foo=~"bar.*"}"#, &[["foo", "=~", "bar.*"]]),
        ("{foo!=bar}", &[["foo", "!=", "bar"]]),
        ("{foo!~bar.*}", &[["foo", "!~", "bar.*"]]),
        (r#"{foo="bar", baz!="quux"}"#, &[["foo", "=", "bar"], ["baz", "!=", "quux"]]),
        (r#"{foo="bar", baz!~"quux.*"}"#, &[["foo", "=", "bar"], ["baz", "!~", "quux.*"]]),
        (r#"{foo="bar,quux", job="job1"}"#, &[["foo", "=", "bar,quux"], ["job", "=", "job1"]]),
        (r#"{foo = "bar", dings != "bums", }"#, &[["foo", "=", "bar"], ["dings", "!=", "bums"]]),
        ("foo=bar,dings!=bums", &[["foo", "=", "bar"], ["dings", "!=", "bums"]]),
        (r#"{quote="She said: \"Hi, ladies!\""}"#, &[["quote", "=", "She said: \"Hi, ladies!\""]]),
        (r#"statuscode=~"5..""#, &[["statuscode", "=~", "5.."]]),
        ("tricky=~~~", &[["tricky", "=~", "~~"]]),
        (r#"trickier==\\=\=\""#, &[["trickier", "=", r#"=\=\=""#]]),
        (
            r#"contains_quote != "\"" , contains_comma !~ "foo,bar" , "#,
            &[["contains_quote", "!=", "\""], ["contains_comma", "!~", "foo,bar"]],
        ),
        ("{foo=bar}}", &[["foo", "=", "bar}"]]),
        ("{foo=bar}},}", &[["foo", "=", "bar}}"]]),
        ("{foo=,bar=}}", &[["foo", "=", ""], ["bar", "=", "}"]]),
        ("job=", &[["job", "=", ""]]),
        ("{foo=", &[["foo", "=", ""]]),
        ("{foo=}b", &[["foo", "=", "}b"]]),
        (r#"{name-with-dashes = "bar"}"#, &[["name-with-dashes", "=", "bar"]]),
        (r#"{"a label" = "bar"}"#, &[["a label", "=", "bar"]]),
        ("{foo=🙂bar}", &[["foo", "=", "🙂bar"]]),
        ("größe=1", &[["größe", "=", "1"]]),
        // Both grammars read these, but differently.
        (r#"{foo="\t"}"#, &[["foo", "=", r"\t"]]),
        (r#"{foo="\U0001f642"}"#, &[["foo", "=", r"\U0001f642"]]),
        ("", &[]),
    ];
    for (text, expected) in cases {
        assert_eq!(parts(&read_list(text).unwrap()), *expected, "{text}");
    }
}

#[test]
fn what_is_no_list_is_refused_in_alertmanagers_words() {
    for (text, expected) in [
        ("{,}", "bad matcher format: "),
        (r#"job="value"#, r#"matcher value contains unescaped double quote: "value"#),
        (r#"job=value""#, r#"matcher value contains unescaped double quote: value""#),
        (
            r#"contains_unescaped_quote = foo"bar"#,
            r#"matcher value contains unescaped double quote: foo"bar"#,
        ),
        (r#"{foo=~"invalid[regexp"}"#, "error parsing regexp: missing closing ]: `[regexp"),
        (r#""{foo=\"bar"}"#, r#"bad matcher format: "{foo=\"bar""#),
        (r#""foo=\"bar\"""#, r#"bad matcher format: "foo=\"bar\"""#),
        ("{{foo=", "bad matcher format: {foo="),
        ("severity", "bad matcher format: severity"),
    ] {
        let error = read_list(text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn the_newer_grammar_has_its_texts_from_go() {
    let cases: &[(&str, &[[&str; 3]])] = &[
        ("", &[]),
        ("{}", &[]),
        ("{foo=bar,}", &[["foo", "=", "bar"]]),
        ("foo=bar,", &[["foo", "=", "bar"]]),
        ("foo!~[a-z]+", &[["foo", "!~", "[a-z]+"]]),
        (r#"{"foo"="\xf0\x9f\x99\x82"}"#, &[["foo", "=", "🙂"]]),
        (r#"{"foo"="\U0001f642"}"#, &[["foo", "=", "🙂"]]),
        (r#"{"foo"="bar\t"}"#, &[["foo", "=", "bar\t"]]),
        (r#""foo"="\"bar\"","#, &[["foo", "=", "\"bar\""]]),
        (r#"{"foo"="bar\\"}"#, &[["foo", "=", r"bar\"]]),
    ];
    for (text, expected) in cases {
        assert_eq!(parts(&utf8::read_list(text).unwrap()), *expected, "{text}");
    }
    for text in [
        ",",
        "{,}",
        "{",
        "}",
        "foo=bar}",
        "{foo=bar",
        "{foo=bar,,}",
        r#"{foo=:"bar"}"#,
        r#"{foo="bar\w"}"#,
        r"{foo=bar\n}",
        r#"{"foo"="\xf0\x9f"}"#,
        "foo=",
        "tricky=~~~",
        "foo='bar'",
    ] {
        assert_eq!(utf8::read_list(text), None, "{text}");
    }
}

#[test]
fn a_filter_is_one_matcher() {
    assert_eq!(parts(&[read_one("a=b,c=d").unwrap()]), [["a", "=", "b,c=d"]]);
    assert_eq!(parts(&[read_one(r#""a b"=c"#).unwrap()]), [["a b", "=", "c"]]);
    for (text, expected) in [
        ("x", "bad matcher format: x"),
        ("", "bad matcher format: "),
        ("{a=b}", "unexpected open or close brace: {a=b}"),
        (r#""a b"=c,d=e"#, r#"bad matcher format: "a b"=c,d=e"#),
    ] {
        assert_eq!(read_one(text).unwrap_err().to_string(), expected);
    }
    let filters = AlertMatchers::read_filters(&["b!=x", "a=~y|z"]).unwrap();
    assert_eq!(filters.to_string(), r#"{a=~"y|z",b!="x"}"#);
    assert!(filters.matches(&Labels::from_pairs([("a", "z")])));
    assert!(!filters.matches(&Labels::from_pairs([("a", "z"), ("b", "x")])));
    assert!(!filters.matches(&Labels::empty()));
}

#[test]
fn texts_with_two_meanings_get_advice() {
    for text in ["foo=bar", r#"{foo="bar",baz=~"a|b"}"#, r#"{"a b"="c"}"#, "{}", "no matcher"] {
        assert_eq!(advice(text), None, "{text}");
    }
    assert_eq!(advice("foo='x'").as_deref(), Some(r#"foo="'x'""#));
    assert_eq!(advice(r#"a=b,foo="\t""#).as_deref(), Some(r#"a="b",foo="\\t""#));
}

#[test]
fn the_api_writes_matchers_with_fields() {
    let text = r#"[{"name":"a","value":"b|c","isRegex":true,"isEqual":false}]"#;
    let matchers: AlertMatchers = serde_json::from_str(text).unwrap();
    assert_eq!(matchers.to_string(), r#"{a!~"b|c"}"#);
    assert_eq!(serde_json::to_string(&matchers).unwrap(), text);
    let old = r#"[{"name":"a","value":"b","isRegex":false}]"#;
    assert_eq!(serde_json::from_str::<AlertMatchers>(old).unwrap().to_string(), r#"{a="b"}"#);
    let wrong = r#"[{"name":"a","value":"(","isRegex":true}]"#;
    assert!(serde_json::from_str::<AlertMatchers>(wrong).is_err());
}

proptest! {
    #[test]
    fn what_is_written_is_read_back(
        pairs in prop::collection::vec(("[a-zé {}\"\\\\=1]{1,6}", "[ -~é\n\t]{0,8}"), 0..4)
    ) {
        let matchers = pairs.iter().map(|(name, value)| Matcher::equal(name, value)).collect();
        let written = AlertMatchers::sorted(matchers);
        let read = read_list(&written.to_string()).map(AlertMatchers::from);
        prop_assert_eq!(read, Ok(written));
    }
}
