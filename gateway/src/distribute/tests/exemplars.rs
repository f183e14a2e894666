//! The order in which partitions get the exemplars of a request.

use testkit::remote_write::TimeSeries;

use super::*;

/// An entry of the series `name` with exemplars, each a timestamp, a value and an ID.
fn entry(name: &str, exemplars: &[(i64, f64, &str)]) -> TimeSeries {
    let exemplar = |&(timestamp, value, id): &(i64, f64, &str)| {
        let labels = vec![Label { name: "id".to_owned(), value: id.to_owned() }];
        Exemplar { labels, value, timestamp }
    };
    let exemplars = exemplars.iter().map(exemplar).collect();
    TimeSeries { exemplars, ..series(&[("__name__", name)], &[(1, 1.0)]) }
}

#[tokio::test]
async fn the_exemplars_of_a_series_are_sorted_across_entries_and_frames() {
    // Fills a frame.
    let many: Vec<(i64, f64)> = (0..60_000).map(|t| (t, 1.0)).collect();
    for between in [&many[..1], &many[..]] {
        let timeseries = vec![
            entry("a", &[(5, 1.0, "g"), (3, 2.0, "e"), (3, 1.0, "d")]),
            entry("b", &[(4, 1.0, "y")]),
            series(&[("__name__", "between")], between),
            entry("a", &[(3, 1.0, "c"), (1, 9.0, "a")]),
            entry("b", &[(2, 1.0, "x"), (6, 1.0, "z")]),
            entry("a", &[(3, -1.0, "b"), (4, 0.0, "f")]),
        ];
        let request = WriteRequest { timeseries, metadata: vec![] };
        let mut bench = Bench::new(1);
        // The series are new the first time, and known the second time.
        for round in 1..=2 {
            bench.write(&request).await.unwrap();
            let sent = bench.partitions.stored_exemplars();
            for (name, expected) in [("\"a\"", "abcdefg"), ("\"b\"", "xyz")] {
                let own = sent.iter().filter(|(series, ..)| series.contains(name));
                let ids: String = own.filter_map(|(.., labels)| labels.split('"').nth(1)).collect();
                assert_eq!(ids, expected.repeat(round), "{} samples between", between.len());
            }
        }
    }
}
