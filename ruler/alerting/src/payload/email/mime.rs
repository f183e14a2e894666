//! A mail as SMTP carries it: an envelope, headers with encoded words (RFC 2047), and a `multipart/alternative` body.
//!
//! Only `from` and `to` must be addresses. Headers are free text, and are never rejected.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::Mail;
use super::address::{Mailbox, is_atom_char, parse_list, quoted};
use crate::payload::PayloadError;
use crate::payload::text::begin;

/// Quoted-printable text never contains `=_`.
const BOUNDARY: &str = "=_alternative";

/// Headers in which only the names may be encoded.
const ADDRESS_HEADERS: [&str; 6] = ["From", "Sender", "Reply-To", "To", "Cc", "Bcc"];

/// Configured headers with these names would contradict the body.
const BODY_HEADERS: [&str; 3] = ["Mime-Version", "Content-Type", "Content-Transfer-Encoding"];

/// Longer header lines are folded.
const LINE_BYTES_MAX: usize = 76;

/// Longer words are encoded so that they can be folded: servers may reject lines of more than 998 bytes.
const WORD_BYTES_MAX: usize = 900;

/// The text in one encoded word, which then fits on a line after `Subject: `.
const ENCODED_BYTES_MAX: usize = 39;

/// A mail that is ready to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedMail {
    /// The address for `MAIL FROM`.
    pub sender: String,
    /// The addresses for `RCPT TO`; at least one.
    pub recipients: Vec<String>,
    /// Headers and body. Every line ends with CRLF.
    pub message: String,
}

impl Mail {
    /// Parses the addresses, and encodes headers and body.
    ///
    /// # Errors
    /// When `from` is not one address, or `to` is not a list of addresses.
    pub fn encode(&self) -> Result<EncodedMail, PayloadError> {
        let sender = sender(&self.from)?;
        let recipients = addresses("to", &self.to)?;
        let headers = self.headers.iter();
        let headers =
            headers.filter(|(name, _)| !name.is_empty() && !BODY_HEADERS.contains(&&**name));
        let mut lines: Vec<_> = headers.map(|(name, value)| header(name, value)).collect();
        lines.push("MIME-Version: 1.0".to_owned());
        lines.push(format!("Content-Type: multipart/alternative; boundary=\"{BOUNDARY}\"\r\n"));
        // Mail clients show the last part that they support.
        for (kind, text) in [("plain", &self.text), ("html", &self.html)] {
            let Some(text) = text else { continue };
            lines.extend([
                format!("--{BOUNDARY}"),
                format!("Content-Type: text/{kind}; charset=utf-8"),
                "Content-Transfer-Encoding: quoted-printable\r\n".to_owned(),
                quoted_printable::encode_to_str(text.replace("\r\n", "\n").replace('\n', "\r\n")),
            ]);
        }
        lines.push(format!("--{BOUNDARY}--\r\n"));
        Ok(EncodedMail { sender, recipients, message: lines.join("\r\n") })
    }
}

pub(super) fn sender(text: &str) -> Result<String, PayloadError> {
    let [sender] = <[String; 1]>::try_from(addresses("from", text)?).map_err(|all| {
        PayloadError::Unusable(format!("must be exactly one 'from' address (got: {})", all.len()))
    })?;
    Ok(sender)
}

pub(super) fn addresses(key: &str, text: &str) -> Result<Vec<String>, PayloadError> {
    let invalid = |why| PayloadError::Unusable(format!("parse '{key}' addresses: {why}"));
    match parse_list(text).map_err(invalid)? {
        list if list.is_empty() => Err(invalid("no address")),
        list => Ok(list.into_iter().map(|mailbox| mailbox.address).collect()),
    }
}

/// A header, folded at spaces.
fn header(name: &str, value: &str) -> String {
    let has_names = ADDRESS_HEADERS.contains(&name) && value.split(' ').any(needs_encoding);
    let value = match has_names.then(|| mailboxes(value)).flatten() {
        Some(list) => list.iter().map(encode_mailbox).collect::<Vec<_>>().join(", "),
        None => encode_text(value),
    };
    // A server would take an invalid name for the beginning of the body.
    let mut header = name.replace(|c: char| !c.is_ascii_graphic() || c == ':', "-") + ":";
    let mut line_start = 0;
    for (index, word) in value.trim_matches(' ').split(' ').enumerate() {
        if index > 0 && !word.is_empty() && header.len() - line_start + word.len() >= LINE_BYTES_MAX
        {
            header.push_str("\r\n");
            line_start = header.len();
        }
        header.extend([" ", word]);
    }
    header
}

/// The mailboxes in a header. In one that is not a valid list, any text before a single address is its name.
fn mailboxes(value: &str) -> Option<Vec<Mailbox>> {
    parse_list(value).ok().filter(|list| !list.is_empty()).or_else(|| {
        let (name, rest) = value.split_at(value.find('<')?);
        let [mailbox] = <[Mailbox; 1]>::try_from(parse_list(rest).ok()?).ok()?;
        Some(vec![Mailbox { name: name.trim().to_owned(), ..mailbox }])
    })
}

fn encode_mailbox(Mailbox { name, address }: &Mailbox) -> String {
    let name = match name.as_str() {
        "" => return address.clone(),
        name if needs_encoding(name) => encoded_words(name),
        name if name.chars().all(|c| c == ' ' || is_atom_char(c)) => name.to_owned(),
        name => quoted(name),
    };
    format!("{name} <{address}>")
}

/// Encodes the words that need it. Spaces between two such words are encoded with them, since decoders would drop them.
fn encode_text(text: &str) -> String {
    let words: Vec<_> = text.split(' ').collect();
    let is_plain = |word: &str| !word.is_empty() && !needs_encoding(word);
    let runs = words.chunk_by(|a, b| !is_plain(a) && !is_plain(b)).map(|run| run.join(" "));
    let runs = runs.map(|run| if needs_encoding(&run) { encoded_words(&run) } else { run });
    runs.collect::<Vec<_>>().join(" ")
}

fn needs_encoding(word: &str) -> bool {
    word.len() > WORD_BYTES_MAX || word.contains(|c| !matches!(c, ' '..='~'))
}

fn encoded_words(mut text: &str) -> String {
    let mut words = Vec::new();
    while !text.is_empty() {
        let part = begin(text, ENCODED_BYTES_MAX);
        words.push(format!("=?utf-8?b?{}?=", BASE64_STANDARD.encode(part)));
        text = &text[part.len()..];
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_text_are_encoded_but_addresses_are_not() {
        for (name, value, expected) in [
            ("To", "A (b) <a@b>,", "To: A (b) <a@b>,"),
            ("Cc", "é <a@b>,\"B, C\" <c@d>,é@f", "Cc: =?utf-8?b?w6k=?= <a@b>, \"B, C\" <c@d>, é@f"),
            ("From", "é, b <a@b>", "From: =?utf-8?b?w6ksIGI=?= <a@b>"),
            ("To", "team é", "To: team =?utf-8?b?w6k=?="),
            ("Subject", "a  b é  é c", "Subject: a  b =?utf-8?b?w6kgIMOp?= c"),
            ("X y:\n", "\r\n", "X-y--: =?utf-8?b?DQo=?="),
        ] {
            assert_eq!(header(name, value), expected);
        }
    }

    #[test]
    fn long_headers_are_folded() {
        for (name, part) in [("To", "a@b,"), ("Subject", "x"), ("Subject", "€"), ("Subject", "a b")]
        {
            let header = header(name, &part.repeat(1_000));
            assert!(header.lines().all(|line| line.len() <= LINE_BYTES_MAX), "{header}");
            assert!(header.lines().skip(1).all(|line| line.starts_with(' ')), "{header}");
        }
    }
}
