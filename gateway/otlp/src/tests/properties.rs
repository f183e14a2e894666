//! Properties of keys, field order, buckets and damaged requests.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::LazyLock;

use proptest::prelude::{ProptestConfig, any, prop, prop_assert, prop_assert_eq, proptest};
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use testkit::otlp::{Field, encode, parse, request};

use super::{Case, cases};
use crate::{Options, OtlpBatch, OtlpLimits, Translator, text, to_text};

const LIMITS: OtlpLimits = OtlpLimits { samples_max: 10_000, buckets_max: 256 };

static CASES: LazyLock<Vec<Case>> = LazyLock::new(cases);

fn hash(bytes: &[u8]) -> u128 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish().into()
}

/// The key and labels of each sample in the first batch; `None` if the request is malformed.
fn series(body: &[u8], options: &Options) -> Option<Vec<(u128, Option<String>)>> {
    let (mut translator, mut batch) =
        (Translator::new(body, options, LIMITS), OtlpBatch::default());
    translator.read(&hash, &mut batch).ok()?;
    let mut series = Vec::new();
    for i in 0..batch.samples.len() {
        let labels = translator.labels(i, &mut batch).ok()?;
        series.push((batch.samples[i].key, labels.map(|at| text::labels(&batch, at))));
    }
    Some(series)
}

/// Reorders the fields of all messages, but not the items of a repeated field.
fn shuffle(message: &mut Field, random: &mut impl Iterator<Item = Index>) {
    let mut left = std::mem::take(&mut message.children);
    while !left.is_empty() {
        let number = random.next().unwrap().get(&left).number;
        let mut field = left.remove(left.iter().position(|it| it.number == number).unwrap());
        shuffle(&mut field, random);
        message.children.push(field);
    }
}

#[test]
fn equal_keys_have_equal_labels_across_requests_and_options() {
    let mut known = BTreeMap::new();
    for body in CASES.iter().map(|case| request(&case.request)) {
        for (key, labels) in CASES.iter().flat_map(|case| series(&body, &case.options).unwrap()) {
            assert_eq!(*known.entry(key).or_insert_with(|| labels.clone()), labels);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(1_000) })]

    #[test]
    fn the_order_of_fields_changes_nothing(case in any::<Index>(), random in any::<[Index; 31]>()) {
        let case = case.get(CASES.as_slice());
        let mut message = parse(&case.request);
        let expected = to_text(&encode(&message), &case.options);
        shuffle(&mut message, &mut random.into_iter().cycle());
        prop_assert_eq!(to_text(&encode(&message), &case.options), expected);
    }

    #[test]
    fn keys_do_not_depend_on_times_or_values(n in 2..1_000_000_u32, random in any::<[Index; 31]>()) {
        let of = |n: u32| {
            let point = format!("point t:{n} start:{n} count:{n} bounds:1 counts:{n},0 a=b c=d e=f");
            let mut message = parse(&format!("resource service.name=a k=v\nhistogram name:h\n{point}"));
            shuffle(&mut message, &mut random.into_iter().cycle());
            series(&encode(&message), &Options::default()).unwrap()
        };
        prop_assert_eq!(of(n), of(1));
    }

    #[test]
    fn damage_causes_no_panic_and_no_key_with_other_labels(
        case in any::<Index>(),
        damage in prop::collection::vec(any::<(Index, u8)>(), 1..3),
    ) {
        let case = case.get(CASES.as_slice());
        let mut body = request(&case.request);
        let known: BTreeMap<_, _> = series(&body, &case.options).unwrap().into_iter().collect();
        prop_assert!(to_text(&body[..body.len() - 1], &case.options).is_err());
        for (at, byte) in damage {
            *at.get_mut(&mut body) = byte >> (byte % 2);
        }
        for (key, labels) in series(&body, &case.options).unwrap_or_default() {
            prop_assert!(known.get(&key).is_none_or(|known| *known == labels));
        }
    }

    #[test]
    fn an_observation_stays_in_the_bucket_that_contains_it(
        scale in -4..14_i32,
        offset in -50..50_i32,
        counts in prop::collection::vec(prop::sample::select(vec![0_u32, 0, 0, 1, 300]), 1..40),
    ) {
        let list = counts.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        let count: u32 = counts.iter().sum();
        let body = request(&format!("exponential name:e\npoint scale:{scale} count:{count} positive:{offset}/{list}"));
        let options = Options::default();
        let mut batch = OtlpBatch::default();
        Translator::new(&body, &options, LIMITS).read(&hash, &mut batch).unwrap();
        let histogram = &batch.histograms[0];
        for (index, stored) in histogram.positive.indexed() {
            // Logarithms of bounds, and of the middle of each sent bucket.
            let bound = |index: i32| f64::from(index) / 2_f64.powi(histogram.schema);
            let middle = |sent: i32| (f64::from(sent) + 0.5) / 2_f64.powi(scale);
            let bucket = bound(index - 1)..bound(index);
            let inside = (offset..).zip(&counts).filter(|(sent, _)| bucket.contains(&middle(*sent)));
            prop_assert_eq!(stored, f64::from(inside.map(|(_, count)| count).sum::<u32>()));
        }
    }
}
