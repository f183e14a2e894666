//! Where in an HTML text a value stands, and how it is escaped there, as `html/template` does it. Values are alerts'
//! labels and annotations, which anybody may send: they must never become tags, scripts or other links.

mod check;

use std::borrow::Cow;
use std::fmt::Write as _;

pub(super) use check::check;

use super::functions::{Problem, replaced};
use super::limits::Limits;
use super::value::Value;

/// What HTML takes for space.
const SPACES: [char; 5] = [' ', '\t', '\n', '\u{c}', '\r'];

/// What Go prints instead of a link that could do something.
const HARMLESS_LINK: &str = "#ZgotmplZ";

/// Attributes with a URL.
const URL_ATTRIBUTES: [&str; 17] = [
    "action",
    "archive",
    "background",
    "cite",
    "classid",
    "codebase",
    "data",
    "formaction",
    "href",
    "icon",
    "longdesc",
    "manifest",
    "poster",
    "profile",
    "src",
    "usemap",
    "xmlns",
];

/// A place in an HTML text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The element around, or the one whose tag this is, if its content is no HTML.
    element: Element,
    part: Part,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Element {
    /// With text and other elements in it.
    #[default]
    Usual,
    Script,
    Style,
    Textarea,
    Title,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    #[default]
    Text,
    Comment,
    /// Behind the name of a tag.
    Tag,
    /// In the name of an attribute.
    Name,
    AfterName(Attribute),
    BeforeValue(Attribute),
    Value(Attribute, Quote),
}

/// What an attribute has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Attribute {
    Text,
    /// A link, and how far it has got.
    Url(UrlPart),
    /// Something that a program reads, such as a style.
    Code,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum UrlPart {
    Start,
    Path,
    Query,
}

/// What ends the value of an attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Quote {
    Single,
    Double,
    /// Space, or the end of the tag.
    Nothing,
}

/// What a piece of HTML is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Piece {
    Text,
    Markup,
}

/// Takes pieces of HTML. Comments are left out.
type Emit<'e> = &'e mut dyn FnMut(Piece, &str);

impl Place {
    /// Where one is behind `html`, whose pieces go to `emit`.
    pub(super) fn after(mut self, html: &str, emit: Emit<'_>) -> Self {
        let mut rest = html;
        while !rest.is_empty() {
            let length = match self.part {
                Part::Text if self.element == Element::Usual => self.text(rest, emit),
                Part::Text => self.special_text(rest, emit),
                Part::Comment => {
                    let end = rest.find("-->");
                    self.part = if end.is_some() { Part::Text } else { Part::Comment };
                    end.map_or(rest.len(), |end| end + 3)
                }
                _ => {
                    let length = self.tag(rest);
                    emit(Piece::Markup, &rest[..length]);
                    length
                }
            };
            rest = &rest[length..];
        }
        self
    }

    /// Text up to the next tag, and the name of that.
    fn text(&mut self, html: &str, emit: Emit<'_>) -> usize {
        for (start, _) in html.match_indices('<') {
            let tag = &html[start + 1..];
            if tag.starts_with("!--") {
                emit_text(&html[..start], emit);
                self.part = Part::Comment;
                return start + 4;
            }
            let name = tag.strip_prefix('/').unwrap_or(tag);
            let length = name_length(name);
            if length > 0 {
                emit_text(&html[..start], emit);
                let end = html.len() - name.len() + length;
                emit(Piece::Markup, &html[start..end]);
                self.part = Part::Tag;
                if !tag.starts_with('/') {
                    self.element = Element::named(&name[..length]);
                }
                return end;
            }
        }
        emit_text(html, emit);
        html.len()
    }

    /// The content of a script, a title or the like, up to its end tag.
    fn special_text(&mut self, html: &str, emit: Emit<'_>) -> usize {
        let name = self.element.name();
        let ends = |tag: &str| {
            tag.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
                && tag[name.len()..].starts_with(['>', ' ', '\t', '\n', '\u{c}', '/'])
        };
        let end = html.match_indices("</").map(|(at, _)| at).find(|at| ends(&html[at + 2..]));
        let length = end.unwrap_or(html.len());
        match self.element {
            Element::Script | Element::Style => emit(Piece::Markup, &html[..length]),
            _ => emit_text(&html[..length], emit),
        }
        if end.is_some() {
            self.element = Element::Usual;
        }
        length
    }

    /// One step through a tag.
    fn tag(&mut self, html: &str) -> usize {
        let space = html.len() - html.trim_start_matches(SPACES).len();
        let rest = &html[space..];
        let (part, length) = match self.part {
            Part::Name => {
                let length = attribute_length(html);
                // A name in two pieces could be anything.
                let part =
                    if length < html.len() { Part::AfterName(Attribute::Code) } else { Part::Name };
                (part, length)
            }
            Part::Value(attribute, quote) => {
                let end = match quote {
                    Quote::Double => html.find('"'),
                    Quote::Single => html.find('\''),
                    Quote::Nothing => html.find(|c| c == '>' || SPACES.contains(&c)),
                };
                let length =
                    end.map_or(html.len(), |end| end + usize::from(quote != Quote::Nothing));
                let inside = Part::Value(attribute.after(html), quote);
                (if end.is_some() { Part::Tag } else { inside }, length)
            }
            part if rest.is_empty() => (part, html.len()),
            Part::AfterName(attribute) if rest.starts_with('=') => {
                (Part::BeforeValue(attribute), space + 1)
            }
            Part::AfterName(_) => (Part::Tag, space),
            Part::BeforeValue(attribute) => match rest.as_bytes()[0] {
                b'"' => (Part::Value(attribute, Quote::Double), space + 1),
                b'\'' => (Part::Value(attribute, Quote::Single), space + 1),
                _ => (Part::Value(attribute, Quote::Nothing), space),
            },
            _ if rest.starts_with('>') => (Part::Text, space + 1),
            _ => {
                // What cannot be in a name is passed over.
                let length = attribute_length(rest).max(1);
                let is_whole = length < rest.len();
                let attribute = Attribute::named(&rest[..length]);
                (if is_whole { Part::AfterName(attribute) } else { Part::Name }, space + length)
            }
        };
        self.part = part;
        length
    }
}

impl Place {
    /// A value as it has to be written here.
    pub(super) fn escaped(self, value: &Value, limits: Limits) -> Result<String, Problem> {
        self.check()?;
        let text = match value {
            Value::Nil => Cow::Borrowed(""),
            _ => value
                .as_text()
                .map_or_else(|| Cow::Owned(value.to_text(limits)), |text| Cow::Borrowed(&**text)),
        };
        let is_html = matches!(value, Value::Html(_));
        Ok(match (self.part, self.element) {
            (Part::Comment, _) => String::new(),
            (Part::Text, Element::Usual) if is_html => text.into_owned(),
            (Part::Text, _) => escape(&text, !is_html),
            (Part::Value(Attribute::Url(part), _), _) => {
                let is_url = matches!(value, Value::Url(_));
                if part == UrlPart::Start && !is_url && !is_harmless(&text) {
                    return Ok(HARMLESS_LINK.to_owned());
                }
                let keeps_reserved = is_url || part != UrlPart::Query;
                escape(&escape_url(&text, keeps_reserved), true)
            }
            _ if is_html => {
                let mut plain = String::new();
                Self::default().after(&text, &mut |piece, text| {
                    plain.push_str(if piece == Piece::Text { text } else { "" });
                });
                escape(&plain, false)
            }
            _ => escape(&text, true),
        })
    }

    /// # Errors
    /// When nothing can be escaped here.
    pub(super) fn check(self) -> Result<(), Problem> {
        Err(match (self.part, self.element) {
            (Part::Text, Element::Script | Element::Style) => {
                "values cannot be printed into scripts and styles"
            }
            (Part::Text | Part::Comment, _) => return Ok(()),
            (Part::Tag | Part::Name | Part::AfterName(_), _) => {
                "values cannot be printed into tags, other than as quoted attributes"
            }
            (Part::BeforeValue(_) | Part::Value(_, Quote::Nothing), _) => {
                "a value used as an attribute must be quoted"
            }
            (Part::Value(Attribute::Code, _), _) => {
                "values cannot be printed into styles, event handlers and srcset or srcdoc attributes"
            }
            (Part::Value(..), _) => return Ok(()),
        }
        .into())
    }
}

impl Element {
    const SPECIAL: [Self; 4] = [Self::Script, Self::Style, Self::Textarea, Self::Title];

    fn named(name: &str) -> Self {
        let found =
            Self::SPECIAL.into_iter().find(|element| name.eq_ignore_ascii_case(element.name()));
        found.unwrap_or_default()
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Usual => "",
            Self::Script => "script",
            Self::Style => "style",
            Self::Textarea => "textarea",
            Self::Title => "title",
        }
    }
}

impl Attribute {
    fn named(name: &str) -> Self {
        let lower = name.to_ascii_lowercase();
        let plain = match (lower.strip_prefix("data-"), lower.split_once(':')) {
            (Some(rest), _) => rest,
            (None, Some(("xmlns", _))) => return Self::Url(UrlPart::Start),
            (None, Some((_, rest))) => rest,
            (None, None) => &lower,
        };
        if URL_ATTRIBUTES.contains(&plain) {
            Self::Url(UrlPart::Start)
        } else if matches!(plain, "style" | "srcset" | "srcdoc") || plain.starts_with("on") {
            Self::Code
        } else if ["src", "uri", "url"].iter().any(|part| plain.contains(part)) {
            Self::Url(UrlPart::Start)
        } else {
            Self::Text
        }
    }

    /// Behind a part of its value.
    fn after(self, value: &str) -> Self {
        match self {
            Self::Url(_) if value.contains(['#', '?']) => Self::Url(UrlPart::Query),
            Self::Url(UrlPart::Start) if !value.trim_matches(SPACES).is_empty() => {
                Self::Url(UrlPart::Path)
            }
            _ => self,
        }
    }
}

/// Text in which a lone `<` is only that.
fn emit_text(text: &str, emit: Emit<'_>) {
    const DOCTYPE: &str = "<!doctype";
    let mut start = 0;
    for (at, _) in text.match_indices('<') {
        let is_doctype =
            text[at..].get(..DOCTYPE.len()).is_some_and(|tag| tag.eq_ignore_ascii_case(DOCTYPE));
        if !is_doctype {
            emit(Piece::Text, &text[start..at]);
            emit(Piece::Text, "&lt;");
            start = at + 1;
        }
    }
    emit(Piece::Text, &text[start..]);
}

/// The length of a tag's name: `a`, `x-y`, `svg:a`.
fn name_length(html: &str) -> usize {
    if !html.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return 0;
    }
    let bytes = html.as_bytes();
    let is_part = |at: usize| {
        let is_plain = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_alphanumeric);
        is_plain(at) || matches!(bytes[at], b':' | b'-') && is_plain(at + 1)
    };
    (1..bytes.len()).find(|at| !is_part(*at)).unwrap_or(bytes.len())
}

fn attribute_length(html: &str) -> usize {
    html.find(|c| matches!(c, '=' | '>') || SPACES.contains(&c)).unwrap_or(html.len())
}

/// Escapes a text for elements and quoted attributes.
fn escape(text: &str, escapes_ampersands: bool) -> String {
    let escaped = replaced(text, |c| match c {
        '\0' => Some("\u{fffd}"),
        '"' => Some("&#34;"),
        '&' if escapes_ampersands => Some("&amp;"),
        '\'' => Some("&#39;"),
        '+' => Some("&#43;"),
        '<' => Some("&lt;"),
        '>' => Some("&gt;"),
        _ => None,
    });
    escaped.into_owned()
}

/// Whether a link leads somewhere, and does nothing else.
fn is_harmless(url: &str) -> bool {
    match url.split_once(':') {
        Some((scheme, _)) if !scheme.contains('/') => {
            ["http", "https", "mailto"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
        }
        _ => true,
    }
}

/// Escapes what cannot be in a URL, or also what means something in one.
fn escape_url(text: &str, keeps_reserved: bool) -> String {
    let bytes = text.as_bytes();
    let mut out = String::with_capacity(text.len() + 16);
    for (i, byte) in bytes.iter().enumerate() {
        let is_escape =
            || bytes.get(i + 1..i + 3).is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit));
        let is_kept = match byte {
            b'-' | b'.' | b'_' | b'~' => true,
            b'%' => keeps_reserved && is_escape(),
            _ if byte.is_ascii_alphanumeric() => true,
            _ => keeps_reserved && b"!#$&*+,/:;=?@[]".contains(byte),
        };
        _ = if is_kept { out.write_char(char::from(*byte)) } else { write!(out, "%{byte:02x}") };
    }
    out
}

#[cfg(test)]
mod tests;
