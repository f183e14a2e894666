//! Where the routes begin: `--web.route-prefix`, or the path of `--web.external-url`.

/// The prefix under which Prometheus' API is also served by Mimir and Cortex, whose clients expect it.
pub(super) const COMPATIBLE: &str = "/prometheus";

/// The path before all routes: empty, or with a slash before and none behind.
pub(super) fn route_prefix(route_prefix: Option<&str>, external_url: Option<&str>) -> String {
    let path = route_prefix.or_else(|| external_url.map(path_of)).unwrap_or_default();
    let path = path.trim_matches('/');
    if path.is_empty() { String::new() } else { format!("/{path}") }
}

/// The path of a URL, of which the scheme and the host may be left out.
fn path_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let end = rest.find(['?', '#']).unwrap_or(rest.len());
    let rest = &rest[..end];
    rest.find('/').map_or("", |at| &rest[at..])
}

/// Refuses what could not be a prefix of routes.
pub(super) fn parse_prefix(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-_.~".contains(c);
    match text.chars().find(|c| !is_plain(*c)) {
        Some(c) => Err(format!("{text:?} has {c:?}; expected a prefix like /metrics/varve")),
        None => Ok(text.to_owned()),
    }
}

/// Refuses what is no URL whose path could be a prefix of routes.
pub(super) fn parse_external_url(text: &str) -> Result<String, String> {
    let scheme = text.split_once("://").map(|(scheme, _)| scheme);
    if !matches!(scheme, Some("http" | "https")) && !text.starts_with('/') {
        return Err(format!("{text:?} is not a URL like https://metrics.example.org/varve"));
    }
    parse_prefix(path_of(text)).map(|_| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_is_given_or_the_path_of_the_external_url() {
        for (prefix, url, expected) in [
            (None, None, ""),
            (None, Some("https://a.example"), ""),
            (None, Some("https://a.example/"), ""),
            (None, Some("https://a.example:80/x/y/"), "/x/y"),
            (None, Some("/x"), "/x"),
            (Some("/"), Some("https://a.example/x"), ""),
            (Some("p/q/"), Some("https://a.example/x"), "/p/q"),
        ] {
            assert_eq!(route_prefix(prefix, url), expected, "{prefix:?} {url:?}");
        }
        assert!(parse_prefix("/a b").is_err());
        assert!(parse_prefix("/{a}").is_err());
        assert!(parse_external_url("metrics.example.org").is_err());
        assert!(parse_external_url("https://metrics.example.org/x").is_ok());
    }
}
