//! Which formats a target is asked for, and which one it has answered in.

use std::fmt::Write;

use config::sections::global::{EscapingScheme, ScrapeProtocol};

/// The format of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// `text/plain`, versions 0.0.4 and 1.0.0.
    Text,
    /// `application/openmetrics-text`, versions 0.0.1 and 1.0.0.
    OpenMetrics,
    /// `io.prometheus.client.MetricFamily`, each behind its length.
    Protobuf,
}

/// What the best format is asked for with, in tenths. It is more than there are formats, so that none gets zero.
const WEIGHT_MAX: usize = 6;

impl Format {
    /// The format that a `Content-Type` names, or `fallback`'s. An empty one is a missing header.
    ///
    /// # Errors
    /// Prometheus' text, when there is neither.
    pub(crate) fn of(content_type: &str, fallback: Option<ScrapeProtocol>) -> Result<Self, String> {
        let refusal = match media_type(content_type).as_deref() {
            Ok("text/plain") => return Ok(Self::Text),
            Ok("application/openmetrics-text") => return Ok(Self::OpenMetrics),
            Ok("application/vnd.google.protobuf") => return Ok(Self::Protobuf),
            _ if content_type.is_empty() => {
                "non-compliant scrape target sending blank Content-Type \
                and no fallback_scrape_protocol specified for target"
                    .to_owned()
            }
            Ok(_) => format!(
                "received unsupported Content-Type {content_type:?} and no fallback_scrape_protocol \
                 specified for target"
            ),
            Err(error) => format!(
                "cannot parse Content-Type {content_type:?} and no fallback_scrape_protocol for \
                 target\nmime: {error}"
            ),
        };
        fallback.map(Self::of_protocol).ok_or(refusal)
    }

    const fn of_protocol(protocol: ScrapeProtocol) -> Self {
        match protocol {
            ScrapeProtocol::PrometheusProto => Self::Protobuf,
            ScrapeProtocol::PrometheusText0 | ScrapeProtocol::PrometheusText1 => Self::Text,
            ScrapeProtocol::OpenMetricsText0 | ScrapeProtocol::OpenMetricsText1 => {
                Self::OpenMetrics
            }
        }
    }
}

/// The header `Accept` that asks for `protocols`, the best one first, and for anything rather than nothing.
pub(crate) fn accept_header(protocols: &[ScrapeProtocol], escaping: EscapingScheme) -> String {
    let escaping = match escaping {
        EscapingScheme::Unset | EscapingScheme::AllowUtf8 => ";escaping=allow-utf-8",
        EscapingScheme::Underscores => ";escaping=underscores",
        EscapingScheme::Dots => ";escaping=dots",
        EscapingScheme::Values => ";escaping=values",
    };
    let mut header = String::new();
    for (i, protocol) in protocols.iter().enumerate() {
        let (media_type, escaping) = match protocol {
            ScrapeProtocol::PrometheusProto => (
                "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited",
                "",
            ),
            ScrapeProtocol::PrometheusText0 => ("text/plain;version=0.0.4", ""),
            ScrapeProtocol::PrometheusText1 => ("text/plain;version=1.0.0", escaping),
            ScrapeProtocol::OpenMetricsText0 => ("application/openmetrics-text;version=0.0.1", ""),
            ScrapeProtocol::OpenMetricsText1 => {
                ("application/openmetrics-text;version=1.0.0", escaping)
            }
        };
        let weight = WEIGHT_MAX.saturating_sub(i);
        // Writing to a string does not fail.
        let _ = write!(header, "{media_type}{escaping};q=0.{weight},");
    }
    header + "*/*;q=0." + &WEIGHT_MAX.saturating_sub(protocols.len()).to_string()
}

/// The media type in small letters. Its parameters only have to be well-formed.
///
/// # Errors
/// Go's words for what is wrong.
fn media_type(content_type: &str) -> Result<String, &'static str> {
    let (media_type, mut parameters) =
        content_type.split_at(content_type.find(';').unwrap_or(content_type.len()));
    let media_type = media_type.trim().to_lowercase();
    let (kind, rest) = token(&media_type);
    if kind.is_empty() {
        return Err("no media type");
    }
    if !rest.is_empty() {
        let subtype = rest.strip_prefix('/').ok_or("expected slash after first token")?;
        match token(subtype) {
            ("", _) => return Err("expected token after slash"),
            (_, "") => {}
            _ => return Err("unexpected content after media subtype"),
        }
    }
    let mut known: Vec<(String, String)> = Vec::new();
    while !matches!(parameters.trim(), "" | ";") {
        let (name, value, rest) = parameter(parameters).ok_or("invalid media parameter")?;
        if known.iter().any(|(other, known)| *other == name && *known != value) {
            return Err("duplicate parameter name");
        }
        known.push((name, value));
        parameters = rest;
    }
    Ok(media_type)
}

/// Name and value of the first of `; name=value…`, and what follows.
fn parameter(text: &str) -> Option<(String, String, &str)> {
    let (name, rest) = token(text.trim_start().strip_prefix(';')?.trim_start());
    let value = rest.trim_start().strip_prefix('=')?.trim_start();
    if name.is_empty() {
        return None;
    }
    let name = name.to_lowercase();
    let Some(quoted) = value.strip_prefix('"') else {
        let (value, rest) = token(value);
        return (!value.is_empty()).then(|| (name, value.to_owned(), rest));
    };
    let (mut value, mut characters) = (String::new(), quoted.chars());
    loop {
        match characters.next()? {
            '"' => return Some((name, value, characters.as_str())),
            '\\' => value.push(characters.next()?),
            '\r' | '\n' => return None,
            character => value.push(character),
        }
    }
}

/// The token that a text begins with (RFC 9110, section 5.6.2), and the rest.
fn token(text: &str) -> (&str, &str) {
    let ends =
        |character: char| !character.is_ascii_graphic() || r#"()<>@,;:\"/[]?="#.contains(character);
    text.split_at(text.find(ends).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: Option<ScrapeProtocol> = Some(ScrapeProtocol::PrometheusText0);
    const PROTO: Option<ScrapeProtocol> = Some(ScrapeProtocol::PrometheusProto);

    #[test]
    fn the_media_type_decides_and_else_the_fallback() {
        use Format::{OpenMetrics, Protobuf, Text};
        for (content_type, fallback, expected) in [
            ("text/plain", None, Text),
            ("text/plain; version=0.0.4", PROTO, Text),
            ("text/plain;version=1.0.0;escaping=values", None, Text),
            ("Text/Plain ;", None, Text),
            ("text/plain; a=\"b;\\\"c\" ; a=\"b;\\\"c\"", None, Text),
            ("application/openmetrics-text", None, OpenMetrics),
            ("application/openmetrics-text; charset=utf-8", None, OpenMetrics),
            ("application/openmetrics-text; version=1.0.0; charset=utf-8", TEXT, OpenMetrics),
            ("application/vnd.google.protobuf", None, Protobuf),
            (
                "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited",
                TEXT,
                Protobuf,
            ),
            ("", TEXT, Text),
            ("", Some(ScrapeProtocol::OpenMetricsText0), OpenMetrics),
            ("text/html", PROTO, Protobuf),
            ("invalid/", TEXT, Text),
            ("invalid/invalid/invalid", TEXT, Text),
            ("/", TEXT, Text),
            ("text/plain; charset", Some(ScrapeProtocol::OpenMetricsText1), OpenMetrics),
            ("application/openmetrics-text; charset=UTF-8; charset=utf-8", TEXT, Text),
        ] {
            assert_eq!(Format::of(content_type, fallback), Ok(expected), "{content_type:?}");
        }
    }

    #[test]
    fn without_a_fallback_the_refusal_is_prometheus() {
        let unread = |content_type, error| {
            format!(
                "cannot parse Content-Type {content_type:?} and no fallback_scrape_protocol for target\nmime: {error}"
            )
        };
        for (content_type, expected) in [
            (
                "",
                "non-compliant scrape target sending blank Content-Type and no \
                 fallback_scrape_protocol specified for target"
                    .to_owned(),
            ),
            (
                "text/html",
                "received unsupported Content-Type \"text/html\" and no fallback_scrape_protocol \
                 specified for target"
                    .to_owned(),
            ),
            ("invalid/", unread("invalid/", "expected token after slash")),
            ("a b", unread("a b", "expected slash after first token")),
            ("a/b/c", unread("a/b/c", "unexpected content after media subtype")),
            ("/", unread("/", "no media type")),
            ("text/plain; charset", unread("text/plain; charset", "invalid media parameter")),
            ("a/b; c=1; c=2", unread("a/b; c=1; c=2", "duplicate parameter name")),
        ] {
            assert_eq!(Format::of(content_type, None), Err(expected));
        }
    }

    #[test]
    fn accept_names_the_formats_in_their_order() {
        use ScrapeProtocol::{
            OpenMetricsText0, OpenMetricsText1, PrometheusProto, PrometheusText0, PrometheusText1,
        };
        let usual = [OpenMetricsText1, OpenMetricsText0, PrometheusText1, PrometheusText0];
        let native =
            [PrometheusProto, OpenMetricsText1, OpenMetricsText0, PrometheusText1, PrometheusText0];
        for (protocols, escaping, expected) in [
            (
                &usual[..],
                EscapingScheme::AllowUtf8,
                "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,\
                 application/openmetrics-text;version=0.0.1;q=0.5,\
                 text/plain;version=1.0.0;escaping=allow-utf-8;q=0.4,\
                 text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
            ),
            (
                &native[..],
                EscapingScheme::Underscores,
                "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.6,\
                 application/openmetrics-text;version=1.0.0;escaping=underscores;q=0.5,\
                 application/openmetrics-text;version=0.0.1;q=0.4,\
                 text/plain;version=1.0.0;escaping=underscores;q=0.3,\
                 text/plain;version=0.0.4;q=0.2,*/*;q=0.1",
            ),
            (&usual[3..], EscapingScheme::Unset, "text/plain;version=0.0.4;q=0.6,*/*;q=0.5"),
        ] {
            assert_eq!(accept_header(protocols, escaping), expected);
        }
    }
}
