//! Rollups there and back.

use std::ops::Range;

use model::rollup::{CutGrid, DetailedRollup, Distribution, RolledValues};
use model::{Rollup, TimeRange};
use proptest::prelude::prop_assert;
use testkit::mix;

use super::*;

const HOUR_MS: i64 = 3_600_000;

/// The rollups of a series' samples in windows of `width_ms`.
fn roll_up(samples: &DayBuffer<f64>, width_ms: i64) -> DayBuffer<Rollup> {
    let series = mix::roll_up(&samples.timestamps_ms, &samples.values, width_ms);
    DayBuffer { timestamps_ms: series.ends_ms, values: series.rollups, starts_ms: Vec::new() }
}

fn is_same(a: &[Series<Rollup>], b: &[Series<Rollup>]) -> bool {
    let is_same = |a: &DayBuffer<Rollup>, b: &DayBuffer<Rollup>| {
        a.timestamps_ms == b.timestamps_ms
            && a.values.len() == b.values.len()
            && a.values.iter().zip(&b.values).all(|(a, b)| a.same_bits(b))
    };
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && is_same(&a.1, &b.1))
}

/// The rollups that queries read in some rows of a row group, each range of which is one series.
fn read_windows(
    file: &TableFile,
    row_group: usize,
    rows: &[Range<usize>],
    needed: &[RollupNumber],
    stretches: &[TimeRange],
) -> Vec<DayBuffer<Rollup>> {
    let mut fetched = file.fetch_windows(row_group, rows, needed).now_or_never().unwrap().unwrap();
    let (together, single) = rows.split_at(rows.len() / 2);
    let mut all = fetched.read_together(together).unwrap();
    all.extend(single.iter().map(|rows| fetched.read(rows.clone()).unwrap()));
    let read = |windows: &PackedWindows| {
        let mut found = RolledValues::<Rollup>::default();
        windows.append_to(stretches, &mut found);
        assert_eq!(windows.count_in(stretches), found.rollups.len());
        day(found.ends_ms.into_iter().zip(found.rollups))
    };
    all.iter().map(read).collect()
}

/// The labels and the rows of each series in a row group.
fn rows_of(file: &TableFile, row_group: usize) -> (Vec<Labels>, Vec<Range<usize>>) {
    let mut end = 0;
    let series = file.series(row_group).now_or_never().unwrap().unwrap().into_iter();
    let rows = |series: RowSeries| {
        end += series.rows;
        (series.labels, end - series.rows..end)
    };
    series.map(rows).unzip()
}

/// Everything in a file of rollups, after checking that the readers of merges and of queries agree.
pub(super) fn read_both_rollups(file: &TableFile) -> Vec<Series<Rollup>> {
    let mut found = Vec::new();
    for row_group in 0..file.row_groups() {
        let (labels, rows) = rows_of(file, row_group);
        let windows = read_windows(file, row_group, &rows, &RollupNumber::ALL, &[TimeRange::ALL]);
        found.extend(labels.into_iter().zip(windows));
    }
    assert!(is_same(&found, &read::<Rollups>(file).unwrap()));
    found
}

/// Constants, counters and gauges, some with missing windows and with windows that have only a stale marker.
fn varied_windows(number: i32) -> Series<Rollup> {
    let is_scraped = |at: &i32| number % 4 != 0 || at % 90 < 70;
    let samples = (1..2 + number * 97).filter(is_scraped).map(|at| {
        let value = match number % 3 {
            _ if number % 5 == 0 && at % 50 > 44 => stale_nan(),
            0 => 7.0,
            1 => f64::from(at),
            _ => f64::from(at * 7 % 11),
        };
        (i64::from(at) * HOUR_MS / 2 + i64::from(number % 2 * (at % 7)), value)
    });
    (labels(&[("i", &format!("{number:02}"))]), roll_up(&day(samples), HOUR_MS))
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(24))]
    #[test]
    fn any_stretches_of_any_series_are_read_from_pages_of_any_size(
        // Files up to version 0.4.0 have the largest.
        page_rows in prop::sample::select(vec![1_024, Rollups::ENCODINGS.page_rows, 14_336]),
        chosen in prop::sample::subsequence((0..30).collect::<Vec<usize>>(), 1..30),
        half_hours in prop::collection::btree_set(-9..3_000_i64, 0..12),
    ) {
        let series: Vec<_> = (0..30).map(varied_windows).collect();
        let encodings = ColumnEncodings { page_rows, zstd_level: 1, ..Rollups::ENCODINGS };
        let mut writer = TableWriter::<_, Rollups>::with_encodings(Vec::new(), columns(&["i"]), encodings).unwrap();
        series.iter().for_each(|(labels, windows)| writer.push(labels, windows.samples()).unwrap());
        let (bytes, contents) = writer.finish().unwrap();
        let file = open(bytes.into(), contents.tail).unwrap();

        let bounds_ms: Vec<i64> = half_hours.iter().map(|it| it * HOUR_MS / 2).collect();
        let stretches: Vec<_> = bounds_ms.as_chunks().0.iter().map(|[from, to]| TimeRange::new(from + 1, *to)).collect();
        let (_, rows) = rows_of(&file, 0);
        let rows: Vec<_> = chosen.iter().map(|at| rows[*at].clone()).collect();
        for (at, found) in chosen.iter().zip(read_windows(&file, 0, &rows, &RollupNumber::ALL, &stretches)) {
            let DayBuffer { timestamps_ms, values, .. } = series[*at].1.clone();
            let all = timestamps_ms.into_iter().zip(values);
            prop_assert_eq!(found, day(all.filter(|(t, _)| stretches.iter().any(|it| it.contains(*t)))));
        }
        for needed in [&[][..], &[RollupNumber::Corrections], &RollupNumber::ALL] {
            let mut fetched = file.fetch_windows(0, &rows, needed).now_or_never().unwrap().unwrap();
            let (together, single) = rows.split_at(rows.len() / 4);
            let mut all = fetched.read_together(together).unwrap();
            all.extend(single.iter().map(|rows| fetched.read(rows.clone()).unwrap()));
            all.iter().for_each(|windows| assert_joins(windows, needed, &stretches));
        }
    }
}

/// Checks that the joined rollup of each stretch has the `needed` numbers of all its windows.
fn assert_joins(windows: &PackedWindows, needed: &[RollupNumber], stretches: &[TimeRange]) {
    let mut expected = RolledValues::<Rollup>::default();
    for stretch in stretches {
        let mut single = RolledValues::<Rollup>::default();
        windows.append_to(&[*stretch], &mut single);
        for rollup in &single.rollups {
            expected.push(*single.ends_ms.last().unwrap(), rollup);
        }
    }
    let mut found = RolledValues::<Rollup>::default();
    windows.append_joined(stretches, &mut found);
    for rollup in found.rollups.iter_mut().chain(&mut expected.rollups) {
        *rollup = match needed {
            [] => Rollup { resets: 0, changes: 0, corrections: 0.0, ..*rollup },
            [_] => Rollup { resets: 0, changes: 0, ..*rollup },
            _ => *rollup,
        };
    }
    assert_eq!(found, expected, "{needed:?}");
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn rollups_of_any_samples_come_back_to_the_bit(
        days in prop::collection::vec(series(), 0..60),
        width_ms in prop::sample::select(vec![5 * 60_000, HOUR_MS, 24 * HOUR_MS]),
    ) {
        let name = |i: usize| labels(&[("i", &format!("{i:03}"))]);
        let series: Vec<_> =
            days.iter().enumerate().map(|(i, day)| (name(i), roll_up(day, width_ms))).collect();
        let (bytes, contents) = write::<Rollups>(columns(&["i"]), &series);
        let back = read_both_rollups(&open(bytes, contents.tail).unwrap());
        prop_assert!(is_same(&back, &series), "{back:?} instead of {series:?}");
        let is_sample = |value: &&f64| value.to_bits() != STALE_NAN_BITS;
        let samples = days.iter().flat_map(|day| &day.values).filter(is_sample).count();
        prop_assert_eq!(contents.samples, samples as u64);
    }
}

/// With how their values are spread.
fn roll_up_detailed(samples: &DayBuffer<f64>, width_ms: i64) -> DayBuffer<DetailedRollup> {
    let first_ms = samples.timestamps_ms[0].div_euclid(width_ms) * width_ms;
    let cuts = CutGrid { first_ms, step_ms: width_ms, steps: usize::MAX, width_ms: 0 };
    let mut series = RolledValues::<DetailedRollup>::default();
    series.roll_up(&samples.timestamps_ms, &samples.values, &cuts);
    DayBuffer { timestamps_ms: series.ends_ms, values: series.rollups, starts_ms: Vec::new() }
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn distributions_come_back_of_series_that_have_them(
        days in prop::collection::vec((series(), any::<bool>()), 0..40),
        width_ms in prop::sample::select(vec![5 * 60_000, HOUR_MS]),
    ) {
        let detailed = |(i, (day, is_detailed)): (usize, &(DayBuffer<f64>, bool))| {
            let mut windows = roll_up_detailed(day, width_ms);
            if !is_detailed {
                windows.values.iter_mut().for_each(|of| of.distribution = None);
            }
            (labels(&[("i", &format!("{i:03}"))]), windows)
        };
        let series: Vec<_> = days.iter().enumerate().map(detailed).collect();
        let (bytes, contents) = write::<DetailedRollups>(columns(&["i"]), &series);
        let file = open(bytes, contents.tail).unwrap();
        let back = read::<DetailedRollups>(&file).unwrap();
        // Debug tells −0 from 0, and takes one NaN for the other.
        prop_assert_eq!(format!("{back:?}"), format!("{series:?}"));
        // Whoever does not know them reads the rest.
        let plain = series.into_iter().map(|(labels, of)| {
            let values: Vec<Rollup> = of.values.iter().map(|of| of.rollup).collect();
            (labels, day(of.timestamps_ms.into_iter().zip(values)))
        });
        let plain: Vec<_> = plain.collect();
        prop_assert!(is_same(&read_both_rollups(&file), &plain));
        // Files that are older have none.
        let (bytes, contents) = write::<Rollups>(columns(&["i"]), &plain);
        let back = read::<DetailedRollups>(&open(bytes, contents.tail).unwrap()).unwrap();
        let mut windows = back.iter().flat_map(|(_, of)| &of.values);
        prop_assert!(windows.all(|of| of.distribution.is_none()));
        prop_assert_eq!(back.len(), plain.len());
    }
}

#[test]
fn a_distribution_of_other_values_is_refused() {
    let rollup = Rollup::of_samples(&[10, 20], &[1.0, 2.0]);
    let distribution = Some(Arc::new(Distribution::of_values(&[1.0])));
    let mut writer = TableWriter::<_, DetailedRollups>::new(Vec::new(), columns(&[])).unwrap();
    let windows = day([(20, DetailedRollup { rollup, distribution })]);
    let refused = writer.push(&labels(&[]), windows.samples()).unwrap_err();
    assert!(matches!(refused, FileError::Unfit { .. }), "{refused}");
}

#[test]
#[ignore = "slow"]
fn a_file_of_many_windows_has_several_row_groups_and_each_series_in_one() {
    let windows = day((1..=3_000).map(|hour| (hour * HOUR_MS, Rollup::of(hour * HOUR_MS, 1.0))));
    let series: Vec<_> =
        (0..400).map(|i| (labels(&[("i", &format!("{i:03}"))]), windows.clone())).collect();
    let (bytes, contents) = write::<Rollups>(columns(&["i"]), &series);
    let file = open(bytes, contents.tail).unwrap();
    assert_eq!((file.row_groups(), contents.rows), (2, 1_200_000));
    assert!(is_same(&read_both_rollups(&file), &series));
}

#[test]
fn numbers_that_nobody_needs_are_not_read() {
    let rollup = roll_up(&day([(1, 5.0), (2, 2.0), (3, 4.0)]), HOUR_MS);
    let (bytes, contents) = write::<Rollups>(columns(&[]), &[(labels(&[]), rollup.clone())]);
    let file = open(bytes, contents.tail).unwrap();
    let expected = rollup.values[0];
    for (left_out, expected) in [
        (vec![], expected),
        (vec!["sum"], Rollup { sum: 0.0, ..expected }),
        (vec!["corr", "resets"], Rollup { corrections: 0.0, resets: 0, ..expected }),
        (vec!["min", "max", "changes"], Rollup { min: 0.0, max: 0.0, changes: 0, ..expected }),
    ] {
        let mut reader = file.samples_of::<Rollups>(0, std::iter::once(0..1), &left_out).unwrap();
        let mut found = DayBuffer::default();
        assert_eq!(reader.next(&mut found).now_or_never().unwrap().unwrap(), Some(0));
        assert_eq!(found.values, [expected], "{left_out:?}");
        let needed = RollupNumber::ALL.into_iter().filter(|it| !left_out.contains(&it.column()));
        let (_, rows) = rows_of(&file, 0);
        assert_eq!(
            read_windows(&file, 0, &rows, &needed.collect::<Vec<_>>(), &[TimeRange::ALL]),
            [found]
        );
    }
}

#[test]
fn rollups_that_no_row_can_hold_are_refused() {
    let rollup = Rollup::of_samples(&[10, 20], &[1.0, 2.0]);
    let too_many = u64::from(u32::MAX);
    for (end_ms, rollup) in [
        (19, rollup),
        (i64::MAX, rollup),
        (20, Rollup { last_ms: 9, ..rollup }),
        (20, Rollup { count: too_many, ..rollup }),
        (20, Rollup { resets: too_many, ..rollup }),
        (20, Rollup { count: 0, ..rollup }),
    ] {
        let mut writer = TableWriter::<_, Rollups>::new(Vec::new(), columns(&[])).unwrap();
        let refused = writer.push(&labels(&[]), day([(end_ms, rollup)]).samples()).unwrap_err();
        assert!(matches!(refused, FileError::Unfit { .. }), "{refused}");
    }
}
