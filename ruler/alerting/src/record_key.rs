//! Under which keys the state of rules and alerts is replicated (`cluster::Records`).
//!
//! | key | value | written by |
//! |---|---|---|
//! | `unit/rules/TENANT/NAMESPACE/GROUP` | the group as YAML, and where it is from | whoever edits or loads it |
//! | `unit/notify/TENANT` | `alertmanager.yml`, and where it is from | whoever edits or loads it |
//! | `alert/TENANT/NAMESPACE/GROUP/RULE/FINGERPRINT` | an [`Alert`](crate::alert::Alert) | the group's owner |
//! | `builtin/TENANT/FINGERPRINT` | a built-in [`Alert`](crate::alert::Alert), firing or recently resolved | the ruler that sent it |
//! | `holder/TENANT/FILE/NODE` | in which folder a node has found a rule file | that node |
//! | `posted/TENANT/FINGERPRINT` | a [`PostedAlert`](crate::posted_alert::PostedAlert) of another sender | any ruler |
//! | `renewal/TENANT/ID` | later ends of such alerts | any ruler |
//! | `scraped/JOB` | that a configuration has had this scrape job | any ruler that has it |
//! | `silence/TENANT/ID` | a silence | any ruler |
//! | `notice/TENANT/GROUPKEY/RECEIVER/INTEGRATION` | what a receiver was last sent for a group | the tenant's owner |
//! | `batch/TENANT/GROUPKEY` | when the group began | the tenant's owner |
//!
//! Each record below `unit/` is something to do, and has one owner among the rulers. The parts of a key are escaped, so a
//! name may have any character. [`model::records::limits`] lists the kinds that count towards a tenant's share.

use std::fmt::Write;

/// Begins the keys of everything that has an owner.
pub const UNIT: &str = "unit/";

/// `kind/part/part`: a key of these parts.
#[must_use]
pub fn key(kind: &str, parts: &[&str]) -> String {
    let mut key = kind.to_owned();
    for part in parts {
        key.push('/');
        escape(part, &mut key);
    }
    key
}

/// `kind/part/`: what the keys of everything below these parts begin with.
#[must_use]
pub fn prefix(kind: &str, parts: &[&str]) -> String {
    key(kind, parts) + "/"
}

/// The parts of a key behind its kind; `None` if it is not one of `kind`.
#[must_use]
pub fn parts(kind: &str, key: &str) -> Option<Vec<String>> {
    let rest = key.strip_prefix(kind)?.strip_prefix('/')?;
    rest.split('/').map(unescape).collect()
}

/// As in URLs, so that they can be read.
fn escape(part: &str, out: &mut String) {
    for byte in part.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.:=".contains(&byte) {
            out.push(char::from(byte));
        } else {
            write!(out, "%{byte:02X}").expect("a String takes any text");
        }
    }
}

fn unescape(part: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(part.len());
    let mut rest = part.as_bytes();
    while let [first, tail @ ..] = rest {
        if *first == b'%' {
            let digits = tail.get(..2).and_then(|digits| std::str::from_utf8(digits).ok())?;
            bytes.push(u8::from_str_radix(digits, 16).ok()?);
            rest = &tail[2..];
        } else {
            bytes.push(*first);
            rest = tail;
        }
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn a_key_can_be_read_by_people() {
        let made = key("unit/rules", &["anonymous", "/etc/rules.yml", "disk %"]);
        assert_eq!(made, "unit/rules/anonymous/%2Fetc%2Frules.yml/disk%20%25");
        assert_eq!(parts("unit/notify", &made), None);
        assert_eq!(parts("unit/rules", "unit/rules/%F"), None, "cut off");
    }

    proptest! {
        #[test]
        fn parts_come_back(parts_in in prop::collection::vec(any::<String>(), 1..4)) {
            let texts: Vec<&str> = parts_in.iter().map(String::as_str).collect();
            prop_assert_eq!(parts("a/b", &key("a/b", &texts)), Some(parts_in.clone()));
        }
    }
}
