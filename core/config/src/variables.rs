//! Variables of the environment in external labels, so that one file serves many nodes: `$NAME`, `${NAME}`,
//! and `$$` for a dollar.
//!
//! It is Go's `os.Expand`, corners included: a digit or one of `*#$@!?-` is a name of one character, braces
//! without a name between them and a brace that is never closed are left out.

/// `text` with the values of the variables that it names.
pub(super) fn expand(text: &str, value_of: impl Fn(&str) -> String) -> String {
    let (mut expanded, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, behind)) = rest.split_once('$') {
        expanded.push_str(before);
        rest = match name_behind(behind) {
            Some(("", tail)) => tail,
            Some(("$", tail)) => {
                expanded.push('$');
                tail
            }
            Some((name, tail)) => {
                expanded.push_str(&value_of(name));
                tail
            }
            None => {
                expanded.push('$');
                behind
            }
        };
    }
    expanded.push_str(rest);
    expanded
}

/// The name that stands behind a dollar, and what is behind the name; `None` where none does. The name is
/// empty when there are only its braces.
fn name_behind(text: &str) -> Option<(&str, &str)> {
    if let Some(inner) = text.strip_prefix('{') {
        return Some(inner.split_once('}').unwrap_or(("", inner)));
    }
    if text.starts_with(|c: char| "*#$@!?-".contains(c) || c.is_ascii_digit()) {
        return Some(text.split_at(1));
    }
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let end = text.find(|c: char| !is_part(c)).unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_found_as_go_finds_them() {
        let expand = |text| expand(text, |name| format!("<{name}>"));
        for (text, expected) in [
            ("eu-1", "eu-1"),
            ("$ZONE", "<ZONE>"),
            ("${ZONE}b", "<ZONE>b"),
            ("$ZONE-${HOST_1}/$ZONE", "<ZONE>-<HOST_1>/<ZONE>"),
            ("5$$", "5$"),
            ("5$", "5$"),
            ("$$ZONE", "$ZONE"),
            ("${$}", "$"),
            ("a $ b", "a $ b"),
            ("$12", "<1>2"),
            ("$é", "$é"),
            ("a${}b", "ab"),
            ("${ZONE", "ZONE"),
            ("${a b}", "<a b>"),
        ] {
            assert_eq!(expand(text), expected, "{text}");
        }
    }
}
