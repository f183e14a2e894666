//! Backfilling without a node: instants, pieces, and what results come to.

use super::*;

fn rule(text: &str) -> RecordingRule {
    let text = format!("{{name: g, rules: [{{record: r, expr: x, labels: {{{text}}}}}]}}");
    let group = RuleGroup::read(&text, &options(false)).unwrap();
    let Rule::Recording(rule) = &group.rules[0] else { panic!("{text}") };
    rule.clone()
}

fn matrix(result: &str) -> Matrix {
    serde_json::from_str(&format!("{{\"resultType\": \"matrix\", \"result\": [{result}]}}"))
        .unwrap()
}

fn recorded_samples(rule: &RecordingRule, result: &str) -> Result<Vec<String>, String> {
    let (_, samples) = results(rule, matrix(result)).map_err(|error| error.to_string())?;
    let shown =
        samples.iter().map(|it| format!("{} {} {:?}", it.series, it.timestamp_ms, it.value));
    Ok(shown.collect())
}

#[test]
fn instants_are_those_of_a_ruler() {
    let (tenant, namespace, name) = (TenantId::anonymous(), "r.yml".to_owned(), "g".to_owned());
    let id = RuleGroupId { tenant, namespace, name };
    let minute = Duration::from_secs(60);
    let instants = Instants::of_group(&id, minute, 0, 3_600_000 * 24).unwrap();
    assert_eq!(instants.first_ms, id.next_slot(minute, -1));
    assert!((0..60_000).contains(&(3_600_000 * 24 - instants.last_ms)));
    let only = Instants::of_group(&id, minute, instants.first_ms, instants.first_ms).unwrap();
    assert_eq!((only.first_ms, only.last_ms), (instants.first_ms, instants.first_ms));
    assert_eq!(Instants::of_group(&id, minute, only.first_ms + 1, only.first_ms + 2), None);
}

#[test]
fn pieces_have_every_instant_once() {
    for count in [1, 9, 10, 11, 25] {
        let all = Instants { first_ms: 7, last_ms: 7 + (count - 1) * 60_000, step_ms: 60_000 };
        let (mut rest, mut next_ms) = (Some(all), 7);
        while let Some(instants) = rest {
            let piece = instants.first(10);
            assert_eq!(piece.first_ms, next_ms);
            assert!((piece.last_ms - piece.first_ms) / 60_000 < 10);
            next_ms = piece.last_ms + 60_000;
            rest = instants.after(piece);
        }
        assert_eq!(next_ms, all.last_ms + 60_000, "{count}");
    }
}

#[test]
fn results_get_the_name_and_the_labels_of_the_rule() {
    let result =
        r#"{"metric": {"__name__": "x", "job": "a"}, "values": [[1.5, "2"], [61.5, "+Inf"]]}"#;
    let samples = recorded_samples(&rule("job: b"), result);
    let series = r#"{__name__="r", job="b"}"#;
    let expected = [format!("{series} 1500 Float(2.0)"), format!("{series} 61500 Float(inf)")];
    assert_eq!(samples.as_deref(), Ok(&expected[..]));
}

#[test]
fn series_may_become_one_if_they_never_meet() {
    let series = |job: &str, at: i32| {
        format!(r#"{{"metric": {{"job": "{job}"}}, "values": [[{at}, "1"]]}}"#)
    };
    let rule = rule("job: ''");
    let samples = recorded_samples(&rule, &format!("{}, {}", series("a", 2), series("b", 1)));
    assert_eq!(samples.map(|samples| samples.len()), Ok(2));
    let error = recorded_samples(&rule, &format!("{}, {}", series("a", 1), series("b", 1)));
    let duplicate = "vector contains metrics with the same labelset after applying rule labels";
    assert_eq!(error, Err(duplicate.to_owned()));
}

#[test]
fn what_is_stored_is_known_by_series_and_time() {
    let rule = rule("job: b");
    assert_eq!(selector(&rule).to_string(), r#"{__name__="r", job="b"}"#);
    let stored = matrix(r#"{"metric": {"__name__": "r", "job": "b"}, "values": [[1.5, "2"]]}"#);
    let stored = StoredSamples::new(stored);
    let result = r#"{"metric": {}, "values": [[1.5, "3"], [61.5, "3"]]}"#;
    let (_, samples) = results(&rule, matrix(result)).unwrap();
    let known: Vec<_> = samples.iter().map(|sample| stored.have(sample)).collect();
    assert_eq!(known, [true, false]);
}

#[test]
fn what_is_too_new_is_refused_before_anything_is_asked() {
    let backfill = |start, end| Backfill {
        files: vec![],
        start,
        end,
        eval_interval: Duration::from_secs(60),
        server: Server::at("http://127.0.0.1:1"),
    };
    let now_ms = AGE_MIN_MS + 1_000;
    let run = |start, end| {
        let done = backfill(start, end).run(now_ms, &mut Vec::<u8>::new());
        done.map_err(|error| error.to_string())
    };
    assert_eq!(run(0, None), Ok(()));
    assert!(run(0, Some(1_001)).is_err_and(|error| error.starts_with("--end is later than 1970-")));
    assert!(run(1_001, None).is_err_and(|error| error.starts_with("--start is later than")));
}
