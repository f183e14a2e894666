//! The rules of Go's decoder, and agreement with `serde_json` where they do not apply.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::{read, read_first};

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Service {
    id: String,
    #[serde(rename = "ID")]
    number: u16,
    labels: BTreeMap<String, String>,
    parts: Vec<Self>,
    state: Option<State>,
}

#[derive(Debug, PartialEq, Deserialize)]
enum State {
    Up,
    Down(String),
}

#[test]
fn fields_are_matched_as_in_go() {
    for (loose, strict) in [
        (r#"{"LABELS": {"Job": "a", "job": "b"}}"#, r#"{"labels": {"Job": "a", "job": "b"}}"#),
        (r#"{"ID": 1, "Id": "a", "other": [{"id": 1e999}]}"#, r#"{"ID": 1, "id": "a"}"#),
        (r#"{"id": "a", "\u0069D": "b", "id": null}"#, r#"{"id": "b"}"#),
        (r#"{"id": null, "ID": null, "labels": null, "parts": null, "state": null}"#, "{}"),
        (r#"{"labels": {"a": "1", "a": null}}"#, r#"{"labels": {"a": ""}}"#),
        (r#"{"Parts": [null, {"State": "Up"}]}"#, r#"{"parts": [{}, {"state": "Up"}]}"#),
        (r#"{"STATE": {"Down": null}}"#, r#"{"state": {"Down": ""}}"#),
        ("\u{feff} null\r\n", "{}"),
    ] {
        let expected: Service = serde_json::from_str(strict).unwrap();
        assert_eq!(read::<Service>(loose.as_bytes()).unwrap(), expected, "{loose}");
    }
}

#[test]
fn null_in_a_list_is_the_zero_value() {
    let zeros: (bool, i8, f64, Vec<u8>, Option<u8>) = read(b"[null,null,null,null,null]").unwrap();
    assert_eq!(zeros, (false, 0, 0.0, vec![], None));
}

#[test]
fn invalid_text_is_replaced() {
    let text: String =
        read(b"\"K\xf6ln \xe2\x82 \\ud800\\n \\udc00\\ud83d\\ude00\\ud800\"").unwrap();
    assert_eq!(text.replace('\u{fffd}', "?"), "K?ln ?? ?\n ?\u{1f600}?");
}

#[test]
fn only_read_first_ignores_trailing_data() {
    assert_eq!(read_first::<Vec<u8>>(b"[1] [\"").unwrap(), [1]);
    assert!(read::<Vec<u8>>(b"[1] [2]").unwrap_err().is_syntax());
    assert!(read_first::<Vec<u8>>(b"[true, ").unwrap_err().is_eof());
}

#[test]
fn errors_have_a_position() {
    let error = read::<Service>(b"{\"parts\": [\n  {\"Id\": 17}\n]}").unwrap_err();
    assert_eq!((error.line(), error.column()), (2, 11));
    let error = read::<Service>(b"[]").unwrap_err();
    assert_eq!(error.to_string(), "expected an object, found an array at line 1 column 2");
}

#[test]
fn unknown_fields_can_be_rejected() {
    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Strict {
        id: u8,
    }
    assert_eq!(read::<Strict>(br#"{"Id": 1}"#).unwrap().id, 1);
    let error = read::<Strict>(br#"{"id": 1, "di": null}"#).unwrap_err();
    assert!(error.to_string().starts_with("unknown field `di`"), "{error}");
}

#[test]
fn depth_is_limited_where_values_are_decoded() {
    let deep = format!(r#"{{"other": {}{}}}"#, "[".repeat(50_000), "]".repeat(50_000));
    assert_eq!(read::<Service>(deep.as_bytes()).unwrap(), Service::default());
    let error = read::<Value>(deep.as_bytes()).unwrap_err();
    assert!(error.to_string().starts_with("nested more than 128 levels deep"), "{error}");
}

#[test]
fn every_change_of_one_byte_is_decoded_as_by_serde_json() {
    let original =
        br#" {"a": [1, -2.5e+3, true,false, null, {}, []], "\\": "]\"\u00e4\b\f\/\t\r"} "#;
    for index in 0..original.len() {
        for byte in 0..=u8::MAX {
            let mut changed = *original;
            changed[index] = byte;
            let text = String::from_utf8_lossy(&changed);
            let expected = serde_json::from_str::<Value>(&text).ok();
            assert_eq!(read::<Value>(&changed).ok(), expected, "{text}");
            let first = read_first::<Value>(&changed).ok();
            assert!(expected.is_none() || first == expected, "{text}");
        }
    }
}
