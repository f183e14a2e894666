//! Where the code warns about keys without an effect, it warns about exactly those that the reference marks.

use std::sync::Arc;

use alerting::config::AlertmanagerConfig;
use chassis::limits::file::LimitsFile;
use forward::ForwardSettings;

use super::load;
use super::tables::Reference;

/// Returns the warnings about the text of a file.
type Warnings = fn(&str) -> Vec<String>;

/// Each section with a file that has `@` where one of its keys belongs.
const SECTIONS: [(&str, &str, Warnings); 8] = [
    ("top-level-sections", "{@}", prometheus),
    ("global-settings", "{global: {@}}", prometheus),
    ("storage", "{storage: {archive: {}, @}}", prometheus),
    ("discovery-mechanisms", "{scrape_configs: [{job_name: a, @}]}", prometheus),
    ("remote-write-endpoint", "{remote_write: [{url: 'http://127.0.0.1:1/', @}]}", prometheus),
    ("top-level-keys", "{route: {receiver: a}, receivers: [{name: a}], @}", alertmanager),
    ("limits-file", "{overrides: {}, @}", limits),
    ("tenant-limits", "{overrides: {a: {@}}}", limits),
];

fn prometheus(text: &str) -> Vec<String> {
    let file = load(text);
    [file.warnings(), ForwardSettings::new(&file, false).unused].concat()
}

fn alertmanager(text: &str) -> Vec<String> {
    AlertmanagerConfig::read("alertmanager.yml", text).expect(text).warnings().to_vec()
}

fn limits(text: &str) -> Vec<String> {
    // A protection without effect is an error.
    let file = LimitsFile::parse("limits.yml", text, &Arc::default());
    file.map_or_else(|mistake| vec![mistake.line], |file| file.warnings)
}

#[test]
fn keys_without_an_effect_are_marked() {
    let reference = Reference::read();
    for (section, file, warnings) in SECTIONS {
        for row in &reference.sections[section] {
            let is_list = row.kind.starts_with("list");
            let is_section = !is_list && reference.child(row).is_some();
            if is_section || file.contains(&format!("{}: ", row.key)) {
                continue;
            }
            let value = if is_list { "[]".to_owned() } else { row.examples().remove(0) };
            let text = file.replace('@', &format!("{}: {value}", row.key));
            let is_ignored = warnings(&text).iter().any(|line| line.contains("has no effect"));
            assert_eq!(row.description.starts_with("**No effect.**"), is_ignored, "{text}");
        }
    }
}
