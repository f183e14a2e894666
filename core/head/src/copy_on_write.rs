//! A value that a checkpoint or a digest can keep unchanged while commands go on.
//!
//! Unlike with `Arc::make_mut`, changing a value that is not shared takes no atomic operation. Every sample changes one.

use std::ops::Deref;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) enum CopyOnWrite<T> {
    Owned(T),
    Shared(Arc<T>),
}

impl<T: Default> Default for CopyOnWrite<T> {
    fn default() -> Self {
        Self::Owned(T::default())
    }
}

impl<T: Clone + Default> CopyOnWrite<T> {
    /// The current value, which later changes do not affect.
    pub(crate) fn share(&mut self) -> Self {
        let shared = match std::mem::take(self) {
            Self::Owned(value) => Arc::new(value),
            Self::Shared(shared) => shared,
        };
        *self = Self::Shared(Arc::clone(&shared));
        Self::Shared(shared)
    }

    /// The value, to change it. It is copied if a share of it still exists.
    #[inline]
    pub(crate) fn make_mut(&mut self) -> &mut T {
        if matches!(self, Self::Shared(_)) {
            self.unshare();
        }
        match self {
            Self::Owned(value) => value,
            Self::Shared(shared) => Arc::make_mut(shared),
        }
    }

    #[cold]
    fn unshare(&mut self) {
        *self = match std::mem::take(self) {
            Self::Shared(shared) => Self::Owned(Arc::unwrap_or_clone(shared)),
            owned @ Self::Owned(_) => owned,
        };
    }
}

impl<T> Deref for CopyOnWrite<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        match self {
            Self::Owned(value) => value,
            Self::Shared(shared) => shared,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_copied_only_while_a_share_exists() {
        let mut value = CopyOnWrite::Owned(vec![1]);
        let address = value.as_ptr();
        drop(value.share());
        assert_eq!(value.make_mut().as_ptr(), address);
        let share = value.share();
        value.make_mut()[0] = 2;
        assert_eq!([share[0], value[0]], [1, 2]);
    }
}
