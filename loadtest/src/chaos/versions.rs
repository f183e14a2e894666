//! Which program the nodes run: one, or two versions of it that have to get along.

use std::path::Path;

/// The program, and an earlier version of it if that takes part.
#[derive(Debug, Clone, Copy)]
pub(super) struct Versions<'a> {
    /// What all nodes run in the end.
    pub(super) newer: &'a Path,
    /// What all begin with.
    pub(super) before: Option<&'a Path>,
}

impl<'a> Versions<'a> {
    /// What nodes are started with at first.
    pub(super) fn first(self) -> &'a Path {
        self.before.unwrap_or(self.newer)
    }

    /// What a node runs that starts again: two times of five whatever chance says, else what it ran before.
    pub(super) fn draw(self, random: u64) -> Option<&'a Path> {
        let before = self.before.filter(|_| random % 5 < 2)?;
        Some(if (random >> 8).is_multiple_of(2) { before } else { self.newer })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::mix;

    #[test]
    fn two_of_five_starts_draw_a_version_and_without_an_earlier_one_none_does() {
        let (newer, earlier) = (Path::new("newer"), Path::new("earlier"));
        let versions = Versions { newer, before: Some(earlier) };
        assert_eq!(versions.first(), earlier);
        let drawn: Vec<_> = (0..1000).filter_map(|random| versions.draw(mix(random))).collect();
        let back = drawn.iter().filter(|path| **path == earlier).count();
        assert!((350..450).contains(&drawn.len()), "{}", drawn.len());
        assert!((drawn.len() / 3..drawn.len() * 2 / 3).contains(&back), "{back}");

        let alone = Versions { newer, before: None };
        assert_eq!(alone.first(), newer);
        assert!((0..1000).all(|random| alone.draw(random).is_none()));
    }
}
