//! Follows the context through literal HTML. Each step returns the number of bytes that it has read, and either reads some
//! or changes the state.

use super::context::{Attribute, Context, Delimiter, SPACES, State};
use super::script::{LINE_ENDS, is_script_type};

/// Reads literal text.
pub(super) struct Scanner {
    pub(super) context: Context,
    /// The first thing that Go would reject. Scanning continues after it.
    pub(super) flaw: Option<String>,
}

impl Scanner {
    pub(super) fn new(context: Context) -> Self {
        Self { context, flaw: None }
    }

    /// Reads a text and passes it on without comments, and with `<` escaped where it could combine with a value.
    pub(super) fn rewrite(&mut self, mut text: &str, emit: &mut dyn FnMut(&str)) {
        // Searching again in every step would take quadratic time.
        let mut end_tag = None;
        let whole = text.len();
        while !text.is_empty() {
            let before = self.context;
            let length = match before.delimiter {
                Delimiter::None => self.content(text, &mut end_tag),
                _ => self.value(text),
            };
            let (piece, rest) = text.split_at(length);
            if rest.len() < whole {
                emit_piece(before, piece, self.context, emit);
            }
            text = rest;
        }
    }

    /// A step outside of attribute values. `end_tag` caches an element, and the length of the text from its end tag on.
    fn content(&mut self, text: &str, end_tag: &mut Option<(&'static str, usize)>) -> usize {
        let Context { state, element, .. } = self.context;
        let is_hidden = matches!(
            state,
            State::ScriptLiteral(_) | State::ScriptBlockComment | State::ScriptLineComment
        );
        let Some(element) = element.filter(|name| !is_hidden && *name != "meta") else {
            return self.step(text);
        };
        let cached = end_tag.filter(|(name, tail)| *name == element && *tail <= text.len());
        let (_, tail) = *end_tag
            .insert(cached.unwrap_or_else(|| (element, text.len() - find_end_tag(text, element))));
        if tail == text.len() {
            self.context = Context::default();
            return 0;
        }
        self.step(&text[..text.len() - tail])
    }

    /// The rest of an attribute's value.
    fn value(&mut self, text: &str) -> usize {
        let Context { delimiter, attribute, element, .. } = self.context;
        let end = delimiter.find(text);
        let value = &text[..end.map_or(text.len(), |(end, _)| end)];
        if delimiter == Delimiter::Space && value.contains(['"', '\'', '<', '=', '`']) {
            self.reject("invalid character in an unquoted attribute", value);
        }
        if let Some((_, next)) = end {
            let is_markup = attribute == Attribute::ScriptType && !is_script_type(value);
            self.context = Context::new(State::Tag, element.filter(|_| !is_markup));
            return next;
        }
        let decoded = decode_entities(text);
        let mut rest = decoded.as_str();
        while !rest.is_empty() {
            rest = &rest[self.step(rest)..];
        }
        text.len()
    }

    fn step(&mut self, text: &str) -> usize {
        let after = |end: &str| text.find(end).map(|at| at + end.len());
        let (end, next) = match self.context.state {
            State::Text => return self.text(text),
            State::Tag | State::AfterName | State::BeforeValue => return self.tag(text),
            State::Script => return self.script(text),
            State::ScriptLiteral(quote) => return self.script_literal(text, quote),
            State::Css => return self.css(text),
            State::CssString(end) | State::CssUrl(end) => return self.css_string(text, end),
            State::Rcdata | State::Attribute => return text.len(),
            State::Url | State::Srcset => {
                self.context.url = self.context.url.after(text);
                return text.len();
            }
            State::Name => (self.name_end(text), State::AfterName),
            State::HtmlComment => (after("-->"), State::Text),
            State::Meta => (meta_url_start(text), State::MetaUrl),
            State::MetaUrl => (after(";"), State::Meta),
            State::ScriptBlockComment => (after("*/"), State::Script),
            State::ScriptLineComment => (text.find(LINE_ENDS), State::Script),
            State::CssBlockComment => (after("*/"), State::Css),
            State::CssLineComment => (text.find(['\n', '\u{c}', '\r']), State::Css),
        };
        end.map_or(text.len(), |end| self.switch(next, end))
    }

    /// Ends a step of this length in another state.
    pub(super) fn switch(&mut self, state: State, length: usize) -> usize {
        self.context.state = state;
        length
    }

    pub(super) fn reject(&mut self, problem: &str, text: &str) {
        let shown = &text[..text.floor_char_boundary(32)];
        self.flaw.get_or_insert_with(|| format!("{problem}: {}", promql::quote(shown)));
    }

    /// Text up to the next tag or comment, including the tag's name.
    fn text(&mut self, text: &str) -> usize {
        for (start, _) in text.match_indices('<') {
            let tag = &text[start + 1..];
            if tag.starts_with("!--") {
                return self.switch(State::HtmlComment, start + 4);
            }
            let slash = usize::from(tag.starts_with('/'));
            let length = tag_name_length(&tag.as_bytes()[slash..]);
            if length > 0 {
                let name = &tag[..slash + length];
                let mut special = ["script", "style", "textarea", "title", "meta"].into_iter();
                self.context.element = special.find(|it| it.eq_ignore_ascii_case(name));
                return self.switch(State::Tag, start + 1 + name.len());
            }
        }
        text.len()
    }

    fn tag(&mut self, text: &str) -> usize {
        let rest = text.trim_start_matches(SPACES);
        let at = text.len() - rest.len();
        let Some(first) = rest.chars().next() else { return at };
        let Context { state, element, attribute, .. } = self.context;
        match (state, first) {
            (State::AfterName, '=') => self.switch(State::BeforeValue, at + 1),
            (State::AfterName, _) => self.switch(State::Tag, at),
            (State::BeforeValue, '"' | '\'') => {
                self.context.delimiter = Delimiter::Quote(first);
                self.switch(attribute.state(), at + 1)
            }
            (State::BeforeValue, _) => {
                self.context.delimiter = Delimiter::Space;
                self.switch(attribute.state(), at)
            }
            (_, '>') => {
                self.context = match element {
                    None | Some("meta") => Context::default(),
                    Some("script") => Context::new(State::Script, element),
                    Some("style") => Context::new(State::Css, element),
                    Some(_) => Context::new(State::Rcdata, element),
                };
                at + 1
            }
            (_, '=') => {
                self.reject("expected the name of an attribute", rest);
                self.switch(State::Name, at + 1)
            }
            _ => {
                let end = self.name_end(rest);
                let name = &rest[..end.unwrap_or(rest.len())];
                self.context.attribute = match (element, name.to_lowercase().as_str()) {
                    (Some("script"), "type") => Attribute::ScriptType,
                    (Some("meta"), "content") => Attribute::Meta,
                    (_, name) => Attribute::of(name),
                };
                self.switch(end.map_or(State::Name, |_| State::AfterName), at + name.len())
            }
        }
    }

    fn name_end(&mut self, text: &str) -> Option<usize> {
        let end = text.find(|c| c == '=' || c == '>' || SPACES.contains(&c));
        if text[..end.unwrap_or(text.len())].contains(['"', '\'', '<']) {
            self.reject("invalid character in the name of an attribute", text);
        }
        end
    }
}

/// Passes on the text of a step between two contexts.
fn emit_piece(before: Context, piece: &str, after: Context, emit: &mut dyn FnMut(&str)) {
    match before.state {
        State::Text | State::Rcdata => {
            let (text, tag) = split_tag(piece, before.state != after.state);
            emit_escaped(text, "&lt;", |rest| !starts_with(rest, "!doctype"), emit);
            emit(if after.state.is_comment() { "" } else { tag });
        }
        State::ScriptLiteral(_) => {
            let is_tag =
                |rest: &str| ["script", "/script", "!--"].iter().any(|it| starts_with(rest, it));
            emit_escaped(piece, "\\x3C", is_tag, emit);
        }
        _ if before.delimiter != Delimiter::None => emit(piece),
        State::ScriptBlockComment if piece.contains(LINE_ENDS) => emit("\n"),
        State::ScriptBlockComment | State::CssBlockComment => emit(" "),
        state if state.is_comment() => {}
        _ if after.state.is_comment() => {
            let mut openers = ["<!--", "-->", "//", "/*", "#!"].into_iter();
            emit(openers.find_map(|opener| piece.strip_suffix(opener)).unwrap_or(piece));
        }
        _ => emit(piece),
    }
}

/// Replaces each `<` for whose following text `applies` holds.
fn emit_escaped(
    text: &str,
    replacement: &str,
    applies: fn(&str) -> bool,
    emit: &mut dyn FnMut(&str),
) {
    for (i, part) in text.split('<').enumerate() {
        if i > 0 {
            emit(if applies(part) { replacement } else { "<" });
        }
        emit(part);
    }
}

fn split_tag(piece: &str, ends_in_tag: bool) -> (&str, &str) {
    piece.split_at(piece.rfind('<').filter(|_| ends_in_tag).unwrap_or(piece.len()))
}

/// The text of some HTML, without tags, comments, scripts and styles.
pub(super) fn strip_tags(html: &str) -> String {
    let (mut scanner, mut rest) = (Scanner::new(Context::default()), html);
    let (mut out, mut has_markup) = (String::new(), false);
    while !rest.is_empty() && scanner.flaw.is_none() {
        let Context { state, delimiter, element, .. } = scanner.context;
        let length = match (delimiter, state, element) {
            (Delimiter::None, State::Script | State::Css | State::Rcdata, Some(element)) => {
                scanner.context = Context::default();
                find_end_tag(rest, element)
            }
            (Delimiter::None, ..) => scanner.step(rest),
            _ => {
                scanner.context = Context::new(State::Tag, element);
                delimiter.find(rest).map_or(rest.len(), |(_, next)| next)
            }
        };
        match state {
            State::Text => out += split_tag(&rest[..length], scanner.context.state != state).0,
            State::Rcdata => out += split_tag(&rest[..length], length < rest.len()).0,
            _ => has_markup = true,
        }
        rest = &rest[length..];
    }
    if has_markup { out } else { html.to_owned() }
}

/// Ignores the case of ASCII letters.
pub(super) fn starts_with(text: &str, start: &str) -> bool {
    text.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start))
}

/// The start of an element's end tag, or the end of the text.
fn find_end_tag(text: &str, element: &str) -> usize {
    let found = text.match_indices("</").find(|(at, _)| {
        let name = &text[at + 2..];
        starts_with(name, element)
            && name[element.len()..].starts_with(['>', '/', ' ', '\t', '\n', '\u{c}'])
    });
    found.map_or(text.len(), |(at, _)| at)
}

fn tag_name_length(text: &[u8]) -> usize {
    let is_part = |at: &usize| match &text[*at..] {
        [first, ..] if *at == 0 => first.is_ascii_alphabetic(),
        [b':' | b'-', byte, ..] | [byte, ..] => byte.is_ascii_alphanumeric(),
        [] => false,
    };
    (0..text.len()).take_while(is_part).count()
}

/// The position after `url=`.
fn meta_url_start(text: &str) -> Option<usize> {
    text.match_indices(['u', 'U']).find_map(|(at, _)| {
        let rest = starts_with(&text[at..], "url").then(|| &text[at + 3..])?;
        Some(text.len() - rest.trim_start_matches(SPACES).strip_prefix('=')?.len())
    })
}

/// Decodes the character references that can change the context.
fn decode_entities(text: &str) -> String {
    let mut parts = text.split('&');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (c, rest) = entity(part).unwrap_or(('&', part));
        out.push(c);
        out.push_str(rest);
    }
    out
}

/// The character that the text after an `&` refers to, and the remaining text.
fn entity(text: &str) -> Option<(char, &str)> {
    const NAMES: &str = "quot\" QUOT\" amp& AMP& lt< LT< gt> GT> apos;' grave;` sol;/ bsol;\\ ast;* num;# quest;? \
        lpar;( rpar;) lbrace;{ lcub;{ rbrace;} rcub;} lsqb;[ rsqb;] dollar;$ equals;= semi;; NewLine;\n Tab;\t";
    let (c, rest) = match text.strip_prefix('#') {
        Some(number) => {
            let (radix, digits) =
                number.strip_prefix(['x', 'X']).map_or((10, number), |it| (16, it));
            let rest = digits.trim_start_matches(|c: char| c.is_digit(radix));
            let code = u32::from_str_radix(&digits[..digits.len() - rest.len()], radix).ok()?;
            (char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER), rest)
        }
        None => NAMES.split(' ').find_map(|entry| {
            let mut name = entry.chars();
            Some((name.next_back()?, text.strip_prefix(name.as_str())?))
        })?,
    };
    Some((c, rest.strip_prefix(';').unwrap_or(rest)))
}
