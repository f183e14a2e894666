//! What pages say about metric families: read by itself, because it is seldom needed.

use std::collections::BTreeMap;

use config::scrape_job::HistogramSettings;
use model::metadata::{FAMILY_KINDS, FamilyMetadata};

use crate::exposition::{Format, MetadataText, PageEntry, PageReader};

/// Type, help and unit of all families of a page, by name; up to the fault if it has one.
pub(super) fn families(body: &[u8], format: Format) -> Vec<FamilyMetadata> {
    let mut families = BTreeMap::new();
    let mut reader = PageReader::new(body, format, HistogramSettings::default());
    while let Ok(Some(entry)) = reader.next(true) {
        if let PageEntry::Metadata(entry) = entry {
            let text = |text| String::from_utf8_lossy(reader.text(text)).into_owned();
            let name = text(entry.family);
            let family = families.entry(name).or_insert_with_key(|name| FamilyMetadata {
                family: name.clone(),
                kind: FAMILY_KINDS[0],
                help: String::new(),
                unit: String::new(),
            });
            match entry.what {
                MetadataText::Kind(kind) => family.kind = FAMILY_KINDS[usize::from(kind.number())],
                MetadataText::Help(help) => family.help = text(help),
                MetadataText::Unit(unit) => family.unit = text(unit),
            }
        }
        reader.forget_texts();
    }
    families.into_values().collect()
}
