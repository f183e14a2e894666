//! `/api/v1/status/kubernetes`. Gateways know the monitors and rulers the rules, so a process asks those that its
//! certificate allows it to, through the channels of the target and rule lists. A querier may ask both.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use chassis::access::Right;
use chassis::status::{Success, api_error};
use chassis::{Context, Routes, tenant};
use cluster::client::{RecordsClient, ScrapersClient};
use cluster::records::RulerLease;
use cluster::scrapers::ScrapersOfCluster;
use discovery::Discovery;
use futures::future::OptionFuture;
use kubernetes::{KubernetesStatus, ReaderRoles};
use model::FailureKind;

use super::ingesters::Ingesters;
use super::settings::Settings;
use crate::config::target::{Role, Target};
use crate::wiring::reload::{CombinedSettings, Reloader};

/// Asks a gateway or a ruler for its status. Older versions answer with an error.
const QUESTION: &[u8] = br#""kubernetesStatus""#;

/// Who knows about the objects.
struct StatusApi {
    own: CombinedSettings,
    gateways: Option<ScrapersClient>,
    rulers: Option<RecordsClient>,
    tenancy_enabled: bool,
}

/// What a process reads, and whom it may ask.
pub(super) struct KubernetesPlan {
    roles: ReaderRoles,
    is_querier: bool,
}

impl KubernetesPlan {
    pub(super) fn new(target: &Target, settings: &Settings) -> Self {
        let Settings { gateway, ruler, .. } = settings;
        let tenants = || (gateway.scrape_tenant.clone(), ruler.tenant.clone());
        let roles = ReaderRoles {
            is_gateway: target.has(Role::Gateway),
            is_ruler: target.has(Role::Ruler),
            tenants: gateway.tenancy_enabled.then(tenants),
        };
        Self { roles, is_querier: target.has(Role::Querier) }
    }

    /// Starts to read the objects, and returns the route.
    pub(super) fn start(
        self,
        ingesters: &Ingesters,
        reloader: &Reloader,
        discovery: &Discovery,
        context: &Context,
    ) -> Routes {
        let Self { roles, is_querier } = self;
        let api = StatusApi {
            own: reloader.combined.clone(),
            gateways: (roles.is_gateway || is_querier).then(|| ingesters.scrapers()),
            rulers: (roles.is_ruler || is_querier).then(|| ingesters.records()),
            tenancy_enabled: roles.tenants.is_some(),
        };
        api.own.read_objects(roles, discovery, context);
        let routes = Routes::new().route("/api/v1/status/kubernetes", Right::Read, get(status));
        routes.with_state(Arc::new(api))
    }
}

/// The answer to another process, if it asks for the status.
pub(super) fn answer(question: &[u8], own: &CombinedSettings) -> Option<Bytes> {
    let status = (question == QUESTION).then(|| own.status())?;
    serde_json::to_vec(&*status).ok().map(Bytes::from)
}

async fn status(State(api): State<Arc<StatusApi>>, request: Request) -> Response {
    let scope = match tenant::visible(&request, api.tenancy_enabled) {
        Ok(scope) => scope,
        Err(failure) => return api_error(&failure),
    };
    let question = || Bytes::from_static(QUESTION);
    let (gateways, rulers) = tokio::join!(
        OptionFuture::from(api.gateways.as_ref().map(|it| ScrapersOfCluster::ask(
            it,
            question(),
            &[]
        ))),
        OptionFuture::from(api.rulers.as_ref().map(|it| RulerLease::ask(it, question()))),
    );
    let (mut reports, mut warnings) =
        (vec![KubernetesStatus::clone(&api.own.status())], Vec::new());
    if gateways.is_none() || rulers.is_none() {
        let text = "the list may be incomplete: this process cannot ask both gateways and rulers; ask a querier";
        warnings.push(text.to_owned());
    }
    for (name, answer) in gateways.into_iter().chain(rulers).flatten() {
        let report = match answer {
            Ok(answer) => serde_json::from_slice(&answer).map_err(|error| error.to_string()),
            // The last gateway stays listed after it has stopped.
            Err(failure) if failure.kind == FailureKind::NotFound => continue,
            Err(failure) => Err(failure.to_string()),
        };
        match report {
            Ok(report) => reports.push(report),
            Err(reason) => {
                warnings.push(format!("the list may be incomplete without {name}: {reason}"));
            }
        }
    }
    let mut status = KubernetesStatus::merged(reports);
    status.restrict(&scope);
    Json(Success::new(status, &warnings)).into_response()
}
