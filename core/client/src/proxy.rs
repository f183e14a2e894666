//! Which proxy a request goes through: `proxy_url` with `no_proxy`, or the environment, by the rules of Go's `httpproxy`.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::sections::client::HttpClient as Settings;
use config::values::{Secret, Url};
use http::header::PROXY_AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use model::no_proxy::NoProxy;

use super::address::{Address, basic};
use super::credentials::secret_value;

/// A client's proxies.
#[derive(Default)]
pub(super) struct Proxies {
    http: Option<Arc<Proxy>>,
    https: Option<Arc<Proxy>>,
    /// `None` if really everything goes through the proxy, this machine included.
    exceptions: Option<NoProxy>,
    /// Whether this machine is an exception only if the list names it.
    includes_loopback: bool,
}

/// A server that passes requests on.
pub(super) struct Proxy {
    pub(super) address: Address,
    pub(super) kind: ProxyKind,
    /// Sent with `CONNECT`.
    pub(super) connect_headers: HeaderMap,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProxyKind {
    Http,
    Socks,
}

/// The settings of a section that are about proxies.
pub(super) struct ProxySettings<'a> {
    pub(super) url: Option<&'a Url>,
    pub(super) exceptions: Option<&'a str>,
    pub(super) is_from_environment: bool,
    pub(super) connect_headers: Option<&'a BTreeMap<String, Vec<Secret>>>,
}

impl Proxies {
    pub(super) fn new(settings: &ProxySettings<'_>) -> Result<Self, String> {
        if settings.is_from_environment {
            return Self::from_variables(settings, environment_variable);
        }
        let url = settings.url.map_or("", AsRef::as_ref);
        let proxy = Proxy::read(url, settings)?.map(Arc::new);
        let exceptions = settings.exceptions.filter(|text| !text.is_empty()).map(NoProxy::read);
        Ok(Self { http: proxy.clone(), https: proxy, exceptions, includes_loopback: false })
    }

    /// As `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` say, or their lower-case twins.
    pub(super) fn from_variables(
        settings: &ProxySettings<'_>,
        value_of: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let either = |name: &str| {
            let given = |name: &str| value_of(name).filter(|value| !value.is_empty());
            given(name).or_else(|| given(&name.to_lowercase())).unwrap_or_default()
        };
        let proxy = |name: &str| {
            let proxy = Proxy::read(&either(name), settings);
            proxy.map(|proxy| proxy.map(Arc::new)).map_err(|why| format!("{name}: {why}"))
        };
        let exceptions = Some(NoProxy::read(&either("NO_PROXY")));
        Ok(Self {
            http: proxy("HTTP_PROXY")?,
            https: proxy("HTTPS_PROXY")?,
            exceptions,
            includes_loopback: false,
        })
    }

    /// The same, but requests to this machine use the proxy too, unless `NO_PROXY` names it.
    pub(super) fn including_loopback(self) -> Self {
        Self { includes_loopback: true, ..self }
    }

    /// The proxy on the way to `address`, if there is one.
    pub(super) fn on_way_to(&self, address: &Address) -> Option<&Proxy> {
        let proxy = if address.is_tls { &self.https } else { &self.http };
        let has = if self.includes_loopback { NoProxy::has } else { NoProxy::has_or_is_local };
        let is_direct = |exceptions: &NoProxy| has(exceptions, address.host(), address.port());
        proxy.as_deref().filter(|_| !self.exceptions.as_ref().is_some_and(is_direct))
    }
}

#[expect(clippy::disallowed_methods, reason = "proxy_from_environment asks for these variables")]
fn environment_variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

impl<'a> From<&'a Settings> for ProxySettings<'a> {
    fn from(settings: &'a Settings) -> Self {
        Self {
            url: settings.proxy_url.as_ref(),
            exceptions: settings.no_proxy.as_deref(),
            is_from_environment: settings.proxy_from_environment == Some(true),
            connect_headers: settings.proxy_connect_header.as_ref(),
        }
    }
}

impl Proxy {
    /// `None` for an empty URL. Without a scheme it is that of an HTTP proxy.
    fn read(url: &str, settings: &ProxySettings<'_>) -> Result<Option<Self>, String> {
        if url.is_empty() {
            return Ok(None);
        }
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (kind, scheme) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (ProxyKind::Http, "http"),
            "https" => (ProxyKind::Http, "https"),
            "socks5" | "socks5h" => (ProxyKind::Socks, "http"),
            other => {
                return Err(format!(
                    "a proxy URL must begin with http, https, socks5 or socks5h, not {other:?}"
                ));
            }
        };
        let rest = match (kind, rest.trim_end_matches('/')) {
            (ProxyKind::Socks, server) if !has_port(server) => format!("{server}:1080"),
            (_, server) => server.to_owned(),
        };
        let address = Address::read(&format!("{scheme}://{rest}"))?;
        let mut connect_headers = HeaderMap::new();
        for (name, values) in settings.connect_headers.into_iter().flatten() {
            let valid = HeaderName::try_from(name);
            let valid = valid.map_err(|_| {
                format!("proxy_connect_header: {name:?} is not a valid header name")
            })?;
            for value in values {
                connect_headers.append(valid.clone(), secret_value(name, value.as_ref())?);
            }
        }
        Ok(Some(Self { address, kind, connect_headers }))
    }

    /// The header that proves who asks, if the proxy's URL has a user.
    pub(super) fn login(&self) -> Option<(HeaderName, HeaderValue)> {
        let (user, password) = self.address.login()?;
        Some((PROXY_AUTHORIZATION, basic(&user, &password)))
    }
}

fn has_port(server: &str) -> bool {
    let host = server.rsplit_once('@').map_or(server, |(_, host)| host);
    host.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTHING: ProxySettings<'_> = ProxySettings {
        url: None,
        exceptions: None,
        is_from_environment: true,
        connect_headers: None,
    };

    #[test]
    fn the_environment_names_a_proxy_a_scheme() {
        let variables = [
            ("HTTP_PROXY", "plain:3128"),
            ("https_proxy", "socks5://me:pw@secure"),
            ("NO_PROXY", "inside.example"),
        ];
        let value_of = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let proxies = Proxies::from_variables(&NOTHING, value_of).unwrap();
        for (url, expected) in [
            ("http://a/", Some("plain:3128")),
            ("https://a/", Some("secure:1080")),
            ("http://x.inside.example/", None),
            ("http://127.0.0.1:9090/", None),
            ("https://localhost/", None),
        ] {
            let proxy = proxies.on_way_to(&Address::read(url).unwrap());
            assert_eq!(proxy.map(|proxy| proxy.address.server()).as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn a_password_is_decoded_and_never_shown() {
        let read = |url: &str| {
            Proxies::from_variables(&NOTHING, |name| {
                (name == "HTTPS_PROXY").then(|| url.to_owned())
            })
        };
        let proxies = read("http://me:s3cret+%40&@proxy").unwrap().including_loopback();
        let proxy = proxies.on_way_to(&Address::read("https://127.0.0.1/").unwrap()).unwrap();
        let (_, login) = proxy.login().unwrap();
        assert!(login.is_sensitive() && login == basic("me", "s3cret+@&"));
        for invalid in ["ftp://me:s3cret@proxy", "me:s3cret@proxy:port", "me:s3cret@a b"] {
            let why = read(invalid).err().unwrap();
            assert!(why.starts_with("HTTPS_PROXY: ") && !why.contains("s3cret"), "{why}");
        }
    }

    #[test]
    fn a_proxy_of_another_kind_is_refused() {
        let url: Url = "ftp://a".parse().unwrap();
        let settings = ProxySettings { url: Some(&url), is_from_environment: false, ..NOTHING };
        let why = Proxies::new(&settings).err().unwrap();
        assert_eq!(why, r#"a proxy URL must begin with http, https, socks5 or socks5h, not "ftp""#);
    }
}
