//! What holds for any page.

use proptest::prelude::{Strategy, any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::*;

/// Pieces of pages; many pages that are made of them have no mistake.
fn pieces() -> impl Strategy<Value = String> {
    let piece = prop_oneof![
        8 => prop::sample::select(vec![
            "a 1\n", "a{x=\"1\"} 2.5\n", "a{x=\"1\",y=\"b c\"} 1e5\n", "{\"a.b\",x=\"\"} 3\n",
            "a_total{x=\"=\"} 17 1520879607.789 # {id=\"1 2\"} 5\n", "a{x=\"\\\"\"} 1 # {id=\"7\"} 4\n",
            "a{x=\"1\"} 5 170000\n", "a{x=\"} 5\n\"} 3\n", "a{x=\"\\\"} 5\nb\"} 3\n", "a 5 7\n",
            "a-5 7\n", "a\t5 7\n", "a{x= \"} 5\n\"} 3\n", "a{\"} 5\n\"=\"\"} 3\n", "a{x=\"1\"\"} 5\n\"=\"2\"} 3\n",
            "# TYPE a histogram\n", "# HELP a b c\n", "a_bucket{le=\"1\"} 5\n", "a_count 5\n",
        ]).prop_map(str::to_owned),
        1 => prop::sample::select(vec![
            "a", " ", "\t", "{", "}", "\"", "\\", "=", ",", "\n", "5", "-", "#", " # {", "\0", "é", "x=\"1\"", "# EOF\n",
        ]).prop_map(str::to_owned),
    ];
    prop::collection::vec(piece, 0..8).prop_map(|pieces| pieces.concat())
}

/// All entries, and whether each guessed text is a series.
fn entries(
    page: &[u8],
    format: Format,
    guesses: bool,
) -> Result<(Vec<PageEntry>, bool), SyntaxError> {
    let mut reader = PageReader::new(page, format, HistogramSettings::default());
    let (mut entries, mut are_series) = (Vec::new(), true);
    while let Some(mut entry) = reader.next(guesses)? {
        if let PageEntry::Sample(sample) = &mut entry
            && sample.is_guessed
        {
            are_series &= reader.is_series(sample.series);
            sample.is_guessed = false;
        }
        entries.push(entry);
    }
    Ok((entries, are_series))
}

proptest! {
    #[test]
    fn a_guess_is_right_on_every_page_that_can_be_read(page in pieces(), ends in any::<bool>()) {
        let page = if ends { page + "# EOF\n" } else { page };
        for format in [Format::Text, Format::OpenMetrics] {
            let guessed = entries(page.as_bytes(), format, true);
            match entries(page.as_bytes(), format, false) {
                Ok(exact) => prop_assert_eq!(guessed, Ok(exact), "{:?}", page),
                // The guesses tell that there is a mistake, if not which.
                Err(_) => prop_assert!(!matches!(guessed, Ok((_, true))), "{:?}", page),
            }
        }
    }

    #[test]
    fn no_page_is_more_than_its_length(
        noise in prop::collection::vec(any::<u8>(), 0..64),
        pieces in pieces(),
        at in any::<prop::sample::Index>(),
        forms in any::<[bool; 3]>(),
    ) {
        let [native, always_classic, converts_classic] = forms;
        let forms = HistogramSettings { native, always_classic, converts_classic };
        let metric = message::Metric { histogram: Some(message::histogram()), ..message::Metric::default() };
        let family = message::family("a", message::HISTOGRAM, vec![metric.clone(), metric]);
        for (format, mut page) in [
            (Format::Text, pieces.clone().into_bytes()),
            (Format::OpenMetrics, pieces.into_bytes()),
            (Format::Protobuf, message::page(&[family])),
        ] {
            let at = at.index(page.len() + 1);
            page.splice(at..(at + noise.len() / 2).min(page.len()), noise.iter().copied());
            let mut reader = PageReader::new(&page, format, forms);
            let (mut entries, mut text_bytes) = (0, 0);
            while let Ok(Some(entry)) = reader.next(noise.len() % 2 == 0) {
                entries += 1;
                // Each of its texts can be read, or is refused.
                write(&mut String::new(), &reader, &PageEntry::Metadata(MetadataEntry {
                    family: match &entry {
                        PageEntry::Sample(sample) => sample.series,
                        PageEntry::Histogram(histogram) => histogram.series,
                        PageEntry::Metadata(metadata) => metadata.family,
                    },
                    what: MetadataText::Kind(MetricKind::Unknown),
                })).expect("a string");
                text_bytes += reader.made.len();
                reader.forget_texts();
            }
            prop_assert!(entries <= page.len() + 4, "{} entries of {} bytes", entries, page.len());
            prop_assert!(text_bytes <= 256 * page.len(), "{} bytes of {}", text_bytes, page.len());
        }
    }
}
