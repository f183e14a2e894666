//! The PromQL oracle shares nothing but the parser with the product that it judges: a common mistake would be none to it.

use super::TextFile;
use super::sources::production;

const ORACLE: &str = "core/promql/oracle/src/";

/// Where the oracle gives its data to the product, and takes the answers back.
const JUDGED: &str = "core/promql/oracle/src/product";

/// Crates of the product that the oracle can name.
const PRODUCT: &[&str] = &["head::", "model::", "promql::"];

/// What it may name of them.
const SHARED: &[&str] = &["promql::ast", "promql::parse"];

pub(super) fn check(files: &[TextFile]) -> Vec<String> {
    let is_oracle = |file: &&TextFile| {
        file.path.starts_with(ORACLE)
            && !file.path.starts_with(JUDGED)
            && file.path.ends_with(".rs")
    };
    let mut breaches = Vec::new();
    for file in files.iter().filter(is_oracle) {
        let code = production(file).enumerate().filter(|(_, line)| !is_comment(line));
        for (at, line) in code {
            if let Some(path) = shared_path(line) {
                let (place, number) = (&file.path, at + 1);
                breaches.push(format!(
                    "{place}:{number}: {path} is the product's, which the oracle judges; write it again, by \
                     another way"
                ));
            }
        }
    }
    breaches
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

/// A path into the product other than to its parser.
fn shared_path(line: &str) -> Option<&str> {
    let paths = PRODUCT.iter().flat_map(|name| line.match_indices(name)).map(|(at, _)| at);
    let mut paths = paths.filter(|at| {
        let is_part = |c: char| c.is_alphanumeric() || matches!(c, '_' | ':');
        !line[..*at].ends_with(is_part) && !SHARED.iter().any(|it| line[*at..].starts_with(it))
    });
    let path = &line[paths.next()?..];
    let end = path.find(|c: char| !(c.is_alphanumeric() || matches!(c, '_' | ':')));
    Some(path[..end.unwrap_or(path.len())].trim_end_matches(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_into_the_product_is_named() {
        let text = "//! Of model::Labels.\nuse promql::ast::Expr;\nuse model::Labels;\n\
            let a = promql::kernel::rate(b);\nuse promql::{plan, row};\nuse crate::model::X;\n\
            mod tests {\nuse model::Labels;\n";
        let file = |path: &str| TextFile { path: path.to_owned(), text: text.to_owned() };
        let breaches = check(&[
            file("core/promql/oracle/src/a.rs"),
            file("core/promql/oracle/src/product/b.rs"),
            file("core/promql/src/c.rs"),
        ]);
        let expected = [(3, "model::Labels"), (4, "promql::kernel::rate"), (5, "promql")];
        let expected = expected.map(|(number, path)| {
            format!(
                "core/promql/oracle/src/a.rs:{number}: {path} is the product's, which the oracle judges; write \
                 it again, by another way"
            )
        });
        assert_eq!(breaches, expected);
    }
}
