//! The annotations that a query has gathered, each once.

use std::sync::{Mutex, PoisonError};

use super::Annotation;
use super::intermittent::{self, ApproximateRead};
use crate::ast::Expr;

/// The most annotations that a query keeps. A response shows only a few of each kind.
const OPERATOR_ANNOTATIONS_MAX: usize = 1_000;

/// Annotations in the order in which they came up; shared by all that works on a query.
#[derive(Debug, Default)]
pub struct AnnotationSet(Mutex<Collected>);

#[derive(Debug, Default)]
struct Collected {
    all: Vec<Annotation>,
    /// Kept separately, because `all` has only one position for each text.
    approximate: Vec<ApproximateRead>,
}

impl AnnotationSet {
    /// Adds `annotation` unless the set has its level and text at any position, as in Prometheus.
    ///
    /// An info about downsampling gets the leftmost of its positions, because selectors finish in any order.
    pub fn add(&self, annotation: Annotation) {
        let mut collected = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Collected { all, approximate } = &mut *collected;
        if let Some(read) = ApproximateRead::of(&annotation)
            && approximate.len() < OPERATOR_ANNOTATIONS_MAX
            && !approximate.contains(&read)
        {
            approximate.push(read);
        }
        let is_same = |it: &Annotation| it.level == annotation.level && it.text == annotation.text;
        let start = |it: &Annotation| it.span.map_or(u32::MAX, |span| span.start);
        if let Some(known) = all.iter().position(is_same) {
            if annotation.downsampling.is_some() && start(&annotation) < start(&all[known]) {
                all[known].span = annotation.span;
            }
        } else if all.len() < OPERATOR_ANNOTATIONS_MAX {
            all.push(annotation);
        }
    }

    /// Removes and returns all annotations.
    #[must_use]
    pub fn take(&self) -> Vec<Annotation> {
        self.take_collected().all
    }

    /// As [`Self::take`], after `expr` has been evaluated. Adds infos if downsampling distorts its sums, counts or subqueries.
    #[must_use]
    pub fn take_for(&self, expr: &Expr) -> Vec<Annotation> {
        let Collected { mut all, approximate } = self.take_collected();
        all.extend(intermittent::infos(expr, &approximate));
        all
    }

    fn take_collected(&self) -> Collected {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use model::Day;

    use super::*;
    use crate::ast::Span;

    #[test]
    fn an_info_about_downsampling_has_the_leftmost_position_in_any_order() {
        let info = |start: u32| {
            Annotation::downsampled(
                Span::new(start, start + 1),
                "approximate".to_owned(),
                Day(1),
                false,
            )
        };
        for starts in [[0, 4, 8], [8, 0, 4], [8, 4, 0]] {
            let set = AnnotationSet::default();
            for start in starts {
                set.add(info(start));
            }
            assert_eq!(set.take(), [info(0)], "{starts:?}");
        }
    }
}
