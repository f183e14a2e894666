//! Escaping of names for clients that know only the old alphabet: letters, digits, `_`, and `:` in metric names. The
//! four ways are those of Prometheus' `model/metric.go` (its library `common`). A client chooses one with `escaping=` in
//! `Accept`.
//!
//! Unlike Prometheus, we escape colons in label names: it cannot read them itself.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Whether a name is a metric's, which may have colons, or a label's, which may not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameKind {
    /// A metric.
    Metric,
    /// A label.
    Label,
}

/// How names with other characters are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Escaping {
    /// As they are, in quotes.
    None,
    /// With underscores instead.
    #[default]
    Underscores,
    /// With `_dot_` for dots.
    Dots,
    /// With each character's number: `U__a_2e_b` is `a.b`.
    Values,
}

impl NameKind {
    /// Whether `name` can stand without quotes.
    pub(crate) fn is_plain(self, name: &str) -> bool {
        !name.is_empty() && name.char_indices().all(|(at, c)| self.is_plain_char(at, c))
    }

    const fn is_plain_char(self, at: usize, c: char) -> bool {
        let is_colon = c == ':' && matches!(self, Self::Metric);
        c.is_ascii_alphabetic() || c == '_' || is_colon || (c.is_ascii_digit() && at > 0)
    }
}

/// Reverses [`Escaping::Values`]. Names that are not escaped that way stay as they are.
pub(crate) fn unescape(name: &str) -> Cow<'_, str> {
    let unescaped = name.strip_prefix("U__").and_then(unescape_values);
    unescaped.map_or(Cow::Borrowed(name), Cow::Owned)
}

fn unescape_values(mut rest: &str) -> Option<String> {
    let mut name = String::with_capacity(rest.len());
    while let Some((plain, escape)) = rest.split_once('_') {
        name.push_str(plain);
        // Between two underscores stands a number; two at once are an underscore.
        let (number, tail) = escape.split_once('_')?;
        rest = tail;
        name.push(match number {
            "" => '_',
            _ if number.len() > 6 || number.starts_with('+') => return None,
            _ => char::from_u32(u32::from_str_radix(number, 16).ok()?)?,
        });
    }
    name.push_str(rest);
    Some(name)
}

impl Escaping {
    /// All ways.
    pub(crate) const ALL: [Self; 4] = [Self::None, Self::Underscores, Self::Dots, Self::Values];

    /// The way with this name in `Accept`.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|escaping| escaping.as_str() == name)
    }

    /// Its name in `Accept` and `Content-Type`.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::None => "allow-utf-8",
            Self::Underscores => "underscores",
            Self::Dots => "dots",
            Self::Values => "values",
        }
    }

    /// The name as this client reads it.
    pub(crate) fn apply(self, named: NameKind, name: &str) -> Cow<'_, str> {
        if self == Self::None || named.is_plain(name) {
            return Cow::Borrowed(name);
        }
        let mut escaped = String::from(if self == Self::Values { "U__" } else { "" });
        for (at, c) in name.char_indices() {
            match (self, c) {
                (Self::Dots | Self::Values, '_') => escaped.push_str("__"),
                (Self::Dots, '.') => escaped.push_str("_dot_"),
                _ if named.is_plain_char(at, c) => escaped.push(c),
                (Self::Dots, _) => escaped.push_str("__"),
                (Self::Values, _) => {
                    write!(escaped, "_{:x}_", u32::from(c)).expect("a string takes everything");
                }
                (Self::None | Self::Underscores, _) => escaped.push('_'),
            }
        }
        Cow::Owned(escaped)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn names_are_escaped_as_by_prometheus() {
        let name = "1my.höst_a:b";
        for (escaping, of_metric, of_label) in [
            (Escaping::None, name, name),
            (Escaping::Underscores, "_my_h_st_a:b", "_my_h_st_a_b"),
            (Escaping::Dots, "__my_dot_h__st__a:b", "__my_dot_h__st__a__b"),
            (Escaping::Values, "U___31_my_2e_h_f6_st__a:b", "U___31_my_2e_h_f6_st__a_3a_b"),
        ] {
            assert_eq!(escaping.apply(NameKind::Metric, name), of_metric);
            assert_eq!(escaping.apply(NameKind::Label, name), of_label);
            let old = "old_name:sum";
            assert_eq!(escaping.apply(NameKind::Metric, old), old, "{escaping:?}");
            assert_eq!(Escaping::named(escaping.as_str()), Some(escaping));
        }
        assert_eq!(Escaping::named("rot13"), None);
    }

    #[test]
    fn what_is_not_an_escaped_name_stays() {
        for name in
            ["job", "a__b", "U__a_", "U__a_zz_", "U__a_0002e41_", "U__a_d800_", "U__a_+2e_", "U_"]
        {
            assert_eq!(unescape(name), name);
        }
        assert_eq!(unescape("U__"), "");
        assert_eq!(unescape("U__customer__id"), "customer_id");
        assert_eq!(unescape("U__a_2E_b"), "a.b");
    }

    proptest! {
        #[test]
        fn escaped_names_are_plain_and_values_come_back(name: String) {
            for named in [NameKind::Metric, NameKind::Label] {
                let escaped = Escaping::Values.apply(named, &name);
                prop_assert!(name.is_empty() || named.is_plain(&escaped), "{escaped}");
                prop_assert!(name.starts_with("U__") || unescape(&escaped) == name);
                let underscores = Escaping::Underscores.apply(named, &name);
                prop_assert_eq!(underscores.chars().count(), name.chars().count());
            }
        }
    }
}
