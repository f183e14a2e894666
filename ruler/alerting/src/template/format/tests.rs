//! Formats: the cases of `fmt/fmt_test.go` whose types exist here.

use model::Labels;

use super::*;
use crate::template::limits::Limits;
use crate::template::value::ListKind;

fn formatted(format: &str, values: &[Value]) -> String {
    let mut sink = Sink::new(Limits::RULE);
    printf(&mut sink, format, values);
    sink.finish().unwrap()
}

/// The cases of `fmt_test.go`.
#[test]
fn texts_are_formatted_as_by_go() {
    for (format, text, expected) in [
        ("%s", "abc", "abc"),
        ("%q", "abc", r#""abc""#),
        ("%x", "xyz", "78797a"),
        ("% X", "xyz", "78 79 7A"),
        ("%#x", "xyz", "0x78797a"),
        ("%# X", "xyz", "0X78 0X79 0X7A"),
        ("%#q", "\"", "`\"`"),
        ("%#q", "\n", r#""\n""#),
        ("%+q", "日本語", r#""\u65e5\u672c\u8a9e""#),
        ("%+10q", "⌘", r#"  "\u2318""#),
        ("%-10q", "⌘", r#""⌘"       "#),
        ("%5s", "abc", "  abc"),
        ("%-5s", "abc", "abc  "),
        ("%05s", "abc", "00abc"),
        ("%-05s", "abc", "abc  "),
        ("%.5s", "日本語日本語", "日本語日本"),
        ("%10.1q", "日本語日本語", r#"       "日""#),
        ("%.1x", "日本語", "e6"),
        ("%d", "abc", "%!d(string=abc)"),
        ("%T", "abc", "string"),
        ("%#v", "foo", r#""foo""#),
    ] {
        assert_eq!(formatted(format, &[Value::text(text)]), expected, "{format}");
    }
}

#[test]
fn integers_are_formatted_as_by_go() {
    for (format, int, expected) in [
        ("%d", -12345, "-12345"),
        ("%.d", 0, ""),
        ("%06.0d", 0, "      "),
        ("% d", 12345, " 12345"),
        ("%+d", 12345, "+12345"),
        ("%#b", -6, "-0b110"),
        ("%#o", 668, "01234"),
        ("%O", 668, "0o1234"),
        ("%#X", 0, "0X0"),
        ("%x", 0x12ab, "12ab"),
        ("%.20b", 7, "00000000000000000111"),
        ("%010d", -12345, "-000012345"),
        ("%-010d", 12345, "12345     "),
        ("%020.8d", -1234, "           -00001234"),
        ("%-#20.8x", 0x123_4abc, "0x01234abc          "),
        ("%U", 0x263a, "U+263A"),
        ("%#U", 0x263a, "U+263A '☺'"),
        ("%#14.6U", 0x2318, "  U+002318 '⌘'"),
        ("%c", 0x672c, "本"),
        ("%3c", 0x2318, "  ⌘"),
        ("%c", -1, "�"),
        ("%q", 0x22, r#"'"'"#),
        ("%q", 0x27, r"'\''"),
        ("%+q", 0xff, r"'\u00ff'"),
        ("%s", 1, "%!s(int=1)"),
        ("%.2f", 1, "%!f(int=01)"),
        ("%04x", 127, "007f"),
    ] {
        assert_eq!(formatted(format, &[Value::Int(int)]), expected, "{format}");
    }
}

#[test]
fn floats_are_formatted_as_by_go() {
    for (format, float, expected) in [
        ("%v", 999_999.0, "999999"),
        ("%v", 1e6, "1e+06"),
        ("%v", 1_048_576.0, "1.048576e+06"),
        ("%v", 1e-5, "1e-05"),
        ("%v", 0.0001, "0.0001"),
        ("%v", f64::INFINITY, "+Inf"),
        ("%v", f64::NAN, "NaN"),
        ("%v", -0.0, "-0"),
        ("%g", 1234.5678e-8, "1.2345678e-05"),
        ("%g", 1.234_567_89e20, "1.23456789e+20"),
        ("%G", -1e-9, "-1E-09"),
        ("%+.3e", 0.0, "+0.000e+00"),
        ("%e", 1234.5678e3, "1.234568e+06"),
        ("%20.8e", 1.2345e3, "      1.23450000e+03"),
        ("%+.3F", -1.0, "-1.000"),
        ("%f", 1234.5678e-8, "0.000012"),
        ("%.0f", 2.5, "2"),
        ("%.0f", 0.5, "0"),
        ("%.2f", 1.005, "1.00"),
        ("%+07.2f", 1.0, "+001.00"),
        ("% 07.2f", 1.0, " 001.00"),
        ("%07.2f", -1.0, "-001.00"),
        ("%-07.2f", 1.0, "1.00   "),
        ("%+10.2f", -1.0, "     -1.00"),
        ("%.4g", 0.12345, "0.1235"),
        ("%.4g", 1_234_567.0, "1.235e+06"),
        ("%.3g", 100.0, "100"),
        ("%+.3g", 1.0, "+1"),
        ("%#g", 1e-323, "1.00000e-323"),
        ("%#g", 123_456.0, "123456."),
        ("%#g", 1_230_000.0, "1.23000e+06"),
        ("%#.0f", 1.0, "1."),
        ("%#.0e", 123.0, "1.e+02"),
        ("%#.0g", 123.0, "1.e+02"),
        ("%#.4g", 0.0, "0.000"),
        ("%#.4g", 0.012, "0.01200"),
        ("%#.4g", 123_000.0, "1.230e+05"),
        ("%x", 1.0, "0x1p+00"),
        ("%+.3x", 1.0, "+0x1.000p+00"),
        ("%#.4x", 123.0, "0x1.ec00p+06"),
        ("%.1X", 1.96875, "0X1.0P+01"),
        ("%b", 1.0, "4503599627370496p-52"),
        ("%20f", f64::INFINITY, "                +Inf"),
        ("% 20F", f64::INFINITY, "                 Inf"),
        ("%+020e", f64::NEG_INFINITY, "                -Inf"),
        ("% -20g", f64::NAN, " NaN                "),
        ("%d", 1.0, "%!d(float64=1)"),
        ("%.5s", 1.5, "%!s(float64=1.5)"),
    ] {
        assert_eq!(formatted(format, &[Value::Float(float)]), expected, "{format}");
    }
    assert_eq!(formatted("%.1200f", &[Value::Float(0.5)]).len(), 1_202);
}

#[test]
fn collections_are_formatted_as_by_go() {
    let labels = Value::Labels(Labels::from_pairs([("b", "2"), ("a", "1")]));
    let texts = Value::texts(ListKind::Texts, ["a", "b"].map(Arc::from).into_iter());
    let mixed = [Value::Int(1), Value::text("hello"), Value::Float(2.5), Value::Nil].to_vec();
    let list = Value::list(ListKind::Any, mixed).unwrap();
    let pairs: Pairs =
        Arc::from([("a", "1"), ("alertname", "X")].map(|(a, b)| (a.into(), b.into())));
    for (format, value, expected) in [
        ("%v", &labels, "map[a:1 b:2]"),
        ("%s", &labels, "map[a:1 b:2]"),
        ("%q", &labels, r#"map["a":"1" "b":"2"]"#),
        ("%#v", &labels, r#"map[string]string{"a":"1", "b":"2"}"#),
        ("%3v", &labels, "map[  a:  1   b:  2]"),
        ("%v", &list, "[1 hello 2.5 <nil>]"),
        ("%q", &texts, r#"["a" "b"]"#),
        ("%#v", &texts, r#"[]string{"a", "b"}"#),
        ("%v", &Value::KeyValues(Arc::clone(&pairs)), "alertname=X, a=1"),
        (
            "%d",
            &Value::KeyValues(Arc::clone(&pairs)),
            "map[%!d(string=a):%!d(string=1) %!d(string=alertname):%!d(string=X)]",
        ),
        ("%v", &Value::Duration(3_600_000_000_000), "1h0m0s"),
        ("%d", &Value::Duration(5), "5"),
        ("%v", &Value::Nil, "<nil>"),
        ("%s", &Value::Nil, "%!s(<nil>)"),
        ("%t", &Value::Bool(true), "true"),
    ] {
        assert_eq!(formatted(format, std::slice::from_ref(value)), expected, "{format}");
    }
    let record = &Value::Pairs(pairs).entries().unwrap()[0].1;
    assert_eq!(formatted("%v %+[1]v", std::slice::from_ref(record)), "{a 1} {Name:a Value:1}");
}

#[test]
fn formats_choose_their_values() {
    let values = [1, 2, 3].map(Value::Int);
    for (format, expected) in [
        ("%d %d %d", "1 2 3"),
        ("%[3]d %[1]d", "3 1"),
        ("%[2]*[1]d|", " 1|"),
        ("%*d", "2%!(EXTRA int=3)"),
        ("%[5]d", "%!d(BADINDEX)"),
        ("%[3]2d", "%!d(BADINDEX)"),
        ("%d %d %d %d", "1 2 3 %!d(MISSING)"),
        ("%%", "%%!(EXTRA int=1, int=2, int=3)"),
        ("%d%d%d%", "123%!(NOVERB)"),
        ("%d%d%d%.2", "123%!(NOVERB)"),
        ("%d%d%d%184467440737095516170v", "123%!(NOVERB)"),
    ] {
        assert_eq!(formatted(format, &values), expected, "{format}");
    }
    assert_eq!(formatted("%-*d|", &[Value::Int(-3), Value::Int(1)]), "1  |");
    assert_eq!(formatted("%.*f", &[Value::text("x"), Value::Float(1.5)]), "%!(BADPREC)1.500000");
}

#[test]
fn printing_puts_spaces_between_values_that_are_no_texts() {
    let values =
        [Value::Int(1), Value::Int(2), Value::text("a"), Value::text("b"), Value::Bool(true)];
    let written = |write: fn(&mut Sink, &[Value])| {
        let mut sink = Sink::new(Limits::RULE);
        write(&mut sink, &values);
        sink.finish().unwrap()
    };
    assert_eq!(written(print), "1 2abtrue");
    assert_eq!(written(println), "1 2 a b true\n");
}
