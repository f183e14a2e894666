//! Single characters and sets of them: escapes, and what stands in brackets.

use super::{Translator, refusal};

/// Characters that our compiler gives a meaning, in brackets or outside of them.
const SPECIAL: &str = r"\.+*?()|[]{}^$#&-~";

/// What may stand between `[:` and `:]`, also behind a `^`.
const NAMED_SETS: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];

/// Go's complaint about a set that it does not know, or that ends before it begins.
const BAD_SET: &str = "invalid character class range";

/// Whether brackets surround the place.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClassContext {
    Outside,
    Brackets,
}

impl Translator<'_> {
    /// A backslash outside of brackets.
    pub(super) fn escape(&mut self) -> Result<(), String> {
        match self.rest().chars().nth(1) {
            Some('Q') => {
                self.quoted();
                return Ok(());
            }
            Some('A' | 'B' | 'z') => self.copy(2),
            Some('b') => {
                self.out.push_str("(?-u:\\b)");
                self.at += 2;
            }
            _ => {
                if !self.set(ClassContext::Outside)? {
                    let c = self.character()?;
                    self.literal(c);
                }
            }
        }
        self.level.push(1);
        Ok(())
    }

    /// Plain text from `\Q` to `\E` or to the end.
    fn quoted(&mut self) {
        let text = &self.rest()[2..];
        let (plain, end) = text.split_once("\\E").unwrap_or((text, ""));
        for c in plain.chars() {
            self.literal(c);
            self.level.push(1);
        }
        self.at = self.text.len() - end.len();
    }

    /// Writes a character that stands for itself.
    fn literal(&mut self, c: char) {
        if SPECIAL.contains(c) {
            self.out.push('\\');
        }
        self.out.push(c);
    }

    /// A set of characters.
    pub(super) fn brackets(&mut self) -> Result<(), String> {
        let whole = self.rest();
        self.copy(if whole.starts_with("[^") { 2 } else { 1 });
        let first = self.at;
        loop {
            let (start, rest) = (self.at, self.rest());
            // A bracket in the first place closes nothing.
            if rest.starts_with(']') && start > first {
                self.copy(1);
                self.level.push(1);
                return Ok(());
            }
            if rest.is_empty() {
                return Err(refusal("missing closing ]", whole));
            }
            if self.named_set()? || self.set(ClassContext::Brackets)? {
                continue;
            }
            let from = self.character()?;
            self.literal(from);
            let to = self.rest().strip_prefix('-');
            if to.is_some_and(|to| !to.is_empty() && !to.starts_with(']')) {
                self.at += 1;
                let to = self.character()?;
                if to < from {
                    return Err(refusal(BAD_SET, &self.text[start..self.at]));
                }
                self.out.push('-');
                self.literal(to);
            }
        }
    }

    /// `[:alpha:]` and the like, if that is what comes next.
    fn named_set(&mut self) -> Result<bool, String> {
        let rest = self.rest();
        let Some(inside) = rest.strip_prefix("[:") else { return Ok(false) };
        if self.at + 2 > self.named_sets_end {
            return Ok(false);
        }
        let Some((name, _)) = inside.split_once(":]") else { return Ok(false) };
        let set = &rest[..name.len() + 4];
        if !NAMED_SETS.contains(&name.strip_prefix('^').unwrap_or(name)) {
            return Err(refusal(BAD_SET, set));
        }
        self.copy(set.len());
        Ok(true)
    }

    /// `\d`, `\pL` and the like, if that is what comes next.
    fn set(&mut self, place: ClassContext) -> Result<bool, String> {
        let name = self.rest().strip_prefix('\\').and_then(|inside| inside.chars().next());
        match name {
            Some('p' | 'P') => self.unicode_set()?,
            Some(name @ ('d' | 'w' | 's')) => self.ascii_set(name, "", place),
            Some(name @ ('D' | 'W' | 'S')) => {
                self.ascii_set(name.to_ascii_lowercase(), "^", ClassContext::Outside);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// `\pL`, `\p{Greek}`, `\p{^Greek}`.
    fn unicode_set(&mut self) -> Result<(), String> {
        let rest = self.rest();
        let length = match rest[2..].chars().next() {
            Some('{') => rest.find('}').map(|end| end + 1),
            letter => letter.map(|letter| 2 + letter.len_utf8()),
        };
        let set = &rest[..length.ok_or_else(|| refusal(BAD_SET, rest))?];
        // Ours also knows properties by name and value.
        if set.contains(['=', ':']) {
            return Err(refusal(BAD_SET, set));
        }
        match set.split_once("{^") {
            Some((kind, name)) => {
                self.out.push_str(if kind == "\\p" { "\\P{" } else { "\\p{" });
                self.out.push_str(name);
                self.at += set.len();
            }
            None => self.copy(set.len()),
        }
        Ok(())
    }

    fn ascii_set(&mut self, name: char, not: &str, place: ClassContext) {
        let members = match name {
            'd' => "0-9",
            'w' => "0-9A-Za-z_",
            _ => "\\t\\n\\f\\r ",
        };
        match place {
            ClassContext::Brackets => self.out.push_str(members),
            ClassContext::Outside => {
                for part in ["[", not, members, "]"] {
                    self.out.push_str(part);
                }
            }
        }
        self.at += 2;
    }

    /// Reads one character, escaped or not; there is one.
    fn character(&mut self) -> Result<char, String> {
        let rest = self.rest();
        let Some(inside) = rest.strip_prefix('\\') else {
            let c = rest.chars().next().unwrap_or_default();
            self.at += c.len_utf8();
            return Ok(c);
        };
        if inside.is_empty() {
            return Err(refusal("trailing backslash at end of expression", ""));
        }
        match escaped(inside) {
            Ok((c, length)) => {
                self.at += 1 + length;
                Ok(c)
            }
            Err(length) => Err(refusal("invalid escape sequence", &rest[..=length])),
        }
    }
}

/// A character and the bytes that it takes behind its backslash, or else the bytes up to where they stop to make
/// sense.
type Escaped = Result<(char, usize), usize>;

/// The character that an escape stands for. `text` begins behind its backslash.
pub(in crate::matcher) fn escaped(text: &str) -> Escaped {
    match text.chars().next().unwrap_or_default() {
        'a' => Ok(('\x07', 1)),
        'f' => Ok(('\x0c', 1)),
        'n' => Ok(('\n', 1)),
        'r' => Ok(('\r', 1)),
        't' => Ok(('\t', 1)),
        'v' => Ok(('\x0b', 1)),
        'x' if text[1..].starts_with('{') => long_hexadecimal(text),
        'x' => short_hexadecimal(text),
        '0'..='7' => octal(text),
        c if c.is_ascii() && !c.is_ascii_alphanumeric() => Ok((c, 1)),
        c => Err(c.len_utf8()),
    }
}

/// `x41`
fn short_hexadecimal(text: &str) -> Escaped {
    let length = text.chars().take(3).map(char::len_utf8).sum();
    let mut digits = text.chars().skip(1).map(|c| c.to_digit(16));
    match (digits.next().flatten(), digits.next().flatten()) {
        (Some(high), Some(low)) => character(high * 16 + low, length),
        _ => Err(length),
    }
}

/// `x{1F600}`
fn long_hexadecimal(text: &str) -> Escaped {
    let mut value = 0;
    for (at, c) in text.char_indices().skip(2) {
        let end = at + c.len_utf8();
        let more = c.to_digit(16).map(|digit| value * 16 + digit);
        match more.filter(|more| *more <= u32::from(char::MAX)) {
            Some(more) => value = more,
            None if c == '}' && at > 2 => return character(value, end),
            None => return Err(end),
        }
    }
    Err(text.len())
}

/// Up to three digits. A single one refers to a group in other dialects, unless it is 0.
fn octal(text: &str) -> Escaped {
    let digits = text.bytes().take(3).take_while(|b| (b'0'..=b'7').contains(b)).count();
    if digits == 1 && !text.starts_with('0') {
        return Err(1);
    }
    character(u32::from_str_radix(&text[..digits], 8).map_err(|_| digits)?, digits)
}

fn character(value: u32, length: usize) -> Escaped {
    char::from_u32(value).map(|c| (c, length)).ok_or(length)
}
