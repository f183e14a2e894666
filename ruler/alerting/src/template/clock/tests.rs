//! Layouts, zones and durations.

use super::*;

/// 2024-01-02 08:05:30.12
const TIME_MS: i64 = 1_704_182_730_120;

#[test]
fn layouts_are_those_of_go() {
    for (layout, expected) in [
        ("2006-01-02 15:04:05", "2024-01-02 08:05:30"),
        (DEFAULT_LAYOUT, "2024-01-02 08:05:30.12 +0000 UTC"),
        ("Mon, 02 Jan 2006 15:04:05 MST", "Tue, 02 Jan 2024 08:05:30 UTC"),
        ("Monday, January _2, 3:4:5pm", "Tuesday, January  2, 8:5:30am"),
        ("06/1/2 03:04PM", "24/1/2 08:05AM"),
        ("2006-01-02T15:04:05Z07:00", "2024-01-02T08:05:30Z"),
        ("15:04:05.000 15:04:05,99", "08:05:30.120 08:05:30,12"),
        ("02.01.2006", "02.01.2024"),
        ("002 -0700 -07", "002 +0000 +00"),
        ("Month of Janitors: 0%", "Month of Janitors: 0%"),
    ] {
        assert_eq!(Time::from_ms(TIME_MS).format(layout), expected, "{layout}");
    }
}

#[test]
fn times_are_shown_in_their_zone() {
    let shown =
        |zone: &str| Time::from_ms(TIME_MS).in_zone(&TimeZone::named(zone).unwrap()).to_string();
    assert_eq!(shown("Europe/Paris"), "2024-01-02 09:05:30.12 +0100 CET");
    assert_eq!(shown("America/New_York"), "2024-01-02 03:05:30.12 -0500 EST");
    assert_eq!(Time::from_ms(ZERO_TIME_MS).to_string(), "0001-01-01 00:00:00 +0000 UTC");
    assert!(Time::from_ms(i64::MAX).to_string().starts_with("9999-12-31"));
}

#[test]
fn times_are_read_in_a_layout() {
    for (layout, text, expected) in [
        ("2006-01-02", "2024-01-02", Some(1_704_153_600_000)),
        ("2006-01-02 15:04:05", "2024-01-02 08:05:30.12", Some(TIME_MS)),
        ("2006-01-02 15:04:05.000", "2024-01-02 08:05:30.120", Some(TIME_MS)),
        ("2006-01-02T15:04:05Z07:00", "2024-01-02T09:05:30+01:00", Some(1_704_182_730_000)),
        ("Jan 2006", "Jan 2024", Some(1_704_067_200_000)),
        ("2006-01-02", "yesterday", None),
    ] {
        assert_eq!(
            Time::parse(layout, text).ok().map(|it| it.at.timestamp_millis()),
            expected,
            "{layout} {text}"
        );
    }
    let error = Time::parse("2006", "x").unwrap_err();
    assert_eq!(error, r#"parsing time "x" as "2006": cannot parse"#);
}

#[test]
fn durations_print_as_in_go() {
    for (ns, expected) in [
        (0, "0s"),
        (1, "1ns"),
        (1_100, "1.1µs"),
        (2_200_000, "2.2ms"),
        (3_300_000_000, "3.3s"),
        (245_000_000_000, "4m5s"),
        (245_001_000_000, "4m5.001s"),
        (18_367_001_000_000, "5h6m7.001s"),
        (480_000_000_001, "8m0.000000001s"),
        (-3_600_000_000_000, "-1h0m0s"),
        (i64::MAX, "2562047h47m16.854775807s"),
        (i64::MIN, "-2562047h47m16.854775808s"),
    ] {
        assert_eq!(duration_text(ns), expected);
    }
}
