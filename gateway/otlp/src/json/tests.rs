//! JSON in, protobuf out. `node/tests/protocols` compares the schema with that of the Python SDK.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

fn transcoded(json: impl AsRef<[u8]>) -> Result<Vec<u8>, JsonError> {
    let mut out = b"an earlier request".to_vec();
    transcode(json.as_ref(), 1 << 20, &mut out).map(|()| out)
}

/// `bytes` inside length-delimited fields with these numbers, the outermost first.
fn nested(numbers: &[u8], bytes: &[u8]) -> Vec<u8> {
    numbers.iter().rfold(bytes.to_vec(), |inner, number| {
        let mut outer = vec![number * 8 + 2];
        put_uvarint(&mut outer, inner.len() as u64);
        [outer, inner].concat()
    })
}

fn with_metric(fields: &str) -> String {
    [r#"{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"#, fields, "}]}]}]}"].concat()
}

fn with_point(kind: &str, fields: &str) -> String {
    with_metric(&format!(r#""{kind}":{{"dataPoints":[{{{fields}}}]}}"#))
}

fn with_attribute(value: &Value) -> Value {
    json!({"resourceMetrics": [{"resource": {"attributes": [{"value": value}]}}]})
}

/// An `AnyValue` in both encodings.
fn any_value() -> impl Strategy<Value = (Value, Vec<u8>)> {
    let leaf = prop_oneof![
        "(?s).{0,80}".prop_map(|it| (json!({"stringValue": it}), nested(&[1], it.as_bytes()))),
        any::<bool>().prop_map(|it| (json!({"bool_value": it}), vec![0x10, u8::from(it)])),
        any::<(i64, bool)>().prop_map(|(it, is_quoted)| {
            let mut bytes = vec![0x18];
            put_uvarint(&mut bytes, it.cast_unsigned());
            let number = if is_quoted { json!(it.to_string()) } else { json!(it) };
            (json!({"intValue": number}), bytes)
        }),
        any::<f64>().prop_map(|it| (json!({"doubleValue": it}), fixed(4, it.to_bits()))),
        any::<(Vec<u8>, bool)>().prop_map(|(it, is_url)| {
            let text = if is_url { BASE64_URL_SAFE_NO_PAD } else { BASE64_STANDARD }.encode(&it);
            (json!({"bytesValue": text}), nested(&[7], &it))
        }),
    ];
    leaf.prop_recursive(4, 30, 4, |inner| {
        vec(inner, 0..4).prop_map(|items| {
            let bytes: Vec<u8> = items.iter().flat_map(|item| nested(&[1], &item.1)).collect();
            let values: Vec<Value> = items.into_iter().map(|item| item.0).collect();
            (json!({"future": values, "arrayValue": {"values": values}}), nested(&[5], &bytes))
        })
    })
}

fn fixed(number: u8, bits: u64) -> Vec<u8> {
    [&[number * 8 + 1][..], &bits.to_le_bytes()].concat()
}

proptest! {
    #[test]
    fn attributes_are_transcoded_exactly((value, bytes) in any_value()) {
        let request = with_attribute(&value);
        for text in [format!("{request}"), format!("{request:#}")] {
            prop_assert_eq!(transcoded(text), Ok(nested(&[1, 1, 1, 2], &bytes)));
        }
    }

    #[test]
    fn damaged_json_is_rejected_or_becomes_valid_protobuf(
        (value, _) in any_value(),
        at: prop::sample::Index,
        byte in prop::sample::select(&b"{}[]\",:\\u0-e. \xff"[..]),
    ) {
        let mut text = with_attribute(&value).to_string().into_bytes();
        let at = at.index(text.len());
        prop_assert!(transcoded(&text[..at]).is_err());
        text[at] = byte;
        if let Ok(protobuf) = transcoded(&text) {
            prop_assert!(protobuf.len() <= text.len());
            prop_assert!(crate::to_text(&protobuf, &crate::Options::default()).is_ok());
        }
    }
}

#[test]
fn all_spellings_of_a_value_are_accepted() {
    for (fields, expected) in [
        (r#""timeUnixNano":18446744073709551615"#, fixed(3, u64::MAX)),
        (r#""time_unix_nano":"1798000000000000001""#, fixed(3, 1_798_000_000_000_000_001)),
        (r#""c\u006funt":1e3"#, fixed(4, 1_000)),
        (r#""sum":"NaN""#, fixed(5, f64::NAN.to_bits())),
        (r#""sum":"-Infinity""#, fixed(5, f64::NEG_INFINITY.to_bits())),
        (r#""sum":null,"positive":null,"exemplars":[null]"#, vec![]),
        (r#""exemplars":[{"spanId":"AQIDBAUGBwg="}]"#, nested(&[11, 4], &[0])),
        (r#""scale":-2"#, vec![0x30, 3]),
        (r#""positive":{"bucketCounts":[1,"300"]}"#, nested(&[8, 2], &[1, 0xac, 2])),
        (r#""exemplars":[{"spanId":"0aFf"}]"#, nested(&[11, 4], &[10, 255])),
        (
            r#""attributes":[{"key":"\ud83d\ude00\/\ud83d\u0041"}]"#,
            nested(&[1, 1], "😀/\u{fffd}A".as_bytes()),
        ),
    ] {
        let found = transcoded(with_point("exponentialHistogram", fields));
        assert_eq!(found, Ok(nested(&[1, 2, 2, 10, 1], &expected)), "{fields}");
    }
    let named = with_metric(r#""sum":{"aggregationTemporality":"AGGREGATION_TEMPORALITY_DELTA"}"#);
    assert_eq!(transcoded(named), Ok(nested(&[1, 2, 2, 7], &[0x10, 1])));
}

#[test]
fn an_error_names_the_position_and_the_field() {
    for (text, expected) in [
        ("", "an object at byte 0, in the request"),
        ("{} x", "the end of the text at byte 3, in the request"),
        (
            r#"{"a":1,}"#,
            "no trailing comma before the closing bracket at byte 7, in an unknown field",
        ),
        (
            r#"{"a":[1,]}"#,
            "no trailing comma before the closing bracket at byte 8, in an unknown field",
        ),
        (
            r#"{"resourceLogs":[]}"#,
            "metrics (traces, logs and profiles are not supported) at byte 16, in resourceLogs",
        ),
        (r#"{"resourceMetrics":{}}"#, "an array at byte 19, in resourceMetrics"),
    ] {
        assert_eq!(transcoded(text).unwrap_err().to_string(), format!("expected {expected}"));
    }
    for count in ["-1", "1.5", "1e300", "18446744073709551616", "\"\"", "true", "{}"] {
        let result = transcoded(with_point("summary", &format!(r#""count":{count}"#)));
        assert!(matches!(result, Err(JsonError::Invalid { field: "count", .. })), "{count}");
    }
}

#[test]
fn deep_nesting_is_rejected_in_the_first_step() {
    let known = r#"{"arrayValue":{"values":["#.repeat(100_000);
    for fields in
        [format!(r#""metadata":[{{"value":{known}"#), format!(r#""a":{}"#, "[".repeat(1 << 20))]
    {
        let (text, mut out) = (with_metric(&fields), Vec::new());
        let step = Transcoder::new(text.as_bytes(), usize::MAX, &mut out).step();
        assert_eq!(step, Err(JsonError::TooDeep));
    }
}

#[test]
fn the_output_is_limited() {
    let buckets = |n| with_point("histogram", &format!(r#""bucketCounts":[{}0]"#, "0, ".repeat(n)));
    assert_eq!(transcoded(buckets(99_999)), Ok(nested(&[1, 2, 2, 9, 1, 6], &vec![0; 800_000])));
    assert_eq!(transcoded(buckets(200_000)), Err(JsonError::TooLarge));
}

#[test]
fn null_is_nan_unless_the_point_has_another_value() {
    for (fields, value) in [
        (r#""asDouble":null"#, "NaN"),
        (r#""as_int":null"#, "NaN"),
        (r#""asInt":7,"asDouble":null"#, "7"),
        (r#""asInt":null,"asDouble":7"#, "7"),
        (r#""flags":null"#, "0"),
    ] {
        let point = format!(r#"{{"timeUnixNano":1e9,{fields}}}"#);
        let json = with_metric(&format!(r#""name":"m","gauge":{{"dataPoints":[{point}]}}"#));
        let text = crate::to_text(&transcoded(json).unwrap(), &crate::Options::default()).unwrap();
        assert!(text.ends_with(&format!(" {value} @1000\n")), "{fields}: {text}");
    }
}
