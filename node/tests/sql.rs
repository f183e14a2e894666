//! SQL with real processes, checked by DuckDB, pyarrow and pandas.

#[path = "sql/bad_input.rs"]
mod bad_input;
#[expect(dead_code, reason = "these tests delete nothing")]
#[path = "deletes/calls.rs"]
mod calls;
#[path = "sql/dataset.rs"]
mod dataset;
#[path = "cluster/http.rs"]
mod http;
#[path = "sql/requests.rs"]
mod requests;
#[path = "sql/results.rs"]
mod results;
#[expect(dead_code, reason = "these tests have their own samples")]
#[path = "cluster/samples.rs"]
mod samples;
#[path = "cluster/trio.rs"]
mod trio;
#[path = "cluster/varve.rs"]
mod varve;
