//! Regular expressions that are as long as a dashboard's "All".

use crate::parse::{ParseOptions, parse};

#[test]
fn a_query_may_repeat_a_list_of_ten_thousand_names_with_text_around_it() {
    let names: Vec<String> = (0..10_000).map(|i| format!("{i:04}-{:055}", i * 7_919)).collect();
    let all = format!("({})", names.join("|"));
    let shapes = ["$w-[a-z0-9]+-[a-z0-9]{5}", ".*$w.*", "(?i)$w.+", "$w-(7d9f|5c4b)?-.*"];
    let selectors = shapes.map(|shape| format!("x{{pod=~\"{}\"}}", shape.replace("$w", &all)));
    let pod = format!("{}-7d9f-x2k4q", names[9_999]);
    for (query, count) in [(selectors[0].clone(), 1), (selectors.join(" + "), 4)] {
        let parsed = parse(&query, &ParseOptions::default());
        let expr = parsed.unwrap_or_else(|errors| panic!("{:.200}", errors.to_string()));
        let matching =
            |value: &str| expr.selectors().iter().filter(|it| it[0].matches(value)).count();
        assert_eq!([matching(&pod), matching("other-7d9f-x2k4q")], [count, 0]);
    }
}

#[test]
fn an_error_quotes_only_the_start_of_a_long_regular_expression() {
    for end in ["(", "\\\\pL{1000}"] {
        let query = format!("x{{a=~\"{}{end}\"}}", "é".repeat(5_000));
        let error = parse(&query, &ParseOptions::default()).unwrap_err().to_string();
        assert!(error.contains(&format!(": `{}…`", "é".repeat(100))), "{error:.200}");
    }
}
