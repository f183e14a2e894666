//! Random expressions, well typed by construction: levels are built bottom-up, so that a tree costs
//! no more to draw than it has nodes.

use proptest::prelude::{BoxedStrategy, Strategy, prop};
use proptest::sample::select;

use super::Language;

/// Expressions up to some depth, as texts.
#[derive(Debug, Clone)]
struct Expressions {
    scalar: BoxedStrategy<String>,
    vector: BoxedStrategy<String>,
    matrix: BoxedStrategy<String>,
}

/// Random instant vectors, and now and then a scalar, of depth `depth`.
pub(super) fn expression(language: Language, depth: usize) -> BoxedStrategy<String> {
    let mut level = leaves(language);
    for _ in 0..depth {
        level = above(language, &level);
    }
    weighted(vec![(9, level.vector), (1, level.scalar)])
}

/// One of several strategies, by weight; a later one shrinks to an earlier one.
pub(super) fn weighted(choices: Vec<(u32, BoxedStrategy<String>)>) -> BoxedStrategy<String> {
    prop::strategy::Union::new_weighted(choices).boxed()
}

pub(super) fn one_of(texts: &'static [&'static str]) -> BoxedStrategy<String> {
    select(texts).prop_map(str::to_owned).boxed()
}

/// A text in which `{}` stands for drawn parts, one after the other.
pub(super) fn fill(
    template: &'static str,
    parts: Vec<BoxedStrategy<String>>,
) -> BoxedStrategy<String> {
    parts
        .prop_map(move |parts| {
            let mut parts = parts.into_iter();
            let mut pieces = template.split("{}");
            let first = pieces.next().unwrap_or_default().to_owned();
            pieces.fold(first, |text, piece| text + &parts.next().unwrap_or_default() + piece)
        })
        .boxed()
}

/// Prometheus 2.42 has a name, or the whole language.
fn names(
    language: Language,
    old: &'static [&'static str],
    new: &'static [&'static str],
) -> BoxedStrategy<String> {
    match language {
        Language::V2_42 => one_of(old),
        Language::Whole => weighted(vec![(3, one_of(old)), (2, one_of(new))]),
    }
}

fn leaves(language: Language) -> Expressions {
    // 2.42 aggregates infinities in other ways.
    let number = names(
        language,
        &["0", "1", "2", "0.5", "-1", "3", "10", "0.9", "1.5", "-0.25", "60", "NaN"],
        &["Inf", "-Inf", "NaN", "1e300"],
    );
    let time = one_of(&["time()", "pi()"]);
    Expressions {
        scalar: weighted(vec![(6, number), (1, time)]),
        vector: fill("{}{}", vec![selector(language), moved(language)]),
        matrix: samples(language),
    }
}

fn selector(language: Language) -> BoxedStrategy<String> {
    let metric = names(
        language,
        &["c", "g", "d", "lone", "b_bucket", "target_info"],
        &["n", "u", "m", "n", "u", "m", "w", "g"],
    );
    let matchers = weighted(vec![
        (6, one_of(&[""])),
        (
            4,
            one_of(&[
                "{job=\"a\"}",
                "{job!=\"a\"}",
                "{instance=~\"0|2\"}",
                "{instance!~\"1.*\"}",
                "{job=\"a\",instance=\"1\"}",
                "{job=\"absent\"}",
                "{nosuch=\"\"}",
            ]),
        ),
    ]);
    let nameless = one_of(&["{__name__=~\"c|d\"}", "{job=\"a\",__name__!~\"b.*|t.*\"}"]);
    weighted(vec![(14, fill("{}{}", vec![metric, matchers])), (1, nameless)])
}

/// What is the same to the last bit whoever computes it: no partition has a part in it.
fn exact(language: Language) -> BoxedStrategy<String> {
    let factor = one_of(&["* 0.1", "/ 3"]);
    let product = fill("({} {})", vec![selector(language), factor]);
    weighted(vec![(3, selector(language)), (1, product)])
}

/// [`exact`] as far as floats go; a histogram has many last bits.
fn exact_floats(language: Language) -> BoxedStrategy<String> {
    let mut choices = vec![(3, exact(language))];
    if language == Language::Whole {
        let window = one_of(&["rate", "delta", "sum_over_time", "avg_over_time", "last_over_time"]);
        choices.push((2, fill("{}({})", vec![window, samples(language)])));
    }
    weighted(choices)
}

/// `offset` and `@`.
fn moved(language: Language) -> BoxedStrategy<String> {
    let computed = match language {
        Language::Whole => one_of(&[" offset (30s * 2)", " offset -(step())", " offset 1m"]),
        Language::V2_42 => one_of(&[" offset 1m"]),
    };
    // 2.42's windows contain their first moment, at which no sample and no step of a subquery may lie.
    let pinned = match language {
        Language::Whole => one_of(&[" @ 0", " @ 421", " @ 1000.5"]),
        Language::V2_42 => one_of(&[" @ 0.511", " @ 421.511", " @ 1000.511"]),
    };
    weighted(vec![
        (16, one_of(&[""])),
        (
            2,
            one_of(&[
                " offset 45s",
                " offset -1m",
                " @ start()",
                " @ end()",
                " @ end() offset 90s",
            ]),
        ),
        (1, pinned),
        (1, computed),
    ])
}

/// A range of samples.
fn samples(language: Language) -> BoxedStrategy<String> {
    let range = names(
        language,
        &["[1m]", "[2m]", "[45s]", "[5m]", "[7m]", "[20s]"],
        &["[1m+30s]", "[step()*2]", "[3m]", "[10s]"],
    );
    fill("{}{}{}", vec![selector(language), range, moved(language)])
}

fn above(language: Language, below: &Expressions) -> Expressions {
    let Expressions { scalar, vector, matrix } = below.clone();
    let subquery = one_of(&["[5m:30s]", "[2m:15s]", "[3m:1m]", "[4m:]", "[90s:7s]"]);
    let mut matrices = vec![
        (5, matrix.clone()),
        (2, fill("({}){}{}", vec![vector.clone(), subquery, moved(language)])),
    ];
    if language == Language::Whole {
        let extended = one_of(&["anchored", "smoothed"]);
        let plain = one_of(&["c[1m]", "c[2m]", "g[3m]", "d[45s]", "m[2m]", "n[2m]"]);
        matrices.push((1, fill("{} {}", vec![plain, extended])));
    }
    Expressions {
        scalar: scalars(language, below),
        vector: weighted(vec![
            (3, vector.clone()),
            (8, windows(language, below)),
            (7, aggregations(language, below)),
            (7, operators(language, below)),
            (6, calls(language, below)),
            (1, fill("-{}", vec![vector])),
            (1, fill("vector({})", vec![scalar])),
        ]),
        matrix: weighted(matrices),
    }
}

fn scalars(language: Language, below: &Expressions) -> BoxedStrategy<String> {
    let Expressions { scalar, vector, .. } = below.clone();
    let op = one_of(&["+", "-", "*", "/", "^", "atan2", "> bool", "== bool", "<= bool"]);
    let mut choices = vec![
        (5, scalar.clone()),
        (2, fill("scalar({})", vec![vector])),
        (2, fill("({} {} {})", vec![scalar.clone(), op, scalar.clone()])),
        (1, fill("-({})", vec![scalar.clone()])),
    ];
    if language == Language::Whole {
        choices.push((1, one_of(&["step()", "range()", "start()", "end()"])));
        choices.push((1, fill("max_of({}, {})", vec![scalar.clone(), scalar])));
    }
    weighted(choices)
}

/// Functions of windows.
fn windows(language: Language, below: &Expressions) -> BoxedStrategy<String> {
    let Expressions { scalar, matrix, .. } = below.clone();
    let function = names(
        language,
        &[
            "irate",
            "delta",
            "idelta",
            "changes",
            "resets",
            "deriv",
            "sum_over_time",
            "avg_over_time",
            "count_over_time",
            "min_over_time",
            "max_over_time",
            "last_over_time",
            "present_over_time",
            "stddev_over_time",
            "stdvar_over_time",
            "absent_over_time",
        ],
        &[
            "first_over_time",
            "mad_over_time",
            "ts_of_min_over_time",
            "ts_of_max_over_time",
            "ts_of_first_over_time",
            "ts_of_last_over_time",
            "rate",
            "increase",
            "avg_over_time",
        ],
    );
    let plain = fill("{}({})", vec![function, matrix.clone()]);
    // 2.42 has one point where a pinned window is looked at from many times.
    let unpinned = match language {
        Language::Whole => matrix.clone(),
        Language::V2_42 => one_of(&["g[2m]", "c[5m] offset 45s", "lone[7m]"]),
    };
    let phi = match language {
        Language::Whole => scalar.clone(),
        Language::V2_42 => one_of(&["0", "0.5", "0.9", "1"]),
    };
    let quantile = fill("quantile_over_time({}, {})", vec![phi, matrix.clone()]);
    let linear = fill("predict_linear({}, {})", vec![unpinned, scalar]);
    // 2.42 clips at a counter's zero point in another order; its counters are far from zero.
    let counters = match language {
        Language::Whole => matrix.clone(),
        Language::V2_42 => one_of(&["c[1m]", "d[2m]", "c{job=\"a\"}[45s]", "d[5m] offset 1m"]),
    };
    let rate = fill("{}({})", vec![one_of(&["rate", "increase"]), counters]);
    let mut choices = vec![(12, plain), (3, rate), (1, quantile), (1, linear)];
    if language == Language::Whole {
        let factors = one_of(&["0.5, 0.1", "0.9, 0.5", "0.3, 0.99"]);
        choices.push((1, fill("double_exponential_smoothing({}, {})", vec![matrix, factors])));
    }
    weighted(choices)
}

fn aggregations(language: Language, below: &Expressions) -> BoxedStrategy<String> {
    let Expressions { scalar, vector, .. } = below.clone();
    let op = names(
        language,
        &["sum", "avg", "count", "min", "max", "group"],
        &["stddev", "stdvar", "sum", "avg"],
    );
    let by = || {
        one_of(&[
            "",
            "by (job) ",
            "without (instance) ",
            "by (instance, job) ",
            "by () ",
            "by (le) ",
        ])
    };
    let number = one_of(&["1", "2", "3", "0.5", "-0.4", "0", "(time() % 3)"]);
    let k = weighted(vec![(4, number), (1, scalar)]);
    let param = names(language, &["quantile"], &["quantile", "limit_ratio"]);
    // Which of equals is among the first, and which are any, is up to the engine.
    let ranked = vec![one_of(&["topk", "bottomk"]), by(), k.clone(), vector.clone()];
    let mut choices = vec![(2, fill("sum({} {}({}, {}))", ranked))];
    if language == Language::Whole {
        let distinct = fill("w{}", vec![moved(language)]);
        let ranked = vec![one_of(&["topk", "bottomk"]), by(), k.clone(), distinct];
        choices.push((2, fill("{} {}({}, {})", ranked)));
        choices.push((1, fill("count(limitk {}({}, {}))", vec![by(), k.clone(), vector.clone()])));
    }
    choices.extend([
        (8, fill("{} {}({})", vec![op, by(), vector.clone()])),
        (1, fill("{} {}({}, {})", vec![param, by(), k, vector.clone()])),
        (1, fill("quantile {}({}, {})", vec![by(), one_of(&["0", "0.3", "0.9", "1"]), vector])),
        // A label made of a value shows its last bit.
        (1, fill("count_values {}(\"val\", {})", vec![by(), exact(language)])),
        // 2.42 has other deviations of NaN.
        (1, fill("{} {}({})", vec![one_of(&["stddev", "stdvar"]), by(), one_of(&["c", "d"])])),
    ]);
    weighted(choices)
}

fn operators(language: Language, below: &Expressions) -> BoxedStrategy<String> {
    let Expressions { scalar, vector, .. } = below.clone();
    // 2.42 forgets that atan2 changes the metric.
    let op = || {
        names(
            language,
            &[
                "+", "-", "*", "/", "^", "==", "!=", ">", "<", ">=", "<=", "> bool", "== bool",
                "!= bool",
            ],
            &["atan2", "+", "*"],
        )
    };
    let set = one_of(&["and", "or", "unless"]);
    let plain =
        || one_of(&["", "on (job, instance) ", "ignoring (instance) ", "on (job) ", "on () "]);
    let many = one_of(&[
        "on (job) group_left ",
        "on (job) group_right ",
        "on (instance) group_left (v) ",
        "ignoring (v, le) group_left (v) ",
        "ignoring (instance) group_right () ",
    ]);
    let couple =
        |template, op, matching| fill(template, vec![vector.clone(), op, matching, vector.clone()]);
    let mut choices = vec![
        (4, couple("({} {} {}{})", op(), plain())),
        (3, couple("({} {} {}{})", op(), many)),
        (3, couple("({} {} {}{})", set, plain())),
        (3, fill("({} {} {})", vec![vector.clone(), op(), scalar.clone()])),
        (2, fill("({} {} {})", vec![scalar.clone(), op(), vector.clone()])),
        // The last bit decides about the first one of the remainder.
        (1, fill("({} % {})", vec![exact_floats(language), one_of(&["7", "-0.5", "2.5", "0"])])),
        (1, fill("(60 % {})", vec![exact_floats(language)])),
    ];
    if language == Language::Whole {
        let fills = one_of(&[
            "fill (0) ",
            "on (job, instance) fill_left (1) ",
            "on (job, instance) fill_right (NaN) ",
            "on (job) group_left () fill (2) ",
            "on (job) group_right () fill_right (3) ",
        ]);
        let arithmetic = one_of(&["+", "-", "*", ">", "== bool"]);
        let trim = one_of(&["</", ">/"]);
        choices.push((1, couple("({} {} {}{})", arithmetic, fills)));
        choices.push((1, fill("({} {} {})", vec![vector.clone(), trim, scalar])));
    }
    weighted(choices)
}

/// Functions of the numbers of an instant vector.
const NUMBER_FUNCTIONS: &[&str] = &[
    "abs",
    "exp",
    "ln",
    "log2",
    "log10",
    "sqrt",
    "atan",
    "tanh",
    "deg",
    "rad",
    "timestamp",
    "absent",
    "sort",
    "sort_desc",
    "minute",
    "hour",
    "day_of_week",
    "day_of_year",
    "days_in_month",
    "month",
    "year",
];

/// Functions that make much of the last bit of their argument.
const STEEP_FUNCTIONS: &[&str] = &["ceil", "floor", "sgn", "round", "cos"];

/// Functions of histograms, and some that treat histograms in a way of their own.
const HISTOGRAM_FUNCTIONS: &[&str] = &[
    "histogram_count",
    "histogram_sum",
    "histogram_avg",
    "histogram_stddev",
    "histogram_stdvar",
    "start_timestamp",
    "abs",
    "timestamp",
];

/// Functions of instant vectors.
fn calls(language: Language, below: &Expressions) -> BoxedStrategy<String> {
    let Expressions { scalar, vector, .. } = below.clone();
    let function = names(language, NUMBER_FUNCTIONS, HISTOGRAM_FUNCTIONS);
    let two = || vec![vector.clone(), scalar.clone()];
    let three = || vec![vector.clone(), scalar.clone(), scalar.clone()];
    let phi = match language {
        Language::Whole => scalar.clone(),
        Language::V2_42 => one_of(&["0.5", "0.9", "0.99"]),
    };
    // 2.42 has other quantiles where a bucket's count is NaN.
    let buckets = match language {
        Language::Whole => vector.clone(),
        Language::V2_42 => one_of(&["b_bucket", "sum by (le) (rate(b_bucket[5m]))"]),
    };
    let mut choices = vec![
        (8, fill("{}({})", vec![function, vector.clone()])),
        (1, fill("{}({})", vec![one_of(STEEP_FUNCTIONS), exact_floats(language)])),
        (1, fill("clamp({}, {}, {})", three())),
        (1, fill("clamp_min({}, {})", two())),
        (1, fill("clamp_max({}, {})", two())),
        (1, fill("round({}, {})", vec![exact_floats(language), scalar.clone()])),
        (2, fill("histogram_quantile({}, {})", vec![phi, buckets])),
        (1, fill("label_replace({}, \"new\", \"$1-x\", \"job\", \"(.*)\")", vec![vector.clone()])),
        (
            1,
            fill(
                "label_replace({}, \"job\", \"$1\", \"instance\", \"(.+)\")",
                vec![vector.clone()],
            ),
        ),
        (1, fill("label_join({}, \"job\", \"-\", \"instance\", \"le\")", vec![vector.clone()])),
    ];
    if language == Language::Whole {
        choices.extend(new_calls(below));
    }
    weighted(choices)
}

/// Functions of instant vectors that 2.42 lacks.
fn new_calls(below: &Expressions) -> Vec<(u32, BoxedStrategy<String>)> {
    let moved = moved(Language::Whole);
    let Expressions { scalar, vector, .. } = below.clone();
    let label = one_of(&["\"job\"", "\"instance\", \"job\"", "\"nosuch\""]);
    let data = one_of(&["{v=~\".+\"}", "{v=\"2\"}", "{__name__=\"target_info\"}", "{nosuch=\"\"}"]);
    let bounds = || vec![scalar.clone(), scalar.clone(), vector.clone()];
    vec![
        (1, fill("histogram_fraction({}, {}, {})", bounds())),
        (1, fill("histogram_quantiles({}, \"q\", 0.1, 0.9)", vec![vector.clone()])),
        // A label that only some series have makes the order depend on the one before.
        (1, fill("sort_by_label({}{}, {})", vec![one_of(&["c", "g", "m"]), moved, label.clone()])),
        (1, fill("sort_by_label_desc({}, {})", vec![one_of(&["n", "sqrt(d)", "w"]), label])),
        (1, fill("info({})", vec![vector.clone()])),
        (1, fill("info({}, {})", vec![vector, data])),
    ]
}

/// Times at which no sample lies, and for the whole language also such at which one does.
pub(super) fn at_ms(language: Language) -> BoxedStrategy<i64> {
    let phases = match language {
        Language::Whole => vec![511, 511, 500, 501, 0],
        Language::V2_42 => vec![511],
    };
    (0..1_100_i64, select(phases)).prop_map(|(second, phase_ms)| second * 1_000 + phase_ms).boxed()
}
