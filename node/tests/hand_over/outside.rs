//! The tables of an archive, as other people's programs read them.

use std::collections::BTreeMap;
use std::path::Path;

use model::sample::STALE_NAN_BITS;
use serde_json::Value as Json;
use testkit::command::succeed;
use testkit::installed::python_with_readers;

use crate::sent::{Stored, text_of};

const SCRIPT: &str = include_str!("../../../core/archive/src/select/tests/outside_readers.py");
/// Has the SQL by which DuckDB reads samples.
const MANUAL: &str = include_str!("../../../docs/internals/formats/archive.md");

/// A sample as the script shows it: labels, time and value.
type ShownSample = (BTreeMap<String, String>, i64, Json);

/// What each of the programs finds in the archive in `folder`.
pub(crate) fn read_outside(folder: &Path) -> BTreeMap<String, Stored> {
    let (_, view) = MANUAL.split_once("```sql\n").expect("the manual has a view");
    let (view, _) = view.split_once("```").expect("a block has an end");
    let mut found = BTreeMap::<String, Stored>::new();
    for tenant in ["a", "b"] {
        let tables = folder.join("tenants").join(tenant);
        let read = succeed(python_with_readers().args(["-c", SCRIPT]).arg(tables).arg(view));
        for line in read.lines() {
            let (reader, samples): (String, Vec<ShownSample>) =
                serde_json::from_str(line).expect("the script writes samples");
            let stored = found.entry(reader).or_default();
            // What samples of an hour come to has this label besides; the archive's own tests compare it.
            let samples = samples.into_iter().filter(|(labels, ..)| !labels.contains_key("window"));
            for (labels, t, value) in samples {
                let labels = text_of(labels.iter().map(|(name, value)| (&**name, &**value)));
                let of_series = stored.entry((tenant.to_owned(), labels)).or_default();
                of_series.push((t, bits(&value)));
            }
        }
    }
    found.values_mut().flat_map(BTreeMap::values_mut).for_each(|samples| samples.sort());
    found
}

/// As [`Stored`] has a value: a number, or count, sum and buckets of a histogram.
fn bits(value: &Json) -> Vec<u64> {
    let number = |value: &Json| value.as_u64().expect("64 bits");
    match value {
        Json::String(_) => vec![STALE_NAN_BITS],
        Json::Array(parts) => {
            let (sums, buckets) = (&parts[2], parts[3].as_array().expect("buckets"));
            [&sums[2], &sums[1]].into_iter().chain(buckets).map(number).collect()
        }
        number_alone => vec![number(number_alone)],
    }
}
