//! Lists of label names and values.

use model::{Matcher, TenantId};

use super::*;
use crate::testing::{BASE_MS, TestHead, labels, load, loaded_heads};

fn everything() -> SeriesRequest {
    let tenant = TenantId::anonymous();
    SeriesRequest { tenant, matcher_sets: vec![], range: TimeRange::ALL, limit: 0 }
}

#[test]
fn label_values_are_charged_as_they_are_gathered() {
    let too_large = || OpError::new(FailureKind::Execution, "err-varve-query-memory", "");
    let mut charge = |bytes| if bytes > 100 { Err(too_large()) } else { Ok(()) };
    let listed = charged_label_values(&loaded_heads(1), "instance", &everything(), &mut charge);
    assert_eq!(listed.unwrap_err().failure.id, "err-varve-query-memory");
}

#[test]
fn texts_beyond_the_limit_are_dropped_early() {
    let request = SeriesRequest { limit: 2, ..everything() };
    let mut texts = Texts::new(&request, None);
    (0..GATHERED_MIN).try_for_each(|i| texts.insert(&format!("{i:05}"))).unwrap();
    texts.make_room();
    assert_eq!(texts.found.len(), 2);
    assert_eq!(texts.take_sorted(), ["00000", "00001"]);
}

#[test]
fn more_series_than_one_lock_covers_are_all_listed() {
    let mut rig = TestHead::new();
    let series = SERIES_UNDER_LOCK + 10;
    rig.write(&(0..series).map(|i| (load(0, i), BASE_MS, 0)).collect::<Vec<_>>());
    let matcher_sets = vec![vec![Matcher::equal("__name__", "load")]];
    let request = SeriesRequest { matcher_sets, ..everything() };
    assert_eq!(label_values(&[rig.head], "id", &request).unwrap().len(), series);
}

#[test]
fn a_long_list_is_not_begun_at_once() {
    let mut rig = TestHead::new();
    rig.write(&(0..1_500).map(|i| (load(0, i), BASE_MS, 0)).collect::<Vec<_>>());
    let request = everything();
    for (label, expected) in [("id", 0), ("instance", 3)] {
        let looks_left = Some(LOOKS_AT_ONCE_MAX);
        let mut texts = Texts { looks_left, ..Texts::new(&request, Some(label)) };
        assert_eq!(texts.add_head(&rig.head).is_ok(), expected > 0, "{label}");
        assert_eq!(texts.found.len(), expected, "{label}");
    }
}

#[test]
fn later_heads_are_searched_only_for_missing_values() {
    let head = |partition, instances: &[&str]| {
        let sample = |i: usize| {
            let id = format!("{partition}-{i}");
            let instance = instances[i % instances.len()];
            let name = if instance == "other" { "up" } else { "load" };
            (labels(&[("__name__", name), ("id", &id), ("instance", instance)]), BASE_MS, 0)
        };
        let mut rig = TestHead::new();
        rig.write(&(0..60).map(sample).collect::<Vec<_>>());
        rig.head
    };
    let heads = [head(0, &["a", "b"]), head(1, &["a", "b", "c", "other"]), head(2, &["b"])];
    let matcher_sets = vec![vec![Matcher::equal("__name__", "load")]];
    let request = SeriesRequest { matcher_sets, ..everything() };
    assert_eq!(label_values(&heads, "instance", &request).unwrap(), ["a", "b", "c"]);

    let mut texts = Texts::new(&request, Some("instance"));
    texts.add_head(&heads[0]).unwrap();
    let state = heads[1].read();
    let tenant = state.index.find_tenant(request.tenant.as_str()).unwrap();
    let read = &mut SteppedRead::of_locked(&state);
    let mut search = Search::new(&state, &request.tenant, &request.matcher_sets[0]);
    let missing = texts.missing_pairs(read, tenant, search.candidates()).unwrap().unwrap();
    search.hint(read, missing).unwrap();
    assert_eq!(search.find(&state).len(), 15);
}

#[test]
fn a_series_out_of_range_neither_adds_nor_hides_a_value() {
    let mut rig = TestHead::new();
    let later_ms = BASE_MS + 60_000;
    // The first and the last one have the same instance.
    rig.write(&[(load(0, 0), BASE_MS, 0), (load(0, 1), BASE_MS, 0), (load(0, 3), later_ms, 0)]);
    let matcher_sets = vec![vec![Matcher::equal("__name__", "load")]];
    let range = TimeRange::new(later_ms, later_ms);
    let request = SeriesRequest { matcher_sets, range, ..everything() };
    assert_eq!(label_values(&[rig.head], "instance", &request).unwrap(), ["host-0"]);
}
