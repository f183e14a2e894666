//! Lists of targets in JSON or YAML, as files have them and servers send them.

use std::fmt::Display;

use config::sections::discovery::lists::Static;

use crate::group::TargetGroup;
use crate::job::listed_group;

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
        // UTF-16, which PowerShell writes.
        ListFormat::Json if matches!(bytes, [0xff | 0xfe, ..]) => {
            config::json::read(config::decode_text(bytes).map_err(text)?.as_bytes())
                .map_err(text)?
        }
        ListFormat::Json => config::json::read(bytes).map_err(text)?,
        ListFormat::Yaml => {
            config::yaml::read(&config::decode_text(bytes).map_err(text)?).map_err(text)?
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

fn text(error: impl Display) -> String {
    error.to_string()
}
