//! The defaults of a group of flags, so that they are written only once, in its `clap` attributes.

/// The settings when no flag is given.
///
/// # Panics
/// When one of the flags is required, or has an invalid default.
#[must_use]
pub fn flag_defaults<T: clap::Args>() -> T {
    let matches = T::augment_args(clap::Command::new("varve")).try_get_matches_from(["varve"]);
    matches.and_then(|it| T::from_arg_matches(&it)).expect("every flag has a valid default")
}
