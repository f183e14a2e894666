//! An expression with lists matches what its automaton matches.

use proptest::prelude::{ProptestConfig, prop, prop_assert_eq, proptest};
use proptest::sample::select;

use super::*;
use crate::matcher::automaton::Automaton;

/// `$w` stands for the list.
const SHAPES: [&str; 18] = [
    "$w",
    "($w)-[ab]+",
    ".*($w).*",
    "(?i)($w)",
    "(?i)a|$w",
    "$w|(?i)k|$w",
    "(?i:$w)($w)?",
    "(?i)(?-i:$w)k",
    "(?P<is>$w){2}",
    "($w)+",
    "(a|($w))*-",
    "a*$w+",
    r"^($w)\b.*$",
    r"[(|\]]?(?:$w|\d|[[:alpha:]|]{2})\B.",
    "(?-s:$w|.)",
    "(?m).*^($w)$.*",
    r"\Q(|\E?($w)]?}?",
    "($w)?($w)?($w)?($w)?($w)?($w)?($w)?($w)?($w)?($w)?($w)?($w)?",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn lists_change_no_result(
        shape in select(&SHAPES[..]),
        names in prop::collection::vec(r"([abkKéÉ.-]|\\[.|n]){0,3}", 1..8),
        values in prop::collection::vec("[aAbk\u{212A}éÉ.|\n-]{0,5}", 200),
    ) {
        let padding = "z".repeat(1 << 10);
        let text = shape.replace("$w", &format!("b|{padding}|{}|a", names.join("|")));
        let lists = ListRegex::new(&text).unwrap().unwrap();
        let automaton = Automaton::new(&text, 64 << 20).unwrap().regex;
        for value in values.iter().chain([&padding]) {
            let expected = automaton.is_match(value);
            prop_assert_eq!(lists.is_match(value), expected, "{} {:?} {:?}", shape, names, value);
        }
    }
}

/// Names of 23 to 60 characters that share little.
fn names() -> Vec<String> {
    let name = |i: usize| {
        let hash = format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&i.to_le_bytes()));
        format!("{:.length$}.eu", hash.repeat(2), length = 20 + i % 38)
    };
    (0..10_000).map(name).collect()
}

#[test]
fn ten_thousand_names_work_with_any_text_around_them() {
    let names = names();
    let all = format!("({})", names.join("|").replace('.', r"\."));
    for (shape, template) in [
        ("$w-[a-z0-9]+-[a-z0-9]{5}", "$n-7d9f-x2k4q"),
        (".*$w.*", "pod-$n-0"),
        ("(?i)$w", "$N"),
        ("(?i).*$w.*", "é$N-0"),
        (r"$w(:\d+)?", "$n:9100"),
        ("$w/$w", "$n/$n"),
    ] {
        let regex = ListRegex::new(&shape.replace("$w", &all)).unwrap().unwrap();
        assert!(regex.bytes() < regex.lists.len() * (6 << 20), "{shape}: {}", regex.bytes());
        let value = |name: &str| template.replace("$n", name).replace("$N", &name.to_uppercase());
        for name in &names {
            assert!(regex.is_match(&value(name)), "{shape}: {name}");
            assert!(!regex.is_match(&value(&name.replace('.', "-"))), "{shape}: {name}");
        }
    }
}

#[test]
fn the_text_around_a_list_is_checked_and_limited() {
    let list = names()[..100].join("|");
    let too_large = "Compiled regex exceeds size limit of 1048576 bytes: ";
    for (rest, reason) in [
        (r"\p{Klingon}".to_owned(), "invalid character class range: "),
        ("(".to_owned(), "missing closing ): "),
        (r"\pL{1000}".to_owned(), too_large),
        ("a*".repeat(1 << 20), too_large),
    ] {
        let message = ListRegex::new(&format!("({list}){rest}")).unwrap_err().message;
        assert!(message.starts_with(reason) && message.len() < 300, "{message:.400}");
    }
}
