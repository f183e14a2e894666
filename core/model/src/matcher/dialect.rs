//! Regular expressions of Go's dialect, which Prometheus has, in the dialect of our compiler.
//!
//! Both descend from RE2 and differ in corners (`regexp/syntax` against `regex`'s documentation). What Go
//! refuses is refused here, in Go's words: stacked repetitions, more than a thousand of them, flags and escapes
//! that only others know. The rest is written so that it means the same: Go takes a brace that counts nothing
//! for itself, keeps `\d`, `\w`, `\s` and `\b` to ASCII, quotes with `\Q…\E`, has octal numbers, and knows
//! neither sets within brackets nor the word marks `\<` and `\>`.
//!
//! Each byte is looked at a few times at most, whatever the expression: it may have several mebibytes.

mod characters;

use std::borrow::Cow;

use super::refusal;
pub(super) use characters::escaped;

/// The most repetitions of one thing; those inside each other are multiplied.
const REPEATS_MAX: u32 = 1_000;

/// The expression that matches here what `go` matches in Go.
///
/// # Errors
/// When it is none there: Go's reason, and the part that Go complains of.
pub(super) fn translate(go: &str) -> Result<Cow<'_, str>, String> {
    if !go.contains(['\\', '[', '{', '(', ')', '*', '+', '?']) {
        return Ok(Cow::Borrowed(go));
    }
    let mut translator = Translator {
        text: go,
        at: 0,
        out: String::with_capacity(go.len() + 16),
        level: Level::default(),
        above: Vec::new(),
        repetition: None,
        named_sets_end: go.rfind(":]").unwrap_or(0),
    };
    translator.run()?;
    Ok(Cow::Owned(translator.out))
}

struct Translator<'a> {
    text: &'a str,
    /// The next byte to read.
    at: usize,
    out: String,
    level: Level,
    /// The groups around this one.
    above: Vec<Level>,
    /// Where the repetition began that has just been read.
    repetition: Option<usize>,
    /// Where the last `:]` is; behind it nobody looks for another.
    named_sets_end: usize,
}

/// What was read of a group.
#[derive(Debug, Clone, Copy, Default)]
struct Level {
    /// The most repetitions of anything in it, but for its last part.
    repeats: u32,
    /// The same of its last part, which a repetition would take; `None` where there is nothing to repeat.
    last: Option<u32>,
}

impl Level {
    /// Adds a part in which something is repeated so often.
    fn push(&mut self, repeats: u32) {
        self.repeats = self.most();
        self.last = Some(repeats);
    }

    fn end_alternative(&mut self) {
        self.repeats = self.most();
        self.last = None;
    }

    fn most(self) -> u32 {
        self.repeats.max(self.last.unwrap_or(1))
    }
}

impl<'a> Translator<'a> {
    fn run(&mut self) -> Result<(), String> {
        while let Some(c) = self.rest().chars().next() {
            let previous = self.repetition.take();
            match c {
                '\\' => self.escape()?,
                '[' => self.brackets()?,
                '(' => self.open()?,
                ')' => self.close()?,
                '|' => {
                    self.level.end_alternative();
                    self.copy(1);
                }
                '*' | '+' | '?' | '{' => self.repeat(previous)?,
                c => {
                    self.level.push(1);
                    self.copy(c.len_utf8());
                }
            }
        }
        match self.above.is_empty() {
            true => Ok(()),
            false => Err(refusal("missing closing )", self.text)),
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Takes so many bytes over as they are.
    fn copy(&mut self, length: usize) {
        let text = &self.rest()[..length];
        self.out.push_str(text);
        self.at += length;
    }

    /// A repetition; `previous` is where one began that ends right before it.
    fn repeat(&mut self, previous: Option<usize>) -> Result<(), String> {
        let (start, rest) = (self.at, self.rest());
        let (mut length, times) = match counter(rest) {
            Some((length, min, max)) => {
                if min > REPEATS_MAX || max.is_some_and(|max| max > REPEATS_MAX || max < min) {
                    return Err(refusal("invalid repeat count", &rest[..length]));
                }
                (length, max.unwrap_or(min.max(1)))
            }
            None if rest.starts_with('{') => {
                self.out.push_str("\\{");
                self.at += 1;
                self.level.push(1);
                return Ok(());
            }
            None => (1, 1),
        };
        length += usize::from(rest[length..].starts_with('?'));
        if let Some(previous) = previous {
            let culprit = &self.text[previous..start + length];
            return Err(refusal("invalid nested repetition operator", culprit));
        }
        let Some(inside) = self.level.last else {
            return Err(refusal("missing argument to repetition operator", &rest[..length]));
        };
        // What is never there counts as little as what is there once.
        let repeats = inside.saturating_mul(times).max(1);
        if repeats > REPEATS_MAX {
            return Err(refusal("invalid repeat count", &rest[..length]));
        }
        self.level.last = Some(repeats);
        self.repetition = Some(start);
        self.copy(length);
        Ok(())
    }

    /// A parenthesis, with what a question mark behind it says.
    fn open(&mut self) -> Result<(), String> {
        let rest = self.rest();
        let Some(inside) = rest.strip_prefix("(?") else {
            self.begin_group(1);
            return Ok(());
        };
        let name = inside.strip_prefix("P<").or_else(|| inside.strip_prefix('<'));
        if let Some(name) = name.filter(|name| !name.is_empty()) {
            return self.named_group(name);
        }
        let refused = |end: usize| refusal("invalid or unsupported Perl syntax", &rest[..end]);
        let (mut is_off, mut has_flag) = (false, false);
        for (at, c) in rest.char_indices().skip(2) {
            let end = at + c.len_utf8();
            match c {
                'i' | 'm' | 's' | 'U' => has_flag = true,
                '-' if !is_off => (is_off, has_flag) = (true, false),
                ':' | ')' if is_off && !has_flag => return Err(refused(end)),
                ':' => {
                    self.begin_group(end);
                    return Ok(());
                }
                ')' => {
                    // `(?)` changes nothing, and ours does not know it.
                    match has_flag {
                        true => self.copy(end),
                        false => self.at += end,
                    }
                    return Ok(());
                }
                _ => return Err(refused(end)),
            }
        }
        Err(refused(rest.len()))
    }

    /// A group with a name, which `name` begins with.
    fn named_group(&mut self, name: &str) -> Result<(), String> {
        let rest = self.rest();
        let Some(end) = name.find('>') else {
            return Err(refusal("invalid named capture", rest));
        };
        let length = rest.len() - name.len() + end + 1;
        let is_word = |b: u8| b == b'_' || b.is_ascii_alphanumeric();
        if end == 0 || !name[..end].bytes().all(is_word) {
            return Err(refusal("invalid named capture", &rest[..length]));
        }
        self.begin_group(length);
        Ok(())
    }

    fn begin_group(&mut self, length: usize) {
        self.copy(length);
        self.above.push(std::mem::take(&mut self.level));
    }

    fn close(&mut self) -> Result<(), String> {
        let Some(outer) = self.above.pop() else {
            return Err(refusal("unexpected )", self.text));
        };
        let inner = std::mem::replace(&mut self.level, outer);
        self.level.push(inner.most());
        self.copy(1);
        Ok(())
    }
}

/// `{2}`, `{2,}`, `{2,3}` at the start of `text`: its length, the least and the most.
fn counter(text: &str) -> Option<(usize, u32, Option<u32>)> {
    let inside = text.strip_prefix('{')?;
    let end = inside.find(|c: char| !c.is_ascii_digit() && c != ',')?;
    let inside = inside[end..].starts_with('}').then(|| &inside[..end])?;
    let number = |digits: &str| {
        let is_number = digits == "0" || !digits.starts_with('0') && !digits.is_empty();
        is_number.then(|| digits.parse().unwrap_or(u32::MAX))
    };
    let (min, max) = match inside.split_once(',') {
        None => (number(inside)?, Some(number(inside)?)),
        Some((min, "")) => (number(min)?, None),
        Some((_, max)) if max.contains(',') => return None,
        Some((min, max)) => (number(min)?, Some(number(max)?)),
    };
    Some((end + 2, min, max))
}

#[cfg(test)]
mod tests;
