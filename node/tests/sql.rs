//! SQL with real processes, checked by DuckDB, pyarrow and pandas.

#[path = "sql/bad_input.rs"]
mod bad_input;
#[path = "sql/dataset.rs"]
mod dataset;
#[path = "sql/requests.rs"]
mod requests;
#[path = "sql/results.rs"]
mod results;
