//! Reads the samples of this cluster. [`archive`] joins the partitions with the archive, and [`cache`] keeps their answers.

pub(crate) mod archive;
pub(crate) mod cache;
pub(crate) mod lowest_timestamp;
