//! Cardinality as Mimir's clients ask for it.

use chassis::limits::{LimitsTable, LimitsWatch, TenantLimits};

use super::*;

const NAMES: &str = "/api/v1/cardinality/label_names";
const VALUES: &str = "/api/v1/cardinality/label_values";
const SERIES: &str = "/api/v1/cardinality/active_series";

#[tokio::test]
async fn labels_are_counted_over_all_partitions() {
    for partitions in [1, 3] {
        let fixture = Fixture::usual(partitions);
        let mut answers = String::new();
        for (path, parameters) in [
            (NAMES, &[][..]),
            (NAMES, &[("selector", "{code=~\"2.+\"}"), ("limit", "1")]),
            (NAMES, &[("count_method", "active"), ("limit", "0")]),
            (VALUES, &[("label_names[]", "code"), ("label_names[]", "nothing")]),
            (
                VALUES,
                &[
                    ("label_names[]", "instance"),
                    ("label_names[]", "__name__"),
                    ("selector", "up"),
                    ("limit", "2"),
                ],
            ),
            (SERIES, &[("selector", "up{instance=~\"a|b\"}")]),
        ] {
            for (status, body) in
                [fixture.get(path, parameters).await, fixture.post(path, parameters).await]
            {
                assert_eq!(status, StatusCode::OK, "{body}");
                answers.push_str(&body);
                answers.push('\n');
            }
        }
        let lines: Vec<_> = answers.lines().collect();
        let (pairs, _) = lines.as_chunks::<2>();
        assert!(pairs.iter().all(|[get, post]| get == post), "{answers}");
        let answers: Vec<_> = pairs.iter().map(|[answer, _]| *answer).collect();
        expect![[r#"
            {"label_values_count_total":9,"label_names_count":3,"cardinality":[{"label_name":"instance","label_values_count":4},{"label_name":"__name__","label_values_count":3},{"label_name":"code","label_values_count":2}]}
            {"label_values_count_total":7,"label_names_count":3,"cardinality":[{"label_name":"instance","label_values_count":4}]}
            {"label_values_count_total":9,"label_names_count":3,"cardinality":[]}
            {"series_count_total":13,"labels":[{"label_name":"code","label_values_count":2,"series_count":9,"cardinality":[{"label_value":"200","series_count":5},{"label_value":"500","series_count":4}]}]}
            {"series_count_total":13,"labels":[{"label_name":"__name__","label_values_count":1,"series_count":4,"cardinality":[{"label_value":"up","series_count":4}]},{"label_name":"instance","label_values_count":4,"series_count":4,"cardinality":[{"label_value":"a","series_count":1},{"label_value":"b","series_count":1}]}]}
            {"data":[{"__name__":"up","instance":"a"},{"__name__":"up","instance":"b"}]}"#]]
        .assert_eq(&answers.join("\n"));
    }
}

#[tokio::test]
async fn what_cannot_be_counted_is_refused_in_plain_text() {
    let limits = LimitsWatch::default();
    let config = Config { limits: Some(limits.clone()), ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(2, usual_series()), config);
    let own = |change: fn(&mut TenantLimits)| {
        let mut own = TenantLimits::default();
        change(&mut own);
        limits.replace(LimitsTable { default: Arc::new(own), ..LimitsTable::default() });
    };
    for (path, parameters, expected) in [
        (NAMES, &[("limit", "-1")][..], "'limit' param cannot be less than '0'"),
        (NAMES, &[("limit", "501")], "'limit' param cannot be greater than '500'"),
        (NAMES, &[("limit", "many")], "strconv.Atoi: parsing \"many\": invalid syntax"),
        (NAMES, &[("limit", "1"), ("limit", "2")], "multiple 'limit' params are not allowed"),
        (
            NAMES,
            &[("selector", "a"), ("selector", "a")],
            "multiple 'selector' params are not allowed",
        ),
        (
            NAMES,
            &[("selector", "{}")],
            "failed to parse selector: it must contain at least one non-empty matcher",
        ),
        (
            NAMES,
            &[("count_method", "guess")],
            "invalid 'count_method' param 'guess'. valid options are: [active,inmemory]",
        ),
        (VALUES, &[], "'label_names[]' param is required"),
        (VALUES, &[("label_names[]", "")], "invalid 'label_names' param ''"),
        (SERIES, &[], "missing 'selector' parameter"),
    ] {
        let (status, text) = fixture.get(path, parameters).await;
        assert_eq!((status.as_u16(), text.as_str()), (400, &*format!("{expected}\n")));
    }
    let (status, text) = fixture.get(NAMES, &[("selector", "{")]).await;
    assert!(status == 400 && text.starts_with("failed to parse selector: 1:"), "{text}");
    own(|own| own.label_values_max_cardinality_label_names_per_request = 1);
    let (status, text) =
        fixture.get(VALUES, &[("label_names[]", "a"), ("label_names[]", "b")]).await;
    let expected = "the request has 2 label names, the limit is 1 \
        (label_values_max_cardinality_label_names_per_request in --limits.file)\n";
    assert_eq!((status.as_u16(), text.as_str()), (400, expected));
    own(|own| own.active_series_results_max_size_bytes = 1);
    let (status, text) = fixture.get(SERIES, &[("selector", "up{instance=\"a\"}")]).await;
    let expected = " bytes, more than 1 (active_series_results_max_size_bytes in --limits.file); select fewer series\n";
    assert!(status == 422 && text.ends_with(expected), "{text}");
    own(|own| own.cardinality_analysis_enabled = false);
    let (status, text) = fixture.get(NAMES, &[]).await;
    let expected = "cardinality analysis is disabled for the tenant: anonymous\n";
    assert_eq!((status.as_u16(), text.as_str()), (400, expected));
}
