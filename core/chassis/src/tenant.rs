//! Whose data a request is about: what the header `X-Scope-OrgID` names, as far as the login allows it.
//!
//! `THANOS-TENANT` takes its place only where the request would have no tenant otherwise, so it never moves a working
//! sender to another tenant.

use std::sync::Arc;

use axum::http::{Extensions, HeaderMap, Request};
use model::{Failure, FailureKind, TenantId, Tenants};

use crate::access::{Login, Scope};

/// The header that names the tenant when tenancy is enabled. Mimir, Loki and Tempo use the same one.
const TENANT_HEADER: &str = "x-scope-orgid";

/// The header that names the tenant in Thanos.
const THANOS_HEADER: &str = "thanos-tenant";

/// What Thanos' components send if they have no tenant.
const THANOS_DEFAULT: &str = "default-tenant";

/// The tenant that a request is about. Without tenancy the header has no effect, and everything belongs to one tenant.
///
/// # Errors
/// When tenancy is enabled, and there is no tenant, several, one whose name is not allowed, or one that the login may not
/// reach.
pub fn of<B>(request: &Request<B>, tenancy_enabled: bool) -> Result<TenantId, Failure> {
    let tenants = all_of(request, tenancy_enabled)?;
    tenants.single().cloned().ok_or_else(|| {
        invalid(format!("only queries support multiple tenants, but X-Scope-OrgID is {tenants}"))
    })
}

/// The tenants that a query asks: one, or several with `|` between them.
///
/// # Errors
/// As [`of`], but for several tenants.
pub fn all_of<B>(request: &Request<B>, tenancy_enabled: bool) -> Result<Tenants, Failure> {
    if !tenancy_enabled {
        return Ok(TenantId::anonymous().into());
    }
    let scope = scope(request.extensions());
    let tenants = requested(request.headers(), scope)?;
    let is_foreign =
        |tenant: &&TenantId| matches!(scope, Scope::Listed(own) if !own.contains(tenant));
    match tenants.ids().iter().find(is_foreign) {
        None => Ok(tenants),
        Some(tenant) => {
            // The StoreAPI copies Thanos' header to the other one.
            let headers = request.headers();
            let is_copy =
                headers.get(THANOS_HEADER).is_some_and(|it| Some(it) == headers.get(TENANT_HEADER));
            let header = if is_copy { "THANOS-TENANT" } else { "X-Scope-OrgID" };
            let text = format!("this login may not access tenant {tenant} (from {header})");
            Err(Failure::new(FailureKind::Forbidden, "err-varve-foreign-tenant", text))
        }
    }
}

/// Whose things a request may see in a list of everybody's, such as that of all targets: those of the tenants that it
/// names, or else of all that the login may reach.
///
/// # Errors
/// As [`all_of`], but a request need not name anybody.
pub fn visible<B>(request: &Request<B>, tenancy_enabled: bool) -> Result<Scope, Failure> {
    if !tenancy_enabled {
        return Ok(Scope::All);
    }
    let scope = scope(request.extensions());
    if !request.headers().contains_key(header_name(request.headers(), scope)) {
        return Ok(scope.clone());
    }
    all_of(request, tenancy_enabled).map(|tenants| Scope::Listed(tenants.ids().to_vec()))
}

/// A warning if the request has a `THANOS-TENANT` header that does not select its tenant.
pub fn ignored_header<B>(request: &Request<B>, tenancy_enabled: bool) -> Option<String> {
    let headers = request.headers();
    let value = String::from_utf8_lossy(headers.get(THANOS_HEADER)?.as_bytes());
    let used = all_of(request, tenancy_enabled).ok()?.to_string();
    let is_used =
        tenancy_enabled && header_name(headers, scope(request.extensions())) == THANOS_HEADER;
    if is_used || ["", THANOS_DEFAULT, used.as_str()].contains(&&*value) {
        return None;
    }
    let cause = if tenancy_enabled {
        format!(
            "X-Scope-OrgID or the login selects the tenant {used:.150}; set X-Scope-OrgID to the intended tenant, and \
             remove THANOS-TENANT"
        )
    } else {
        "tenancy is disabled, so all its values share the same series; use --tenancy.enabled, or replace the header with \
         a label"
            .to_owned()
    };
    Some(format!("the header THANOS-TENANT: {value:.150} is ignored, because {cause}"))
}

/// The header that selects the tenant. A login with a list of tenants has a default, which only `X-Scope-OrgID` overrides.
fn header_name(headers: &HeaderMap, scope: &Scope) -> &'static str {
    let has_tenant = headers.contains_key(TENANT_HEADER) || matches!(scope, Scope::Listed(_));
    if has_tenant { TENANT_HEADER } else { THANOS_HEADER }
}

/// The tenants that the caller may access. Without logins, these are all tenants.
#[must_use]
pub fn scope(extensions: &Extensions) -> &Scope {
    extensions.get::<Arc<Login>>().map_or(&Scope::All, |login| &login.scope)
}

/// The tenants in the header. Without one, a login that is restricted to tenants means its first.
fn requested(headers: &HeaderMap, scope: &Scope) -> Result<Tenants, Failure> {
    let mut values = headers.get_all(header_name(headers, scope)).iter();
    let tenants = match (values.next(), values.next(), scope) {
        (None, _, Scope::Listed(own)) => {
            own.first().cloned().map(Tenants::from).ok_or("this login has no tenant")
        }
        (Some(value), None, _) => {
            let value = String::from_utf8_lossy(value.as_bytes());
            return Tenants::parse(&value).map_err(|error| invalid(error.to_string()));
        }
        _ => Err("tenancy is enabled: the request needs one X-Scope-OrgID header"),
    };
    tenants.map_err(|text| invalid(text.to_owned()))
}

fn invalid(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-invalid-tenant", text)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn request(names: &[&str]) -> Request<()> {
        let mut request = Request::new(());
        for name in names {
            let value = HeaderValue::from_bytes(name.as_bytes()).unwrap();
            request.headers_mut().append("X-Scope-OrgID", value);
        }
        request
    }

    /// The tenant of a request whose headers `X-Scope-OrgID` are `names`, or the error's text.
    fn tenant(names: &[&str], tenancy_enabled: bool) -> Result<String, String> {
        let tenant = of(&request(names), tenancy_enabled);
        tenant.map(|tenant| tenant.to_string()).map_err(|failure| {
            let kind = (failure.kind, failure.id);
            assert_eq!(kind, (FailureKind::Invalid, "err-varve-invalid-tenant"));
            failure.message.into_owned()
        })
    }

    #[test]
    fn a_request_names_exactly_one_tenant_when_tenancy_is_enabled() {
        assert_eq!(tenant(&["team-a"], true), Ok("team-a".to_owned()));
        let needs_one = "tenancy is enabled: the request needs one X-Scope-OrgID header";
        for names in [&[][..], &["team-a", "team-b"], &["team-a", "team-a"]] {
            assert_eq!(tenant(names, true), Err(needs_one.to_owned()), "{names:?}");
        }
    }

    #[test]
    fn a_name_that_is_not_allowed_is_refused() {
        for name in ["", "..", "../etc", "a b", "é", &"x".repeat(151)] {
            let expected = TenantId::new(name).unwrap_err().to_string();
            assert_eq!(tenant(&[name], true), Err(expected));
        }
    }

    #[test]
    fn the_header_has_no_effect_without_tenancy() {
        for names in [&[][..], &["team-a"], &["..", "team-b"]] {
            assert_eq!(tenant(names, false), Ok("anonymous".to_owned()), "{names:?}");
        }
    }

    #[test]
    fn a_login_reaches_its_own_tenants_only() {
        let ask = |names: &[&str]| {
            let own = ["a", "b"].map(|id| TenantId::new(id).unwrap());
            let login = Login { scope: Scope::Listed(own.to_vec()), ..Login::anybody() };
            let mut request = request(names);
            request.extensions_mut().insert(Arc::new(login));
            all_of(&request, true).map(|tenants| tenants.to_string()).map_err(|failure| failure.id)
        };
        assert_eq!(ask(&[]), Ok("a".to_owned()));
        assert_eq!(ask(&["b"]), Ok("b".to_owned()));
        assert_eq!(ask(&["b|a"]), Ok("a|b".to_owned()));
        for foreign in ["c", "a|c"] {
            assert_eq!(ask(&[foreign]), Err("err-varve-foreign-tenant"));
        }
        assert_eq!(ask(&["a", "b"]), Err("err-varve-invalid-tenant"));
    }

    #[test]
    fn a_list_of_everybodys_things_has_those_that_a_request_may_see() {
        let tenant = |id| TenantId::new(id).unwrap();
        let listed =
            |ids: &[&'static str]| Scope::Listed(ids.iter().copied().map(tenant).collect());
        let see = |login: Scope, names: &[&str]| {
            let mut request = request(names);
            request.extensions_mut().insert(Arc::new(Login { scope: login, ..Login::anybody() }));
            (visible(&request, true).map_err(|failure| failure.id), visible(&request, false))
        };
        for (login, names, expected) in [
            (Scope::All, &[][..], Ok(Scope::All)),
            (Scope::All, &["b|a"], Ok(listed(&["a", "b"]))),
            (listed(&["b", "a"]), &[], Ok(listed(&["b", "a"]))),
            (listed(&["b", "a"]), &["a"], Ok(listed(&["a"]))),
            (listed(&["b", "a"]), &["a|c"], Err("err-varve-foreign-tenant")),
            (Scope::All, &["a", "b"], Err("err-varve-invalid-tenant")),
        ] {
            assert_eq!(see(login, names), (expected, Ok(Scope::All)), "{names:?}");
        }
        assert!(listed(&["a"]).contains(&tenant("a")) && !listed(&["a"]).contains(&tenant("b")));
    }

    #[test]
    fn the_header_of_thanos_selects_a_tenant_or_gets_a_warning() {
        let own = Scope::Listed(["a", "b"].map(|id| TenantId::new(id).unwrap()).to_vec());
        for (thanos, names, scope, tenancy_enabled, expected, warns) in [
            ("b", &[][..], Scope::All, true, "b", false),
            ("b", &["b"], Scope::All, true, "b", false),
            ("b", &["a"], Scope::All, true, "a", true),
            ("b", &[], own.clone(), true, "a", true),
            ("a", &[], own, true, "a", false),
            ("b", &[], Scope::All, false, "anonymous", true),
            ("default-tenant", &[], Scope::All, false, "anonymous", false),
        ] {
            let mut request = request(names);
            request.headers_mut().insert(THANOS_HEADER, HeaderValue::from_static(thanos));
            request.extensions_mut().insert(Arc::new(Login { scope, ..Login::anybody() }));
            assert_eq!(of(&request, tenancy_enabled).unwrap().as_str(), expected);
            assert_eq!(ignored_header(&request, tenancy_enabled).is_some(), warns, "{request:?}");
        }
    }

    #[test]
    fn a_foreign_tenant_is_reported_with_its_header() {
        for (thanos, expected) in [("c", "(from THANOS-TENANT)"), ("a", "(from X-Scope-OrgID)")] {
            let scope = Scope::Listed(vec![TenantId::new("a").unwrap()]);
            let mut request = request(&["c"]);
            request.headers_mut().insert(THANOS_HEADER, HeaderValue::from_static(thanos));
            request.extensions_mut().insert(Arc::new(Login { scope, ..Login::anybody() }));
            assert!(of(&request, true).unwrap_err().message.contains(expected), "{thanos}");
        }
    }

    #[test]
    fn only_queries_ask_several_tenants() {
        assert_eq!(all_of(&request(&["b|a"]), true).unwrap().to_string(), "a|b");
        let error = tenant(&["b|a"], true).unwrap_err();
        assert_eq!(error, "only queries support multiple tenants, but X-Scope-OrgID is a|b");
    }
}
