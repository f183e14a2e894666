//! Selects the proxy for a request to a store, from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Uri};
use model::no_proxy::NoProxy;
use url::{Url, form_urlencoded};

use super::variables::{ValueOf, trimmed};

/// The proxies of a process. By default there are none.
#[derive(Debug, Default)]
pub(super) struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    exceptions: NoProxy,
}

/// An HTTP proxy.
#[derive(Debug)]
pub(super) struct Proxy {
    /// Without user and password.
    pub(super) address: Uri,
    /// The value of `Proxy-Authorization`, which `{:?}` does not show.
    pub(super) authorization: Option<HeaderValue>,
}

impl Proxies {
    /// Reads the variables, in upper or lower case. The error names the invalid one.
    pub(super) fn from_environment(value_of: ValueOf<'_>) -> Result<Self, String> {
        let proxy = |name: &str| {
            let invalid = || format!("{name} is not an address like http://proxy.example:3128");
            let url = either_case(value_of, name);
            url.map(|url| Proxy::parse(&url).ok_or_else(invalid)).transpose()
        };
        let exceptions = NoProxy::read(&either_case(value_of, "NO_PROXY").unwrap_or_default());
        Ok(Self { http: proxy("HTTP_PROXY")?, https: proxy("HTTPS_PROXY")?, exceptions })
    }

    /// Whether the environment names a proxy.
    pub(super) fn is_any_set(value_of: ValueOf<'_>) -> bool {
        ["HTTPS_PROXY", "HTTP_PROXY"].iter().any(|name| either_case(value_of, name).is_some())
    }

    /// The proxy for a request to `uri`, if it needs one.
    pub(super) fn select(&self, uri: &Uri) -> Option<&Proxy> {
        let is_plain = uri.scheme_str() == Some("http");
        let (proxy, port) = if is_plain { (&self.http, 80) } else { (&self.https, 443) };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        proxy.as_ref().filter(|_| !self.exceptions.has(host, uri.port_u16().unwrap_or(port)))
    }
}

impl Proxy {
    fn parse(text: &str) -> Option<Self> {
        let scheme = if text.contains("://") { "" } else { "http://" };
        let url =
            Url::parse(&format!("{scheme}{text}")).ok().filter(|url| url.scheme() == "http")?;
        let address = format!("http://{}:{}", url.host_str()?, url.port_or_known_default()?);
        let mut authorization = None;
        if !url.username().is_empty() {
            let login = decode(&format!("{}:{}", url.username(), url.password().unwrap_or("")));
            let mut value =
                HeaderValue::try_from(format!("Basic {}", STANDARD.encode(login))).ok()?;
            value.set_sensitive(true);
            authorization = Some(value);
        }
        Some(Self { address: address.parse().ok()?, authorization })
    }
}

fn either_case(value_of: ValueOf<'_>, name: &str) -> Option<String> {
    trimmed(value_of, name).or_else(|| trimmed(value_of, &name.to_lowercase()))
}

/// Decodes percent escapes. `url` exports only the decoder for forms, so what is special in a form is escaped first.
fn decode(text: &str) -> String {
    let escaped = text.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    form_urlencoded::parse(escaped.as_bytes()).map(|(text, _)| text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(variables: &[(&str, &str)]) -> Result<Proxies, String> {
        Proxies::from_environment(&|name| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn the_scheme_and_no_proxy_select_the_proxy() {
        let variables = [
            ("https_proxy", "secure:3128"),
            ("HTTP_PROXY", "http://plain"),
            ("NO_PROXY", ".inside"),
        ];
        let proxies = proxies(&variables).unwrap();
        for (url, expected) in [
            ("https://s3.example/a", Some("http://secure:3128/")),
            ("http://s3.example/a", Some("http://plain:80/")),
            ("https://s3.inside/a", None),
        ] {
            let address = proxies.select(&url.parse().unwrap()).map(|it| it.address.to_string());
            assert_eq!(address.as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn a_password_is_decoded_and_never_shown() {
        let valid = proxies(&[("HTTPS_PROXY", "http://me:s3cret+%40&@proxy")]).unwrap();
        let expected = format!("Basic {}", STANDARD.encode("me:s3cret+@&"));
        assert!(!format!("{valid:?}").contains(&expected));
        assert_eq!(valid.https.unwrap().authorization.unwrap(), expected);
        let invalid = proxies(&[("HTTPS_PROXY", "socks5://me:s3cret@proxy")]).unwrap_err();
        assert_eq!(invalid, "HTTPS_PROXY is not an address like http://proxy.example:3128");
    }
}
