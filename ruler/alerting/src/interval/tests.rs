//! The tables of Alertmanager's own tests (`timeinterval/timeinterval_test.go`), and hours that clocks skip or repeat.

use config::mistake::Mistake;
use config::yaml;

use super::*;

fn ms(text: &str) -> TimestampMs {
    DateTime::parse_from_str(text, "%d %b %y %H:%M %z").unwrap().timestamp_millis()
}

fn intervals(text: &str) -> Result<Vec<TimeInterval>, String> {
    yaml::read(text).map_err(|error| Mistake::new("intervals.yml", &error).line)
}

#[test]
fn a_time_is_in_an_interval_if_all_lists_have_it() {
    let cases: &[(&str, &[&str], &[&str])] = &[
        ("- {}", &["02 Jan 06 15:04 +0000"], &[]),
        (
            "- {weekdays: ['monday:friday'], times: [{start_time: '09:00', end_time: '17:00'}]}",
            &[
                "04 May 20 15:04 +0000",
                "05 May 20 10:04 +0000",
                "08 Jul 20 09:00 +0000",
                "08 Jul 20 16:59 +0000",
            ],
            &["03 May 20 15:04 +0000", "04 May 20 08:59 +0000", "08 Jul 20 17:00 +0000"],
        ),
        (
            "- {days_of_month: ['4:6'], months: ['april'], years: ['2020']}",
            &["04 Apr 20 15:04 +0000", "06 Apr 20 23:05 +0000"],
            &[
                "03 Apr 20 23:59 +0000",
                "04 Jun 20 23:59 +0000",
                "06 Apr 19 23:59 +0000",
                "07 Apr 20 00:00 +0000",
            ],
        ),
        (
            "- {days_of_month: ['-3:-1']}",
            &[
                "31 Jan 20 15:04 +0000",
                "29 Jan 20 15:04 +0000",
                "30 Jun 20 00:00 +0000",
                "29 Feb 20 23:05 +0000",
            ],
            &["27 Jan 20 15:04 +0000", "03 Apr 20 23:59 +0000", "01 Mar 20 00:00 +0000"],
        ),
        (
            "- {days_of_month: ['1:31'], months: ['6']}",
            &["30 Jun 20 00:00 +0000", "01 Jun 20 00:00 +0000"],
            &["31 May 20 00:00 +0000", "01 Jul 20 00:00 +0000"],
        ),
        ("- {days_of_month: ['30:31'], months: ['february']}", &[], &["28 Feb 21 13:00 +0000"]),
        (
            "- {days_of_month: ['1', '10', '20:-1'], months: ['January:march'], times: [{start_time: '13:00', end_time: '24:00'}]}",
            &["10 Jan 21 13:00 +0000", "30 Jan 21 23:59 +0000"],
            &["09 Jan 21 13:00 +0000", "20 Jan 21 12:59 +0000", "02 Feb 21 13:00 +0000"],
        ),
        (
            "- {years: ['2020:2022', '2030']}",
            &["31 Dec 22 23:59 +0000", "01 Jan 30 00:00 +0000"],
            &["01 Jan 23 00:00 +0000"],
        ),
    ];
    check(cases);
}

#[test]
fn the_clock_on_the_wall_of_a_place_decides() {
    check(&[
        (
            "- {weekdays: ['monday:friday'], times: [{start_time: '09:00', end_time: '17:00'}], location: Australia/Sydney}",
            &["06 Apr 21 13:00 +1000", "01 Nov 21 09:00 +1100", "31 Oct 21 22:00 +0000"],
            &["06 Apr 21 13:00 +0000", "31 Oct 21 21:00 +0000"],
        ),
        // On this night clocks in Berlin go from 02:00 to 03:00.
        (
            "- {times: [{start_time: '02:00', end_time: '03:00'}], location: Europe/Berlin}",
            &["28 Mar 26 01:30 +0000", "30 Mar 26 00:30 +0000"],
            &["29 Mar 26 00:59 +0000", "29 Mar 26 01:00 +0000"],
        ),
        // On this one they go from 03:00 back to 02:00.
        (
            "- {times: [{start_time: '02:00', end_time: '03:00'}], location: Europe/Berlin}",
            &["25 Oct 26 00:00 +0000", "25 Oct 26 01:59 +0000"],
            &["24 Oct 26 23:59 +0000", "25 Oct 26 02:00 +0000"],
        ),
    ]);
}

/// Texts of intervals, with times inside and outside of them.
fn check(cases: &[(&str, &[&str], &[&str])]) {
    for (text, inside, outside) in cases {
        let intervals = intervals(text).unwrap();
        for time in *inside {
            assert!(intervals[0].contains(ms(time), &TimeZone::UTC), "{time} is in {text}");
        }
        for time in *outside {
            assert!(!intervals[0].contains(ms(time), &TimeZone::UTC), "{time} is not in {text}");
        }
        let shown = config::shown::section(&intervals).unwrap();
        let reread: Vec<TimeInterval> = yaml::read(&shown).unwrap();
        assert_eq!(format!("{reread:?}"), format!("{intervals:?}"), "{shown}");
    }
}

#[test]
fn ranges_that_make_no_sense_are_refused_in_alertmanagers_words() {
    for (text, expected) in [
        (
            "times: [{start_time: '01:99', end_time: '23:59'}]",
            "couldn't parse timestamp 01:99, invalid format",
        ),
        (
            "times: [{start_time: '00:00', end_time: '24:01'}]",
            "couldn't parse timestamp 24:01, invalid format",
        ),
        (
            "times: [{start_time: '9:00', end_time: '17:00'}]",
            "couldn't parse timestamp 9:00, invalid format",
        ),
        (
            "times: [{start_time: '17:31', end_time: '17:31'}]",
            "start time cannot be equal or greater than end time",
        ),
        ("times: [{start_time: '14:03'}]", "both start and end times must be provided"),
        ("weekdays: ['friday:monday']", "start day cannot be before end day"),
        ("weekdays: ['blurgsday:flurgsday']", "blurgsday is not a valid weekday"),
        ("weekdays: ['1:3']", "1 is not a valid weekday"),
        ("days_of_month: ['0']", "0 is not a valid day of the month: out of range"),
        ("days_of_month: ['-50:-20']", "-50 is not a valid day of the month: out of range"),
        ("days_of_month: ['1:50']", "50 is not a valid day of the month: out of range"),
        ("days_of_month: ['-15:5']", "end day must be negative if start day is negative"),
        ("days_of_month: ['10:-25']", "end day -25 is always before start day 10"),
        ("days_of_month: ['1:2:3']", "couldn't parse range 1:2:3, invalid format"),
        ("months: ['martius:june']", "martius is not a valid month"),
        ("months: ['december:january']", "end month january is before start month december"),
        ("years: ['2022:2020']", "end year 2020 is before start year 2022"),
        ("location: Europe/Bonn", "unknown time zone Europe/Bonn"),
        ("weekday: [monday]", "did you mean `weekdays`?"),
    ] {
        let error = intervals(&format!("- {text}")).unwrap_err();
        assert!(
            error.starts_with("intervals.yml:1:") && error.contains(expected),
            "{text}: {error}"
        );
    }
}

#[test]
fn a_route_is_mute_in_its_mute_intervals_and_outside_of_its_active_ones() {
    let named = "
- {name: offhours, time_intervals: [{times: [{start_time: '17:00', end_time: '24:00'}]}]}
- {name: weekends, time_intervals: [{weekdays: ['saturday'] }, {weekdays: ['sunday']}]}
";
    let named: Vec<NamedIntervals> = yaml::read(named).unwrap();
    let intervals = TimeIntervals::new(&named, TimeZone::UTC);
    let route = |text: &str| {
        let route = yaml::read(text).unwrap();
        crate::route::RouteTree::new(&route).nodes()[0].clone()
    };
    let (friday, friday_night) = (ms("02 Jan 26 12:00 +0000"), ms("02 Jan 26 20:00 +0000"));
    let saturday_night = ms("03 Jan 26 20:00 +0000");
    for (text, time, expected) in [
        ("{}", saturday_night, &[] as &[&str]),
        ("mute_time_intervals: [offhours, weekends]", friday, &[]),
        ("mute_time_intervals: [offhours, weekends]", friday_night, &["offhours"]),
        ("mute_time_intervals: [offhours, weekends]", saturday_night, &["offhours", "weekends"]),
        ("active_time_intervals: [offhours, weekends]", friday, &["offhours", "weekends"]),
        ("active_time_intervals: [offhours, weekends]", friday_night, &[]),
        (
            "{active_time_intervals: [offhours], mute_time_intervals: [weekends]}",
            saturday_night,
            &["weekends"],
        ),
    ] {
        assert_eq!(intervals.muted_by(&route(text), time), expected, "{text}");
    }
}

#[test]
fn only_the_location_local_follows_the_zone_of_the_process() {
    let zone = TimeZone::local(Some("Asia/Shanghai"), |_| None);
    for (location, expected) in [("location: Local", true), ("", false)] {
        let text = format!("times: [{{start_time: '08:00', end_time: '09:00'}}]\n{location}");
        let interval: TimeInterval = yaml::read(&text).unwrap();
        assert_eq!(interval.contains(0, &zone), expected);
    }
}
