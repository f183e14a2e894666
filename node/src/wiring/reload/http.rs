//! `/-/reload` and `/-/quit`, if `--web.enable-lifecycle` allows them.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use chassis::Routes;
use chassis::access::Right;
use chassis::status::ERROR_ID;
use tokio::sync::Notify;

use super::Reloader;

/// What clients may ask of a whole process.
#[derive(Debug, Clone)]
pub(crate) struct LifecycleApi {
    pub(crate) reloader: Reloader,
    /// Told when somebody asks the process to stop.
    pub(crate) quit: Arc<Notify>,
    pub(crate) is_enabled: bool,
}

impl LifecycleApi {
    /// The routes, with Prometheus' answers.
    pub(crate) fn router(self) -> Routes {
        let (reload, quit): (MethodRouter<Self>, MethodRouter<Self>) = match self.is_enabled {
            true => (post(reload).put(reload), post(quit).put(quit)),
            false => (post(disabled).put(disabled), post(disabled).put(disabled)),
        };
        Routes::new()
            .route("/-/reload", Right::Admin, reload.fallback(wrong_method))
            .route("/-/quit", Right::Admin, quit.fallback(wrong_method))
            .with_state(self)
    }
}

async fn reload(State(api): State<LifecycleApi>) -> Response {
    match api.reloader.reload().await {
        Ok(()) => StatusCode::OK.into_response(),
        Err(reason) => {
            let id = [(ERROR_ID, "err-varve-config-not-reloaded")];
            let text = format!("failed to reload config: {reason}\n");
            (StatusCode::INTERNAL_SERVER_ERROR, id, text).into_response()
        }
    }
}

async fn quit(State(api): State<LifecycleApi>) -> &'static str {
    api.quit.notify_one();
    "Requesting termination... Goodbye!"
}

async fn disabled() -> impl IntoResponse {
    let id = [(ERROR_ID, "err-varve-lifecycle-disabled")];
    (StatusCode::FORBIDDEN, id, "Lifecycle API is not enabled.")
}

async fn wrong_method() -> impl IntoResponse {
    let id = [(ERROR_ID, "err-varve-method-not-allowed")];
    (StatusCode::METHOD_NOT_ALLOWED, id, "Only POST or PUT requests allowed")
}
