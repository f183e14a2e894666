//! Numbers and texts: the cases of `text/template/parse/parse_test.go` whose types exist here.

use super::*;

/// The cases of `TestNumberParse` that exist here.
#[test]
fn numbers_are_those_of_go() {
    for (text, int, float, is_float) in [
        ("0", Some(0), 0.0, false),
        ("-0", Some(0), 0.0, false),
        ("73", Some(73), 73.0, false),
        ("7_3", Some(73), 73.0, false),
        ("0b10_010_01", Some(73), 73.0, false),
        ("073", Some(59), 59.0, false),
        ("0O73", Some(59), 59.0, false),
        ("0x7_3", Some(115), 115.0, false),
        ("-73", Some(-73), -73.0, false),
        ("+73", Some(73), 73.0, false),
        ("1e9", Some(1_000_000_000), 1e9, true),
        ("-1.2", None, -1.2, true),
        ("1e1_9", None, 1e19, true),
        ("0x_1p4", Some(16), 16.0, true),
        ("0X_1P-4", None, 0.0625, true),
        ("0x1.ep+2", None, 7.5, true),
        ("0xef", Some(239), 239.0, false),
        ("0_0_1_2_3.4", None, 123.4, true),
        ("0x7fffffffffffffff", Some(i64::MAX), 9.223_372_036_854_776e18, false),
    ] {
        let expected = Number { text: text.into(), int, float, is_float };
        assert_eq!(Number::read(text), Ok(expected), "{text}");
    }
    for (text, problem) in [
        ("0x8000000000000000", "integer overflow: \"0x8000000000000000\""),
        ("99999999999999999999", "integer overflow: \"99999999999999999999\""),
        ("0x123.", "illegal number syntax: \"0x123.\""),
        ("1e.", "illegal number syntax: \"1e.\""),
        ("1__2", "illegal number syntax: \"1__2\""),
        ("4i", "complex numbers are not supported: \"4i\""),
    ] {
        assert_eq!(Number::read(text), Err(problem.to_owned()));
    }
}

#[test]
fn characters_are_numbers() {
    for (text, code) in [
        ("'a'", 97),
        (r"'\n'", 10),
        (r"'\\'", 92),
        (r"'\''", 39),
        (r"'\xFF'", 255),
        ("'パ'", 0x30d1),
        (r"'\U000030d1'", 0x30d1),
    ] {
        assert_eq!(Number::read_character(text).unwrap().int, Some(code), "{text}");
    }
    assert!(Number::read_character("'xx'").is_err());
    assert!(Number::read_character(r#"'\"'"#).is_err());
}

#[test]
fn texts_lose_their_quotes() {
    for (quoted, text) in [
        (r#""a\"b\\c\n\t""#, Some("a\"b\\c\n\t")),
        (r#""\x41\101\u00e9\U0001F600\xc3\xa9""#, Some("AAé😀é")),
        (r#""\xff""#, Some("\u{fffd}")),
        ("`a\\n\r\n`", Some("a\\n\n")),
        (r#""\'""#, None),
        (r#""\z""#, None),
        (r#""\ud800""#, None),
        (r#""\777""#, None),
    ] {
        assert_eq!(unquote(quoted).as_deref(), text, "{quoted}");
    }
}

#[test]
fn floats_are_read_as_by_go() {
    for (text, expected) in [
        ("1.5", Ok(1.5)),
        (".5", Ok(0.5)),
        ("-Inf", Ok(f64::NEG_INFINITY)),
        ("infinity", Ok(f64::INFINITY)),
        ("0x1p-2", Ok(0.25)),
        ("1e999", Err("value out of range")),
        ("one", Err("invalid syntax")),
        ("", Err("invalid syntax")),
        (" 1", Err("invalid syntax")),
    ] {
        assert_eq!(parse_float(text), expected, "{text}");
    }
}
