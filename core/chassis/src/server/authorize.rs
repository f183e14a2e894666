//! Whether a caller has the right that a route needs, and the audit log of what callers change.
//!
//! The caller was identified before ([`Login`]). Without logins, only [`AdminScope::AllData`] is restricted. A request
//! that matches no route needs no permission.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::http::HeaderName;
use axum::middleware::Next;
use axum::response::Response;
use hyper::body::Body as _;
use model::{Failure, FailureKind};
use tokio::sync::Semaphore;

use super::prefix::COMPATIBLE;
use super::requests::{LARGE_REQUESTS_MAX, SMALL_BYTES_MAX};
use super::{Reach, check_web_page};
use crate::access::{Login, Right, Scope};
use crate::audit::{self, AuditDetail, AuditRecord};
use crate::form::{Form, RejectsSeriesFilters};
use crate::routes::{AdminScope, Requirement, RouteAccess, RouteTable};
use crate::status::{self, ERROR_ID};

/// The result of what was begun when its caller hung up.
const UNANSWERED: &str = "unanswered";

/// The routes of a server, as its requests match them.
#[derive(Debug)]
pub(super) struct ServedRoutes {
    table: RouteTable,
    reach: Reach,
    /// Handlers keep whole bodies in memory, and there can be many more connections than memory for them.
    large_bodies: Semaphore,
    /// The same for reads. Queued queries keep their permits, and must not make alerts wait.
    large_reads: Semaphore,
}

/// A request that changes something. It is in the audit log even if its caller hangs up before there is an answer.
struct AuditedRequest(AuditRecord);

impl ServedRoutes {
    pub(super) fn new(table: RouteTable, reach: &Reach) -> Self {
        Self {
            table,
            reach: reach.clone(),
            large_bodies: Semaphore::new(LARGE_REQUESTS_MAX),
            large_reads: Semaphore::new(LARGE_REQUESTS_MAX),
        }
    }

    /// The permits for a large body of a request that needs this permission.
    const fn body_permits(&self, needed: Requirement) -> &Semaphore {
        match needed {
            Requirement::Right(Right::Read) => &self.large_reads,
            _ => &self.large_bodies,
        }
    }

    /// The route that `request` has matched: its path without any prefix, and who may call it.
    pub(super) fn route(&self, request: &Request) -> Option<(&str, RouteAccess)> {
        let path = request.extensions().get::<MatchedPath>()?.as_str();
        let behind = |prefix: &str| match path.strip_prefix(prefix)? {
            "" => Some("/"),
            rest => Some(rest),
        };
        let paths = [behind(&self.reach.prefix), behind(COMPATIBLE), Some(path)];
        let found = paths.into_iter().flatten().find_map(|path| self.table.entry(path));
        // The table has every route. One that it lacked would be for the fewest.
        Some(found.unwrap_or(("unknown", AdminScope::AllData.into())))
    }

    /// Answers a request for a route with `access`; `None` if there is no such route.
    pub(super) async fn answer(
        &self,
        access: Option<RouteAccess>,
        mut request: Request,
        next: Next,
    ) -> Response {
        let Some(access) = access else { return next.run(request).await };
        let refusal = self.refusal(access, &request);
        if access.rejects_series_filters(request.method()) {
            request.extensions_mut().insert(RejectsSeriesFilters);
        }
        let is_recorded = access.is_recorded(request.method());
        let mut audited = is_recorded.then(|| AuditedRequest::new(&request));
        let response = match refusal {
            Some(refusal) => refusal,
            None if has_large_body(access, &request) => {
                let _permit = self.body_permits(access.needed(request.method())).acquire().await;
                next.run(request).await
            }
            None => next.run(request).await,
        };
        if let Some(audited) = &mut audited {
            audited.note(&response);
        }
        response
    }

    /// Rejects a caller without the permission, series filters that the route would ignore, and a command from another
    /// site's web page: a browser adds its user's login to the requests of any page.
    fn refusal(&self, access: RouteAccess, request: &Request) -> Option<Response> {
        let method = request.method();
        let mut checked = self.check_caller(access, request);
        if checked.is_ok() && access.is_order(method) {
            checked = check_web_page(request.headers(), Some(&self.reach.origins));
        }
        if checked.is_ok() && access.rejects_series_filters(method) {
            checked = Form::of_url(request).reject_series_filters();
        }
        checked.err().map(|failure| refuse(&failure, access.needed(method), request.uri().path()))
    }

    fn check_caller(&self, access: RouteAccess, request: &Request) -> Result<(), Failure> {
        let admin_scope = access.admin_scope(request.method());
        let Some(login) = request.extensions().get::<Arc<Login>>() else {
            let is_allowed = admin_scope != Some(AdminScope::AllData)
                || self.reach.has_admin_api
                || is_local(request);
            return if is_allowed { Ok(()) } else { Err(not_local()) };
        };
        if let Requirement::Right(right) = access.needed(request.method())
            && !login.may(right)
        {
            return Err(lacks(login, right));
        }
        if login.matchers.is_some() && !access.admits_login_matchers(request.method()) {
            return Err(unfiltered(login));
        }
        match admin_scope {
            Some(AdminScope::Cluster | AdminScope::AllData) if login.scope != Scope::All => {
                Err(restricted(login))
            }
            _ => Ok(()),
        }
    }
}

/// Writes are exempt: the gateway has its own limit for their memory.
fn has_large_body(access: RouteAccess, request: &Request) -> bool {
    let needed = access.needed(request.method());
    !matches!(needed, Requirement::Nothing | Requirement::Right(Right::Write))
        && request.body().size_hint().upper().is_none_or(|bytes| bytes > SMALL_BYTES_MAX as u64)
}

/// Whether the request comes from this machine, and not from a proxy on it.
fn is_local(request: &Request) -> bool {
    let caller = request.extensions().get::<ConnectInfo<SocketAddr>>();
    caller.is_some_and(|caller| caller.0.ip().to_canonical().is_loopback())
        && !request.headers().keys().any(is_forwarding_header)
}

/// Proxies use many names, such as `Forwarded`, `X-Forwarded-For`, `X-Real-IP` and `CF-Connecting-IP`.
fn is_forwarding_header(name: &HeaderName) -> bool {
    let name = name.as_str();
    name == "via"
        || name.contains("forwarded")
        || name.ends_with("-ip")
        || name.starts_with("x-envoy-")
}

/// Lets those through who have the right that their route needs.
pub(super) async fn authorize(
    State(served): State<Arc<ServedRoutes>>,
    request: Request,
    next: Next,
) -> Response {
    let access = served.route(&request).map(|(_, access)| access);
    served.answer(access, request, next).await
}

fn lacks(login: &Login, right: Right) -> Failure {
    let text = format!(
        "login {:?} is not authorized: it lacks the permission {:?}; grant it in --web.logins.file",
        login.name,
        right.name()
    );
    Failure::new(FailureKind::Forbidden, "err-varve-not-allowed", text)
}

fn restricted(login: &Login) -> Failure {
    let text = format!(
        "login {:?} is not authorized: this operation affects all tenants; use a login with the permission \"admin\" \
         that is not restricted to tenants",
        login.name
    );
    Failure::new(FailureKind::Forbidden, "err-varve-not-allowed", text)
}

fn unfiltered(login: &Login) -> Failure {
    let text = format!(
        "login {:?} is restricted to some series, and this endpoint cannot apply that restriction; use a login without \
         matchers",
        login.name
    );
    Failure::new(FailureKind::Forbidden, "err-varve-restricted-login", text)
}

fn not_local() -> Failure {
    let text = "this operation affects all data, so without logins it is accepted only from localhost, and not through \
        a proxy; run the command on the node's machine, or start the node with --web.enable-admin-api or \
        --web.logins.file";
    Failure::new(FailureKind::Forbidden, "err-varve-admin-disabled", text)
}

/// The failure in the form in which a route at `path` answers other errors.
fn refuse(failure: &Failure, needed: Requirement, path: &str) -> Response {
    // Senders log the first line of an answer, whatever it is.
    if needed == Requirement::Right(Right::Write) || !path.contains("/api/") {
        status::text(failure)
    } else if path.contains("/api/v2/") {
        status::json_text(failure)
    } else {
        status::api_error(failure)
    }
}

impl AuditedRequest {
    fn new(request: &Request) -> Self {
        let caller = request.extensions().get::<ConnectInfo<SocketAddr>>();
        let from = caller.map(|ConnectInfo(address)| *address);
        let login = request.extensions().get::<Arc<Login>>().map(|login| &*login.name);
        let address = || from.map(|from| from.ip().to_string()).unwrap_or_default();
        Self(AuditRecord {
            who: login.filter(|name| !name.is_empty()).map_or_else(address, str::to_owned),
            from,
            // Without the parameters, in which there may be passwords.
            action: format!("{} {}", request.method(), request.uri().path()),
            result: UNANSWERED.to_owned(),
        })
    }

    /// Notes how the request was answered.
    fn note(&mut self, response: &Response) {
        if let Some(detail) = response.extensions().get::<AuditDetail>() {
            self.0.action += &format!(": {}", detail.as_str());
        }
        let error_id = response.headers().get(ERROR_ID).and_then(|id| id.to_str().ok());
        let status = response.status();
        let result = if status.is_success() { audit::SUCCESS } else { status.as_str() };
        error_id.unwrap_or(result).clone_into(&mut self.0.result);
    }
}

impl Drop for AuditedRequest {
    fn drop(&mut self) {
        audit::record(&self.0);
    }
}

#[cfg(test)]
mod tests;
