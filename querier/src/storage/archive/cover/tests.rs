//! A cover has every day once, and cuts no rollup that it need not.

use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};
use proptest::sample::{select, subsequence};

use super::*;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// The archive has four days of a month.
const DAYS: std::ops::Range<i64> = 20_000..20_004;

/// An instant so many milliseconds after the first of them begins.
fn at(ms: i64) -> TimestampMs {
    DAYS.start * DAY_MS + ms
}

fn demand(cuts: CutGrid) -> Demand {
    let last_ms = cuts.first_ms + cuts.step_ms * (cuts.steps as i64 - 1);
    let range =
        TimeRange::new(cuts.first_ms - cuts.width_ms.max(1) + 1, last_ms.min(at(4 * DAY_MS)));
    Demand {
        range,
        cuts: Some(cuts),
        coarsest: Tier::OneDay,
        spread: None,
        tolerance_ms: 0,
        prefers_samples: false,
    }
}

/// What answers, as `5m 23.5h, 1d 48h`.
fn shown(cover: &Cover) -> String {
    let parts = cover.parts().into_iter().map(|Stretch { tier, range }| {
        let hours = (range.end_ms - range.start_ms + 1) as f64 / HOUR_MS as f64;
        format!("{} {hours}h", tier.name())
    });
    parts.collect::<Vec<_>>().join(", ")
}

fn all_days(tiers: &[Tier]) -> TierDays {
    DAYS.flat_map(|day| tiers.iter().map(move |tier| (Day(day), *tier))).collect()
}

#[test]
fn the_coarsest_tier_answers_that_no_window_cuts() {
    let (all, rollups) = (all_days(&Tier::ALL), all_days(&Tier::ALL[1..]));
    let instant =
        |end_ms, width_ms| CutGrid { first_ms: at(end_ms), step_ms: 1, steps: 1, width_ms };
    let range = |step_ms, width_ms| CutGrid {
        first_ms: at(DAY_MS + step_ms),
        step_ms,
        steps: usize::try_from(2 * DAY_MS / step_ms).unwrap(),
        width_ms,
    };
    for (cuts, days, expected) in [
        (instant(4 * DAY_MS, 4 * DAY_MS), &all, "1d 96h"),
        (instant(4 * DAY_MS - HOUR_MS, 3 * DAY_MS), &all, "1h 1h, 1d 48h, 1h 23h"),
        (instant(4 * DAY_MS, 3 * DAY_MS + 5 * MINUTE_MS), &all, "5m 0.08333333333333333h, 1d 72h"),
        (
            instant(4 * DAY_MS, 4 * DAY_MS - 90 * MINUTE_MS - 1),
            &all,
            "raw 22.49999972222222h, 1d 72h",
        ),
        // Each step looks at an hour of its own, or at a part of one.
        (range(HOUR_MS, HOUR_MS), &all, "1h 48h"),
        (range(HOUR_MS, 10 * MINUTE_MS), &all, "5m 47.166666666666664h"),
        // Where samples are left, they are exact; where not, whole rollups are read.
        (range(HOUR_MS, HOUR_MS + 1), &all, "raw 48.00000027777778h"),
        (range(HOUR_MS, HOUR_MS + 1), &rollups, "5m 48.083333333333336h"),
        // Only ends matter.
        (range(DAY_MS, 0), &all, "1d 48h"),
    ] {
        let cover = Cover::new(&demand(cuts), days, &BTreeSet::new());
        assert_eq!(shown(&cover), expected, "{cuts:?}");
    }
}

#[test]
fn a_user_chooses_how_coarse_it_may_be() {
    let days = all_days(&Tier::ALL);
    // What Grafana asks for: a little more than a step.
    let width_ms = HOUR_MS + 15_000;
    let cuts = CutGrid { first_ms: at(2 * DAY_MS), step_ms: HOUR_MS, steps: 24, width_ms };
    let aligned = CutGrid { width_ms: HOUR_MS, ..cuts };
    let exact = Demand { ..demand(cuts) };
    let tier = |demand: Demand| {
        let cover = Cover::new(&demand, &days, &BTreeSet::new());
        (cover.parts()[0].tier.name(), cover.annotation(Span::new(0, 1)).is_some())
    };
    assert_eq!(tier(exact), ("raw", false));
    assert_eq!(tier(Demand { tolerance_ms: HOUR_MS / 5, ..exact }), ("1h", true));
    assert_eq!(tier(Demand { coarsest: Tier::FiveMinutes, ..demand(aligned) }), ("5m", false));
    let fine = Demand { coarsest: Tier::FiveMinutes, ..demand(aligned) };
    assert_eq!(tier(Demand { prefers_samples: true, ..fine }), ("raw", false));
    assert_eq!(tier(Demand { coarsest: Tier::Raw, ..demand(aligned) }), ("raw", false));
}

#[test]
fn distributions_stand_for_samples_that_are_gone() {
    // Only the last day has samples.
    let days = DAYS.flat_map(|day| {
        let first = usize::from(day < DAYS.end - 1);
        Tier::ALL[first..].iter().map(move |tier| (Day(day), *tier))
    });
    let days: TierDays = days.collect();
    let aligned = CutGrid { first_ms: at(4 * DAY_MS), step_ms: 1, steps: 1, width_ms: 3 * DAY_MS };
    let beside = CutGrid { width_ms: 3 * DAY_MS + 1, ..aligned };
    for (cuts, spread, expected, told) in [
        (aligned, Spread::Variance, "1d 48h, raw 24h", None),
        (aligned, Spread::Quantiles, "1d 48h, raw 24h", Some("sketches of each 1d")),
        (
            beside,
            Spread::Variance,
            "5m 0.08333333333333333h, 1d 48h, raw 24h",
            Some("distributions"),
        ),
    ] {
        let cover =
            Cover::new(&Demand { spread: Some(spread), ..demand(cuts) }, &days, &BTreeSet::new());
        assert_eq!(shown(&cover), expected, "{cuts:?}");
        let annotation = cover.annotation(Span::new(0, 1)).map(|it| it.text);
        assert_eq!(annotation.is_some(), told.is_some());
        assert!(annotation.unwrap_or_default().contains(told.unwrap_or_default()));
    }
}

#[test]
fn latecomers_are_joined_with_samples() {
    let cuts = CutGrid { first_ms: at(4 * DAY_MS), step_ms: 1, steps: 1, width_ms: 4 * DAY_MS };
    // The archive has nothing of the last day yet.
    let days = DAYS.take(3).flat_map(|day| Tier::ALL.map(|tier| (Day(day), tier)));
    let late = BTreeSet::from([Day(DAYS.start + 1), Day(DAYS.start + 3)]);
    let cover = Cover::new(&demand(cuts), &days.collect(), &late);
    assert_eq!(shown(&cover), "1d 24h, raw 24h, 1d 24h, raw 24h");
}

/// The tiers that each day has; perhaps none.
fn tier_days() -> impl Strategy<Value = Vec<Vec<Tier>>> {
    proptest::collection::vec(subsequence(Tier::ALL.to_vec(), 0..=4), DAYS.count())
}

fn cut_grid() -> impl Strategy<Value = CutGrid> {
    let length_ms =
        || select(vec![MINUTE_MS, 5 * MINUTE_MS, 7 * MINUTE_MS, HOUR_MS, 90 * MINUTE_MS, DAY_MS]);
    let beside_ms = || select(vec![0, 0, 0, 1, MINUTE_MS, 5 * MINUTE_MS, HOUR_MS]);
    let grid = (
        0..60_i64,
        beside_ms(),
        (length_ms(), beside_ms()),
        1..60_usize,
        (0..3_i64, length_ms(), beside_ms()),
    );
    grid.prop_map(|(hours, first, (step, more), steps, (times, width, wider))| CutGrid {
        first_ms: at(hours * HOUR_MS + first),
        step_ms: step + more,
        steps,
        width_ms: times * (width + wider),
    })
}

proptest! {
    #[test]
    fn what_windows_look_at_is_covered_once_and_exactly_where_that_is_possible(
        tiers in tier_days(),
        cuts in cut_grid(),
    ) {
        let days = DAYS.zip(&tiers).flat_map(|(day, tiers)| tiers.iter().map(move |tier| (Day(day), *tier)));
        let demand = demand(cuts);
        let cover = Cover::new(&demand, &days.collect(), &BTreeSet::new());
        let stretches = super::super::cuts::divide(&cover.stretches, &cuts, Tier::Raw);
        prop_assert!(stretches.is_sorted_by(|one, next| one.range.end_ms < next.range.start_ms));
        // Samples each 70 seconds, of which windows look at some.
        let windows: Vec<TimeRange> = (0..cuts.steps as i64).map(|step| {
            let end_ms = cuts.first_ms + cuts.step_ms * step;
            TimeRange::new(end_ms - cuts.width_ms.max(1) + 1, end_ms)
        }).collect();
        for t in (0..4 * DAY_MS).step_by(70_000).map(at).filter(|t| demand.range.contains(*t)) {
            let is_archived = !tiers[usize::try_from(Day::of(t).0 - DAYS.start).unwrap_or(0)].is_empty()
                && DAYS.contains(&Day::of(t).0);
            if is_archived && windows.iter().any(|window| window.contains(t)) {
                prop_assert_eq!(stretches.iter().filter(|it| it.range.contains(t)).count(), 1);
            }
        }
        let mut is_exact = true;
        for cut_ms in windows.iter().flat_map(|window| [window.start_ms - 1, window.end_ms]) {
            if cuts.width_ms == 0 && windows.iter().all(|window| window.end_ms != cut_ms) {
                continue;
            }
            let across = stretches.iter().find(|it| it.range.start_ms <= cut_ms && cut_ms < it.range.end_ms);
            if let Some(Stretch { tier, .. }) = across {
                let is_cut = tier.resolution_ms().is_none_or(|each_ms| cut_ms % each_ms != 0);
                is_exact &= !is_cut;
                if is_cut {
                    // Nobody has it finer.
                    let of_day = &tiers[usize::try_from(Day::of(cut_ms).0 - DAYS.start).unwrap()];
                    prop_assert_eq!(of_day.first(), Some(tier));
                    prop_assert!(*tier != Tier::Raw);
                }
            }
        }
        prop_assert_eq!(cover.annotation(Span::new(0, 1)).is_none(), is_exact);
    }
}

#[test]
fn other_nodes_decode_the_last_approximate_day_from_each_annotation() {
    use cluster::client::reads::ResolutionMode;
    use promql::annotation::Downsampling;
    use promql::fragment::{Fragment, Selector, Window};

    use super::super::widening::Widening;

    let (until, span) = (Day(DAYS.start), Span::default());
    let (grid, window) = (promql::grid::Grid::instant(0), Window::Instant { lookback_ms: 1 });
    let fragment = Fragment::new(model::TenantId::anonymous(), grid, Selector::new(vec![]), window);
    for loss in [Loss::Sketched, Loss::Shared, Loss::Widened, Loss::Thinned] {
        let mut cover = Cover { estimated: Some(until), ..Cover::default() };
        cover.note(Approximation { tier: Tier::OneHour, until, loss });
        let thinned_until = cover.annotation(span).unwrap().thinned_until();
        assert_eq!(thinned_until, (loss == Loss::Thinned).then_some(until));
        for mode in [ResolutionMode::Exact, ResolutionMode::Fast, ResolutionMode::Strict] {
            for info in Widening::new(mode, &fragment, &cover).annotations(&fragment, &cover) {
                assert_eq!(info.downsampling.map(|it| it.until), Some(until), "{info:?}");
                assert_eq!(Downsampling::decode(&info.text), info.downsampling, "{info:?}");
            }
        }
    }
    let other = promql::annotation::range::possibly_no_counter(span, &format!("up to {until}, "));
    assert_eq!(Downsampling::decode(&other.text), None);
}

#[test]
fn widened_distributions_are_reported_after_thinned_days() {
    let (mut cover, span) = (Cover::default(), Span::default());
    for (day, loss) in DAYS.zip([Loss::Thinned, Loss::Widened, Loss::Widened]) {
        cover.note(Approximation { tier: Tier::OneHour, until: Day(day), loss });
    }
    let found = [cover.annotation(span), cover.later_annotation(span)];
    let days = found.map(|annotation| annotation.unwrap().downsampling.map(|it| it.until));
    assert_eq!(days, [Some(Day(DAYS.start)), Some(Day(DAYS.start + 2))]);
}
