//! The default label limits, and those that an operator has set.

use chassis::limits::file::LimitsFile;

use super::*;

const KIB: usize = 1 << 10;

/// A series of `count` labels and `bytes` of names and values, which are spread evenly over its values.
fn wide(count: usize, bytes: usize) -> testkit::remote_write::TimeSeries {
    let names: Vec<String> = (1..count).map(|i| format!("l{i:04}")).collect();
    let free = bytes - "__name__m".len() - names.concat().len();
    let mut wide = series(&[("__name__", "m")], &[(1, 1.0)]);
    for (i, name) in names.into_iter().enumerate() {
        let len = free / (count - 1) + usize::from(i < free % (count - 1));
        wide.labels.push(Label { name, value: "x".repeat(len) });
    }
    wide
}

#[tokio::test]
async fn only_a_series_beyond_its_limits_is_rejected() {
    for (set, count, bytes, expected) in [
        ("", 1_024, 256 * KIB, None),
        ("", 2, 256 * KIB, None),
        ("", 1_025, 16 * KIB, Some(Reason::TooManyLabels)),
        ("", 1_024, 256 * KIB + 1, Some(Reason::SeriesTooLarge)),
        ("", 2, 300 * KIB, Some(Reason::LabelValueTooLong)),
        ("max_label_names_per_series: 64", 65, KIB, Some(Reason::TooManyLabels)),
        ("max_label_value_length: 2048", 2, 3 * KIB, Some(Reason::LabelValueTooLong)),
        ("max_label_value_length: 10", 1_024, 8 * KIB, None),
        ("max_label_names_per_series: 2000", 2_000, 4_000 * KIB, None),
        ("max_label_value_length: 100000", 64, 6_000 * KIB, None),
    ] {
        let text = format!("overrides: {{anonymous: {{{set}}}}}");
        let file = LimitsFile::parse("limits.yml", &text, &Arc::default()).unwrap();
        let limits = TenantLimits::clone(&file.table.overrides[&TenantId::anonymous()]);
        let mut bench = Bench::with_limits(1, limits);
        let timeseries = vec![wide(count, bytes), series(&[("__name__", "up")], &[(1, 1.0)])];
        let outcome = bench.write(&WriteRequest { timeseries, metadata: vec![] }).await.unwrap();
        let reason = outcome.rejections.first().map(|first| first.reason);
        assert_eq!(reason, expected, "{count} labels of {bytes} bytes with {set:?}");
        assert_eq!(bench.partitions.stored().len(), 1 + usize::from(expected.is_none()));
    }
}

#[tokio::test]
async fn wide_series_are_charged_one_by_one() {
    let mut bench = Bench::new(1);
    let timeseries = (0..20).map(|i| wide(64, 100 * KIB + i)).collect();
    let body = WriteRequest { timeseries, metadata: vec![] }.encode_to_vec();
    let mut largest = 0;
    let mut reserve = |bytes: usize| {
        largest = largest.max(bytes);
        Ok(())
    };
    let tenant = TenantId::anonymous();
    let mut source = DecoderV1::new(&body, REQUEST);
    let written = bench.distributor.write(&tenant, &mut source, &mut bench.buffers, &mut reserve);
    assert_eq!(written.await.unwrap(), whole(20, 0, 0));
    assert!((100 * KIB..200 * KIB).contains(&largest), "{largest}");
}
