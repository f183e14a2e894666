//! `GET /status` and `GET /receivers`: the configuration that holds, without secrets. amtool asks for it before it does anything.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use chassis::form::Form;
use model::calendar::rfc3339;
use serde_json::json;

use super::alerts::ShownReceiver;
use super::answer::{Refusal, json};
use super::query::AlertQuery;
use super::tenant_of;
use crate::dispatch::Dispatcher;

/// The Alertmanager whose API this is. Tools choose by its version what they ask for.
const VERSION: &str = "0.34.0";

/// `GET /status`
pub(super) async fn status(
    State(dispatcher): State<Arc<Dispatcher>>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = tenant_of(&dispatcher, &request)?;
    let is_current = dispatcher.is_ready().await;
    let known = dispatcher.known(&tenant).await?;
    let routing = Arc::clone(&known.alerts.read().routing);
    let name = &*dispatcher.name;
    let status = if is_current { "ready" } else { "settling" };
    Ok(json(&json!({
        "cluster": { "name": name, "peers": [{ "address": name, "name": name }], "status": status },
        "config": { "original": routing.config.redacted() },
        "uptime": rfc3339(dispatcher.started_ms),
        "versionInfo": {
            "branch": "",
            "buildDate": "",
            "buildUser": "",
            "goVersion": "",
            "revision": "",
            "version": VERSION,
        },
    })))
}

/// `GET /receivers`
pub(super) async fn receivers(
    State(dispatcher): State<Arc<Dispatcher>>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = tenant_of(&dispatcher, &request)?;
    let query = AlertQuery::read(&Form::read(request).await?)?;
    let known = dispatcher.known(&tenant).await?;
    let routing = Arc::clone(&known.alerts.read().routing);
    let receivers = routing.config.receivers.iter().filter(|receiver| query.selects(receiver));
    Ok(json(&receivers.map(ShownReceiver::new).collect::<Vec<_>>()))
}
