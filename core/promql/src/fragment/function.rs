//! Functions of one value: what a series is at a step becomes a number there.

/// All of them, by the names that PromQL has for them. The names also stand for them between nodes.
const NAMES: [(&str, MapFunction); 40] = [
    ("abs", MapFunction::Abs),
    ("ceil", MapFunction::Ceil),
    ("floor", MapFunction::Floor),
    ("exp", MapFunction::Exp),
    ("sqrt", MapFunction::Sqrt),
    ("ln", MapFunction::Ln),
    ("log2", MapFunction::Log2),
    ("log10", MapFunction::Log10),
    ("sin", MapFunction::Sin),
    ("cos", MapFunction::Cos),
    ("tan", MapFunction::Tan),
    ("asin", MapFunction::Asin),
    ("acos", MapFunction::Acos),
    ("atan", MapFunction::Atan),
    ("sinh", MapFunction::Sinh),
    ("cosh", MapFunction::Cosh),
    ("tanh", MapFunction::Tanh),
    ("asinh", MapFunction::Asinh),
    ("acosh", MapFunction::Acosh),
    ("atanh", MapFunction::Atanh),
    ("deg", MapFunction::Deg),
    ("rad", MapFunction::Rad),
    ("sgn", MapFunction::Sgn),
    ("round", MapFunction::Round),
    ("clamp", MapFunction::Clamp),
    ("clamp_min", MapFunction::ClampMin),
    ("clamp_max", MapFunction::ClampMax),
    ("histogram_count", MapFunction::HistogramCount),
    ("histogram_sum", MapFunction::HistogramSum),
    ("histogram_avg", MapFunction::HistogramAvg),
    ("histogram_stddev", MapFunction::HistogramStddev),
    ("histogram_stdvar", MapFunction::HistogramStdvar),
    ("year", MapFunction::Year),
    ("month", MapFunction::Month),
    ("day_of_month", MapFunction::DayOfMonth),
    ("day_of_week", MapFunction::DayOfWeek),
    ("day_of_year", MapFunction::DayOfYear),
    ("days_in_month", MapFunction::DaysInMonth),
    ("hour", MapFunction::Hour),
    ("minute", MapFunction::Minute),
];

/// One of them. Functions of numbers pass over histograms, functions of histograms over numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are PromQL's own")]
pub enum MapFunction {
    Abs,
    Ceil,
    Floor,
    Exp,
    Sqrt,
    Ln,
    Log2,
    Log10,
    Sin,
    Cos,
    Tan,
    Asin,
    Acos,
    Atan,
    Sinh,
    Cosh,
    Tanh,
    Asinh,
    Acosh,
    Atanh,
    Deg,
    Rad,
    Sgn,
    /// Its argument, if there is one, is what the number is rounded to.
    Round,
    /// Its arguments are the least and the greatest number.
    Clamp,
    /// Its argument is the least number.
    ClampMin,
    /// Its argument is the greatest number.
    ClampMax,
    Year,
    Month,
    DayOfMonth,
    DayOfWeek,
    DayOfYear,
    DaysInMonth,
    Hour,
    Minute,
    HistogramCount,
    HistogramSum,
    HistogramAvg,
    HistogramStddev,
    HistogramStdvar,
}

impl MapFunction {
    /// The function that PromQL calls `name`.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        NAMES.iter().find(|(known, _)| *known == name).map(|(_, function)| *function)
    }

    /// What PromQL calls it.
    #[must_use]
    pub fn name(self) -> &'static str {
        let known = NAMES.iter().find(|(_, function)| *function == self);
        known.expect("the table has every function").0
    }
}
