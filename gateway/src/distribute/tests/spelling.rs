//! However a sender writes the labels of a series, it is that series: one partition has all of it.

use std::collections::BTreeMap;

use proptest::prelude::{Strategy, any, prop, prop_assert_eq, proptest};
use testkit::remote_write::{Sample, TimeSeries};

use super::*;

/// One way to write the labels of a series: empty values among them, any order, some of them behind the
/// sample, value before name, a name that is corrected by a second one.
#[derive(Debug, Clone)]
struct Spelling {
    labels: Vec<(String, String, LabelForm)>,
    /// How many labels stand before the sample.
    before_sample: usize,
}

#[derive(Debug, Clone, Copy)]
enum LabelForm {
    Usual,
    ValueFirst,
    NameTwice,
}

impl Spelling {
    /// A `TimeSeries` with one sample.
    fn encode(&self, timestamp: i64) -> Vec<u8> {
        let sample = Sample { value: 1.0, timestamp };
        let sample = TimeSeries { samples: vec![sample], ..TimeSeries::default() }.encode_to_vec();
        let labels = self.labels.iter().map(|(name, value, form)| {
            let [name, value] =
                [(1, name), (2, value)].map(|(tag, text)| field(tag, text.as_bytes()));
            let label = match form {
                LabelForm::Usual => [name, value].concat(),
                LabelForm::ValueFirst => [value, name].concat(),
                LabelForm::NameTwice => [field(1, b"wrong"), value, name].concat(),
            };
            field(1, &label)
        });
        let mut fields: Vec<_> = labels.collect();
        fields.insert(self.before_sample, sample);
        fields.concat()
    }
}

/// A length-delimited field.
fn field(tag: u8, bytes: &[u8]) -> Vec<u8> {
    let mut out = vec![tag << 3 | 2];
    prost::encoding::encode_varint(bytes.len() as u64, &mut out);
    out.extend(bytes);
    out
}

fn spelling(labels: &BTreeMap<String, String>) -> impl Strategy<Value = Spelling> + use<> {
    let names: Vec<String> = labels.keys().cloned().chain(["env".into(), "zone".into()]).collect();
    let empty = prop::collection::vec(prop::sample::select(names), 0..4);
    let labels: Vec<_> = labels.clone().into_iter().collect();
    let all = empty.prop_map(move |empty| {
        let empty = empty.into_iter().map(|name| (name, String::new()));
        labels.iter().cloned().chain(empty).collect::<Vec<_>>()
    });
    let form =
        prop::sample::select(vec![LabelForm::Usual, LabelForm::ValueFirst, LabelForm::NameTwice]);
    let forms = prop::collection::vec(form, 16);
    (all.prop_shuffle(), forms, any::<prop::sample::Index>()).prop_map(|(all, forms, before)| {
        let before_sample = before.index(all.len() + 1);
        let labels = all.into_iter().zip(forms).map(|((name, value), form)| (name, value, form));
        Spelling { labels: labels.collect(), before_sample }
    })
}

/// Some labels, and ways to write them.
fn series_and_spellings() -> impl Strategy<Value = (BTreeMap<String, String>, Vec<Spelling>)> {
    let labels = prop::collection::btree_map("[a-dA-D]{1,3}", "[a-z]{1,3}", 0..5);
    labels.prop_flat_map(|mut labels| {
        labels.insert("__name__".to_owned(), "up".to_owned());
        let spellings = prop::collection::vec(spelling(&labels), 1..5);
        (proptest::strategy::Just(labels), spellings)
    })
}

proptest! {
    #[test]
    fn a_series_has_one_partition_in_every_spelling((labels, spellings) in series_and_spellings()) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut bench = Bench::new(64);
        let mut write = |body: Vec<u8>| runtime.block_on(bench.write_bytes(&body)).unwrap();
        let pairs: Vec<_> = labels.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        let plain = WriteRequest { timeseries: vec![series(&pairs, &[(0, 1.0)])], metadata: vec![] };
        write(plain.encode_to_vec());
        for (t, spelling) in (1..).zip(&spellings) {
            let outcome = write(field(1, &spelling.encode(t)));
            prop_assert_eq!(outcome, whole(1, 0, 0));
        }
        prop_assert_eq!(bench.partitions.homes().len(), 1, "{:?}", bench.partitions.homes());
        prop_assert_eq!(bench.partitions.stored().len(), 1 + spellings.len());
    }
}
