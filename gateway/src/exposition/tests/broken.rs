//! Pages that fail, and their error messages.

use expect_test::{Expect, expect};

use super::*;

const TEXT: &[&str] = &[
    "a",
    "a{b='c'} 1\n",
    "a{b=\n",
    "{\"a\", \"b = \"c\"}",
    "{\"a\",b\\nc=\"d\"} 1",
    "a true\n",
    "something_weird{problem=\"",
    "empty_label_name{=\"\"} 0",
    "foo 1_2\n",
    "foo 0x1p-3\n",
    "foo 0x1P-3\n",
    "foo 0 1_2\n",
    "{a=\"ok\"} 1",
    "# TYPE #\n#EOF\n",
    "# HELP #\n#EOF\n",
    "# TYPE a unknown\n",
    "# TYPE a info\n",
    "# TYPE a\n",
    "a 1\r\n",
    "a 1 -5\n",
    "a 1 9223372036854775808\n",
    "a 1 2 3\n",
    "a 1e400\nb 2",
    "a{\"b\"} 1",
    "{A} 1",
    "{} 1",
    "a{b=\"1\",,} 1",
    "\u{feff}a 1",
    "a 1 # {b=\"c\"} 2",
    "a{x=\"\\\n\"} 1",
    "a{b=\0\"ssss\"} 1\n",
    "a{b=\"\0",
    "a{b\0=\"hiih\"}\t1",
    "a\0{b=\"ddd\"} 1",
    "a 0 1\0",
    "b 1\n\n a{b=\"ü\", c} 1",
];

const OPEN_METRICS: &[&str] = &[
    "",
    "\n",
    "metric",
    "metric 1",
    "metric 1\n",
    "metric_total 1 # {aa=\"bb\"} 4",
    "a\n#EOF\n",
    "\n\n#EOF\n",
    " a 1\n#EOF\n",
    "9\n#EOF\n",
    "# TYPE u untyped\n#EOF\n",
    "# TYPE c counter \n#EOF\n",
    "#  TYPE c counter\n#EOF\n",
    "# TYPE \n#EOF\n",
    "# TYPE m\n#EOF\n",
    "# UNIT metric suffix\n#EOF\n",
    "# UNIT metricsuffix suffix\n#EOF\n",
    "# UNIT m suffix\n#EOF\n",
    "# UNIT \n#EOF\n",
    "# UNIT m\n#EOF\n",
    "# HELP \n#EOF\n",
    "# HELP m\n#EOF\n",
    "a\t1\n#EOF\n",
    "a 1\t2\n#EOF\n",
    "a 1 2 \n#EOF\n",
    "a 1 2 #\n#EOF\n",
    "a 1 1z\n#EOF\n",
    " # EOF\n",
    "# EOF\na 1",
    "# EOF\n\n",
    "# EOFa 1",
    "#\tTYPE c counter\n",
    "# TYPE c  counter\n",
    "a 1 1 1\n# EOF\n",
    "a{b='c'} 1\n# EOF\n",
    "a{,b=\"c\"} 1\n# EOF\n",
    "a{b=\"c\"d=\"e\"} 1\n# EOF\n",
    "a{b=\"c\",,d=\"e\"} 1\n# EOF\n",
    "a{b=\n# EOF\n",
    "{\"a\",\"b = \"c\"}\n# EOF\n",
    "{\"a\",b\\nc=\"d\"} 1\n# EOF\n",
    "a true\n",
    "something_weird{problem=\"\n# EOF\n",
    "empty_label_name{=\"\"} 0\n# EOF\n",
    "foo 1_2\n\n# EOF\n",
    "foo 0x1p-3\n\n# EOF\n",
    "foo 0x1P-3\n\n# EOF\n",
    "foo 0 1_2\n\n# EOF\n",
];

const EXEMPLARS_AND_BYTES: &[&str] = &[
    "custom_metric_total 1 # {aa=bb}\n# EOF\n",
    "custom_metric_total 1 # {aa=\"bb\"}\n# EOF\n",
    "custom_metric_total 1 # {aa=\"bb\"}",
    "custom_metric_total 1 # {bb}",
    "custom_metric_total 1 # {bb, a=\"dd\"}",
    "custom_metric_total 1 # {\"bb\"} 1",
    "custom_metric_total 1 # {aa=\"bb\",,cc=\"dd\"} 1",
    "custom_metric_total 1 # {aa=\"bb\"} 1_2",
    "custom_metric_total 1 # {aa=\"bb\"} 0x1p-3",
    "custom_metric_total 1 # {aa=\"bb\"} true",
    "custom_metric_total 1 # {aa=\"bb\",cc=}",
    "custom_metric_total 1 # {aa=\\\"bb\\\"} 9.0",
    "{b=\"c\",} 1",
    "a 1 NaN",
    "a 1 -Inf",
    "a 1 Inf",
    "a 1 # {aa=\"bb\"} 4 NaN",
    "a 1 # {aa=\"bb\"} 4 -Inf",
    "a 1 \n# EOF\n",
    "a  1\n# EOF\n",
    "a 1\r\n# EOF\r\n",
    "a 1\n\n# EOF\n",
    "a 1\n# a comment\n# EOF\n",
    "a {b=\"c\"} 1\n# EOF\n",
    "a{b=\"c\nd\"} 1\n# EOF\n",
    "\0a 1\n# EOF\n",
    "a{b=\0\"ssss\"} 1\n# EOF\n",
    "a{b=\"\0",
    "a{b\0=\"hiih\"}\t1",
    "a\0{b=\"ddd\"} 1",
    "#",
    "# H",
    "custom_metric_total 1 # {b=\0\"ssss\"} 1\n",
    "custom_metric_total 1 # {b=\"\0ss\"} 1\n",
];

fn check(format: Format, pages: &[&str], expected: &Expect) {
    let mut errors = String::new();
    for page in pages {
        let said = read(page.as_bytes(), format, HistogramSettings::default());
        let error = said.expect_err(page);
        writeln!(errors, "{page:?}: {error}").expect("a string");
    }
    expected.assert_eq(&errors);
}

#[test]
fn pages_in_the_text_format() {
    check(
        Format::Text,
        TEXT,
        &expect![[r##"
        "a": line 1, column 2: expected a value, found the end
        "a{b='c'} 1\n": line 1, column 5: expected a label value between quotes, found '\''
        "a{b=\n": line 1, column 5: expected a label value between quotes, found '\n'
        "{\"a\", \"b = \"c\"}": line 1, column 13: expected an equals sign, found 'c'
        "{\"a\",b\\nc=\"d\"} 1": line 1, column 7: expected an equals sign, found '\\'
        "a true\n": line 1, column 3: "true" is not a number
        "something_weird{problem=\"": line 1, column 25: expected a label value between quotes, found '"'
        "empty_label_name{=\"\"} 0": line 1, column 18: expected a label name, found '='
        "foo 1_2\n": line 1, column 5: "1_2" is not a number
        "foo 0x1p-3\n": line 1, column 5: "0x1p-3" is not a number
        "foo 0x1P-3\n": line 1, column 5: "0x1P-3" is not a number
        "foo 0 1_2\n": line 1, column 8: expected the end of the line, found '_'
        "{a=\"ok\"} 1": line 1, column 9: metric name not set
        "# TYPE #\n#EOF\n": line 1, column 8: expected the name of a metric, found '#'
        "# HELP #\n#EOF\n": line 1, column 8: expected the name of a metric, found '#'
        "# TYPE a unknown\n": invalid metric type "unknown"
        "# TYPE a info\n": invalid metric type "info"
        "# TYPE a\n": invalid metric type ""
        "a 1\r\n": line 1, column 3: "1\r" is not a number
        "a 1 -5\n": line 1, column 5: expected the end of the line, found '-'
        "a 1 9223372036854775808\n": line 1, column 5: timestamp 9223372036854775808 is too large
        "a 1 2 3\n": line 1, column 7: expected the end of the line, found '3'
        "a 1e400\nb 2": line 1, column 3: "1e400" is not a number
        "a{\"b\"} 1": line 1, column 6: metric name already set
        "{A} 1": line 1, column 3: expected an equals sign, found '}'
        "{} 1": line 1, column 3: metric name not set
        "a{b=\"1\",,} 1": line 1, column 9: expected a label name, found ','
        "\u{feff}a 1": line 1, column 1: expected the name of a metric, found 'ï'
        "a 1 # {b=\"c\"} 2": line 1, column 5: expected the end of the line, found '#'
        "a{x=\"\\\n\"} 1": line 1, column 5: expected a label value between quotes, found '"'
        "a{b=\0\"ssss\"} 1\n": line 1, column 5: expected a label value between quotes, found '\0'
        "a{b=\"\0": line 1, column 5: expected a label value between quotes, found '"'
        "a{b\0=\"hiih\"}\t1": line 1, column 4: expected an equals sign, found '\0'
        "a\0{b=\"ddd\"} 1": line 1, column 2: "\0" is not a number
        "a 0 1\0": line 1, column 6: expected the end of the line, found '\0'
        "b 1\n\n a{b=\"ü\", c} 1": line 3, column 13: expected an equals sign, found '}'
    "##]],
    );
}

#[test]
fn pages_that_are_not_utf8() {
    for (format, page) in [
        (Format::Text, &b"a{\xff=\"foo\"} 1\n"[..]),
        (Format::Text, b"a{b=\"\xff\"} 1\n"),
        (Format::Text, b"{\"a\xff\"} 1\n"),
        (Format::Text, b"# HELP a \xff\n"),
        (Format::OpenMetrics, b"a{\xff=\"foo\"} 1\n# EOF\n"),
        (Format::OpenMetrics, b"a{b=\"\xff\"} 1\n# EOF\n"),
        (Format::OpenMetrics, b"a 1 # {b=\"\xff\"} 1\n# EOF\n"),
    ] {
        let said = read(page, format, HistogramSettings::default());
        assert!(said.is_err(), "{}", String::from_utf8_lossy(page));
    }
}

#[test]
fn pages_in_the_format_of_openmetrics() {
    check(
        Format::OpenMetrics,
        OPEN_METRICS,
        &expect![[r##"
        "": data does not end with # EOF
        "\n": line 1, column 1: expected the name of a metric, found '\n'
        "metric": line 1, column 7: expected a space and a value, found the end
        "metric 1": data does not end with # EOF
        "metric 1\n": data does not end with # EOF
        "metric_total 1 # {aa=\"bb\"} 4": data does not end with # EOF
        "a\n#EOF\n": line 1, column 2: expected a space and a value, found '\n'
        "\n\n#EOF\n": line 1, column 1: expected the name of a metric, found '\n'
        " a 1\n#EOF\n": line 1, column 1: expected the name of a metric, found ' '
        "9\n#EOF\n": line 1, column 1: expected the name of a metric, found '9'
        "# TYPE u untyped\n#EOF\n": invalid metric type "untyped"
        "# TYPE c counter \n#EOF\n": invalid metric type "counter "
        "#  TYPE c counter\n#EOF\n": line 1, column 1: expected # HELP, # TYPE, # UNIT or # EOF, found '#'
        "# TYPE \n#EOF\n": line 1, column 8: expected the name of a metric, found '\n'
        "# TYPE m\n#EOF\n": line 1, column 9: expected a space and text, found '\n'
        "# UNIT metric suffix\n#EOF\n": unit "suffix" not a suffix of metric "metric"
        "# UNIT metricsuffix suffix\n#EOF\n": unit "suffix" not a suffix of metric "metricsuffix"
        "# UNIT m suffix\n#EOF\n": unit "suffix" not a suffix of metric "m"
        "# UNIT \n#EOF\n": line 1, column 8: expected the name of a metric, found '\n'
        "# UNIT m\n#EOF\n": line 1, column 9: expected a space and text, found '\n'
        "# HELP \n#EOF\n": line 1, column 8: expected the name of a metric, found '\n'
        "# HELP m\n#EOF\n": line 1, column 9: expected a space and text, found '\n'
        "a\t1\n#EOF\n": line 1, column 2: expected a space and a value, found '\t'
        "a 1\t2\n#EOF\n": line 1, column 3: "1\t2" is not a number
        "a 1 2 \n#EOF\n": line 1, column 6: expected the end of the line, found ' '
        "a 1 2 #\n#EOF\n": line 1, column 6: expected the end of the line, found ' '
        "a 1 1z\n#EOF\n": line 1, column 5: "1z" is not a number
        " # EOF\n": line 1, column 1: expected the name of a metric, found ' '
        "# EOF\na 1": unexpected data after # EOF
        "# EOF\n\n": unexpected data after # EOF
        "# EOFa 1": unexpected data after # EOF
        "#\tTYPE c counter\n": line 1, column 1: expected # HELP, # TYPE, # UNIT or # EOF, found '#'
        "# TYPE c  counter\n": invalid metric type " counter"
        "a 1 1 1\n# EOF\n": line 1, column 6: expected the end of the line, found ' '
        "a{b='c'} 1\n# EOF\n": line 1, column 5: expected a label value between quotes, found '\''
        "a{,b=\"c\"} 1\n# EOF\n": line 1, column 3: expected a label name, found ','
        "a{b=\"c\"d=\"e\"} 1\n# EOF\n": line 1, column 8: expected a comma or a closing brace, found 'd'
        "a{b=\"c\",,d=\"e\"} 1\n# EOF\n": line 1, column 9: expected a label name, found ','
        "a{b=\n# EOF\n": line 1, column 5: expected a label value between quotes, found '\n'
        "{\"a\",\"b = \"c\"}\n# EOF\n": line 1, column 12: expected an equals sign, found 'c'
        "{\"a\",b\\nc=\"d\"} 1\n# EOF\n": line 1, column 7: expected an equals sign, found '\\'
        "a true\n": line 1, column 3: "true" is not a number
        "something_weird{problem=\"\n# EOF\n": line 1, column 25: expected a label value between quotes, found '"'
        "empty_label_name{=\"\"} 0\n# EOF\n": line 1, column 18: expected a label name, found '='
        "foo 1_2\n\n# EOF\n": line 1, column 5: "1_2" is not a number
        "foo 0x1p-3\n\n# EOF\n": line 1, column 5: "0x1p-3" is not a number
        "foo 0x1P-3\n\n# EOF\n": line 1, column 5: "0x1P-3" is not a number
        "foo 0 1_2\n\n# EOF\n": line 1, column 7: "1_2" is not a number
    "##]],
    );
}

#[test]
fn exemplars_timestamps_and_bytes_in_the_format_of_openmetrics() {
    check(
        Format::OpenMetrics,
        EXEMPLARS_AND_BYTES,
        &expect![[r##"
        "custom_metric_total 1 # {aa=bb}\n# EOF\n": line 1, column 29: expected a label value between quotes, found 'b'
        "custom_metric_total 1 # {aa=\"bb\"}\n# EOF\n": line 1, column 34: expected a space and a value, found '\n'
        "custom_metric_total 1 # {aa=\"bb\"}": line 1, column 34: expected a space and a value, found the end
        "custom_metric_total 1 # {bb}": line 1, column 28: expected an equals sign, found '}'
        "custom_metric_total 1 # {bb, a=\"dd\"}": line 1, column 28: expected an equals sign, found ','
        "custom_metric_total 1 # {\"bb\"} 1": line 1, column 30: expected an equals sign, found '}'
        "custom_metric_total 1 # {aa=\"bb\",,cc=\"dd\"} 1": line 1, column 34: expected a label name, found ','
        "custom_metric_total 1 # {aa=\"bb\"} 1_2": line 1, column 35: "1_2" is not a number
        "custom_metric_total 1 # {aa=\"bb\"} 0x1p-3": line 1, column 35: "0x1p-3" is not a number
        "custom_metric_total 1 # {aa=\"bb\"} true": line 1, column 35: "true" is not a number
        "custom_metric_total 1 # {aa=\"bb\",cc=}": line 1, column 37: expected a label value between quotes, found '}'
        "custom_metric_total 1 # {aa=\\\"bb\\\"} 9.0": line 1, column 29: expected a label value between quotes, found '\\'
        "{b=\"c\",} 1": line 1, column 9: metric name not set
        "a 1 NaN": line 1, column 4: invalid timestamp NaN
        "a 1 -Inf": line 1, column 4: invalid timestamp -Inf
        "a 1 Inf": line 1, column 4: invalid timestamp +Inf
        "a 1 # {aa=\"bb\"} 4 NaN": line 1, column 18: invalid timestamp NaN
        "a 1 # {aa=\"bb\"} 4 -Inf": line 1, column 18: invalid timestamp -Inf
        "a 1 \n# EOF\n": line 1, column 5: expected a value, found '\n'
        "a  1\n# EOF\n": line 1, column 3: expected a value, found ' '
        "a 1\r\n# EOF\r\n": line 1, column 3: "1\r" is not a number
        "a 1\n\n# EOF\n": line 2, column 1: expected the name of a metric, found '\n'
        "a 1\n# a comment\n# EOF\n": line 2, column 1: expected # HELP, # TYPE, # UNIT or # EOF, found '#'
        "a {b=\"c\"} 1\n# EOF\n": line 1, column 3: "{b=\"c\"}" is not a number
        "a{b=\"c\nd\"} 1\n# EOF\n": line 1, column 5: expected a label value between quotes, found '"'
        "\0a 1\n# EOF\n": line 1, column 1: expected the name of a metric, found '\0'
        "a{b=\0\"ssss\"} 1\n# EOF\n": line 1, column 5: expected a label value between quotes, found '\0'
        "a{b=\"\0": line 1, column 5: expected a label value between quotes, found '"'
        "a{b\0=\"hiih\"}\t1": line 1, column 4: expected an equals sign, found '\0'
        "a\0{b=\"ddd\"} 1": line 1, column 2: expected a space and a value, found '\0'
        "#": line 1, column 1: expected # HELP, # TYPE, # UNIT or # EOF, found '#'
        "# H": line 1, column 1: expected # HELP, # TYPE, # UNIT or # EOF, found '#'
        "custom_metric_total 1 # {b=\0\"ssss\"} 1\n": line 1, column 28: expected a label value between quotes, found '\0'
        "custom_metric_total 1 # {b=\"\0ss\"} 1\n": line 1, column 28: expected a label value between quotes, found '"'
    "##]],
    );
}
