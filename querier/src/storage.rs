//! Reads the samples of this cluster. [`archive`] joins the partitions with the archive, and [`cache`] keeps their answers.
//! [`open_fragment`] receives one answer for the layers above.

pub(crate) mod archive;
pub(crate) mod cache;
pub(crate) mod lowest_timestamp;
pub(crate) mod open_fragment;
pub(crate) mod selection;
