//! Annotations as the user reads them: with Prometheus' prefix and the place in the query.

use super::{Annotation, Level};
use crate::position::TextPosition;

/// How many warnings, and how many infos, an answer shows at most.
const SHOWN_MAX: usize = 10;

/// The annotations about the query `text`, each once, in the order in which they came up. The same words
/// about two places are said once, about the first of them, as in Prometheus.
#[must_use]
pub fn render(text: &str, annotations: &[Annotation]) -> Vec<(Level, String)> {
    let mut said: Vec<(Level, &str)> = vec![];
    let mut rendered = vec![];
    for Annotation { level, text: words, span, .. } in annotations {
        if said.contains(&(*level, words.as_str())) {
            continue;
        }
        said.push((*level, words));
        let kind = match level {
            Level::Warning => "warning",
            Level::Info => "info",
        };
        let place = span.map(|span| format!(" ({})", TextPosition::of(text, span.start)));
        rendered.push((*level, format!("PromQL {kind}: {words}{}", place.unwrap_or_default())));
    }
    rendered
}

/// Warnings and infos as an answer shows them: sorted, and of each kind a few with the number of the
/// others, in Prometheus' words.
#[must_use]
pub fn render_some(text: &str, annotations: &[Annotation]) -> (Vec<String>, Vec<String>) {
    let mut all = render(text, annotations);
    all.sort();
    let some = |wanted, kind| {
        let mut of_kind: Vec<String> = all
            .iter()
            .filter(|(level, _)| *level == wanted)
            .map(|(_, text)| text.clone())
            .collect();
        let omitted = of_kind.len().saturating_sub(SHOWN_MAX);
        if omitted > 0 {
            of_kind.truncate(SHOWN_MAX);
            of_kind.push(format!("{omitted} more {kind} annotations omitted"));
        }
        of_kind
    };
    (some(Level::Warning, "warning"), some(Level::Info, "info"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::Span;

    #[test]
    fn the_same_words_are_said_once() {
        let annotations = [
            Annotation::warning(Span::new(4, 9), "odd"),
            Annotation::info(Span::new(4, 9), "odd"),
            Annotation::warning(Span::new(0, 1), "odd"),
            Annotation::new(Level::Info, "even"),
        ];
        let rendered = render("sum(x\n+ y)", &annotations);
        let rendered: Vec<&str> = rendered.iter().map(|(_, text)| text.as_str()).collect();
        let expected = ["PromQL warning: odd (1:5)", "PromQL info: odd (1:5)", "PromQL info: even"];
        assert_eq!(rendered, expected);
    }

    #[test]
    fn an_answer_shows_a_few() {
        let span = Span::new(0, 1);
        let mut annotations: Vec<Annotation> =
            (0..12).map(|i| Annotation::warning(span, format!("odd {i:02}"))).collect();
        annotations.push(Annotation::info(span, "even"));
        let (warnings, infos) = render_some("x", &annotations);
        assert_eq!((warnings.len(), warnings[0].as_str()), (11, "PromQL warning: odd 00 (1:1)"));
        assert_eq!(warnings[10], "2 more warning annotations omitted");
        assert_eq!(infos, ["PromQL info: even (1:1)"]);
    }
}
