//! Translates OpenTelemetry metrics (OTLP) into series, as Prometheus 3.14 does.

/// The maximum depth of arrays and maps in an attribute value.
pub const NESTING_MAX: usize = 32;
