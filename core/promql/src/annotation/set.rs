//! The annotations that a query has gathered, each once.

use std::sync::{Mutex, PoisonError};

use super::Annotation;

/// The most that a query keeps. An answer shows a few of each kind; whoever makes more has seen the
/// point.
const OPERATOR_ANNOTATIONS_MAX: usize = 1_000;

/// Annotations in the order in which they came up; shared by all that works on a query.
#[derive(Debug, Default)]
pub struct AnnotationSet(Mutex<Vec<Annotation>>);

impl AnnotationSet {
    /// Adds `annotation` unless the set has its level and text at any position, as in Prometheus.
    ///
    /// An info about downsampling gets the leftmost of its positions, because selectors finish in any order.
    pub fn add(&self, annotation: Annotation) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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

    /// What has been said so far; it is empty afterwards.
    #[must_use]
    pub fn take(&self) -> Vec<Annotation> {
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
