//! Invalid configuration files as a problem of the process, which the cluster status shows.

use config::ConfigFile;

/// What `file` has been loaded in spite of, followed by the `others` in the files that it names.
pub(super) fn mistakes<'a>(
    file: &ConfigFile,
    others: impl IntoIterator<Item = &'a String>,
) -> Option<String> {
    let first = file.mistakes().next().map(|mistake| mistake.line.clone());
    first.or_else(|| others.into_iter().next().cloned())
}

/// The message of the problem, if there are `errors`.
pub(super) fn message(errors: [Option<&str>; 2]) -> Option<String> {
    let errors: Vec<String> = errors.into_iter().flatten().map(without_excerpts).collect();
    let errors = errors.join("; ");
    (!errors.is_empty()).then(|| {
        format!(
            "the configuration is invalid and not fully in effect ({errors}); correct and reload it"
        )
    })
}

/// An error in one line: of each excerpt of a file, only the place and the reason.
fn without_excerpts(error: &str) -> String {
    let lines = error.lines().map(str::trim).filter_map(|line| {
        if let Some(place) = line.strip_prefix("--> ") {
            return Some(format!("{place}:"));
        }
        match line.split_once('|') {
            Some(("", marked)) => marked.trim_start().strip_prefix("^ ").map(str::to_owned),
            Some((number, _)) if number.trim().parse::<u32>().is_ok() => None,
            _ => (!line.is_empty()).then(|| line.to_owned()),
        }
    });
    lines.collect::<Vec<_>>().join(" ")
}
