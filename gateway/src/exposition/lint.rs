//! What is unusual in the names and texts of a page, as `promtool check metrics` tells it: in its words, which people
//! search for.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use config::scrape_job::HistogramSettings;

use super::{Format, MetadataText, MetricKind, PageEntry, PageReader, SeriesText};

/// Something that others would name or write in another way.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LintProblem {
    /// The metric family.
    pub metric: String,
    /// What is unusual.
    pub text: String,
}

/// The result of linting a page.
#[derive(Debug)]
pub struct LintReport {
    /// Sorted by metric.
    pub problems: Vec<LintProblem>,
    /// The number of series of each metric family.
    pub cardinality: Vec<(String, usize)>,
}

/// The metrics of one name; a histogram or summary has several names.
#[derive(Debug, Default)]
struct Family {
    kind: MetricKind,
    has_kind: bool,
    has_help: bool,
    label_names: BTreeSet<String>,
    series: HashSet<Vec<(String, String)>>,
    duplicates: usize,
}

/// Units with the base unit that stands for them.
const UNITS: [(&str, &str); 24] = [
    ("amperes", "amperes"),
    ("bytes", "bytes"),
    ("celsius", "celsius"),
    ("grams", "grams"),
    ("joules", "joules"),
    ("kelvin", "kelvin"),
    ("meters", "meters"),
    ("metres", "metres"),
    ("seconds", "seconds"),
    ("volts", "volts"),
    ("minutes", "seconds"),
    ("hours", "seconds"),
    ("days", "seconds"),
    ("weeks", "seconds"),
    ("kelvins", "kelvin"),
    ("fahrenheit", "celsius"),
    ("rankine", "celsius"),
    ("inches", "meters"),
    ("yards", "meters"),
    ("miles", "meters"),
    ("bits", "bytes"),
    ("calories", "joules"),
    ("pounds", "grams"),
    ("ounces", "grams"),
];

/// What makes another unit of one.
const PREFIXES: [&str; 18] = [
    "pico", "nano", "micro", "milli", "centi", "deci", "deca", "hecto", "kilo", "kibi", "mega",
    "mibi", "giga", "gibi", "tera", "tebi", "peta", "pebi",
];

/// Parts of names that stand for units and are not written out.
const ABBREVIATIONS: [&str; 14] =
    ["s", "ms", "us", "ns", "sec", "b", "kb", "mb", "gb", "tb", "pb", "m", "h", "d"];

/// Looks for what is unusual in a page in the text format.
///
/// # Errors
/// When promtool's parser rejects it, which is stricter than a scrape.
pub fn lint_page(page: &[u8]) -> Result<LintReport, String> {
    if page.iter().rfind(|byte| !b" \t".contains(byte)).is_some_and(|byte| *byte != b'\n') {
        return Err("unexpected end of input stream: the last line has no line feed".to_owned());
    }
    let families = families(page)?;
    let problems = families.iter().flat_map(|(metric, family)| {
        let texts = family.problems(metric).into_iter();
        texts.map(|text| LintProblem { metric: metric.clone(), text })
    });
    let problems: BTreeSet<_> = problems.collect();
    let cardinality = families.into_iter().map(|(name, family)| (name, family.series.len()));
    Ok(LintReport { problems: problems.into_iter().collect(), cardinality: cardinality.collect() })
}

fn families(page: &[u8]) -> Result<BTreeMap<String, Family>, String> {
    let mut families = BTreeMap::<String, Family>::new();
    let mut reader = PageReader::new(page, Format::Text, HistogramSettings::default());
    while let Some(entry) = reader.next(false).map_err(|error| error.to_string())? {
        let text = |text: SeriesText| String::from_utf8_lossy(reader.text(text)).into_owned();
        let sample = match entry {
            PageEntry::Metadata(metadata) => {
                let name = text(metadata.family);
                families.entry(name.clone()).or_default().describe(&name, &metadata.what)?;
                continue;
            }
            PageEntry::Sample(sample) => sample,
            // The text format has none.
            PageEntry::Histogram(_) => continue,
        };
        let labels =
            reader.labels(sample.series, sample.kind).map_err(|error| error.to_string())?;
        let mut labels: Vec<_> = labels
            .into_iter()
            .map(|(name, value)| (name.into_owned(), value.into_owned()))
            .collect();
        labels.sort_unstable();
        let name = labels.iter().find(|(name, _)| name == "__name__");
        let name = name.map(|(_, name)| name.clone()).unwrap_or_default();
        let family = family_of(&name, &families).to_owned();
        let family = families.entry(family).or_default();
        let names = labels.iter().map(|(name, _)| name).filter(|name| *name != "__name__");
        family.label_names.extend(names.cloned());
        family.duplicates += usize::from(!family.series.insert(labels));
    }
    families.retain(|_, family| !family.series.is_empty());
    Ok(families)
}

/// The family that a sample belongs to: those of histograms and summaries have more to their names.
fn family_of<'a>(name: &'a str, families: &BTreeMap<String, Family>) -> &'a str {
    for (suffix, kinds) in [
        ("_bucket", &[MetricKind::Histogram][..]),
        ("_count", &[MetricKind::Histogram, MetricKind::Summary]),
        ("_sum", &[MetricKind::Histogram, MetricKind::Summary]),
    ] {
        if let Some(family) = name.strip_suffix(suffix)
            && families.get(family).is_some_and(|family| kinds.contains(&family.kind))
        {
            return family;
        }
    }
    name
}

impl Family {
    fn describe(&mut self, name: &str, metadata: &MetadataText) -> Result<(), String> {
        match metadata {
            MetadataText::Kind(_) if self.has_kind || !self.series.is_empty() => {
                return Err(format!(
                    "second TYPE line for metric name {name:?}, or TYPE reported after samples"
                ));
            }
            MetadataText::Help(_) if self.has_help => {
                return Err(format!("second HELP line for metric name {name:?}"));
            }
            MetadataText::Kind(kind) => (self.kind, self.has_kind) = (*kind, true),
            MetadataText::Help(_) => self.has_help = true,
            MetadataText::Unit(_) => {}
        }
        Ok(())
    }

    fn problems(&self, name: &str) -> Vec<String> {
        let mut problems = self.name_problems(name);
        if self.kind != MetricKind::Unknown {
            problems.extend(self.kind_problems(name).into_iter().map(str::to_owned));
        }
        if !self.has_help {
            problems.push("no help text".to_owned());
        }
        if self.duplicates > 0 {
            problems.push("metric not unique".to_owned());
        }
        if self.label_names.iter().any(|label| is_camel_case(label)) {
            let text = "label names should be written in 'snake_case' not 'camelCase'";
            problems.push(text.to_owned());
        }
        problems
    }

    fn name_problems(&self, name: &str) -> Vec<String> {
        let mut problems = Vec::new();
        if let Some((unit, base)) =
            name.split('_').find_map(unit).filter(|(unit, base)| unit != base)
        {
            problems.push(format!("use base unit {base:?} instead of {unit:?}"));
        }
        let lower = name.to_lowercase();
        let kind = match self.kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
            MetricKind::Summary => "summary",
            _ => "",
        };
        if !kind.is_empty() && has_part(&lower, kind) {
            problems.push(format!("metric name should not include type '{kind}'"));
        }
        if name.contains(':') {
            problems.push("metric names should not contain ':'".to_owned());
        }
        if is_camel_case(name) {
            let text = "metric names should be written in 'snake_case' not 'camelCase'";
            problems.push(text.to_owned());
        }
        if ABBREVIATIONS.iter().any(|unit| has_part(&lower, unit)) {
            problems.push("metric names should not contain abbreviated units".to_owned());
        }
        problems
    }

    /// What does not fit to the metric's type.
    fn kind_problems(&self, name: &str) -> Vec<&'static str> {
        let is_counter = self.kind == MetricKind::Counter;
        let is_histogram = self.kind == MetricKind::Histogram;
        let is_summary = self.kind == MetricKind::Summary;
        let has_sum = is_histogram || is_summary;
        let has_label = |name| self.label_names.contains(name);
        let ends = |suffix| name.ends_with(suffix);
        let problems = [
            (is_counter && !ends("_total"), r#"counter metrics should have "_total" suffix"#),
            (
                !is_counter && ends("_total"),
                r#"non-counter metrics should not have "_total" suffix"#,
            ),
            (
                !is_histogram && ends("_bucket"),
                r#"non-histogram metrics should not have "_bucket" suffix"#,
            ),
            (
                !has_sum && ends("_count"),
                r#"non-histogram and non-summary metrics should not have "_count" suffix"#,
            ),
            (
                !has_sum && ends("_sum"),
                r#"non-histogram and non-summary metrics should not have "_sum" suffix"#,
            ),
            (
                !is_histogram && has_label("le"),
                r#"non-histogram metrics should not have "le" label"#,
            ),
            (
                !is_summary && has_label("quantile"),
                r#"non-summary metrics should not have "quantile" label"#,
            ),
        ];
        problems.into_iter().filter_map(|(is_wrong, text)| is_wrong.then_some(text)).collect()
    }
}

/// A part of a name that is a unit, with its base unit.
fn unit(part: &str) -> Option<(&str, &'static str)> {
    let base = |name: &str| UNITS.iter().find(|(unit, _)| *unit == name).map(|(_, base)| *base);
    let prefixed = || PREFIXES.iter().find_map(|prefix| base(part.strip_prefix(prefix)?));
    base(part).or_else(prefixed).map(|base| (part, base))
}

/// Whether a name has a part behind its first one.
fn has_part(name: &str, part: &str) -> bool {
    name.split('_').skip(1).any(|own| own == part)
}

fn is_camel_case(name: &str) -> bool {
    let pairs = name.as_bytes().windows(2);
    pairs.into_iter().any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lint(page: &str) -> Vec<String> {
        let problems = lint_page(page.as_bytes()).unwrap().problems;
        problems.iter().map(|LintProblem { metric, text }| format!("{metric} {text}")).collect()
    }

    #[test]
    fn a_usual_page_has_no_problems() {
        let page = "# HELP a_total A.\n# TYPE a_total counter\na_total 1\n\
                    # HELP b_seconds B.\n# TYPE b_seconds histogram\n\
                    b_seconds_bucket{le=\"+Inf\"} 1\nb_seconds_sum 1\nb_seconds_count 1\n\
                    # HELP c_bytes C.\n# TYPE c_bytes summary\n\
                    c_bytes{quantile=\"0.5\"} 1\nc_bytes_sum 1\nc_bytes_count 1\n";
        assert_eq!(lint(page), [""; 0]);
        assert_eq!(lint(""), [""; 0]);
    }

    #[test]
    fn what_is_unusual_is_told_as_promtool_does() {
        for (kind, sample, expected) in [
            ("counter", "x_a 1", r#"x_a counter metrics should have "_total" suffix"#),
            (
                "gauge",
                "x_total 1",
                r#"x_total non-counter metrics should not have "_total" suffix"#,
            ),
            (
                "gauge",
                "x_bucket 1",
                r#"x_bucket non-histogram metrics should not have "_bucket" suffix"#,
            ),
            (
                "gauge",
                "x_sum 1",
                r#"x_sum non-histogram and non-summary metrics should not have "_sum" suffix"#,
            ),
            ("gauge", "x_a{le=\"1\"} 1", r#"x_a non-histogram metrics should not have "le" label"#),
            (
                "gauge",
                "x_a{quantile=\"1\"} 1",
                r#"x_a non-summary metrics should not have "quantile" label"#,
            ),
            (
                "gauge",
                "x_milliseconds 1",
                r#"x_milliseconds use base unit "seconds" instead of "milliseconds""#,
            ),
            ("gauge", "x_days 1", r#"x_days use base unit "seconds" instead of "days""#),
            ("gauge", "x_ms 1", "x_ms metric names should not contain abbreviated units"),
            ("gauge", "x_gauge 1", "x_gauge metric name should not include type 'gauge'"),
            ("gauge", "x:a 1", "x:a metric names should not contain ':'"),
            ("gauge", "xA 1", "xA metric names should be written in 'snake_case' not 'camelCase'"),
            (
                "gauge",
                "x_a{bC=\"\"} 1",
                "x_a label names should be written in 'snake_case' not 'camelCase'",
            ),
            ("gauge", "x_a{b=\"c\",d=\"\"} 1\nx_a{d=\"\",b=\"c\"} 2", "x_a metric not unique"),
        ] {
            let name = sample.split(['{', ' ']).next().unwrap();
            let page = format!("# HELP {name} Text.\n# TYPE {name} {kind}\n{sample}\n");
            assert_eq!(lint(&page), [expected], "{page}");
        }
        assert_eq!(lint("x_total 1\n"), ["x_total no help text"]);
        assert!(lint_page(b"a b c\n").is_err());
    }
}
