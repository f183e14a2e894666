//! Deletes, with real processes.

#[path = "deletes/api.rs"]
mod api;
#[path = "deletes/calls.rs"]
mod calls;
#[path = "deletes/history.rs"]
mod history;
#[path = "cluster/http.rs"]
mod http;
#[path = "deletes/judged.rs"]
mod judged;
#[path = "deletes/lifecycle.rs"]
mod lifecycle;
#[path = "deletes/missed.rs"]
mod missed;
#[expect(dead_code, reason = "these tests have their own samples")]
#[path = "cluster/samples.rs"]
mod samples;
#[path = "cluster/trio.rs"]
mod trio;
#[path = "cluster/varve.rs"]
mod varve;
