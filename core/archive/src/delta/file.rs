//! The files of a table as the log describes them.

use std::collections::BTreeMap;
use std::fmt::Write;

use object_store::path::Path;
use serde::Deserialize;
use serde_json::json;

/// Longest metric name in statistics, in characters. Longer ones are cut to a name that still bounds them.
const BOUND_CHARS_MAX: usize = 128;

/// A Parquet file of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataFile {
    /// Where it is, from the table's folder.
    pub path: Path,
    /// The value of each partition column, as `day` → `2026-11-22`.
    pub partition: BTreeMap<String, String>,
    /// Its size.
    pub bytes: u64,
    /// When it was written, by its writer's clock.
    pub written_ms: i64,
    /// What tells a query that it need not open the file.
    pub statistics: FileStatistics,
    /// Further notes of the writer, such as checksums.
    pub tags: BTreeMap<String, String>,
}

/// What a file holds, without opening it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileStatistics {
    /// Number of rows.
    pub rows: u64,
    /// No metric name in the file is less. It may be cut, so the file need not contain it.
    pub metric_min: String,
    /// No metric name in the file is greater.
    pub metric_max: String,
}

/// The statistics in Delta's words.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Statistics {
    num_records: u64,
    min_values: MetricName,
    max_values: MetricName,
}

#[derive(Debug, Deserialize)]
struct MetricName {
    #[serde(rename = "__name__")]
    name: String,
}

/// A path as the log has it: a URI, in which everything but plain characters is escaped.
pub(super) fn to_uri(path: &Path) -> String {
    let mut uri = String::with_capacity(path.as_ref().len());
    for byte in path.as_ref().bytes() {
        if byte.is_ascii_alphanumeric() || b"/-_.=".contains(&byte) {
            uri.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(uri, "%{byte:02X}");
        }
    }
    uri
}

/// The opposite of [`to_uri`], however much the writer escaped.
pub(super) fn from_uri(uri: &str) -> Result<Path, object_store::path::Error> {
    Path::from_url_path(uri)
}

impl FileStatistics {
    /// Statistics of a file with `rows` rows, whose metric names lie between these two.
    #[must_use]
    pub fn new(rows: u64, metric_min: &str, metric_max: &str) -> Self {
        let cut_max = cut(metric_max);
        let metric_max = match metric_max[cut_max.len()..].chars().next() {
            None | Some(char::MAX) => metric_max.to_owned(),
            Some(_) => format!("{cut_max}{}", char::MAX),
        };
        Self { rows, metric_min: cut(metric_min).to_owned(), metric_max }
    }

    /// Whether the file can have series of this metric.
    #[must_use]
    pub fn may_contain(&self, metric: &str) -> bool {
        (self.metric_min.as_str()..=self.metric_max.as_str()).contains(&metric)
    }

    pub(super) fn to_json(&self) -> String {
        let min = json!({"__name__": self.metric_min});
        let max = json!({"__name__": self.metric_max});
        json!({"numRecords": self.rows, "minValues": min, "maxValues": max}).to_string()
    }

    pub(super) fn from_json(text: &str) -> Result<Self, serde_json::Error> {
        let Statistics { num_records, min_values, max_values } = serde_json::from_str(text)?;
        Ok(Self { rows: num_records, metric_min: min_values.name, metric_max: max_values.name })
    }
}

/// The first [`BOUND_CHARS_MAX`] characters.
fn cut(metric: &str) -> &str {
    metric.char_indices().nth(BOUND_CHARS_MAX).map_or(metric, |(end, _)| &metric[..end])
}
