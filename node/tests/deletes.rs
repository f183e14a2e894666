//! Deletes, with real processes.

#[path = "deletes/api.rs"]
mod api;
#[path = "deletes/history.rs"]
mod history;
#[path = "deletes/judged.rs"]
mod judged;
#[path = "deletes/lifecycle.rs"]
mod lifecycle;
#[path = "deletes/missed.rs"]
mod missed;
