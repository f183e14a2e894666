//! Names tenants in the message of a problem, in a form from which they can be removed for a restricted reader.
//!
//! Processes exchange problems only as text, so the names follow a marker that only this module writes and matches.

use model::TenantId;

use crate::access::Scope;

const MARKER: &str = "; affected tenants: ";

/// The most tenants that a message names. Even with the longest names, it is not abridged before the marker.
const NAMED_MAX: usize = 3;

/// Appends the names of `tenants` to a message.
#[must_use]
pub fn with_tenants(message: &str, tenants: &[TenantId]) -> String {
    let names: Vec<&str> = tenants.iter().take(NAMED_MAX).map(TenantId::as_str).collect();
    let names = names.join(", ");
    match tenants.len() {
        0 => message.to_owned(),
        1..=NAMED_MAX => format!("{message}{MARKER}{names}"),
        count => format!("{message}{MARKER}{names}, and {} more", count - NAMED_MAX),
    }
}

/// Removes the names that [`with_tenants`] has appended, except for those in `scope`.
#[must_use]
pub fn restrict_tenants(message: &str, scope: &Scope) -> String {
    let (Scope::Listed(visible), Some((text, names))) = (scope, message.split_once(MARKER)) else {
        return message.to_owned();
    };
    let named = visible.iter().filter(|it| names.split(", ").any(|name| name == it.as_str()));
    with_tenants(text, &named.cloned().collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_sees_only_the_tenants_in_its_scope() {
        let ids =
            |names: &str| names.split(' ').map(|it| TenantId::new(it).unwrap()).collect::<Vec<_>>();
        let message = with_tenants("fails", &ids("a b c d"));
        for (scope, expected) in [
            (Scope::All, "fails; affected tenants: a, b, c, and 1 more"),
            (Scope::Listed(ids("c x")), "fails; affected tenants: c"),
            (Scope::Listed(ids("more")), "fails"),
        ] {
            assert_eq!(restrict_tenants(&message, &scope), expected);
        }
    }
}
