//! Parses YAML 1.2 with a library. Go rejects a few of its spellings, such as `[http://a?b]`, but files and stored records
//! that use them have to keep loading.

use serde_saphyr::granit_parser::{Event, Options, Parser, ScalarStyle};

use super::Place;
use super::tree::{Collection, Tree, TreeBuilder};

/// The first document, if it is valid. Errors are those of [`super::syntax`].
pub(super) fn parse(text: &str) -> Option<Tree> {
    let mut options = Options::default();
    // The library buffers comments, up to a low limit. Its other limits are above those of the tree.
    options.emit_comments = false;
    let mut tree = TreeBuilder::default();
    let mut is_complete = false;
    let anchor = |id: usize| (id > 0).then(|| id.to_string());
    for event in Parser::new_from_str_with_options(text, options) {
        let (event, span) = event.ok()?;
        let line = u32::try_from(span.start.line()).ok()?;
        let place = Place { line, column: u32::try_from(span.start.col() + 1).ok()? };
        match event {
            Event::DocumentEnd { .. } => is_complete = true,
            Event::Scalar { .. } if is_complete && span.is_empty() => {}
            Event::Scalar { .. } | Event::SequenceStart { .. } | Event::MappingStart { .. }
                if is_complete =>
            {
                return Some(tree.finish(Some(place)));
            }
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let tag = tag.map(|tag| format!("{}{}", tag.handle(), tag.suffix()));
                let is_plain = matches!(style, ScalarStyle::Plain { .. });
                tree.scalar(place, &value, is_plain, tag.as_deref(), anchor(anchor_id)).ok()?;
            }
            Event::Alias { anchor_id, .. } => tree.alias(place, &anchor_id.to_string()).ok()?,
            Event::SequenceStart { anchor_id, .. } => {
                tree.open(place, Collection::List, anchor(anchor_id)).ok()?;
            }
            Event::MappingStart { anchor_id, .. } => {
                tree.open(place, Collection::Map, anchor(anchor_id)).ok()?;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => tree.close().ok()?,
            _ => {}
        }
    }
    // These are no line breaks in YAML 1.2, where an invalid file that uses them could pass as one long comment.
    let has_other_breaks = text.contains(['\u{85}', '\u{2028}', '\u{2029}']);
    Some(tree.finish(None)).filter(|tree| !(has_other_breaks && tree.root.is_null()))
}
