//! Expected values are those of go-yaml v2.4, unless a test says otherwise.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;
use crate::ConfigFile;
use crate::values::Count;

/// The jobs of a valid configuration, as they are shown.
fn jobs(list: &str) -> Value {
    let text = format!("scrape_configs:\n{list}");
    let file = ConfigFile::parse("prometheus.yml", &text, str::to_owned).unwrap();
    assert_eq!(file.scrape_mistakes, []);
    read::<Value>(file.shown()).unwrap()["scrape_configs"].take()
}

fn error(text: &str) -> String {
    read::<Value>(text).unwrap_err().to_string()
}

#[test]
fn spellings_have_the_values_that_go_reads() {
    for (text, expected) in [
        ("a: b\n---\n", json!("b")),
        ("a: b\n...\n---\n'broken", json!("b")),
        ("%YAML 1.1\n%TAG !y! tag:yaml.org,2002:\n---\na: !y!int '1'", json!(1)),
        ("a: \"/m\"# why", json!("/m")),
        ("a: [b,#why\nc\n]#why", json!(["b", "c"])),
        ("a:\n  b: [\n\tc,\nd]", json!({"b": ["c", "d"]})),
        ("a:\n  b: 'c\nd\n\ne'", json!({"b": "c d\ne"})),
        ("a:\tb\t# why", json!("b")),
        (r#"a: "it\'s \x41\u00e4""#, json!("it's Aä")),
        ("a: \"b\\\n  c\"", json!("bc")),
        ("a: [node:load:, -, b: c]", json!(["node:load:", "-", {"b": "c"}])),
        ("a: |\n  b", json!("b")),
        ("a: |+#why\r\n  b\r\n\r\n", json!("b\n\n")),
        ("a: >2-\n  b\n  c\n\n   d\n  e\n", json!("b c\n\n d\ne")),
        ("a:\r- b\u{85}- c", json!(["b", "c"])),
        ("? a\n: - b\n  -", json!(["b", null])),
        ("a: [yes, N, oFF, 'on', !!str 1, !x 2]", json!([true, false, "oFF", "on", "1", "2"])),
        (
            "a: [010, 09, 0x_f, -0b11, 1_0, .5, 1:30, _1]",
            json!([8, 9, 15, -3, 10, 0.5, "1:30", "_1"]),
        ),
        ("a: !!binary |\n  aG\n  k=\n", json!("hi")),
        ("a: [&x [&x b], *x]", json!([["b"], "b"])),
    ] {
        let expected = json!({"a": expected});
        assert_eq!(read(text).as_ref(), Ok(&expected), "{text}");
        assert!(syntax::parse(text).is_ok(), "{text}");
    }
}

#[test]
fn yaml_1_2_that_go_rejects_is_accepted() {
    assert_eq!(
        read("[http://a?b, :9100, &a.b c, *a.b]"),
        Ok(json!(["http://a?b", ":9100", "c", "c"]))
    );
    assert_eq!(jobs("- {job_name: a, params:}"), json!([{"job_name": "a"}]));
    let merged_last = jobs("- &a {job_name: a}\n- {job_name: b, <<: *a}");
    assert_eq!(merged_last, json!([{"job_name": "a"}, {"job_name": "b"}]));
}

#[test]
fn comments_aliases_and_merges_may_be_many() {
    let comments = "  # x\n".repeat(5000);
    assert_eq!(jobs(&format!("{comments}  - job_name: a")), json!([{"job_name": "a"}]));
    assert_eq!(read(&format!("a:\n{comments}  - [b?]")), Ok(json!({"a": [["b?"]]})));
    let merges = format!("- &a {{b: c}}\n{}", "- <<: *a\n".repeat(50_001));
    assert_eq!(read::<Vec<Value>>(&merges).unwrap()[50_001], json!({"b": "c"}));
}

#[test]
fn expansion_bombs_and_extreme_nesting_are_rejected() {
    let chain = |levels: usize, value: &str| {
        let level = |i: usize| format!("- &a{} {}\n", i + 1, value.replace('*', &format!("*a{i}")));
        format!("- &a0 {{a: b}}\n{}", (0..levels).map(level).collect::<String>())
    };
    for (text, reason) in [
        (chain(30, "[*, *, *, *]"), "aliases expand to more than 1250000 values"),
        (chain(30, "{<<: [*, *, *, *]}"), "aliases expand to more than 1250000 values"),
        (format!("- &a {}\n{}", "x".repeat(10_000), "- *a\n".repeat(10_000)), "67108864 bytes"),
        (chain(200, "[*]"), "128 levels"),
        ("[".repeat(100_000), "128 levels"),
        ("- ".repeat(100_000), "128 levels"),
        ("&a [*a]".to_owned(), "its own alias"),
    ] {
        let error = error(&text);
        assert!(error.contains(reason), "{error}");
    }
    assert!(read::<Value>(&"- ".repeat(128)).is_ok());
}

#[test]
fn the_type_of_a_field_decides_what_a_scalar_means() {
    let integers = "[5e+06, -1.00123456789e+12, 2.9, 0o17, ~]";
    assert_eq!(read(integers), Ok(vec![5_000_000_i64, -1_001_234_567_890, 2, 15, 0]));
    assert_eq!(read("[1.5e+06, 0x10, 010]"), Ok(vec![Count(1_500_000), Count(16), Count(8)]));
    assert_eq!(read::<Vec<String>>("[1.10, no, ~, !!int 07]").unwrap(), ["1.10", "no", "", "07"]);
    assert_eq!(read::<u16>("7e4").unwrap_err().reason, "expected an integer from 0 to 65535");
}

#[test]
fn an_empty_value_is_the_zero_value_except_in_own_files() {
    assert_eq!(
        jobs("- {job_name: a, params: {a: , b: [~]}, honor_timestamps: , scheme: }"),
        json!([{"job_name": "a", "params": {"a": [], "b": [""]}, "honor_timestamps": false}])
    );
    let own = YamlDocument::parse("limit:", Dialect::Own).unwrap().read::<BTreeMap<String, f64>>();
    assert_eq!(own.unwrap_err().reason, "expected a number, but the value is empty");
}

#[test]
fn v2_merges_in_the_order_of_the_text() {
    let list = "- &a {job_name: a, scheme: https, tls_config: {server_name: s}, params: {a: [b]}}\n\
        - {scheme: http, <<: *a, job_name: b, tls_config: {ca: c}, params: {c: [d]}}";
    let expected = json!({
        "job_name": "b",
        "scheme": "https",
        "tls_config": {"server_name": "s", "ca": "c"},
        "params": {"a": ["b"], "c": ["d"]},
    });
    assert_eq!(jobs(list)[1], expected);
    let v3 = YamlDocument::parse("{a: 1, <<: [{a: 2, b: 2}, {b: 3}]}", Dialect::V3).unwrap();
    assert_eq!(v3.read(), Ok(json!({"a": 1, "b": 2})));
}

#[test]
fn text_after_the_first_document_is_a_warning() {
    let warnings = |text| ConfigFile::parse("p.yml", text, str::to_owned).unwrap().warnings();
    assert_eq!(warnings("global: {}\n---\n# nothing\n"), [""; 0]);
    let reason = "only the first YAML document of a file is read; another one starts here";
    for text in ["global: {}\n---\nrule_files: []", " global: {}\n\nrule_files: []"] {
        assert_eq!(warnings(text), [format!("p.yml:3:1: {reason}")]);
    }
}

#[test]
fn the_output_of_a_template_is_a_value_only_as_a_whole() {
    assert_eq!(output_value("a: 1\na: [on]"), Some(json!({"a": [true]})));
    assert_eq!(output_value("[ready?]"), None);
    assert_eq!(output_value("[FIRING] Disk is full"), None);
}

#[test]
fn a_syntax_error_has_a_position_and_a_remedy() {
    let texts = [
        "a:\n\tb: c",
        "a: b: c",
        "a: 1\nb:2\nc: 3",
        "a:\n  b: 'c'\n d: e",
        "a: \"\\d+\"",
        "a: 'b\nc: d",
        "a: [b\nc: d",
        "a: {{ b }}",
        "a: *.yml",
        "a: @b",
        "a\0:\0",
    ];
    expect_test::expect![[r#"
        line 2, column 1: a tab cannot be used for indentation; use spaces
        line 1, column 5: unexpected `:`; check the indentation, or quote the value
        line 2, column 1: expected a key, which ends with a colon and a space; check the indentation
        line 3, column 2: expected the next key; check the indentation and quotes
        line 1, column 5: invalid escape sequence; use single quotes, or double the backslash
        line 1, column 4: this quote is not closed
        line 2, column 2: expected `,` or `]` for the bracket at 1:4
        line 1, column 4: a key must be a string; quote a value that begins with {{
        line 1, column 4: invalid anchor name; quote a value that begins with *
        line 1, column 4: quote a value that begins with this character
        line 1, column 2: control character U+0000 is not allowed; remove it, or save the file as UTF-8"#]].assert_eq(&texts.map(error).join("\n"));
}

#[test]
fn an_error_names_a_no_break_space_near_it() {
    let error = error("- a:\u{a0}b\n  c: d");
    assert!(error.ends_with("replace the no-break space (U+00A0) in line 1"), "{error}");
}

#[test]
fn a_retention_after_the_first_document_is_an_error() {
    let text = "global: {}\n---\nstorage: {archive: {retention: {1d: 9y}}}";
    let mistake = ConfigFile::parse("p.yml", text, str::to_owned).unwrap_err();
    assert!(mistake.line.starts_with("p.yml:3:1: only the first YAML document"), "{mistake}");
}

#[test]
fn no_generated_text_causes_a_panic_on_a_small_stack() {
    let pieces: Vec<_> = "ä;a: ; ;\n;\n  ;\r;\u{85};\t;- ;:;? ;[;];{;};,;';\";\\;\\u;|;>9;&a ;*a;!;!!binary ;%;#;---;<<: ".split(';').collect();
    let check = move |seed: u64| {
        let random = xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes()).to_le_bytes().map(usize::from);
        let picked = random[1..].iter().take(1 + random[0] % 7).map(|it| pieces[it % pieces.len()]);
        let text =
            picked.collect::<String>().repeat(if seed.is_multiple_of(10) { 1500 } else { 1 });
        if let Err(error) = read::<Value>(&text) {
            assert!(error.place.is_some(), "{text:?}");
            assert!(
                crate::Mistake::new("", &error).to_string().contains(&error.reason),
                "{text:?}"
            );
        }
    };
    let thread = std::thread::Builder::new().stack_size(2 << 20);
    thread.spawn(move || (0..5000).for_each(check)).unwrap().join().unwrap();
}
