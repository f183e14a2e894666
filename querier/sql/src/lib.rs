//! Read-only, bounded SQL over samples, planned and executed by DataFusion (docs/decisions/0066).
//!
//! A query has its own thread, session and catalog. It can read nothing but its [`source::SqlSource`], which the querier
//! binds to the tenants of the request.

mod encode;
pub mod source;
mod tables;

pub use encode::{SqlAnnotations, SqlFormat};
