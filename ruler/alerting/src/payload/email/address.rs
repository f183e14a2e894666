//! Address lists, with the grammar of Go's `net/mail`: RFC 5322 with UTF-8, and comments only after a word or an address.
//!
//! Every list that Go accepts gives the same addresses. In addition, a name may contain square brackets (as in older Go
//! versions), a domain literal may have the tag `IPv6:`, and encoded words are passed on in any character set, undecoded.

use std::net::IpAddr;

const SPACES: [char; 2] = [' ', '\t'];

/// An address with its display name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mailbox {
    /// Without quotes. May be empty.
    pub(super) name: String,
    /// `local@domain`. The local part is quoted only if SMTP requires that.
    pub(super) address: String,
}

/// The input that is not consumed yet.
#[derive(Clone, Copy)]
struct Parser<'a>(&'a str);

type Parsed<T> = Result<T, &'static str>;

/// Parses a comma-separated list. Groups are replaced by their members, and empty elements are skipped.
pub(super) fn parse_list(text: &str) -> Parsed<Vec<Mailbox>> {
    let (mut parser, mut list) = (Parser(text), Vec::new());
    let is_separator = |c| c == ',' || SPACES.contains(&c);
    parser.take_while(is_separator);
    loop {
        match parser.group_name() {
            Some(members) => {
                parser = members;
                parser.group_members(&mut list)?;
            }
            None => list.push(parser.mailbox()?),
        }
        parser.skip_comments()?;
        let separator = parser.take_while(is_separator);
        if parser.0.is_empty() {
            return Ok(list);
        }
        if separator.is_empty() {
            return Err("expected a comma between addresses");
        }
    }
}

/// Whether a character may be part of a word without quotes.
pub(super) fn is_atom_char(c: char) -> bool {
    !c.is_ascii_control() && !" ()<>[]:;@\\,\"".contains(c)
}

/// A text as a quoted string.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn is_dot_atom(text: &str) -> bool {
    text.split('.').all(|atom| !atom.is_empty() && atom.chars().all(is_atom_char))
}

impl<'a> Parser<'a> {
    /// The input after `name:`, if a group begins here.
    fn group_name(mut self) -> Option<Self> {
        (!self.words().ok()?.is_empty() && self.take(':')).then_some(self)
    }

    fn group_members(&mut self, list: &mut Vec<Mailbox>) -> Parsed<()> {
        self.skip_spaces();
        if self.take(';') {
            return Ok(());
        }
        loop {
            list.push(self.mailbox()?);
            self.skip_comments()?;
            if self.take(';') {
                return Ok(());
            }
            if !self.take(',') {
                return Err("expected a comma, or a semicolon at the end of the group");
            }
        }
    }

    /// `a@b`, `a@b (name)` or `name <a@b>`.
    fn mailbox(&mut self) -> Parsed<Mailbox> {
        self.skip_spaces();
        if self.0.is_empty() {
            return Err("no address");
        }
        let mut bare = *self;
        if let Ok(address) = bare.address() {
            *self = bare;
            return Ok(Mailbox { name: self.comment()?.unwrap_or_default(), address });
        }
        let name = self.words()?.join(" ");
        if !self.take('<') {
            return Err(
                "expected user@host or Name <user@host>; put a name with punctuation in double quotes",
            );
        }
        let address = self.address()?;
        self.take('>').then_some(Mailbox { name, address }).ok_or("expected > after the address")
    }

    /// The words of a name, without the comments that follow them.
    fn words(&mut self) -> Parsed<Vec<String>> {
        let mut words = Vec::new();
        loop {
            words.push(match self.take_while(|c| is_atom_char(c) || "[]".contains(c)) {
                "" if self.take('"') => self.quoted_string()?,
                "" => return Ok(words),
                atom => atom.to_owned(),
            });
            self.skip_comments()?;
        }
    }

    fn address(&mut self) -> Parsed<String> {
        self.skip_spaces();
        let local =
            if self.take('"') { self.quoted_string()? } else { self.dot_atom()?.to_owned() };
        if local.is_empty() || !self.take('@') {
            return Err("expected user@host");
        }
        let local = if is_dot_atom(&local) { local } else { quoted(&local) };
        self.skip_spaces();
        if !self.take('[') {
            return Ok(format!("{local}@{}", self.dot_atom()?));
        }
        let literal = self.take_while(|c| c != ']');
        match literal.strip_prefix("IPv6:").unwrap_or(literal).parse::<IpAddr>() {
            Ok(_) if self.take(']') => Ok(format!("{local}@[{literal}]")),
            _ => Err("expected an IP address in square brackets"),
        }
    }

    fn dot_atom(&mut self) -> Parsed<&'a str> {
        let text = self.take_while(is_atom_char);
        is_dot_atom(text).then_some(text).ok_or("the user or host is empty or has a misplaced dot")
    }

    /// The content of a quoted string whose opening quote is consumed.
    fn quoted_string(&mut self) -> Parsed<String> {
        let mut text = String::new();
        while !self.take('"') {
            self.take('\\');
            match self.next_char().ok_or("unclosed quoted string")? {
                c if c.is_ascii_control() && c != '\t' => {
                    return Err("control character in a quoted string");
                }
                c => text.push(c),
            }
        }
        Ok(text)
    }

    /// The content of the comment that follows, if one does. Comments can be nested.
    fn comment(&mut self) -> Parsed<Option<String>> {
        self.skip_spaces();
        if !self.take('(') {
            return Ok(None);
        }
        let (mut text, mut depth) = (String::new(), 0_usize);
        loop {
            let is_escaped = self.take('\\');
            let c = self.next_char().ok_or("unclosed comment")?;
            match c {
                _ if is_escaped => {}
                '(' => depth += 1,
                ')' if depth == 0 => return Ok(Some(text)),
                ')' => depth -= 1,
                _ => {}
            }
            text.push(c);
        }
    }

    fn skip_comments(&mut self) -> Parsed<()> {
        while self.comment()?.is_some() {}
        Ok(())
    }

    fn skip_spaces(&mut self) {
        self.0 = self.0.trim_start_matches(SPACES);
    }

    fn take(&mut self, expected: char) -> bool {
        self.0.starts_with(expected) && self.next_char().is_some()
    }

    fn take_while(&mut self, is_part: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.0.split_at(self.0.find(|c| !is_part(c)).unwrap_or(self.0.len()));
        self.0 = rest;
        taken
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.0.chars().next()?;
        self.0 = &self.0[c.len_utf8()..];
        Some(c)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_lists_give_their_addresses() {
        for (text, expected) in [
            (" ,a@b ,, c@ d,", "a@b|c@d"),
            (r"A. (x (y\))) B < a@b> (z), c@d (e, f)", "a@b|c@d"),
            ("none:; (x), ops: a@b, C <c@d>;, e@f", "a@b|c@d|e@f"),
            (r#""a\b"@c, "d \">"@e, "" <f@g>"#, r#"ab@c|"d \">"@e|f@g"#),
            ("=?utf-8?q?=C3=9C?= <ü@例え.jp>", "ü@例え.jp"),
            ("a@[10.0.0.1], b@[::1]", "a@[10.0.0.1]|b@[::1]"),
            ("[Prod] =?gb2312?b?uOa+rw==?= <a@[IPv6:::1]>", "a@[IPv6:::1]"),
        ] {
            let list = parse_list(text).unwrap().into_iter().map(|mailbox| mailbox.address);
            assert_eq!(list.collect::<Vec<_>>().join("|"), expected, "{text}");
        }
    }

    #[test]
    fn invalid_lists_are_rejected() {
        let texts = "|,|a|a@|a.@b|a@b..c|a @b|<a@b >|a@b c@d|a@b;c@d|(x) a@b|a@b (x|\"\"@b|\"a\r\"@b|a@[b]|\
                     A, B <a@b>|g: a@b|g: a@b,;|g: h:;;|:a@b;";
        for text in texts.split('|') {
            assert!(parse_list(text).is_err(), "{text:?}");
        }
    }
}
