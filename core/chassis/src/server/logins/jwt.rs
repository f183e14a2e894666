//! The settings of JWT logins: which tokens a login accepts, and where the keys of their issuer are.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use axum::http::Uri;
use config::inline::Check;
use config::sections::client::{Http, HttpClient};
use config::values::{HttpUrl, NonEmpty};
use futures::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::context::Context;

/// The claims in which issuers list scopes, separated by spaces: that of RFC 8693, and that of Microsoft Entra ID.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// The tokens that a login accepts.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct JwtSettings {
    /// Their `iss`.
    pub issuer: String,
    /// Their `aud`, or a member of it.
    pub audience: String,
    /// The accepted values of each required claim, by its path. Empty for every account of the issuer.
    pub claims: BTreeMap<Vec<String>, Vec<String>>,
}

/// Where the keys of an issuer are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerSettings {
    /// The `iss` of its tokens. Without `jwks_url`, a URL with HTTPS or on this machine.
    pub issuer: String,
    /// The URL of its keys; `None` for OpenID Connect discovery.
    pub jwks_url: Option<HttpUrl>,
    /// For requests to that URL, or to the issuer.
    pub http_config: HttpClient,
}

/// Downloads the keys of one issuer. The HTTP client depends on this crate, so the node implements it.
pub trait KeySource: Send + Sync {
    /// The issuer's JSON Web Key Set, or the reason for the operator. The caller limits the time.
    fn fetch(&self) -> BoxFuture<'_, Result<Vec<u8>, String>>;
}

/// Creates the [`KeySource`] of an issuer.
pub type NewKeySource = fn(&IssuerSettings, &Context) -> Box<dyn KeySource>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WrittenJwt {
    issuer: NonEmpty,
    audience: NonEmpty,
    /// Required, so that a truncated file cannot admit every account.
    claims: Option<Map<String, Value>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WrittenIssuer {
    pub(super) issuer: NonEmpty,
    jwks_url: Option<HttpUrl>,
    http_config: Option<Http<OnlyClient>>,
}

#[derive(Debug, Deserialize)]
struct OnlyClient {}

impl JwtSettings {
    /// Whether the token with these claims is meant for this audience.
    pub(crate) fn is_audience_of(&self, claims: &Value) -> bool {
        has_value(&claims["aud"], &self.audience)
    }

    /// Whether a token has an accepted value for each required claim.
    pub(crate) fn accepts(&self, claims: &Value) -> bool {
        self.claims.iter().all(|(path, values)| {
            let claim = path.iter().fold(claims, |claim, name| &claim[name]);
            let is_scope =
                matches!(path.as_slice(), [name] if SCOPE_CLAIMS.contains(&name.as_str()));
            values
                .iter()
                .any(|value| has_value(claim, value) || (is_scope && has_scopes(claim, value)))
        })
    }
}

/// Whether `claim` lists all of the space-separated scopes in `required`.
fn has_scopes(claim: &Value, required: &str) -> bool {
    let is_granted = |scope: &str| match claim {
        Value::String(text) => text.split(' ').any(|granted| granted == scope),
        _ => has_value(claim, scope),
    };
    required.split(' ').all(|scope| !scope.is_empty() && is_granted(scope))
}

/// Whether `claim` is `value`, or a list with it. Issuers disagree on whether booleans and IDs are strings.
fn has_value(claim: &Value, value: &str) -> bool {
    let members = claim.as_array().map_or_else(|| std::slice::from_ref(claim), Vec::as_slice);
    members.iter().any(|member| match member {
        Value::String(text) => text == value,
        Value::Bool(boolean) => value.parse::<bool>() == Ok(*boolean),
        Value::Number(number) => number.to_string() == value,
        Value::Null | Value::Array(_) | Value::Object(_) => false,
    })
}

impl WrittenJwt {
    /// Fails with the reason if the claims are missing or invalid.
    pub(super) fn settings(&self) -> Result<JwtSettings, String> {
        let written = self.claims.as_ref().ok_or(
            "jwt has no claims; require some, such as `claims: {sub: NAME}`, or write `claims: {}` to admit every \
             account of the issuer",
        )?;
        let mut claims = BTreeMap::new();
        flatten(written, &[], &mut claims)?;
        Ok(JwtSettings { issuer: self.issuer.0.clone(), audience: self.audience.0.clone(), claims })
    }
}

/// Adds the claims of `written`, which is nested at `parent`. Names are never split, because they may contain dots.
fn flatten(
    written: &Map<String, Value>,
    parent: &[String],
    claims: &mut BTreeMap<Vec<String>, Vec<String>>,
) -> Result<(), String> {
    for (name, value) in written {
        let path = [parent, std::slice::from_ref(name)].concat();
        let values = match value {
            Value::Object(nested) if !nested.is_empty() => {
                flatten(nested, &path, claims)?;
                continue;
            }
            Value::Array(values) if !values.is_empty() => values.as_slice(),
            value => std::slice::from_ref(value),
        };
        let texts = values.iter().map(|value| match value {
            Value::String(text) if !text.is_empty() => Ok(text.clone()),
            Value::Bool(boolean) => Ok(boolean.to_string()),
            // YAML rounds long IDs, and reads a leading zero as octal.
            Value::Number(_) => Err(format!("the claim {name:?} is a number; put it in quotes")),
            _ => Err(format!("the claim {name:?} needs a value, or a list of accepted values")),
        });
        claims.insert(path, texts.collect::<Result<Vec<String>, String>>()?);
    }
    Ok(())
}

impl Check<HttpClient> for OnlyClient {}

/// The settings of each issuer in `used`, once. Relative paths start at `folder`.
pub(super) fn issuers<'a>(
    written: Vec<WrittenIssuer>,
    used: impl Iterator<Item = &'a str>,
    folder: &Path,
) -> Result<Vec<IssuerSettings>, String> {
    let mut configured = BTreeMap::new();
    for WrittenIssuer { issuer: NonEmpty(issuer), jwks_url, http_config } in written {
        let mut http_config = http_config.map(|it| it.inline).unwrap_or_default();
        http_config.set_folder(folder);
        if configured.insert(issuer.clone(), (jwks_url, http_config)).is_some() {
            return Err(format!("issuers has {issuer:?} twice"));
        }
    }
    let mut issuers: Vec<IssuerSettings> = Vec::new();
    for issuer in used {
        if issuers.iter().all(|known| known.issuer != issuer) {
            let (jwks_url, http_config) = configured.remove(issuer).unwrap_or_default();
            issuers.push(IssuerSettings { issuer: issuer.to_owned(), jwks_url, http_config });
        }
    }
    // An unused entry is not an error: that would keep the last login of an issuer from being revoked.
    match issuers.iter().find(|it| it.jwks_url.is_none() && !allows_discovery(&it.issuer)) {
        None => Ok(issuers),
        Some(IssuerSettings { issuer, .. }) => Err(format!(
            "the keys of the issuer {issuer:?} cannot be discovered securely, because it is not an https:// URL; add \
             it to issuers, with a jwks_url"
        )),
    }
}

/// Whether nobody on the network can replace the keys that `issuer` names.
fn allows_discovery(issuer: &str) -> bool {
    let Ok(url) = issuer.parse::<Uri>() else { return false };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    url.scheme_str() == Some("https") || (url.scheme_str() == Some("http") && is_local)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::Proof;
    use super::super::tests::read;

    fn file(issuer: &str, claims: &str) -> String {
        format!(
            "logins: [{{name: a, jwt: {{issuer: '{issuer}', audience: v, {claims}}}, rights: [read]}}]\n"
        )
    }

    #[test]
    fn each_required_claim_needs_one_of_its_values() {
        let required = "claims: {kubernetes.io: {namespace: [a, b]}, 'https://x.example/roles': ops, ok: true, id: '7'}";
        let logins = read(&file("https://i.example", required)).unwrap().logins;
        let Proof::Jwt(jwt) = &logins[0].proof else { unreachable!("{logins:?}") };
        let valid = json!({"kubernetes.io": {"namespace": "b"}, "https://x.example/roles": ["dev", "ops"], "ok": true, "id": 7});
        assert!(jwt.accepts(&valid));
        for (name, value, is_accepted) in [
            ("ok", json!("true"), true),
            ("id", json!("7"), true),
            ("ok", json!(false), false),
            ("id", json!(null), false),
            ("id", json!(70), false),
            ("kubernetes.io", json!({"namespace": "ab"}), false),
            ("kubernetes.io", json!("a"), false),
            ("https://x.example/roles", json!([]), false),
            ("https://x.example/roles", json!({"ops": "ops"}), false),
        ] {
            let mut claims = valid.clone();
            claims[name] = value;
            assert_eq!(jwt.accepts(&claims), is_accepted, "{claims}");
        }
    }

    #[test]
    fn only_scopes_are_split_at_spaces() {
        for (required, claims, is_accepted) in [
            ("scope: read", json!({"scope": "profile read email"}), true),
            ("scp: read", json!({"scp": "profile read"}), true),
            ("scope: read", json!({"scope": "profile read.all"}), false),
            ("scope: read", json!({}), false),
            ("scope: a b", json!({"scope": "b c a"}), true),
            ("scp: a b", json!({"scp": ["b", "a"]}), true),
            ("scope: a b", json!({"scope": "a c"}), false),
            ("scope: ' '", json!({"scope": ""}), false),
            ("group: admins", json!({"group": "former admins"}), false),
            ("user: {scope: a}", json!({"user": {"scope": "a b"}}), false),
        ] {
            let text = file("https://i.example", &format!("claims: {{{required}}}"));
            let logins = read(&text).unwrap().logins;
            let Proof::Jwt(jwt) = &logins[0].proof else { unreachable!("{logins:?}") };
            assert_eq!(jwt.accepts(&claims), is_accepted, "{required}: {claims}");
        }
    }

    #[test]
    fn no_claim_is_dropped_silently() {
        for (claims, expected) in [
            ("", "jwt has no claims"),
            ("claims: null", "jwt has no claims"),
            ("claims: {sub: null}", "needs a value"),
            ("claims: {sub: ''}", "needs a value"),
            ("claims: {sub: []}", "needs a value"),
            ("claims: {a: {}}", "needs a value"),
            ("claims: {sub: 0123}", "put it in quotes"),
        ] {
            let error = read(&file("https://i.example", claims)).unwrap_err();
            assert!(error.contains(expected), "{claims}: {error}");
        }
    }

    #[test]
    fn an_issuer_without_a_login_causes_a_warning() {
        let warning = |issuer: &str| {
            let entry = format!("issuers: [{{issuer: '{issuer}'}}]");
            read(&(file("https://i.example", "claims: {}") + entry.as_str())).unwrap().warning()
        };
        assert_eq!(warning("https://i.example"), None);
        let text = warning("https://i.example/").unwrap();
        assert!(text.contains(r#"have no effect: "https://i.example/";"#), "{text}");
    }

    #[test]
    fn plain_http_is_local_or_explicit() {
        let explicit = "issuers: [{issuer: 'http://i.example', jwks_url: 'http://i.example/keys'}]";
        for (issuer, rest, is_valid) in [
            ("https://i.example/realm", "", true),
            ("http://127.0.0.1:1", "", true),
            ("http://[::1]:1", "", true),
            ("http://i.example", explicit, true),
            ("http://i.example", "", false),
            ("http://localhost.example", "", false),
            ("name", "", false),
        ] {
            let result = read(&(file(issuer, "claims: {}") + rest));
            assert_eq!(result.is_ok(), is_valid, "{issuer}: {result:?}");
        }
    }
}
