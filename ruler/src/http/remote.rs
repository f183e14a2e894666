//! Rules and alerts as a process without a ruler shows them: it passes requests on, and a ruler answers. So only rulers see
//! the records of a cluster, in which there are passwords.

mod silences;

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use chassis::access::Right;
use chassis::status::{ERROR_ID, api_error};
use chassis::{Routes, tenant};
use cluster::records::RulerLease;
use model::{Failure, FailureKind, TenantId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tower::ServiceExt;

use super::RulesApi;
use crate::question::{RemoteRequest, RulerQuestion};
use crate::records::packed::{pack, unpack};

const TENANT: HeaderName = HeaderName::from_static("x-scope-orgid");

/// The longest answer, in bytes.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// From one attempt to the next, while groups change hands.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How often a request is passed on.
const ATTEMPTS_MAX: usize = 4;

const NO_RULER: &str = "no process of the cluster evaluates rules; start one with --target=ruler";

/// A ruler's response to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemoteAnswer {
    status: u16,
    /// JSON.
    body: String,
    /// Rulers before 0.4.0 send none.
    error_id: Option<String>,
}

/// The routes, behind which `rulers` answer. The login is known here alone, so whose rules it may see is decided here.
pub(crate) fn router(rulers: Arc<dyn RulerLease>, tenancy_enabled: bool) -> Routes {
    let of_tenant = move |State(rulers): State<Arc<dyn RulerLease>>, request: Request| async move {
        let tenant = tenant::of(&request, tenancy_enabled);
        match tenant {
            Ok(tenant) => pass_on(&*rulers, request.uri(), Some(tenant)).await,
            Err(failure) => api_error(&failure),
        }
    };
    Routes::new()
        .route("/api/v1/rules", Right::Read, get(of_tenant))
        .route("/api/v1/alerts", Right::Read, get(of_tenant))
        .route("/api/v1/alertmanagers", Right::Cluster, get(alertmanagers))
        .with_state(Arc::clone(&rulers))
        .merge(silences::router(rulers, tenancy_enabled))
}

async fn alertmanagers(State(rulers): State<Arc<dyn RulerLease>>, uri: Uri) -> Response {
    pass_on(&*rulers, &uri, None).await
}

async fn pass_on(rulers: &dyn RulerLease, uri: &Uri, tenant: Option<TenantId>) -> Response {
    let nothing = nothing(uri.path());
    let uri = uri.path_and_query().map(ToString::to_string).unwrap_or_default();
    let tenant = tenant.map(|tenant| tenant.to_string());
    match answer::<RemoteAnswer>(rulers, &RulerQuestion::Show(RemoteRequest { uri, tenant })).await
    {
        Ok(answer) => answer.unwrap_or(nothing).into_response(),
        Err(failure) => api_error(&failure),
    }
}

/// What there is to show in a cluster where nobody evaluates rules. It says so, since rules may wait for a ruler.
fn nothing(path: &str) -> RemoteAnswer {
    let data = match path.rsplit('/').next() {
        Some("rules") => r#"{"groups":[]}"#,
        Some("alerts") => r#"{"alerts":[]}"#,
        _ => r#"{"activeAlertmanagers":[],"droppedAlertmanagers":[]}"#,
    };
    let body = format!(r#"{{"status":"success","data":{data},"warnings":["{NO_RULER}"]}}"#);
    RemoteAnswer { status: 200, body, error_id: None }
}

/// The answer of the first ruler that has one; `None` if the cluster has no ruler.
async fn answer<T: DeserializeOwned>(
    rulers: &dyn RulerLease,
    question: &RulerQuestion,
) -> Result<Option<T>, Failure> {
    let mut reason = String::new();
    for attempt in 0..ATTEMPTS_MAX {
        let answers = rulers.ask(pack(question)).await;
        // A leader that was elected a moment ago knows no ruler yet.
        if answers.is_empty() && attempt > 0 {
            return Ok(None);
        }
        for (_, answer) in answers {
            match answer.and_then(|answer| unpack::<Option<T>>(&answer)) {
                Ok(Some(answer)) => return Ok(Some(answer)),
                Ok(None) => "rule groups are being reassigned".clone_into(&mut reason),
                Err(failure) => reason = failure.to_string(),
            }
        }
        chassis::jitter::sleep(RETRY_INTERVAL).await;
    }
    Err(unavailable(format!("no ruler can handle the request: {reason}; please retry")))
}

fn unavailable(text: String) -> Failure {
    Failure::new(FailureKind::Unavailable, "err-varve-rules-unknown", text)
}

impl RulesApi {
    /// Answers a question of another process.
    ///
    /// # Errors
    /// When it is not understood.
    pub(crate) async fn answer(self: &Arc<Self>, question: &[u8]) -> Result<Bytes, Failure> {
        match unpack(question)? {
            RulerQuestion::Groups(tenant) => {
                // There is no other tenant whose groups could be here.
                let tenant = TenantId::new(&tenant);
                let statuses = tenant.map(|tenant| self.schedule.statuses(&tenant));
                Ok(pack(&statuses.unwrap_or_default()))
            }
            RulerQuestion::Show(request) => Ok(pack(&self.show(request).await)),
            RulerQuestion::Files => Ok(pack(&self.files.of_process())),
            RulerQuestion::Kubernetes => Ok(pack(&self.objects.of_process())),
            RulerQuestion::Alerts => Ok(pack(&self.alertmanagers.take_outbox())),
            RulerQuestion::Name => Ok(pack(&self.dispatcher.name.to_string())),
            RulerQuestion::Forward(request) => Ok(pack(&self.handle(request).await)),
        }
    }

    /// Answers a request if that is for this ruler to do: the owner of the first group does it.
    async fn show(self: &Arc<Self>, remote: RemoteRequest) -> Option<RemoteAnswer> {
        let first = self.book.groups()?.keys().next().cloned();
        let units = Arc::clone(&self.lease.units().borrow());
        if first.is_some_and(|first| !units.contains_key(&first)) {
            return None;
        }
        let mut request = Request::builder().uri(remote.uri);
        if let Some(tenant) = remote.tenant {
            request = request.header(TENANT, tenant);
        }
        let request = request.body(Body::empty()).ok()?;
        let routes: Routes = super::state_router().with_state(Arc::clone(self));
        RemoteAnswer::read(routes.oneshot(request).await.into_response()).await
    }
}

impl RemoteAnswer {
    /// `None` if the body is too long.
    async fn read(response: Response) -> Option<Self> {
        let status = response.status().as_u16();
        let error_id = response.headers().get(ERROR_ID).and_then(|id| id.to_str().ok());
        let error_id = error_id.map(str::to_owned);
        let body = to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.ok()?;
        Some(Self { status, body: String::from_utf8(body.into()).ok()?, error_id })
    }
}

impl IntoResponse for RemoteAnswer {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let json = HeaderValue::from_static("application/json");
        let error_id = self.error_id.map(|id| [(ERROR_ID, id)]);
        (status, [(header::CONTENT_TYPE, json)], error_id, self.body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use async_trait::async_trait;
    use chassis::access::{Login, Scope};
    use parking_lot::Mutex;
    use tokio::sync::watch;

    use super::*;
    use crate::testing::RulerSite;

    /// A ruler that notes whose rules it is asked for.
    #[derive(Debug, Default)]
    struct Noting(Mutex<Vec<Option<String>>>);

    #[async_trait]
    impl RulerLease for Noting {
        fn units(&self) -> watch::Receiver<Arc<BTreeMap<Arc<str>, u64>>> {
            watch::Sender::default().subscribe()
        }

        fn is_fresh(&self) -> bool {
            true
        }

        async fn ask(&self, question: Bytes) -> Vec<(String, Result<Bytes, Failure>)> {
            let RulerQuestion::Show(RemoteRequest { tenant, .. }) = unpack(&question).unwrap()
            else {
                return vec![];
            };
            self.0.lock().push(tenant);
            let answer = RemoteAnswer { status: 200, body: "{}".to_owned(), error_id: None };
            vec![("one".to_owned(), Ok(pack(&Some(answer))))]
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_querier_cannot_read_the_alertmanager_configuration() {
        let site = RulerSite::start("groups: []");
        site.at(1).await;
        for (uri, status) in [("/api/v1/alerts", 200), ("/alerting/grafana/api/v1/alerts", 404)] {
            let question = RulerQuestion::Show(RemoteRequest { uri: uri.to_owned(), tenant: None });
            let answer = site.ruler.answer(pack(&question)).await.unwrap();
            assert_eq!(unpack::<RemoteAnswer>(&answer).unwrap().status, status, "{uri}");
        }
    }

    #[tokio::test]
    async fn a_login_gets_the_rules_of_its_own_tenants() {
        let ruler = Arc::new(Noting::default());
        let of_a = Scope::Listed(vec![TenantId::new("a").unwrap()]);
        for (path, tenant, expected) in [
            ("/api/v1/rules", None, Ok(Some("a"))),
            ("/api/v1/alerts", Some("a"), Ok(Some("a"))),
            ("/api/v1/alerts", Some("b"), Err(403)),
            ("/api/v1/rules", Some("a|b"), Err(403)),
            ("/api/v1/rules", Some(".."), Err(400)),
            ("/api/v1/alertmanagers", None, Ok(None)),
        ] {
            let mut request = Request::get(path).body(Body::empty()).unwrap();
            let login = Login { scope: of_a.clone(), ..Login::anybody() };
            request.extensions_mut().insert(Arc::new(login));
            if let Some(tenant) = tenant {
                request.headers_mut().insert(TENANT, HeaderValue::from_static(tenant));
            }
            let rulers: Arc<dyn RulerLease> = Arc::<Noting>::clone(&ruler);
            let response = router(rulers, true).oneshot(request).await.unwrap();
            let status = response.status().as_u16();
            let asked = std::mem::take(&mut *ruler.0.lock());
            match expected {
                Ok(tenant) => assert_eq!((status, asked), (200, vec![tenant.map(str::to_owned)])),
                Err(refused) => assert_eq!((status, asked), (refused, vec![]), "{path} {tenant:?}"),
            }
        }
    }
}
