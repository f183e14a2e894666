//! Documents: one title each, no path or link into the void, flags and metrics that there are.

use std::collections::BTreeSet;

use super::TextFile;
use super::sources::production;

/// Written by the program itself; `node/tests/inside/reference.rs` compares them to the letter.
const GENERATED: &[&str] = &["docs/reference/flags.md", "docs/reference/metrics.md"];

/// Pages whose paths in backticks must exist.
const WITH_PATHS: &[&str] = &["ARCHITECTURE.md", "docs/internals/invariants.md"];

/// Crates whose flags are flags of the program.
const FLAG_OWNERS: &[&str] =
    &["core/", "gateway/", "ingester/", "querier/", "compactor/", "ruler/", "node/"];

pub(super) fn check(files: &[TextFile]) -> Vec<String> {
    let mut breaches = Vec::new();
    let known = known_paths(files);
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        check_titles(file, &mut breaches);
        check_links(file, &known, &mut breaches);
        if WITH_PATHS.contains(&file.path.as_str()) {
            check_paths(file, &known, &mut breaches);
        }
    }
    for path in GENERATED.iter().filter(|path| !known.contains(**path)) {
        breaches.push(format!("{path}:1: is missing; `cargo xtask fix` writes it"));
    }
    check_flags(files, &mut breaches);
    check_mentions(files, &mut breaches);
    check_metrics(files, &mut breaches);
    breaches
}

/// One title, so that a page is about one thing and a list of pages reads well.
fn check_titles(TextFile { path, text }: &TextFile, breaches: &mut Vec<String>) {
    let titles: Vec<usize> =
        prose(text).filter(|(_, line)| line.starts_with("# ")).map(|(number, _)| number).collect();
    if titles.is_empty() {
        breaches.push(format!("{path}:1: has no title; begin with `# …`"));
    }
    for number in titles.iter().skip(1) {
        breaches.push(format!("{path}:{number}: a second title; make it a section, `## …`"));
    }
}

/// Lines with their numbers, outside of code.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    text.lines().enumerate().filter_map(move |(at, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        (!is_code && !is_fence).then_some((at + 1, line))
    })
}

/// Every file and every folder that holds one.
fn known_paths(files: &[TextFile]) -> BTreeSet<&str> {
    let mut known = BTreeSet::new();
    for file in files {
        let mut path = file.path.as_str();
        known.insert(path);
        while let Some((parent, _)) = path.rsplit_once('/') {
            known.insert(parent);
            path = parent;
        }
    }
    known
}

/// Links between our own files lead somewhere.
fn check_links(file: &TextFile, known: &BTreeSet<&str>, breaches: &mut Vec<String>) {
    let path = &file.path;
    for (number, line) in prose(&file.text) {
        let links = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        for link in links.filter(|link| !link.contains("://") && !link.starts_with('#')) {
            let target = resolve(path, link);
            if !known.contains(target.as_str()) {
                breaches.push(format!("{path}:{number}: links to {target}, which does not exist"));
            }
        }
    }
}

/// A link from the page at `path`, as a path from the root.
fn resolve(path: &str, link: &str) -> String {
    let mut parts: Vec<&str> = path.split('/').collect();
    parts.pop();
    let file = link.split('#').next().unwrap_or_default().trim_end_matches('/');
    for part in file.split('/') {
        match part {
            "." | "" => {}
            ".." => {
                parts.pop();
            }
            name => parts.push(name),
        }
    }
    parts.join("/")
}

/// What stands between backticks and looks like a path from the root is there.
fn check_paths(file: &TextFile, known: &BTreeSet<&str>, breaches: &mut Vec<String>) {
    let is_path = |word: &&str| {
        let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '/' | '.' | '_' | '-');
        let first = word.split('/').next().unwrap_or_default();
        word.contains('/') && word.chars().all(is_plain) && known.contains(first)
    };
    for (number, line) in prose(&file.text) {
        let quoted = line.split('`').skip(1).step_by(2).map(|word| word.trim_end_matches('/'));
        for path in quoted.filter(is_path).filter(|path| !known.contains(path)) {
            breaches.push(format!("{}:{number}: names {path}, which does not exist", file.path));
        }
    }
}

/// Each flag of the sources is in the reference, and each of the reference in the sources.
fn check_flags(files: &[TextFile], breaches: &mut Vec<String>) {
    let Some(page) = files.iter().find(|file| file.path == GENERATED[0]) else { return };
    let mut shown: BTreeSet<&str> = page.text.lines().filter_map(documented_flag).collect();
    let is_owner = |file: &&TextFile| FLAG_OWNERS.iter().any(|dir| file.path.starts_with(dir));
    let mut missing = Vec::new();
    let mut found = BTreeSet::new();
    for file in files.iter().filter(is_owner) {
        for (number, flag, is_hidden) in declared_flags(file) {
            found.insert(flag);
            if !shown.contains(flag) && !is_hidden {
                missing.push(format!("{}:{number}: --{flag}", file.path));
            }
        }
    }
    shown.retain(|flag| flag.contains('.') && !found.contains(flag));
    let remedy = "`cargo xtask fix` regenerates it";
    breaches.extend(missing.iter().map(|flag| format!("{flag} is not in {}; {remedy}", page.path)));
    let stale =
        shown.iter().map(|flag| format!("{}:1: --{flag} is not a flag; {remedy}", page.path));
    breaches.extend(stale);
}

/// Texts for people, in code and on pages, name only flags that there are: a remedy that does not
/// exist is worse than none.
fn check_mentions(files: &[TextFile], breaches: &mut Vec<String>) {
    let Some(page) = files.iter().find(|file| file.path == GENERATED[0]) else { return };
    let mut shown: BTreeSet<&str> = page.text.lines().filter_map(documented_flag).collect();
    shown.extend(page.text.lines().flat_map(prometheus_flags));
    // The test library passes flags to other programs.
    let is_owner = |path: &str| {
        FLAG_OWNERS.iter().any(|dir| path.starts_with(dir)) && !path.starts_with("node/testkit/")
    };
    let owned = files.iter().filter(|file| is_owner(&file.path));
    let hidden = owned.flat_map(declared_flags).filter(|(_, _, is_hidden)| *is_hidden);
    shown.extend(hidden.map(|(_, flag, _)| flag));
    let speaks = |file: &&TextFile| file.path.ends_with(".md") || is_owner(&file.path);
    for file in files.iter().filter(speaks).filter(|file| file.path != page.path) {
        for (at, line) in production(file).enumerate() {
            for flag in mentioned_flags(line).filter(|flag| !shown.contains(flag)) {
                let place = format!("{}:{}", file.path, at + 1);
                breaches.push(format!("{place}: --{flag} is not a flag; see {}", page.path));
            }
        }
    }
}

/// Each `--a.b-c` of a line. `--a.*` stands for several and is none.
fn mentioned_flags(line: &str) -> impl Iterator<Item = &str> {
    line.split("--").skip(1).filter_map(|rest| {
        let is_part = |c: char| c.is_ascii_lowercase() || matches!(c, '.' | '-');
        let end = rest.find(|c: char| !is_part(c)).unwrap_or(rest.len());
        let flag = rest[..end].trim_end_matches(['.', '-']);
        (flag.contains('.') && !rest[flag.len()..].starts_with(".*")).then_some(flag)
    })
}

/// Each `long = "a.b"` of a file with its line, and whether its attribute hides it from the reference
/// because it is for tests.
fn declared_flags(file: &TextFile) -> impl Iterator<Item = (usize, &str, bool)> {
    let lines: Vec<&str> = production(file).collect();
    (0..lines.len()).filter_map(move |at| {
        let (_, rest) = lines[at].split_once("long = \"")?;
        let flag = rest.split('"').next().filter(|flag| flag.contains('.'))?;
        let end = lines[at..].iter().position(|line| line.ends_with(")]")).unwrap_or(0);
        let is_hidden = lines[at..=at + end].iter().any(|line| line.contains("hide = true"));
        Some((at + 1, flag, is_hidden))
    })
}

/// The flag of a row of the reference.
fn documented_flag(line: &str) -> Option<&str> {
    line.strip_prefix("| `--")?.split('`').next()
}

/// Prometheus' flags in a line of the reference: the alias of a row's flag, or those without effect. Whatever else
/// a row mentions comes from a help text, which may be wrong.
fn prometheus_flags(line: &str) -> impl Iterator<Item = &str> {
    let alias = line.split_once(". Also `").map(|(_, alias)| alias);
    let unused = line.strip_prefix("Flags of Prometheus ");
    alias.or(unused).into_iter().flat_map(mentioned_flags)
}

/// Pages name only metrics that a node has: an alert on any other one never fires.
fn check_metrics(files: &[TextFile], breaches: &mut Vec<String>) {
    let Some(page) = files.iter().find(|file| file.path == GENERATED[1]) else { return };
    let shown = page.text.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let shown: BTreeSet<&str> = shown.collect();
    let is_shown = |name: &str| {
        let parts = ["_bucket", "_count", "_sum"];
        let histogram = parts.iter().find_map(|part| name.strip_suffix(part));
        shown.contains(name) || histogram.is_some_and(|histogram| shown.contains(histogram))
    };
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        for (at, line) in file.text.lines().enumerate() {
            for name in mentioned_metrics(line).filter(|name| !is_shown(name)) {
                let place = format!("{}:{}", file.path, at + 1);
                breaches.push(format!("{place}: {name} is not a metric; see {}", page.path));
            }
        }
    }
}

/// Each `varve_a_b` of a line. `varve_a_*` stands for several and is none.
fn mentioned_metrics(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices("varve_").filter_map(|(start, _)| {
        let rest = &line[start..];
        let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let end = rest.find(|c: char| !is_part(c)).unwrap_or(rest.len());
        (!rest[end..].starts_with('*')).then(|| &rest[..end])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, text: &str) -> TextFile {
        TextFile { path: path.to_owned(), text: text.to_owned() }
    }

    /// The breaches of these files beside fresh references.
    fn check_with(mut files: Vec<TextFile>) -> Vec<String> {
        let flags = "# Flags\n| `--a.b` | Not --a.c. Also `--p.a`, as in Prometheus |\n\
                     | `--json` | … |\n\nFlags of Prometheus that have no effect: `--p.b`.\n";
        files.push(file("docs/reference/flags.md", flags));
        files.push(file("docs/reference/metrics.md", "# Metrics\n| `varve_up` | gauge | … |\n"));
        files.push(file("node/src/b.rs", "//! B.\n    #[arg(long = \"a.b\")]\n"));
        files.push(file("node/src/h.rs", "//! H.\n#[arg(\n long = \"h.h\",\n hide = true\n)]\n"));
        check(&files)
    }

    #[test]
    fn a_path_that_is_gone_and_a_second_title_are_named() {
        let text =
            "# A\n`core/a.rs` `core/b.rs` `core/` `a/b` `x y/z`\n```text\n# not a title\n```";
        let breaches = check_with(vec![
            file("ARCHITECTURE.md", text),
            file("docs/internals/invariants.md", "# I\n`core/a.rs` `core/c.rs`\n"),
            file("core/a.rs", ""),
            file("b.md", "# A\n# B\n"),
            file("c.md", "C\n"),
        ]);
        let expected = [
            "ARCHITECTURE.md:2: names core/b.rs, which does not exist",
            "docs/internals/invariants.md:2: names core/c.rs, which does not exist",
            "b.md:2: a second title; make it a section, `## …`",
            "c.md:1: has no title; begin with `# …`",
        ];
        assert_eq!(breaches, expected);
    }

    #[test]
    fn a_link_into_the_void_is_named() {
        let text = "# A\n[up](../README.md#x) [gone](b.md) [out](https://a.example) [in](#a)\n";
        let breaches = check_with(vec![file("docs/a.md", text), file("README.md", "# R\n")]);
        assert_eq!(breaches, ["docs/a.md:2: links to docs/b.md, which does not exist"]);
    }

    #[test]
    fn a_flag_that_does_not_exist_is_named() {
        let text = "//! Use --a.b, --p.a, --p.b, --h.h or --a.*, not --a.c.\n";
        let breaches = check_with(vec![file("core/c.rs", text), file("d.md", "# D\n`--d.e=1`\n")]);
        let expected = [
            "core/c.rs:1: --a.c is not a flag; see docs/reference/flags.md",
            "d.md:2: --d.e is not a flag; see docs/reference/flags.md",
        ];
        assert_eq!(breaches, expected);
    }

    #[test]
    fn a_metric_that_does_not_exist_is_named() {
        let page = "# A\n`varve_up`, varve_up_count{a=\"b\"} and `varve_*`\n```yaml\nexpr: varve_down > 0\n```\n";
        let expected = "a.md:4: varve_down is not a metric; see docs/reference/metrics.md";
        assert_eq!(check_with(vec![file("a.md", page)]), [expected]);
    }

    #[test]
    fn a_stale_reference_is_named() {
        let breaches = check_with(vec![file("core/c.rs", "//! C.\nlong = \"c.d\",\n")]);
        let expected = "core/c.rs:2: --c.d is not in docs/reference/flags.md; `cargo xtask fix` \
                        regenerates it";
        assert_eq!(breaches, [expected]);
        let files = [file("docs/reference/flags.md", "# Flags\n| `--gone.flag` |\n")];
        let expected = [
            "docs/reference/metrics.md:1: is missing; `cargo xtask fix` writes it",
            "docs/reference/flags.md:1: --gone.flag is not a flag; `cargo xtask fix` regenerates it",
        ];
        assert_eq!(check(&files), expected);
    }
}
