//! Whole programs over two partitions: what each kind of stage and leaf comes to.

use model::TenantId;

use super::*;
use crate::fragment::CounterSign;
use crate::memory::MemorySource;
use crate::parse::{DEPTH_MAX, ParseOptions, STACK_BYTES, parse};
use crate::plan::{PlanContext, Pushdown};
use crate::row::Cell;
use crate::testing::{Ledger, Series, labels};

mod relations;

const MINUTE_MS: i64 = 60_000;

/// `x{a="1"}` counts minutes, `x{a="2"}` twice as fast; `y` is 3 from the third minute on.
fn partitions() -> [MemorySource; 2] {
    let every = |pairs: &[(&str, &str)], of: &dyn Fn(i64) -> Option<f64>| -> Series {
        let samples = (0..10).filter_map(|i| Some((i * MINUTE_MS, of(i)?)));
        (labels(pairs), samples.collect())
    };
    let times = |factor: f64| move |i: i64| Some(i as f64 * factor);
    [
        MemorySource::of_numbers(vec![every(&[("__name__", "x"), ("a", "1")], &times(1.0))]),
        MemorySource::of_numbers(vec![
            every(&[("__name__", "x"), ("a", "2")], &times(2.0)),
            every(&[("__name__", "y")], &|i| (i >= 3).then_some(3.0)),
        ]),
    ]
}

fn ask(query: &str, grid: Grid, removal: NameRemoval) -> Result<Vec<String>, String> {
    ask_of(&partitions(), query, grid, removal)
}

/// The answer as lines of `labels value value …`, in the order in which they came.
fn ask_of(
    [one, two]: &[MemorySource; 2],
    query: &str,
    grid: Grid,
    removal: NameRemoval,
) -> Result<Vec<String>, String> {
    let expr = parse(query, &ParseOptions::all()).unwrap();
    let tenant = TenantId::anonymous();
    let ledger = Ledger::default();
    let context = PlanContext {
        tenant: &tenant,
        grid,
        is_range: grid.steps > 1,
        end_ms: grid.end_ms(),
        lookback_ms: 30_000,
        subquery_step_ms: MINUTE_MS,
        removal,
        uses_starts: false,
        counters: CounterSign::Name,
        counted: None,
        pushdown: Pushdown::All,
        rt: &ledger,
    };
    let program = Program::plan(query, &expr, &context).map_err(|failure| failure.to_string())?;
    let local = Local { partitions: &[one, two], rt: &ledger };
    let answer = local.run(&program).map_err(|error| error.to_string())?;
    assert_eq!(ledger.bytes.into_inner(), 0, "a program gives back what it was charged");
    Ok(match answer {
        LocalResult::Scalar(scalar) => {
            vec![(0..grid.steps).map(|step| format!("{} ", scalar.at(step))).collect()]
        }
        LocalResult::Text(text) => vec![String::from_utf8(text).unwrap()],
        LocalResult::Samples(series) => {
            series.iter().map(|it| format!("{} {:?}", it.labels, it.numbers)).collect()
        }
        LocalResult::Rows { rows, .. } => rows.iter().map(line).collect(),
    })
}

fn line((labels, row): &(Labels, Row)) -> String {
    let mut line = labels.to_string();
    for step in 0..row.steps() {
        line.push_str(&match row.at(step) {
            Cell::Absent => " _".to_owned(),
            Cell::Number(number) => format!(" {number}"),
            Cell::Histogram(_) => " h".to_owned(),
        });
    }
    line
}

fn check(query: &str, expected: &[&str]) {
    let grid = Grid::range(2 * MINUTE_MS, 4 * MINUTE_MS, MINUTE_MS);
    assert_eq!(ask(query, grid, NameRemoval::Immediate).unwrap(), expected, "{query}");
}

#[test]
fn scalars_of_data_are_known_before_they_are_needed() {
    check(r#"x{a="1"} * scalar(x{a="2"})"#, &[r#"{a="1"} 8 18 32"#]);
    check("scalar(y) + time()", &["NaN 183 243 "]);
    check("scalar(x)", &["NaN NaN NaN "]);
    check("max_of(scalar(y @ 300), 1) * 2", &["6 6 6 "]);
    check(r#"x{a="1"} > scalar(y)"#, &[r#"{__name__="x", a="1"} _ _ 4"#]);
}

#[test]
fn as_long_a_chain_as_may_be_is_planned_and_run() {
    let chains = || {
        for (term, op, expected) in [
            ("y", " or ", r#"{__name__="y"} 3"#),
            (r#"x{a="1"}"#, " + ", r#"{a="1"} 4000"#),
            ("2", " + ", "2000 "),
        ] {
            let query = vec![term; DEPTH_MAX as usize].join(op);
            let answer = ask(&query, Grid::instant(4 * MINUTE_MS), NameRemoval::Immediate);
            assert_eq!(answer, Ok(vec![expected.to_owned()]), "{term}{op}…");
        }
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(chains).unwrap().join().unwrap();
}

#[test]
fn what_is_pinned_is_shown_at_all_steps() {
    check(r#"x{a="1"} @ 420"#, &[r#"{__name__="x", a="1"} 7 7 7"#]);
    check("sum(x @ end() offset 1m)", &["{} 9 9 9"]);
    check("sum(x) - sum(x @ start())", &["{} 0 3 6"]);
    check(r#"timestamp(x{a="1"} @ 60)"#, &[r#"{a="1"} 60 60 60"#]);
    check(r#"sum_over_time(x{a="1"}[2m] @ 120)"#, &[r#"{a="1"} 3 3 3"#]);
}

#[test]
fn subqueries_look_at_multiples_of_their_step() {
    check(r#"sum_over_time(x{a="1"}[2m:1m])"#, &[r#"{a="1"} 3 5 7"#]);
    check(r#"max_over_time((x{a="1"} * 2)[3m:2m])"#, &[r#"{a="1"} 4 4 8"#]);
    check(r#"sum_over_time(x{a="1"}[2m:] @ 300 offset 1m)"#, &[r#"{a="1"} 7 7 7"#]);
    check("max_over_time(sum(x)[2m:1m])", &["{} 6 9 12"]);
    check("sum_over_time(x[1s:5m])", &[]);
}

#[test]
fn what_is_absent_has_the_labels_that_were_asked_for() {
    check("absent(y)", &["{} 1 _ _"]);
    check(r#"absent(z{b="1", c=~"d"})"#, &[r#"{b="1"} 1 1 1"#]);
    check("absent_over_time(y[1m])", &["{} 1 _ _"]);
    check("absent_over_time(y[1m:30s])", &["{} 1 _ _"]);
    check("absent(sum(x))", &[]);
}

#[test]
fn metrics_that_differ_in_nothing_but_their_names_are_absent_together() {
    let until = |name, last| -> Series {
        let samples = (0..=last).map(|i| (i * MINUTE_MS, 1.0));
        (labels(&[("__name__", name)]), samples.collect())
    };
    let of = [
        MemorySource::of_numbers(vec![until("m", 1), until("n", 2)]),
        MemorySource::of_numbers(vec![]),
    ];
    let grid = Grid::range(MINUTE_MS, 3 * MINUTE_MS, MINUTE_MS);
    for range in ["[1m]", "[1m:30s]"] {
        let query = format!(r#"absent_over_time({{__name__=~"m|n"}}{range})"#);
        let answer = ask_of(&of, &query, grid, NameRemoval::Immediate);
        assert_eq!(answer.unwrap(), ["{} _ _ 1"], "{query}");
    }
}

#[test]
fn instant_vectors_have_an_order() {
    let at = Grid::instant(4 * MINUTE_MS);
    let ask = |query: &str| ask(query, at, NameRemoval::Immediate).unwrap();
    let [one, two, y] =
        [r#"{__name__="x", a="1"} 4"#, r#"{__name__="x", a="2"} 8"#, r#"{__name__="y"} 3"#];
    let all = r#"{__name__=~"x|y"}"#;
    assert_eq!(ask(&format!("sort({all})")), [y, one, two]);
    assert_eq!(ask(&format!("sort_desc({all})")), [two, one, y]);
    assert_eq!(ask(&format!("sort_by_label({all}, \"a\")")), [y, one, two]);
    assert_eq!(ask(&format!("sort_by_label_desc({all}, \"a\")")), [two, one, y]);
}

#[test]
fn samples_and_texts_are_answers() {
    let at = Grid::instant(2 * MINUTE_MS);
    let ask = |query: &str| ask(query, at, NameRemoval::Immediate).unwrap();
    assert_eq!(ask(r#"x{a="1"}[2m]"#), [r#"{__name__="x", a="1"} [(60000, 1.0), (120000, 2.0)]"#]);
    assert_eq!(ask(r#"rate(x{a="1"}[1m:30s])[2m:1m]"#), Vec::<String>::new());
    assert_eq!(ask(r#"(-x{a="1"})[2m:1m]"#), [r#"{a="1"} -1 -2"#]);
    assert_eq!(ask("'text'"), ["text"]);
}

#[test]
fn a_renamed_metric_is_one_series_except_after_a_range_function() {
    let minutes = |name, minutes: [i64; 2]| {
        let samples = minutes.map(|i| (i * MINUTE_MS, i as f64)).to_vec();
        MemorySource::of_numbers(vec![(labels(&[("__name__", name)]), samples)])
    };
    let grid = Grid::range(MINUTE_MS, 4 * MINUTE_MS, MINUTE_MS);
    let ask = |new: [i64; 2], query: &str| {
        let partitions = [minutes("a", [1, 2]), minutes("b", new)];
        let query = query.replace('$', r#"{__name__=~"a|b"}"#);
        ask_of(&partitions, &query, grid, NameRemoval::Immediate)
    };
    let same = "vector cannot contain metrics with the same labelset";
    for (query, expected) in [
        ("timestamp($)", "{} 60 120 180 240"),
        ("-$", "{} -1 -2 -3 -4"),
        ("-sum by (__name__) ($)", "{} -1 -2 -3 -4"),
    ] {
        assert_eq!(ask([3, 4], query).unwrap(), [expected], "{query}");
        assert_eq!(ask([2, 3], query).unwrap_err(), same, "{query}");
    }
    assert_eq!(ask([3, 4], "count_over_time($[30s])").unwrap_err(), same);
}

#[test]
fn names_go_at_once_or_at_the_end() {
    let at = Grid::instant(4 * MINUTE_MS);
    let same = "vector cannot contain metrics with the same labelset";
    let [immediate, delayed] = [NameRemoval::Immediate, NameRemoval::Delayed];
    assert_eq!(ask("sum by (__name__) (-x)", at, immediate).unwrap(), ["{} -12"]);
    assert_eq!(ask("sum by (__name__) (-x)", at, delayed).unwrap(), ["{} -12"]);
    let both = r#"-{__name__=~"x|y", a!="2"}"#;
    let by_name = format!("sum by (__name__) ({both})");
    for removal in [immediate, delayed] {
        assert_eq!(ask(r#"-x{a="1"} * 2"#, at, removal).unwrap(), [r#"{a="1"} -8"#]);
    }
    for query in [r#"last_over_time(abs(x{a="1"})[2m:])"#, r#"first_over_time((-x{a="1"})[1m:])"#] {
        let [now, at_last] = [immediate, delayed].map(|removal| ask(query, at, removal).unwrap());
        assert_eq!(now, at_last, "{query}");
        assert!(now[0].starts_with(r#"{a="1"} "#), "{now:?}");
    }
    let last = ask(r#"last_over_time(x{a="1"}[2m:])"#, at, delayed).unwrap();
    assert_eq!(last, [r#"{__name__="x", a="1"} 4"#]);
    // Both lose their names, but x has a label that y has not; without it they are alike.
    assert_eq!(ask(both, at, immediate).unwrap(), [r#"{a="1"} -4"#, "{} -3"]);
    let alike = r#"-sum by (__name__) ({__name__=~"x|y"})"#;
    assert_eq!(ask(alike, at, immediate).unwrap_err(), same);
    assert_eq!(ask(alike, at, delayed).unwrap_err(), same);
    // With names that stay for now there are two groups, which are alike at the end.
    assert_eq!(ask(&by_name, at, immediate).unwrap(), ["{} -7"]);
    assert_eq!(ask(&by_name, at, delayed).unwrap_err(), same);
}
