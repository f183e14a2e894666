//! Read-only, bounded SQL over samples, planned and executed by DataFusion (docs/internals/decisions/queries.md).
//!
//! A query has its own thread, session and catalog. It can read nothing but its [`source::SqlSource`], which the querier
//! binds to the tenants of the request.
//!
//! 1. `statement` parses the text, and rejects what writes or is too large.
//! 2. `catalog` resolves names through `tables`, and builds the logical plan.
//! 3. `footprint` bounds the memory of its expressions, and chooses the batch size.
//! 4. `guard` enforces deadline, cancellation and memory while the operators run.

mod catalog;
mod corrections;
mod describe;
mod encode;
mod failure;
mod footprint;
mod guard;
mod moving;
mod pool;
mod query;
mod range;
mod session;
pub mod source;
mod statement;
mod tables;

pub use encode::{SqlAnnotations, SqlFormat};
pub use query::{SqlQuery, SqlRows};
pub use statement::check_length;
