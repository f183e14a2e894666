//! Lists of targets in JSON or YAML, as files have them and servers send them.

use std::fmt::Display;

use config::sections::discovery::lists::Static;
use serde_saphyr::{Options, budget, options};

use crate::group::TargetGroup;
use crate::job::listed_group;
use crate::provider::answer::ANSWER_BYTES_MAX;

/// How many texts, lists and maps a list in YAML may have: some hundred thousand groups. The reader's own limit is meant
/// for files that people write.
const YAML_NODES_MAX: usize = 10_000_000;

/// How a list is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListFormat {
    Json,
    Yaml,
}

/// Reads a list of groups, which has `label` with the value `origin`: where it is from.
pub(crate) fn read_list(
    bytes: &[u8],
    format: ListFormat,
    label: &str,
    origin: &str,
) -> Result<Vec<TargetGroup>, String> {
    // Nothing but comments is YAML's null. Go takes null for an empty list.
    let lists: Option<Vec<Option<Static>>> = match format {
        ListFormat::Json => config::json::read(bytes).map_err(text)?,
        ListFormat::Yaml => {
            serde_saphyr::from_slice_with_options(bytes, yaml_options()).map_err(text)?
        }
    };
    let lists = lists.unwrap_or_default().into_iter().enumerate();
    lists
        .map(|(i, list)| {
            let list = list.ok_or_else(|| format!("group {} is null", i + 1))?;
            let mut group = listed_group(format!("{origin}:{i}"), &list);
            if group.labels.contains_key("") {
                return Err(format!("group {} has a label without a name", i + 1));
            }
            group.labels.insert(label.to_owned(), origin.to_owned());
            Ok(group)
        })
        .collect()
}

fn yaml_options() -> Options {
    options! {
        budget: budget! {
            max_nodes: YAML_NODES_MAX,
            max_events: 2 * YAML_NODES_MAX,
            max_total_scalar_bytes: ANSWER_BYTES_MAX,
        },
        // Labels such as `__param_token` are secrets.
        with_snippet: false,
    }
}

fn text(error: impl Display) -> String {
    error.to_string()
}
