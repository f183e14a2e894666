//! Which escapers a context needs, and those for HTML and URLs.

use std::fmt::Write as _;

use super::context::{Attribute, Context, Delimiter, SPACES, State, UrlPart};
use super::scan::strip_tags;
use super::{css, script};
use crate::template::format::print;
use crate::template::functions::{Problem, escape_html, escape_query};
use crate::template::limits::{Limits, Sink};
use crate::template::syntax::{Command, WordKind};
use crate::template::value::Value;

/// What Go prints instead of an unsafe value.
const REJECTED: &str = "ZgotmplZ";

/// Attributes with plain text that change how a page behaves. A value cannot name them.
const SENSITIVE_ATTRIBUTES: &str = "async challenge charset content crossorigin defer enctype form formenctype \
    formmethod formnovalidate keytype language method novalidate pattern rel sandbox srcdoc type value";

/// One stage of escaping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::template) enum Escaper {
    /// The function `html`.
    HtmlFunction,
    /// The function `urlquery`.
    QueryFunction,
    Text,
    Rcdata,
    Quoted,
    Unquoted,
    Name,
    Comment,
    Scheme,
    Url,
    Query,
    Srcset,
    Script,
    ScriptLiteral(char),
    CssValue,
    CssString,
}

impl Escaper {
    /// The escaper that a command calls.
    pub(in crate::template) fn called_by(command: &Command) -> Option<Self> {
        let WordKind::Function(function) = command.words[0].kind else { return None };
        match function.name {
            "html" => Some(Self::HtmlFunction),
            "urlquery" => Some(Self::QueryFunction),
            _ => None,
        }
    }

    /// The stages for a context. A `requested` one replaces its equivalent, so that nothing is escaped twice.
    pub(super) fn chain(context: Context, requested: Option<Self>) -> Vec<Self> {
        let mut chain = match (context.state, context.url) {
            (State::CssString(_), UrlPart::Start) => vec![Self::Scheme, Self::CssString],
            (State::CssString(_), UrlPart::Path) => vec![Self::CssString],
            (State::Url | State::CssUrl(_), UrlPart::Start) => vec![Self::Scheme, Self::Url],
            (State::Url | State::CssUrl(_), UrlPart::Path) => vec![Self::Url],
            (State::Url | State::CssUrl(_) | State::CssString(_), _) => vec![Self::Query],
            (State::Text, _) => vec![Self::Text],
            (State::Rcdata, _) => vec![Self::Rcdata],
            (State::Name, _) => vec![Self::Name],
            (State::Attribute | State::Meta, _) => vec![],
            (State::MetaUrl, _) => vec![Self::Scheme],
            (State::Srcset, _) => vec![Self::Srcset],
            (State::Script, _) => vec![Self::Script],
            (State::ScriptLiteral(quote), _) => vec![Self::ScriptLiteral(quote)],
            (State::Css, _) => vec![Self::CssValue],
            _ => vec![Self::Comment],
        };
        match context.delimiter {
            Delimiter::None => {}
            Delimiter::Quote(_) => chain.push(Self::Quoted),
            Delimiter::Space => chain.push(Self::Unquoted),
        }
        if let Some(requested) = requested {
            let equivalent = chain.iter_mut().find(|stage| match requested {
                Self::HtmlFunction => matches!(stage, Self::Text | Self::Rcdata | Self::Quoted),
                _ => matches!(stage, Self::Url | Self::Query),
            });
            match equivalent {
                Some(stage) => *stage = requested,
                None => chain.insert(0, requested),
            }
        }
        chain
    }

    pub(super) fn apply(self, value: &Value, limits: Limits) -> Result<String, Problem> {
        let mut printed = Sink::new(limits);
        match (self, value) {
            (Self::HtmlFunction | Self::QueryFunction, Value::Nil) => {
                printed.push_str("<no value>");
            }
            (Self::Script | Self::Comment, _) | (_, Value::Nil) => {}
            _ => print(&mut printed, std::slice::from_ref(value)),
        }
        let (text, mut out) = (printed.finish()?, Sink::new(limits));
        let (is_html, is_url) = (matches!(value, Value::Html(_)), matches!(value, Value::Url(_)));
        match self {
            Self::HtmlFunction => out.push_str(&escape_html(&text)),
            Self::QueryFunction => out.push_str(&escape_query(&text)),
            Self::Text if is_html => return Ok(text),
            Self::Unquoted if text.is_empty() => out.push_str(REJECTED),
            Self::Quoted | Self::Unquoted if is_html => {
                self.entities(&strip_tags(&text), true, &mut out);
            }
            Self::Text | Self::Rcdata | Self::Quoted | Self::Unquoted => {
                self.entities(&text, is_html, &mut out);
            }
            Self::Name => out.push_str(safe_name(&text).as_deref().unwrap_or(REJECTED)),
            Self::Comment => {}
            Self::Scheme if is_url || has_safe_scheme(&text) => return Ok(text),
            Self::Scheme => _ = write!(out, "#{REJECTED}"),
            Self::Url | Self::Query => percent_encode(&text, is_url || self == Self::Url, &mut out),
            Self::Srcset if is_url => percent_encode(&text.replace(',', "%2c"), true, &mut out),
            Self::Srcset => srcset(&text, &mut out),
            Self::Script => return script::expression(value, limits),
            Self::ScriptLiteral(quote) => script::escape_literal(&text, quote, &mut out),
            Self::CssValue => out.push_str(css::safe_value(&text).as_deref().unwrap_or(REJECTED)),
            Self::CssString => css::escape_string(&text, &mut out),
        }
        out.finish()
    }

    /// Writes character references. A text that is HTML keeps those that it has.
    fn entities(self, text: &str, is_html: bool, out: &mut Sink) {
        for c in text.chars() {
            _ = match (c, self == Self::Unquoted) {
                ('&', _) if !is_html => out.write_str("&amp;"),
                ('<', _) => out.write_str("&lt;"),
                ('>', _) => out.write_str("&gt;"),
                ('\0', false) => out.write_char(char::REPLACEMENT_CHARACTER),
                ('\0', true) => out.write_str("&#xfffd;"),
                ('"' | '\'' | '+', _) | ('\t'..='\r' | ' ' | '=' | '`', true) => {
                    write!(out, "&#{};", u32::from(c))
                }
                ('\u{fdd0}'..='\u{fdef}' | '\u{fff0}'..='\u{ffff}', true) => {
                    write!(out, "&#x{:x};", u32::from(c))
                }
                _ => out.write_char(c),
            };
        }
    }
}

fn safe_name(text: &str) -> Option<String> {
    let name = text.to_lowercase();
    let is_safe = !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && Attribute::of(&name) == Attribute::Text
        && SENSITIVE_ATTRIBUTES.split(' ').all(|sensitive| sensitive != name);
    is_safe.then_some(name)
}

fn has_safe_scheme(url: &str) -> bool {
    url.split_once(':').is_none_or(|(scheme, _)| {
        scheme.contains('/')
            || ["http", "https", "mailto"].iter().any(|it| it.eq_ignore_ascii_case(scheme))
    })
}

/// A text that is a URL keeps its delimiters and escape sequences.
fn percent_encode(text: &str, is_url: bool, out: &mut Sink) {
    for (at, byte) in text.bytes().enumerate() {
        let is_kept = match &text.as_bytes()[at..] {
            [b'%', high, low, ..] => is_url && high.is_ascii_hexdigit() && low.is_ascii_hexdigit(),
            _ if b"!#$&*+,/:;=?@[]".contains(&byte) => is_url,
            _ => byte.is_ascii_alphanumeric() || b"-._~".contains(&byte),
        };
        _ = if is_kept { out.write_char(byte.into()) } else { write!(out, "%{byte:02x}") };
    }
}

/// A list of URLs, each with an optional size.
fn srcset(text: &str, out: &mut Sink) {
    for (i, candidate) in text.split(',').enumerate() {
        out.push_str(if i > 0 { "," } else { "" });
        let image = candidate.trim_start_matches(SPACES);
        let (url, size) = image.split_at(image.find(SPACES).unwrap_or(image.len()));
        if has_safe_scheme(url)
            && size.chars().all(|c| c.is_ascii_alphanumeric() || SPACES.contains(&c))
        {
            out.push_str(&candidate[..candidate.len() - image.len()]);
            percent_encode(url, true, out);
            out.push_str(size);
        } else {
            _ = write!(out, "#{REJECTED}");
        }
    }
}
