//! Whose data it is. A mandatory part of every key, frame and call.

use std::fmt;
use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The tenant when tenancy is off.
pub const ANONYMOUS: &str = "anonymous";

/// The label that says whose a series is, where an answer has series of several tenants.
pub const TENANT_LABEL: &str = "__tenant_id__";

/// What [`TENANT_LABEL`] is called there if a series has been stored with it, as in Mimir.
pub const ORIGINAL_TENANT_LABEL: &str = "original___tenant_id__";

/// The most tenants that a request may ask at once.
pub const TENANTS_MAX: usize = 64;

/// The longest tenant id, in bytes.
pub const TENANT_ID_BYTES_MAX: usize = 150;

/// A validated tenant id: 1 to 150 of `A-Z a-z 0-9 ! - _ . * ' ( )`, but neither `.` nor `..`.
///
/// The character set is Mimir's, so that existing ids carry over; none of them can escape a path.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TenantId(Arc<str>);

/// Whose data a request asks for: one tenant or several, in the order of their ids, each once.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Tenants(Arc<[TenantId]>);

/// Why a text is not a tenant id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TenantIdError {
    /// Nothing was given.
    #[error("tenant id is empty")]
    Empty,
    /// More than [`TENANT_ID_BYTES_MAX`] bytes.
    #[error("tenant id has {bytes} bytes, the limit is {TENANT_ID_BYTES_MAX}")]
    TooLong {
        /// The length that was given.
        bytes: usize,
    },
    /// A character outside the set, or a path component.
    #[error(
        "tenant id {id:?} has a character outside A-Z a-z 0-9 ! - _ . * ' ( ) or is a path component"
    )]
    Unsupported {
        /// The text that was given.
        id: String,
    },
    /// More than [`TENANTS_MAX`].
    #[error("{count} tenants are queried at once, the limit is {TENANTS_MAX}")]
    TooMany {
        /// How many were named.
        count: usize,
    },
}

impl TenantId {
    /// Checks and keeps `id`.
    ///
    /// # Errors
    /// When `id` is empty, too long, or has a character outside the set.
    pub fn new(id: &str) -> Result<Self, TenantIdError> {
        if id.is_empty() {
            return Err(TenantIdError::Empty);
        }
        if id.len() > TENANT_ID_BYTES_MAX {
            return Err(TenantIdError::TooLong { bytes: id.len() });
        }
        let allowed = |b: u8| b.is_ascii_alphanumeric() || b"!-_.*'()".contains(&b);
        if id == "." || id == ".." || !id.bytes().all(allowed) {
            return Err(TenantIdError::Unsupported { id: id.to_owned() });
        }
        Ok(Self(Arc::from(id)))
    }

    /// The tenant of a cluster without tenancy.
    #[must_use]
    pub fn anonymous() -> Self {
        Self(Arc::from(ANONYMOUS))
    }

    /// The id as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Tenants {
    /// Reads one id, or several with `|` between them, as Mimir's `X-Scope-OrgID` has them.
    ///
    /// # Errors
    /// When one of them is not an id, or when there are too many.
    pub fn parse(text: &str) -> Result<Self, TenantIdError> {
        let count = text.split('|').count();
        if count > TENANTS_MAX {
            return Err(TenantIdError::TooMany { count });
        }
        let mut ids = text.split('|').map(TenantId::new).collect::<Result<Vec<_>, _>>()?;
        ids.sort();
        ids.dedup();
        Ok(Self(ids.into()))
    }

    /// The only one, if there are not several.
    #[must_use]
    pub fn single(&self) -> Option<&TenantId> {
        if let [tenant] = &*self.0 { Some(tenant) } else { None }
    }

    /// The first one: there always is one.
    #[must_use]
    pub fn first(&self) -> &TenantId {
        &self.0[0]
    }

    /// All of them; never none.
    #[must_use]
    pub fn ids(&self) -> &[TenantId] {
        &self.0
    }
}

impl From<TenantId> for Tenants {
    fn from(tenant: TenantId) -> Self {
        Self(Arc::from([tenant]))
    }
}

impl fmt::Display for Tenants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, tenant) in self.0.iter().enumerate() {
            write!(f, "{}{tenant}", if i == 0 { "" } else { "|" })?;
        }
        Ok(())
    }
}

impl fmt::Debug for TenantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TenantId({})", self.0)
    }
}

impl fmt::Display for TenantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for TenantId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for TenantId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_components_and_odd_characters_are_refused() {
        for id in ["", ".", "..", "a/b", "a\0", "a b", "é", &"x".repeat(151)] {
            assert!(TenantId::new(id).is_err(), "{id:?}");
        }
        for id in ["anonymous", "team-1", "a.b", "(x)*'!_", &"x".repeat(150)] {
            assert_eq!(TenantId::new(id).unwrap().as_str(), id);
        }
    }

    #[test]
    fn several_tenants_are_asked_in_the_order_of_their_ids() {
        let tenants = Tenants::parse("b|a|b").unwrap();
        assert_eq!((tenants.to_string(), tenants.single()), ("a|b".to_owned(), None));
        let one = Tenants::parse("a|a").unwrap();
        assert_eq!(one.single(), Some(&TenantId::new("a").unwrap()));
        for text in ["", "|", "a|", "a|..", &["a"; TENANTS_MAX + 1].join("|")] {
            assert!(Tenants::parse(text).is_err(), "{text}");
        }
    }
}
