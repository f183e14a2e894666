//! VictoriaMetrics' parameters `extra_label` and `extra_filters[]`, with which a proxy restricts its users to some series.
//!
//! Ignoring one would grant access. So the server rejects them unless the route declares that it applies them, and one that
//! cannot be decoded fails the request.

use model::{Failure, Matcher};

use super::{Form, bad_data, bad_parameter};
use crate::access::LoginMatchers;

const EXTRA_LABEL: &str = "extra_label";
const EXTRA_FILTERS: &str = "extra_filters";

/// An extension of a request whose route does not apply series filters, so [`Form::read`] rejects those in its body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RejectsSeriesFilters;

impl Form {
    /// The matchers of the caller's login, which apply in addition to all parameters; empty if it has none.
    #[must_use]
    pub fn login_matchers(&self) -> &[Matcher] {
        self.login_matchers.as_ref().map(LoginMatchers::as_slice).unwrap_or_default()
    }

    /// The values of `extra_label`.
    ///
    /// # Errors
    /// When a series filter may be among the malformed pairs.
    pub fn extra_labels(&self) -> Result<Vec<&str>, Failure> {
        self.filters(EXTRA_LABEL)
    }

    /// The values of `extra_filters[]` and `extra_filters`.
    ///
    /// # Errors
    /// As [`Self::extra_labels`].
    pub fn extra_filters(&self) -> Result<Vec<&str>, Failure> {
        self.filters(EXTRA_FILTERS)
    }

    /// Fails if there is any series filter.
    pub(crate) fn reject_series_filters(&self) -> Result<(), Failure> {
        for name in [EXTRA_LABEL, EXTRA_FILTERS] {
            if !self.filters(name)?.is_empty() {
                let why = "this endpoint cannot be restricted to some series; use tenants to separate its users";
                return Err(bad_parameter(name, why));
            }
        }
        Ok(())
    }

    /// The URL takes precedence, so that a user cannot add an alternative in the body to those that a proxy has set.
    fn filters(&self, name: &str) -> Result<Vec<&str>, Failure> {
        if self.has_lost_filter {
            return Err(bad_data(
                "error parsing form values: extra_label or extra_filters cannot be decoded; escape its value, and send \
                 fewer than 10,000 parameters",
            ));
        }
        let of_url = values(&self.pairs[self.of_url.clone()], name);
        Ok(if of_url.is_empty() { values(&self.pairs, name) } else { of_url })
    }
}

/// The values of `name` and `name[]`.
fn values<'a>(pairs: &'a [(String, String)], name: &str) -> Vec<&'a str> {
    let named = pairs.iter().filter(|(it, _)| matches!(it.strip_prefix(name), Some("" | "[]")));
    named.map(|(_, value)| value.as_str()).collect()
}

/// Whether undecodable parameters have the name of a series filter.
pub(super) fn is_named_in(encoded: &[u8]) -> bool {
    let text = String::from_utf8_lossy(encoded);
    text.contains(EXTRA_LABEL) || text.contains(EXTRA_FILTERS)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::extract::Request;

    use super::*;

    fn post(query: &str, body: &str) -> Request {
        let request = Request::post(format!("/?{query}"));
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        request.body(Body::from(body.to_owned())).unwrap()
    }

    #[tokio::test]
    async fn the_url_takes_precedence_over_the_body() {
        let request =
            post("extra_filters%5B%5D=a&extra_filters=b", "extra_filters=c&extra_label=d");
        let form = Form::read(request).await.unwrap();
        assert_eq!(form.extra_filters(), Ok(vec!["a", "b"]));
        assert_eq!(form.extra_labels(), Ok(vec!["d"]));
    }

    #[tokio::test]
    async fn a_filter_that_cannot_be_decoded_is_not_passed_over() {
        let crowded = format!("{}extra_label=a=b", "x&".repeat(10_000));
        for query in
            ["extra_label=a=b;c", "extra_filters=%zz", "x=;extra_label=a=b", crowded.as_str()]
        {
            let form = Form::read(post(query, "query=up")).await.unwrap();
            assert!(form.extra_labels().is_err(), "{query:.40}");
        }
        let form = Form::read(post("other=%zz&extra_label=a=b", "")).await.unwrap();
        assert_eq!(form.extra_labels(), Ok(vec!["a=b"]));
    }
}
