//! Routes, each with the right that a caller needs: none can be added without one.
//!
//! ```text
//!  role ── Routes ──► Server::install ──► router   who answers
//!                                    └──► table    who may ask: looked up for each request, by the route that it matched
//! ```
//!
//! A route with [`Right::Admin`] is cluster-wide unless it states another [`AdminScope`]. `docs/reference/ports.md` has a
//! table of what each route can do, which a test compares with the router.
//!
//! A login with matchers is refused on every route that needs a right, unless the route declares that it applies them.
//!
//! The server asks for rights. Whoever calls [`Routes`] as a service, such as a test, may do everything.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::task::{Context, Poll};

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use axum::routing::future::RouteFuture;
use axum::routing::{MethodRouter, Route};
use tower::{Layer, Service};

use crate::access::Right;

/// An [`axum::Router`] that knows who may call each of its routes.
#[derive(Clone)]
pub struct Routes<S = ()> {
    router: Router<S>,
    table: RouteTable,
}

/// Who may call which path. Paths are written as in [`axum::Router::route`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteTable(BTreeMap<String, RouteAccess>);

/// Who may call a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RouteAccess {
    /// With GET and other methods that change nothing.
    reading: Requirement,
    /// With all others.
    changing: Requirement,
    /// Whether the audit log has those changes that need `rules` or `admin`.
    is_audited: bool,
    /// Applies to the methods that need `admin`.
    admin_scope: AdminScope,
    filtering: Filtering,
}

/// Which restrictions to some series the handlers of a route apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Filtering {
    Nothing,
    LoginMatchers,
    /// Also `extra_label` and `extra_filters[]`.
    All,
}

/// What a request that needs [`Right::Admin`] can affect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdminScope {
    /// Only the tenant of the request, which the handler gets from [`crate::tenant`].
    Tenant,
    /// A node or the cluster. The login must not be restricted to tenants.
    Cluster,
    /// It can disclose or destroy the data of all tenants. As [`Self::Cluster`]; without logins, it also needs
    /// `--web.enable-admin-api` or a client on the node's machine.
    AllData,
}

/// What a caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requirement {
    /// Nothing: probes have no login.
    Nothing,
    /// Any login.
    Login,
    /// A login with this right.
    Right(Right),
}

impl RouteAccess {
    /// Everybody, also where others have to log in. For the two probes: `/-/healthy` and `/-/ready`.
    pub(crate) const EVERYBODY: Self = Self::of(Requirement::Nothing, Requirement::Nothing);

    /// Any authenticated caller, with any right. Only for routes that show no data: logins with matchers get them, too.
    pub const ANY_LOGIN: Self = Self::of(Requirement::Login, Requirement::Login);

    /// One right to look, and another one to change something.
    #[must_use]
    pub const fn by_method(reading: Right, changing: Right) -> Self {
        Self::of(Requirement::Right(reading), Requirement::Right(changing))
    }

    const fn of(reading: Requirement, changing: Requirement) -> Self {
        Self {
            reading,
            changing,
            is_audited: true,
            admin_scope: AdminScope::Cluster,
            filtering: Filtering::Nothing,
        }
    }

    /// Keeps its changes out of the audit log. For what programs send all the time, such as alerts.
    #[must_use]
    pub const fn without_audit(self) -> Self {
        Self { is_audited: false, ..self }
    }

    /// Declares that the response has only what the login's matchers, `extra_label` and `extra_filters[]` allow.
    #[must_use]
    pub const fn with_series_filters(self) -> Self {
        Self { filtering: Filtering::All, ..self }
    }

    /// Declares that the response has only what the login's matchers allow. Those parameters are rejected.
    #[must_use]
    pub const fn with_login_matchers(self) -> Self {
        Self { filtering: Filtering::LoginMatchers, ..self }
    }

    /// Whether a login with matchers may send a request with `method`. A route without a right shows nobody's data.
    pub(crate) fn admits_login_matchers(&self, method: &Method) -> bool {
        match self.needed(method) {
            Requirement::Nothing | Requirement::Login => true,
            Requirement::Right(right) => {
                right == Right::Read && self.filtering != Filtering::Nothing
            }
        }
    }

    /// Whether a request with `method` must not have those parameters. A route without a right shows nobody's data, and
    /// for a write they are no restriction.
    pub(crate) fn rejects_series_filters(&self, method: &Method) -> bool {
        self.filtering != Filtering::All
            && matches!(self.needed(method), Requirement::Right(right) if right != Right::Write)
    }

    /// What a caller needs for a request with `method`.
    #[must_use]
    pub fn needed(&self, method: &Method) -> Requirement {
        if method.is_safe() { self.reading } else { self.changing }
    }

    /// What a request with `method` can affect, if it needs `admin`.
    #[must_use]
    pub fn admin_scope(&self, method: &Method) -> Option<AdminScope> {
        (self.needed(method) == Requirement::Right(Right::Admin)).then_some(self.admin_scope)
    }

    /// Whether a request with `method` changes what others rely on, such as rules or a node.
    pub(crate) fn is_order(&self, method: &Method) -> bool {
        let needed = self.needed(method);
        !method.is_safe() && matches!(needed, Requirement::Right(Right::Rules | Right::Admin))
    }

    /// Whether the audit log has to have a request with `method`.
    pub(crate) fn is_recorded(&self, method: &Method) -> bool {
        self.is_audited && self.is_order(method)
    }
}

impl From<Right> for RouteAccess {
    /// The same right for all methods.
    fn from(right: Right) -> Self {
        Self::by_method(right, right)
    }
}

impl From<AdminScope> for RouteAccess {
    /// [`Right::Admin`] for all methods.
    fn from(admin_scope: AdminScope) -> Self {
        Self { admin_scope, ..Self::from(Right::Admin) }
    }
}

impl RouteTable {
    /// The same, with the table's own text of the path.
    pub(crate) fn entry(&self, path: &str) -> Option<(&str, RouteAccess)> {
        self.0.get_key_value(path).map(|(path, access)| (path.as_str(), *access))
    }

    /// All routes, by path.
    pub fn iter(&self) -> impl Iterator<Item = (&str, RouteAccess)> {
        self.0.iter().map(|(path, access)| (path.as_str(), *access))
    }

    fn add(&mut self, path: &str, access: RouteAccess) {
        let known = *self.0.entry(path.to_owned()).or_insert(access);
        assert_eq!(known, access, "two parts of a node disagree about who may call {path}");
    }
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    /// None yet.
    #[must_use]
    pub fn new() -> Self {
        Self { router: Router::new(), table: RouteTable::default() }
    }

    /// Adds a route. A path can be added several times, with other methods and the same `access`.
    ///
    /// # Panics
    /// When the path is no path of [`axum::Router`]'s, or has such a method, or another access: each start of a node
    /// shows that.
    #[must_use]
    pub fn route(
        mut self,
        path: &str,
        access: impl Into<RouteAccess>,
        methods: MethodRouter<S>,
    ) -> Self {
        self.table.add(path, access.into());
        Self { router: self.router.route(path, methods), ..self }
    }

    /// Adds the routes of `other`.
    ///
    /// # Panics
    /// As [`Routes::route`].
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        other.table.iter().for_each(|(path, access)| self.table.add(path, access));
        Self { router: self.router.merge(other.router), ..self }
    }

    /// Wraps each handler, as [`axum::Router::layer`] does.
    #[must_use]
    pub fn layer<L>(self, layer: L) -> Self
    where
        L: Layer<Route> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<Infallible> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        Self { router: self.router.layer(layer), ..self }
    }

    /// Gives the handlers what they share.
    #[must_use]
    pub fn with_state<T>(self, state: S) -> Routes<T> {
        Routes { router: self.router.with_state(state), table: self.table }
    }

    /// Path and access of every route.
    #[must_use]
    pub const fn table(&self) -> &RouteTable {
        &self.table
    }

    /// The routes without anybody who asks for rights, and who would have to have them.
    pub(crate) fn into_parts(self) -> (Router<S>, RouteTable) {
        (self.router, self.table)
    }
}

impl<S: Clone + Send + Sync + 'static> Default for Routes<S> {
    fn default() -> Self {
        Self::new()
    }
}

impl<S> fmt::Debug for Routes<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Routes").field(&self.table).finish()
    }
}

impl From<Routes> for Router {
    /// The routes alone: nobody asks for rights.
    fn from(routes: Routes) -> Self {
        routes.router
    }
}

impl Service<Request> for Routes {
    type Response = Response;
    type Error = Infallible;
    type Future = RouteFuture<Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        self.router.call(request)
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::{get, post};

    use super::*;

    #[test]
    fn a_route_says_who_may_read_and_who_may_change() {
        let access = RouteAccess::by_method(Right::Read, Right::Rules);
        for (method, right, is_recorded) in [
            (Method::GET, Right::Read, false),
            (Method::HEAD, Right::Read, false),
            (Method::OPTIONS, Right::Read, false),
            (Method::POST, Right::Rules, true),
            (Method::DELETE, Right::Rules, true),
            (Method::from_bytes(b"ODD").unwrap(), Right::Rules, true),
        ] {
            assert_eq!(access.needed(&method), Requirement::Right(right), "{method}");
            assert_eq!(access.is_recorded(&method), is_recorded, "{method}");
            assert!(!access.without_audit().is_recorded(&method), "{method}");
        }
        assert!(RouteAccess::from(Right::Admin).is_recorded(&Method::POST));
        assert!(!RouteAccess::from(Right::Admin).is_recorded(&Method::GET));
        assert!(!RouteAccess::from(Right::Write).is_recorded(&Method::POST));
    }

    #[test]
    fn the_table_has_every_route_however_it_came() {
        let empty = || async {};
        let one: Routes = Routes::<u8>::new().route("/a", Right::Read, get(empty)).with_state(1);
        let other = Routes::new().route("/a", Right::Read, post(empty));
        let all = one.merge(other.route("/b/{c}", Right::Admin, get(empty)));
        let table: Vec<_> = all.table().iter().collect();
        assert_eq!(table, [("/a", Right::Read.into()), ("/b/{c}", Right::Admin.into())]);
        assert_eq!(all.table().entry("/c"), None);
    }
}
