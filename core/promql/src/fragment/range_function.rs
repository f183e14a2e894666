//! Functions of a window.

/// All of them, by the names that PromQL has for them. The names also stand for them between nodes.
const NAMES: [(&str, RangeFunction); 26] = [
    ("rate", RangeFunction::Rate),
    ("irate", RangeFunction::Irate),
    ("increase", RangeFunction::Increase),
    ("delta", RangeFunction::Delta),
    ("idelta", RangeFunction::Idelta),
    ("changes", RangeFunction::Changes),
    ("resets", RangeFunction::Resets),
    ("deriv", RangeFunction::Deriv),
    ("sum_over_time", RangeFunction::SumOverTime),
    ("avg_over_time", RangeFunction::AvgOverTime),
    ("count_over_time", RangeFunction::CountOverTime),
    ("min_over_time", RangeFunction::MinOverTime),
    ("max_over_time", RangeFunction::MaxOverTime),
    ("last_over_time", RangeFunction::LastOverTime),
    ("first_over_time", RangeFunction::FirstOverTime),
    ("present_over_time", RangeFunction::PresentOverTime),
    ("stddev_over_time", RangeFunction::StddevOverTime),
    ("stdvar_over_time", RangeFunction::StdvarOverTime),
    ("quantile_over_time", RangeFunction::QuantileOverTime),
    ("mad_over_time", RangeFunction::MadOverTime),
    ("ts_of_first_over_time", RangeFunction::TsOfFirstOverTime),
    ("ts_of_last_over_time", RangeFunction::TsOfLastOverTime),
    ("ts_of_min_over_time", RangeFunction::TsOfMinOverTime),
    ("ts_of_max_over_time", RangeFunction::TsOfMaxOverTime),
    ("predict_linear", RangeFunction::PredictLinear),
    ("double_exponential_smoothing", RangeFunction::DoubleExponentialSmoothing),
];

/// Functions of one window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are PromQL's own")]
pub enum RangeFunction {
    Rate,
    Increase,
    Irate,
    Delta,
    Idelta,
    Changes,
    Resets,
    SumOverTime,
    AvgOverTime,
    CountOverTime,
    MinOverTime,
    MaxOverTime,
    LastOverTime,
    FirstOverTime,
    PresentOverTime,
    StddevOverTime,
    StdvarOverTime,
    /// Its argument is φ.
    QuantileOverTime,
    MadOverTime,
    TsOfFirstOverTime,
    TsOfLastOverTime,
    TsOfMinOverTime,
    TsOfMaxOverTime,
    Deriv,
    /// Its argument is how far ahead, in seconds.
    PredictLinear,
    /// Its arguments are the smoothing factor and the trend factor.
    DoubleExponentialSmoothing,
}

impl RangeFunction {
    /// The function that PromQL calls `name`, if it takes a window.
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
