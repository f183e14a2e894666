//! The header `Accept`: the media types that a client takes, the preferred one first.

use axum::http::{HeaderMap, header};

/// A media type that the client takes, with its parameters.
#[derive(Debug, Clone, PartialEq)]
pub struct Accepted<'a> {
    /// Such as `text/plain`, `text/*` or `*/*`.
    pub media_type: &'a str,
    parameters: Vec<(&'a str, &'a str)>,
}

impl<'a> Accepted<'a> {
    /// All media types in `headers`, by preference; equal ones in the order in which they are written.
    #[must_use]
    pub fn all(headers: &'a HeaderMap) -> Vec<Self> {
        let values = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let mut all: Vec<_> = values.flat_map(|value| value.split(',')).map(Self::read).collect();
        all.sort_by(|a, b| b.quality().total_cmp(&a.quality()));
        all
    }

    fn read(text: &'a str) -> Self {
        let mut parts = text.split(';').map(str::trim);
        let media_type = parts.next().unwrap_or_default();
        let parameters = parts.filter_map(|part| part.split_once('='));
        let parameters =
            parameters.map(|(name, value)| (name.trim(), value.trim().trim_matches('"')));
        Self { media_type, parameters: parameters.collect() }
    }

    /// The value of a parameter; empty when there is none.
    #[must_use]
    pub fn parameter(&self, name: &str) -> &'a str {
        let found = self.parameters.iter().find(|(n, _)| n.eq_ignore_ascii_case(name));
        found.map_or("", |(_, value)| value)
    }

    fn quality(&self) -> f32 {
        self.parameter("q").parse().unwrap_or(1.0)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn the_best_comes_first() {
        let mut headers = HeaderMap::new();
        let text = "text/plain;version=0.0.4;q=0.3, application/json ; proto=\"a\";q=0.5,*/*;q=0.3,text/html";
        headers.append(header::ACCEPT, HeaderValue::from_static(text));
        let all = Accepted::all(&headers);
        let types: Vec<_> = all.iter().map(|accepted| accepted.media_type).collect();
        assert_eq!(types, ["text/html", "application/json", "text/plain", "*/*"]);
        assert_eq!((all[1].parameter("proto"), all[1].parameter("version")), ("a", ""));
        assert!(Accepted::all(&HeaderMap::new()).is_empty());
    }
}
