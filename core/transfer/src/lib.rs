//! The client side of import and export.

pub mod blocks;
pub mod endpoint;
pub mod import;
pub mod source;
