//! Upper and lower case as Go has them.

/// `strings.ToUpper`: each character becomes one character.
pub(super) fn to_upper(text: &str) -> String {
    text.chars().map(|c| single(c.to_uppercase(), c)).collect()
}

/// `strings.ToLower`
pub(super) fn to_lower(text: &str) -> String {
    text.chars().map(|c| single(c.to_lowercase(), c)).collect()
}

fn single(mut cased: impl ExactSizeIterator<Item = char>, c: char) -> char {
    if cased.len() == 1 { cased.next().unwrap_or(c) } else { c }
}

/// `cases.Title`: words begin in upper case. Whether the rest of them becomes lower case is for the caller to say.
pub(super) fn to_title(text: &str, lowers_rest: bool) -> String {
    let mut out = String::with_capacity(text.len());
    let (mut is_in_word, mut after_mark) = (false, false);
    for c in text.chars() {
        let is_mark = joins_words(c);
        // One mark joins two words, several do not.
        is_in_word &= !(after_mark && is_mark);
        after_mark = is_mark;
        if !c.is_lowercase() && !c.is_uppercase() {
            is_in_word &=
                is_mark || c == '_' || c.is_alphanumeric() && !is_unspaced(c) || is_combining(c);
            out.push(c);
        } else if is_in_word {
            out.push(if lowers_rest { single(c.to_lowercase(), c) } else { c });
        } else {
            let mut upper = c.to_uppercase();
            out.extend(upper.next());
            out.extend(upper.flat_map(char::to_lowercase));
            is_in_word = true;
        }
    }
    out
}

/// The dot in `a.b`, the apostrophe in `it's`, and the like.
fn joins_words(c: char) -> bool {
    matches!(
        c,
        '\'' | '.'
            | ':'
            | '\u{b7}'
            | '\u{387}'
            | '\u{55f}'
            | '\u{5f4}'
            | '\u{2018}'
            | '\u{2019}'
            | '\u{2024}'
            | '\u{2027}'
            | '\u{ff07}'
            | '\u{ff0e}'
            | '\u{ff1a}'
    )
}

/// Thai, Lao, kana and Han, which are written without spaces, and so end a word of another script.
fn is_unspaced(c: char) -> bool {
    matches!(c, '\u{e00}'..='\u{eff}' | '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}')
}

fn is_combining(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{36f}' | '\u{200d}' | '\u{fe0f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_begin_in_upper_case() {
        for (text, title, lowered) in [
            ("aa bb CC", "Aa Bb CC", "Aa Bb Cc"),
            ("it's a node.exporter", "It's A Node.exporter", "It's A Node.exporter"),
            ("foo_bar foo-bar FOO..bar", "Foo_bar Foo-Bar FOO..Bar", "Foo_bar Foo-Bar Foo..Bar"),
            ("1st été", "1St Été", "1St Été"),
        ] {
            assert_eq!(to_title(text, false), title);
            assert_eq!(to_title(text, true), lowered);
        }
        assert_eq!(to_upper("straße é"), "STRAßE É");
        assert_eq!(to_lower("ÀB"), "àb");
    }
}
