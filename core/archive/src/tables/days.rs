//! Which days a table has, from which version of their samples, and whether it has all series.
//!
//! Rollups are only as good as the samples that they come from. A merge may bring more samples of a day, and a compactor of an
//! older version makes no rollups of them. So each day of a table has a version: in `raw` it follows from the number of the
//! merge, or else from the names of the day's files, and rollups have that of the samples from which they were made.
//!
//! Some series may be kept longer than others. Then the files of a day are replaced by those with the rest, which keep the
//! day's version and say which series they still have.

use std::collections::BTreeMap;
use std::fmt;

use model::{Day, MatchOp, Matcher};
use serde_json::json;

use super::day_of;
use crate::delta::DataFile;

/// The log's tag for the days that a file has, each with its version.
const DAYS_TAG: &str = "varve.days";

/// The log's tag for the series that are left of a file's days, as sets of matchers; absent if all are.
const KEPT_TAG: &str = "varve.kept";

/// The log's tag for the series of which a file has distributions, as sets of matchers; absent if there are none.
const DISTRIBUTIONS_TAG: &str = "varve.distributions";

/// The log's tag for the days of which a file has rollups with estimated values; absent if there are none.
const ESTIMATED_TAG: &str = "varve.estimated";

/// The log's tag for the days with imported samples, each with the number of the merge; absent if there are none.
const IMPORTED_TAG: &str = "varve.imported";

/// A version of a day's samples.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DayVersion(u32);

/// A day of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableDay {
    /// That of its samples.
    pub version: DayVersion,
    /// Whoever satisfies all matchers of one of these sets is still there; others may have gone. `None` if all are there.
    pub kept: Option<Vec<Vec<Matcher>>>,
    /// Whoever satisfies all matchers of one of these sets has distributions beside its rollups.
    pub distributions: Vec<Vec<Matcher>>,
    /// Whether some of its rollups were imported from aggregates, which lack timestamps, changes and resets.
    pub is_estimated: bool,
    /// The newest merge that has imported samples into these files. A day without all raw samples keeps its version then.
    pub import: Option<u64>,
}

/// The days that some files of a table have. Of each day all files have to be among them, ordered by path: the first one has
/// its current version.
pub fn days_of<'a>(files: impl IntoIterator<Item = &'a DataFile>) -> BTreeMap<Day, TableDay> {
    let mut by_day: BTreeMap<Day, Vec<&DataFile>> = BTreeMap::new();
    for file in files {
        for (day, _) in days_of_file(file) {
            by_day.entry(day).or_default().push(file);
        }
    }
    by_day.into_iter().map(|(day, files)| (day, TableDay::of(day, &files))).collect()
}

/// The days that a file has, and their versions if it says them; none if the log does not tell.
pub(crate) fn days_of_file(file: &DataFile) -> Vec<(Day, Option<DayVersion>)> {
    let Some(text) = file.tags.get(DAYS_TAG) else {
        return day_of(file).map(|day| (day, None)).into_iter().collect();
    };
    let day = |text: &str| {
        let (day, version) = text.split_once(':')?;
        let version = u32::from_str_radix(version, 16).ok()?;
        Some((Day::parse(day)?, Some(DayVersion(version))))
    };
    text.split(' ').map(day).collect::<Option<_>>().unwrap_or_default()
}

/// Notes in the log's entry for a file which days it has.
pub(crate) fn set_days(file: &mut DataFile, days: &BTreeMap<Day, DayVersion>) {
    let days: Vec<String> = days.iter().map(|(day, version)| format!("{day}:{version}")).collect();
    file.tags.insert(DAYS_TAG.to_owned(), days.join(" "));
}

/// Notes in the log's entry for a file which series are left of its days.
pub(crate) fn set_kept(file: &mut DataFile, kept: &[Vec<Matcher>]) {
    file.tags.insert(KEPT_TAG.to_owned(), write_matchers(kept));
}

/// Notes in the log's entry for a file of which series it has distributions.
pub(crate) fn set_distributions(file: &mut DataFile, series: &[Vec<Matcher>]) {
    if !series.is_empty() {
        file.tags.insert(DISTRIBUTIONS_TAG.to_owned(), write_matchers(series));
    }
}

/// Notes in the log's entry for a file which of its days are [estimated](TableDay::is_estimated).
pub fn set_estimated(file: &mut DataFile, days: impl IntoIterator<Item = Day>) {
    let days: Vec<String> = days.into_iter().map(|day| day.to_string()).collect();
    if !days.is_empty() {
        file.tags.insert(ESTIMATED_TAG.to_owned(), days.join(" "));
    }
}

/// Notes in the log's entry for a file which merges have last [imported](TableDay::import) into its days.
pub(crate) fn set_imports(file: &mut DataFile, days: &BTreeMap<Day, TableDay>) {
    let imports = days.iter().filter_map(|(day, of)| Some(format!("{day}:{}", of.import?)));
    let text = imports.collect::<Vec<_>>().join(" ");
    if !text.is_empty() {
        file.tags.insert(IMPORTED_TAG.to_owned(), text);
    }
}

fn import_of(file: &DataFile, day: Day) -> Option<u64> {
    let (_, rest) = file.tags.get(IMPORTED_TAG)?.split_once(&format!("{day}:"))?;
    rest.split(' ').next()?.parse().ok()
}

pub(crate) fn write_matchers(sets: &[Vec<Matcher>]) -> String {
    let matcher = |it: &Matcher| json!([it.name(), it.op().symbol(), it.value()]);
    let sets = sets.iter().map(|set| set.iter().map(matcher).collect::<Vec<_>>());
    json!(sets.collect::<Vec<_>>()).to_string()
}

pub(crate) fn read_matchers(text: &str) -> Option<Vec<Vec<Matcher>>> {
    let sets: Vec<Vec<(String, String, String)>> = serde_json::from_str(text).ok()?;
    let matcher = |(name, op, value): &(String, String, String)| {
        let op = MatchOp::ALL.into_iter().find(|known| known.symbol() == op)?;
        Matcher::new(name, op, value).ok()
    };
    sets.iter().map(|set| set.iter().map(matcher).collect()).collect()
}

impl DayVersion {
    /// That of samples in these files, which are all of a day.
    pub fn of<'a>(files: impl IntoIterator<Item = &'a DataFile>) -> Self {
        let mut paths: Vec<&str> = files.into_iter().map(|file| file.path.as_ref()).collect();
        paths.sort_unstable();
        Self(paths.iter().fold(0, |sum, path| crc32c::crc32c_append(sum, path.as_bytes())))
    }

    /// That of the samples that a tenant has of a day after a merge. Whoever makes it writes the same samples, into other
    /// files. So it does not matter whose rollups and whose samples are committed.
    #[must_use]
    pub fn of_merge(number: u64) -> Self {
        Self(crc32c::crc32c(&number.to_le_bytes()))
    }
}

impl fmt::Display for DayVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl TableDay {
    fn of(day: Day, files: &[&DataFile]) -> Self {
        let mut versions = files.iter().flat_map(|file| days_of_file(file));
        let version = versions.find_map(|(other, version)| version.filter(|_| other == day));
        let sets = |tag| files.iter().find_map(|file| file.tags.get(tag));
        let mut estimated = files.iter().filter_map(|file| file.tags.get(ESTIMATED_TAG));
        Self {
            version: version.unwrap_or_else(|| DayVersion::of(files.iter().copied())),
            // Of a text that cannot be read, nobody knows which series there are.
            kept: sets(KEPT_TAG).map(|text| read_matchers(text).unwrap_or_default()),
            distributions: sets(DISTRIBUTIONS_TAG)
                .and_then(|text| read_matchers(text))
                .unwrap_or_default(),
            import: files.iter().filter_map(|file| import_of(file, day)).max(),
            is_estimated: estimated.any(|days| days.contains(&day.to_string())),
        }
    }

    /// Whether it has all series that satisfy these matchers, as far as the day has ever had them.
    #[must_use]
    pub fn has_all(&self, matchers: &[Matcher]) -> bool {
        self.kept.as_ref().is_none_or(|sets| has(sets, matchers))
    }

    /// Whether it has distributions of all series that satisfy these matchers.
    #[must_use]
    pub fn has_distributions(&self, matchers: &[Matcher]) -> bool {
        has(&self.distributions, matchers)
    }
}

/// Whether whatever satisfies `matchers` satisfies all of one of the sets, too.
fn has(sets: &[Vec<Matcher>], matchers: &[Matcher]) -> bool {
    let is_implied = |other: &Matcher| matchers.iter().any(|it| implies(it, other));
    sets.iter().any(|set| set.iter().all(is_implied))
}

/// Whether whatever satisfies `one` satisfies `other`, too, as far as that can be told from their values.
fn implies(one: &Matcher, other: &Matcher) -> bool {
    let listed = || one.listed().filter(|_| one.is_positive());
    let satisfies = |values: &[Box<str>]| values.iter().all(|value| other.matches(value));
    one == other || (one.name() == other.name() && listed().is_some_and(satisfies))
}

#[cfg(test)]
mod tests {
    use object_store::path::Path;

    use super::*;
    use crate::delta::FileStatistics;

    fn file(path: &str) -> DataFile {
        DataFile {
            path: Path::from(path),
            partition: BTreeMap::from([("day".to_owned(), "2026-11-22".to_owned())]),
            bytes: 1,
            written_ms: 0,
            statistics: FileStatistics::new(1, "", ""),
            tags: BTreeMap::new(),
        }
    }

    #[test]
    fn each_merge_of_a_day_gives_another_version() {
        // The names of a merge's files differ in their numbers alone.
        let of = |merge: &str, files: usize| {
            let files = (0..files).map(|number| file(&format!("{merge}-{number:05}.parquet")));
            let files: Vec<DataFile> = files.collect();
            let version = DayVersion::of(&files);
            assert_eq!(DayVersion::of(files.iter().rev()), version);
            let day = TableDay { version, ..TableDay::default() };
            assert_eq!(days_of(&files), BTreeMap::from([(Day(20_779), day)]));
            version
        };
        let merges = ["0f8a-4c1d", "0f8b-4c1d", "77aa-4e00"];
        let versions = merges.iter().flat_map(|merge| (1..5).map(|files| of(merge, files).0));
        assert_eq!(versions.collect::<std::collections::BTreeSet<_>>().len(), 12);
    }

    #[test]
    fn the_log_says_which_days_and_series_are_left() {
        let mut file = file("1.parquet");
        let days = BTreeMap::from([(Day(0), DayVersion(1)), (Day(1), DayVersion(0xabc))]);
        set_days(&mut file, &days);
        assert_eq!(file.tags[DAYS_TAG], "1970-01-01:00000001 1970-01-02:00000abc");
        let matcher = |name, op, value| Matcher::new(name, op, value).unwrap();
        let kept = vec![
            vec![matcher("job", MatchOp::Equal, "a"), matcher("env", MatchOp::NotEqual, "test")],
            vec![matcher("job", MatchOp::Regex, "\"b|c")],
        ];
        set_kept(&mut file, &kept);
        let text = r#"[[["job","=","a"],["env","!=","test"]],[["job","=~","\"b|c"]]]"#;
        assert_eq!(file.tags[KEPT_TAG], text);
        set_distributions(&mut file, &[]);
        assert_eq!(file.tags.get(DISTRIBUTIONS_TAG), None);
        let distributions = vec![vec![matcher("__name__", MatchOp::Regex, "latency.*")]];
        set_distributions(&mut file, &distributions);
        assert_eq!(file.tags[DISTRIBUTIONS_TAG], r#"[[["__name__","=~","latency.*"]]]"#);
        set_estimated(&mut file, [Day(1)]);
        assert_eq!(file.tags[ESTIMATED_TAG], "1970-01-02");
        let day = |version| TableDay {
            version,
            kept: Some(kept.clone()),
            distributions: distributions.clone(),
            import: None,
            is_estimated: version == DayVersion(0xabc),
        };
        let named = |name| [Matcher::equal("__name__", name), Matcher::equal("job", "a")];
        assert!(day(DayVersion(1)).has_distributions(&named("latency_seconds")));
        assert!(!day(DayVersion(1)).has_distributions(&named("up")));
        let expected = days.into_iter().map(|(at, version)| (at, day(version))).collect();
        assert_eq!(days_of([&file]), expected);
        for text in ["1970-01-01", "1970-01-01:x", "1970-1-1:0"] {
            file.tags.insert(DAYS_TAG.to_owned(), text.to_owned());
            assert_eq!(days_of([&file]), BTreeMap::new(), "{text}");
        }
    }
}
