//! Translates OpenTelemetry metrics (OTLP) into series, as Prometheus 3.14 does.
//!
//! A [`Translator`] works in two steps, so that a known series is not translated again:
//!
//! 1. [`Translator::read`] reads the protobuf in place, and yields samples. Each has a *key*: a hash of the options and of
//!    the raw bytes that its labels depend on. Equal keys mean equal labels.
//! 2. [`Translator::labels`] builds the labels of a sample whose key the caller does not know.
//!
//! An invalid data point is rejected alone ([`InvalidPoint`]). Only malformed protobuf and exceeded request limits fail
//! the request ([`OtlpError`]). This crate does no I/O.

mod attributes;
mod batch;
mod error;
mod exemplars;
mod histograms;
pub mod json;
mod labels;
mod merged;
mod messages;
mod names;
mod options;
mod point;
#[cfg(test)]
mod text;
mod translator;

pub use batch::{OtlpBatch, OtlpExemplar, OtlpMetadata, OtlpSample, OtlpValue};
pub use error::{InvalidPoint, OtlpError, RejectedPoint};
pub use merged::{MergeDetector, MergedResources, ResourceSample, SentResources};
pub use options::{Options, TranslationFlags};
#[cfg(test)]
use text::to_text;
pub use translator::{OtlpLimits, Translator};

/// The maximum depth of arrays and maps in an attribute value.
pub const NESTING_MAX: usize = 32;

#[cfg(test)]
mod tests;
