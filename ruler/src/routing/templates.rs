//! What templates need from the machine: their files, and the local time zone.

use std::fs;
use std::path::Path;

use alerting::config::AlertmanagerConfig;
use alerting::default_templates;
use alerting::template::TemplateSet;
use alerting::template_report::TemplateReport;
use alerting::zone::TimeZone;
use config::{decode_text_lossy, glob};

/// The largest template file or zone file that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The files that `templates` in an `alertmanager.yml` matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateFiles {
    /// Their paths and texts. Later definitions replace earlier ones.
    pub texts: Vec<(String, String)>,
    /// What is wrong with them, and with the templates in the configuration itself.
    pub report: TemplateReport,
}

impl TemplateFiles {
    /// Reads and checks them. An entry that matches no file is skipped, as in Alertmanager. This blocks.
    #[must_use]
    pub fn read(config: &AlertmanagerConfig) -> Self {
        let (mut texts, mut unreadable, mut unmatched) = (Vec::new(), Vec::new(), Vec::new());
        for pattern in &config.templates {
            let found = glob(Path::new(pattern));
            unreadable.extend(found.malformed);
            unmatched.extend(found.unreadable.into_values());
            let mut paths = found.files;
            paths.retain(|path| path.try_exists().unwrap_or(true));
            if paths.is_empty() {
                unmatched.push(format!("templates: no file matches {pattern}"));
            }
            for path in paths {
                let name = path.display().to_string();
                // Of a file that several entries match, only the last position has an effect.
                texts.retain(|(earlier, _)| *earlier != name);
                match read(&path) {
                    Ok(bytes) => texts.push((name, decode_text_lossy(&bytes))),
                    Err(error) => unreadable.push(format!("cannot read {name}: {error}")),
                }
            }
        }
        let (templates, invalid) = define(texts.iter().map(|(name, text)| (name, text)));
        let mut report = TemplateReport::new(config, &templates, !unmatched.is_empty());
        report.invalid = [unreadable, invalid, report.invalid].concat();
        report.warnings = [unmatched, report.warnings].concat();
        Self { texts, report }
    }
}

/// The default templates followed by those of some files, and the errors of the files that are left out.
pub(crate) fn define<'f>(
    files: impl IntoIterator<Item = (&'f String, &'f String)>,
) -> (TemplateSet, Vec<String>) {
    let mut templates = default_templates::define();
    let errors = files.into_iter().filter_map(|(name, text)| templates.define(name, text).err());
    let errors = errors.map(|error| error.to_string()).collect();
    (templates, errors)
}

/// The time zone of this process, by `TZ` or `/etc/localtime`. This blocks.
#[must_use]
pub fn local_zone() -> TimeZone {
    let variable = std::env::var_os("TZ").map(|name| name.to_string_lossy().into_owned());
    TimeZone::local(variable.as_deref(), |path| read(Path::new(path)).ok())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let bytes = fs::metadata(path).map_or(0, |file| file.len());
    if bytes > FILE_BYTES_MAX {
        return Err(format!("it has {bytes} bytes, but the limit is {FILE_BYTES_MAX}"));
    }
    fs::read(path).map_err(|error| error.to_string())
}
