//! Match groups and the labels of results.

use super::*;
use crate::testing::Ledger;

fn labels(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_pairs(pairs.iter().copied())
}

fn matching(is_on: bool, names: &[&str]) -> Matching {
    let labels = names.iter().map(|name| (*name).to_owned()).collect();
    Matching { is_on, labels, ..Matching::default() }
}

fn bind(op: BinaryOp, m: &Matching, left: &[Labels], right: &[Labels]) -> MatchTable {
    bind_as(op, false, NameRemoval::Immediate, m, [left, right])
}

fn bind_as(
    op: BinaryOp,
    is_bool: bool,
    removal: NameRemoval,
    matching: &Matching,
    operands: [&[Labels]; 2],
) -> MatchTable {
    let [left, right] = operands.map(|series| Roster::shared(series.to_vec()));
    let ledger = Ledger::default();
    let mut meter = Meter::new(&ledger);
    let sides = [&left, &right].map(|roster| JoinSide { roster, lives: None });
    MatchTable::bind(op, is_bool, matching, removal, sides, &mut meter).unwrap().unwrap()
}

fn results(table: &MatchTable) -> Vec<String> {
    table.roster.series.iter().map(ToString::to_string).collect()
}

#[test]
fn results_keep_the_labels_that_prometheus_keeps() {
    let left = [labels(&[("__name__", "m"), ("a", "1"), ("b", "2")])];
    let result = |op, is_bool, removal, matching: &Matching| {
        let table = bind_as(op, is_bool, removal, matching, [&left, &left]);
        (results(&table).remove(0), table.roster.is_leaving(0))
    };
    let all = matching(false, &[]);
    let now = NameRemoval::Immediate;
    for (op, is_bool, matching, expected) in [
        (BinaryOp::Add, false, &all, r#"{a="1", b="2"}"#),
        (BinaryOp::Gtr, false, &all, r#"{__name__="m", a="1", b="2"}"#),
        (BinaryOp::Gtr, true, &all, r#"{a="1", b="2"}"#),
        (BinaryOp::Gtr, false, &matching(false, &["b"]), r#"{__name__="m", a="1"}"#),
        (BinaryOp::Gtr, false, &matching(true, &["a"]), r#"{a="1"}"#),
        (BinaryOp::Mul, false, &matching(true, &["a", "__name__"]), r#"{a="1"}"#),
    ] {
        assert_eq!(result(op, is_bool, now, matching), (expected.to_owned(), false));
    }
    let later = NameRemoval::Delayed;
    let named = r#"{__name__="m", a="1", b="2"}"#.to_owned();
    assert_eq!(result(BinaryOp::Gtr, true, later, &all), (named, true));
    assert!(!result(BinaryOp::Add, false, later, &all).1);
}

#[test]
fn series_meet_by_their_matching_labels() {
    let left = [
        labels(&[("__name__", "m"), ("a", "1"), ("x", "l")]),
        labels(&[("__name__", "m"), ("a", "2"), ("x", "l")]),
    ];
    let right = [
        labels(&[("__name__", "n"), ("a", "2"), ("x", "r")]),
        labels(&[("__name__", "n"), ("a", "3"), ("x", "r")]),
    ];
    let bind = |m: &Matching| bind(BinaryOp::Add, m, &left, &right);
    let table = bind(&matching(true, &["a"]));
    assert_eq!(results(&table), [r#"{a="2"}"#], "a series without a partner has no result");
    assert_eq!((table.result(1, 0).unwrap(), table.has_several_ones), (0, false));
    assert_eq!((table.many, table.one), (vec![0, 1], vec![1, 2]));
    let table = bind(&matching(false, &["x"]));
    assert_eq!((table.many, table.one), (vec![0, 1], vec![1, 2]));
    let table = bind(&matching(false, &[]));
    assert_eq!((table.many, table.one), (vec![0, 1], vec![2, 3]));
    let table = bind(&matching(true, &[]));
    assert!(table.has_several_ones && table.equal_results.is_some());
    assert_eq!(
        table.duplicate_on_one_side([1, 0]).to_string(),
        "found duplicate series for the match group {} on the right hand-side of the \
             operation: [{__name__=\"n\", a=\"2\", x=\"r\"}, {__name__=\"n\", a=\"3\", x=\"r\"}];\
             many-to-many matching not allowed: matching labels must be unique on one side"
    );
}

#[test]
fn labels_are_copied_from_the_one_side() {
    let m = Matching {
        cardinality: MatchCardinality::OneToMany,
        include: vec!["zone".to_owned()],
        ..matching(true, &["a"])
    };
    let one = |zone: &str, pod: &str| labels(&[("a", "1"), ("zone", zone), ("pod", pod)]);
    let many = |b: &str| labels(&[("__name__", "m"), ("a", "1"), ("b", b)]);
    let ones = [one("eu", "p"), one("eu", "q"), one("us", "r")];
    let table = bind(BinaryOp::Mul, &m, &ones, &[many("x"), many("y")]);
    let group = &table.groups[0];
    assert_eq!((group.many.len(), group.variants.len()), (2, 2));
    assert_eq!(group.variants[0].ones[..], [0, 1]);
    let numbers =
        [(0, 0), (1, 0), (0, 1), (1, 1)].map(|(many, of)| table.result(many, of).unwrap());
    assert_eq!(numbers, [0, 1, 2, 3]);
    assert_eq!(
        results(&table),
        [
            r#"{a="1", b="x", zone="eu"}"#,
            r#"{a="1", b="y", zone="eu"}"#,
            r#"{a="1", b="x", zone="us"}"#,
            r#"{a="1", b="y", zone="us"}"#,
        ]
    );
}

#[test]
fn missing_sides_have_results_with_the_matching_labels() {
    let m = Matching {
        fill_left: Some(0.0),
        fill_right: Some(1.0),
        cardinality: MatchCardinality::ManyToOne,
        include: vec!["z".to_owned()],
        ..matching(false, &["b", "z"])
    };
    let left = [labels(&[("a", "1"), ("b", "x")]), labels(&[("a", "2"), ("b", "x")])];
    let right = [labels(&[("a", "1"), ("z", "eu")]), labels(&[("a", "3"), ("z", "us")])];
    let table = bind(BinaryOp::Add, &m, &left, &right);
    assert_eq!(table.groups[0].filling, Some(1));
    assert_eq!((table.groups[1].filling, table.groups[2].filling), (Some(0), None));
    let name = |number: u32| results(&table)[number as usize].clone();
    let group = &table.groups[0];
    assert_eq!(name(table.result(0, 0).unwrap()), r#"{a="1", b="x", z="eu"}"#);
    assert_eq!(name(table.result(0, 1).unwrap()), r#"{a="1", b="x"}"#);
    assert_eq!(name(group.result_of_missing(0)), r#"{a="1", z="eu"}"#);
    assert_eq!(name(table.result(1, 0).unwrap()), r#"{a="2", b="x"}"#);
    assert_eq!(name(table.groups[2].result_of_missing(0)), r#"{a="3", z="us"}"#);
}
