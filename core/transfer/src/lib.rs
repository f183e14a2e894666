//! The client side of import and export.

pub mod blocks;
pub mod endpoint;
pub mod export;
mod fetch;
pub mod import;
pub mod remote_read;
pub mod source;
pub mod text;
pub mod verify;
