//! Whether a caller has the right that a route needs, and the audit log of what callers change.
//!
//! Who calls was found out before ([`Login`]). Where nobody has to log in, everybody may do everything. A request that
//! matches no route needs no right: there is nothing to be had.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use model::{Failure, FailureKind};

use super::prefix::COMPATIBLE;
use super::{Reach, check_web_page};
use crate::access::{Login, Right};
use crate::audit::{self, AuditDetail, AuditRecord};
use crate::routes::{Requirement, RouteAccess, RouteTable};
use crate::status::{self, ERROR_ID};

/// The result of what was begun when its caller hung up.
const UNANSWERED: &str = "unanswered";

/// The routes of a server, as its requests match them.
#[derive(Debug)]
pub(super) struct ServedRoutes {
    table: RouteTable,
    reach: Reach,
}

/// A request that changes something. It is in the audit log even if its caller hangs up before there is an answer.
struct AuditedRequest(AuditRecord);

impl ServedRoutes {
    pub(super) fn new(table: RouteTable, reach: &Reach) -> Self {
        Self { table, reach: reach.clone() }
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
        Some(found.unwrap_or(("unknown", Right::Admin.into())))
    }

    /// Answers a request for a route with `access`; `None` if there is no such route.
    pub(super) async fn answer(
        &self,
        access: Option<RouteAccess>,
        request: Request,
        next: Next,
    ) -> Response {
        let Some(access) = access else { return next.run(request).await };
        let refusal = self.refusal(access, &request);
        let is_recorded = access.is_recorded(request.method());
        let mut audited = is_recorded.then(|| AuditedRequest::new(&request));
        let response = match refusal {
            Some(refusal) => refusal,
            None => next.run(request).await,
        };
        if let Some(audited) = &mut audited {
            audited.note(&response);
        }
        response
    }

    /// Refuses a caller who has logged in and lacks the right, and a web page that gives orders: a browser shows the
    /// login of the person before it to any page's requests.
    fn refusal(&self, access: RouteAccess, request: &Request) -> Option<Response> {
        let (method, path) = (request.method(), request.uri().path());
        let needed = access.needed(method);
        if let Some(login) = request.extensions().get::<Arc<Login>>()
            && let Requirement::Right(right) = needed
            && !login.may(right)
        {
            return Some(refuse(&lacks(login, right), needed, path));
        }
        let is_order = access.is_order(method);
        let checked =
            is_order.then(|| check_web_page(request.headers(), Some(&self.reach.origins)));
        checked?.err().map(|failure| refuse(&failure, needed, path))
    }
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
