//! Parameters of a request to Prometheus' API, from its query string and its form, as Go's `net/http`
//! reads them, and the words in which they are refused.

mod multipart;
mod series_filters;

use std::fmt::Display;
use std::num::{IntErrorKind, ParseIntError};
use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Extensions, Method, Uri, header};
use bytes::Bytes;
use http_body_util::LengthLimitError;
use model::{Failure, FailureKind};

use crate::access::{Login, LoginMatchers};
pub(crate) use series_filters::RejectsSeriesFilters;

/// The largest form. This is the limit of Prometheus, and leaves room for escapes in a query of 4 MiB.
const FORM_BYTES_MAX: usize = 10 << 20;

/// The most pairs of a form or a query string, as in Go. In memory, each is much larger than the two bytes that it may
/// come as.
const PAIRS_MAX: usize = 10_000;

/// Names and values; of several values, the first one counts.
#[derive(Debug, Default)]
pub struct Form {
    pairs: Vec<(String, String)>,
    /// Why a pair was passed over.
    malformed: Option<Failure>,
    /// Whether that may have been one of [`Form::extra_labels`] or [`Form::extra_filters`].
    has_lost_filter: bool,
    /// The pairs that come from the query string.
    of_url: Range<usize>,
    /// Kept here, so that they are at hand wherever the series filters are read.
    login_matchers: Option<LoginMatchers>,
}

/// A query that is too long to be a part of its request's `Uri`. The server leaves it in the extensions.
#[derive(Debug, Clone)]
pub(crate) struct LongQuery(pub(crate) Bytes);

impl Form {
    /// Reads the parameters of `request`. What is malformed is passed over, and missed by those who need it.
    ///
    /// # Errors
    /// When the form is too large or cut off, or has series filters that its route does not apply.
    pub async fn read(request: Request) -> Result<Self, Failure> {
        let (parts, body) = request.into_parts();
        let mut form = Self::of_caller(&parts.extensions);
        let query = query_string(&parts.uri, &parts.extensions).unwrap_or_default();
        let content_type = parts.headers.get(header::CONTENT_TYPE);
        let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        let has_form = matches!(parts.method, Method::POST | Method::PUT);
        let is = |known: &str| has_form && media_type.eq_ignore_ascii_case(known);
        if is("application/x-www-form-urlencoded") {
            form.extend(&read_body(body).await?);
            form.extend_from_url(query);
        } else if is("multipart/form-data") {
            // As in Go, the query string wins here, and only here.
            form.extend_from_url(query);
            let body = read_body(body).await?;
            form.pairs.extend(multipart::fields(content_type, &String::from_utf8_lossy(&body)));
        } else {
            form.extend_from_url(query);
        }
        if parts.extensions.get::<RejectsSeriesFilters>().is_some() {
            form.reject_series_filters()?;
        }
        Ok(form)
    }

    /// The parameters in the URL of `request`, for a route whose body is no form.
    #[must_use]
    pub fn of_url(request: &Request) -> Self {
        let mut form = Self::of_caller(request.extensions());
        form.extend_from_url(query_string(request.uri(), request.extensions()).unwrap_or_default());
        form
    }

    /// The same form, if nothing of it was passed over. Some of Prometheus' routes insist on that.
    ///
    /// # Errors
    /// When something was.
    pub fn whole(self) -> Result<Self, Failure> {
        match self.malformed {
            Some(failure) => Err(failure),
            None => Ok(self),
        }
    }

    /// The first value of `name`; empty when there is none.
    #[must_use]
    pub fn first(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// The memory that its pairs take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let texts = self.pairs.iter().map(|(name, value)| name.capacity() + value.capacity());
        size_of_val(self.pairs.as_slice()) + texts.sum::<usize>()
    }

    /// The name of each pair.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.pairs.iter().map(|(name, _)| name.as_str())
    }

    /// All values of `name`.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.pairs.iter().filter(move |(n, _)| n == name).map(|(_, value)| value.as_str())
    }

    /// The first value of `name`, taken out.
    #[must_use]
    pub fn take(self, name: &str) -> String {
        let mut pairs = self.pairs.into_iter();
        pairs.find(|(n, _)| n == name).map(|(_, value)| value).unwrap_or_default()
    }

    fn of_caller(extensions: &Extensions) -> Self {
        let login = extensions.get::<Arc<Login>>();
        Self { login_matchers: login.and_then(|login| login.matchers.clone()), ..Self::default() }
    }

    fn extend_from_url(&mut self, query: &[u8]) {
        let start = self.pairs.len();
        self.extend(query);
        self.of_url = start..self.pairs.len();
    }

    fn extend(&mut self, encoded: &[u8]) {
        let pairs = || encoded.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty());
        if pairs().count() > PAIRS_MAX {
            self.malformed = Some(malformed("number of URL query parameters exceeded limit"));
            self.has_lost_filter |= series_filters::is_named_in(encoded);
            return;
        }
        for pair in pairs() {
            match read_pair(pair) {
                Ok(pair) => self.pairs.push(pair),
                Err(failure) => {
                    self.malformed = self.malformed.take().or(Some(failure));
                    self.has_lost_filter |= series_filters::is_named_in(pair);
                }
            }
        }
    }
}

/// The query of a request's URL, escaped.
pub(crate) fn query_string<'a>(uri: &'a Uri, extensions: &'a Extensions) -> Option<&'a [u8]> {
    let long = extensions.get::<LongQuery>().map(|LongQuery(query)| &query[..]);
    long.or_else(|| uri.query().map(str::as_bytes))
}

/// `name=value`, escaped. Whoever reads the value finds in it what is not UTF-8, and says so.
fn read_pair(pair: &[u8]) -> Result<(String, String), Failure> {
    if pair.contains(&b';') {
        return Err(malformed("invalid semicolon separator in query"));
    }
    let end = pair.iter().position(|byte| *byte == b'=').unwrap_or(pair.len());
    let value = pair.get(end + 1..).unwrap_or_default();
    let text = |escaped| unescape_url(escaped).map(|it| String::from_utf8_lossy(&it).into_owned());
    Ok((text(&pair[..end])?, text(value)?))
}

/// A request that can never succeed as it is.
#[must_use]
pub fn bad_data(text: impl Into<String>) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-bad-parameter", text.into())
}

/// A parameter whose value cannot be understood, in Prometheus' words.
#[must_use]
pub fn bad_parameter(name: &str, why: impl Display) -> Failure {
    bad_data(format!("invalid parameter \"{name}\": {why}"))
}

/// What `function` of Go's `strconv` says about a text that is no number.
#[must_use]
pub fn number_error(function: &str, text: &str, error: &ParseIntError) -> String {
    let why = match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    format!("strconv.{function}: parsing {text:?}: {why}")
}

async fn read_body(body: Body) -> Result<Bytes, Failure> {
    axum::body::to_bytes(body, FORM_BYTES_MAX).await.map_err(|error| {
        let mut source: Option<&(dyn std::error::Error + 'static)> = Some(&error);
        while let Some(error) = source {
            if error.is::<LengthLimitError>() {
                return Failure::new(
                    FailureKind::TooLarge,
                    "err-varve-form-too-large",
                    format!("form is larger than {FORM_BYTES_MAX} bytes"),
                );
            }
            source = error.source();
        }
        malformed("unexpected end of request body")
    })
}

/// Undoes `+` and `%XX`.
///
/// # Errors
/// When two hexadecimal digits are missing behind a percent sign.
pub fn unescape_url(escaped: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::with_capacity(escaped.len());
    let mut rest = escaped;
    while let Some((byte, tail)) = rest.split_first() {
        rest = tail;
        match byte {
            b'+' => bytes.push(b' '),
            b'%' => {
                let hex = |at: usize| char::from(*tail.get(at)?).to_digit(16);
                let (Some(high), Some(low)) = (hex(0), hex(1)) else {
                    let wrong = String::from_utf8_lossy(&tail[..tail.len().min(2)]);
                    return Err(malformed(&format!("invalid URL escape \"%{wrong}\"")));
                };
                bytes.push(u8::try_from(high * 16 + low).expect("two hex digits are a byte"));
                rest = &tail[2..];
            }
            byte => bytes.push(*byte),
        }
    }
    Ok(bytes)
}

fn malformed(why: &str) -> Failure {
    bad_data(format!("error parsing form values: {why}"))
}
