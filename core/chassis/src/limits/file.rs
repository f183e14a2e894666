//! The file that gives tenants limits of their own, in the form of Mimir's runtime configuration:
//!
//! ```yaml
//! overrides:
//!   team-a:
//!     ingestion_rate: 50000
//!     max_global_series_per_user: 1000000
//! ```
//!
//! What a tenant's section leaves out is as for all tenants. A file without `overrides` is refused: it is more likely
//! half written than meant to lift all limits.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use config::mistake::{Mistake, refused, unknown_key};
use config::yaml::{Dialect, YamlDocument};
use config::{Error, read_text};
use model::TenantId;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};

use super::drop_rules::DropRules;
use super::{LimitsTable, TenantLimits, unused};

/// What a file says.
#[derive(Debug, PartialEq)]
pub struct LimitsFile {
    /// The limits of all tenants.
    pub table: LimitsTable,
    /// One line for each setting that has no effect.
    pub warnings: Vec<String>,
}

/// Reads the file's sections.
struct Sections<'a> {
    default: &'a TenantLimits,
    tenants: Option<HashMap<TenantId, Arc<TenantLimits>>>,
    /// Names without effect.
    unused: BTreeSet<&'static str>,
}

/// Reads `overrides`.
struct Tenants<'a> {
    default: &'a TenantLimits,
    tenants: HashMap<TenantId, Arc<TenantLimits>>,
    unused: &'a mut BTreeSet<&'static str>,
}

/// Reads the section of one tenant.
struct Tenant<'a> {
    limits: TenantLimits,
    unused: &'a mut BTreeSet<&'static str>,
}

/// Reads a mapping, entry by entry.
trait EntryReader {
    /// Reads the value of `key`.
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error>;

    /// Says what is wrong once all entries are read.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

/// A mapping, which may be left empty, for whoever reads its entries.
struct Mapping<'a, R>(&'a mut R);

impl LimitsFile {
    /// Reads the file at `path`. What it leaves out of a tenant's limits is as in `default`.
    ///
    /// # Errors
    /// When it cannot be read, or has a mistake; the text shows the place.
    pub fn read(path: &Path, default: &Arc<TenantLimits>) -> Result<Self, Error> {
        let file = Self::parse(&path.display().to_string(), &read_text(path)?, default);
        file.map_err(|mistake| Error::invalid(path, [&mistake]))
    }

    /// The same for a text that was read already.
    ///
    /// # Errors
    /// For the first mistake in it.
    pub fn parse(name: &str, text: &str, default: &Arc<TenantLimits>) -> Result<Self, Mistake> {
        let mut sections = Sections { default, tenants: None, unused: BTreeSet::new() };
        let read = YamlDocument::parse(text, Dialect::Own).and_then(|document| {
            document.check_end()?;
            document.decode(document.root(), Mapping(&mut sections))
        });
        read.map_err(|error| Mistake::new(name, &error))?;
        let overrides = sections.tenants.ok_or_else(|| {
            let reason = "overrides is missing; write `overrides: {}` if no tenant has overrides";
            Mistake::between_lines(name, reason)
        })?;
        let unused = sections.unused.into_iter();
        let warnings =
            unused.map(|key| format!("{name}: {key} is a Mimir setting that has no effect here"));
        let relabeled = overrides
            .iter()
            .filter(|(_, limits)| limits.drop_rules().is_some_and(DropRules::changes_labels));
        let relabeled: BTreeSet<String> = relabeled
            .map(|(tenant, _)| {
                format!(
                    "{name}: metric_relabel_configs of tenant {tenant} changes labels, which has no effect on stored \
                     series here; rules can only drop whole series"
                )
            })
            .collect();
        Ok(Self {
            table: LimitsTable { default: Arc::clone(default), overrides },
            warnings: warnings.chain(relabeled).collect(),
        })
    }
}

impl EntryReader for Sections<'_> {
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        if key != "overrides" {
            return skip(key, &[&["overrides"], unused::SECTIONS], map, &mut self.unused);
        }
        let (default, unused) = (self.default, &mut self.unused);
        let mut tenants = Tenants { default, tenants: HashMap::new(), unused };
        map.next_value_seed(Mapping(&mut tenants))?;
        self.tenants = Some(tenants.tenants);
        Ok(())
    }
}

impl EntryReader for Tenants<'_> {
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        let id = TenantId::new(key).map_err(|error| refused(&error.to_string()))?;
        let mut tenant = Tenant { limits: self.default.clone(), unused: self.unused };
        map.next_value_seed(Mapping(&mut tenant))?;
        self.tenants.insert(id, Arc::new(tenant.limits));
        Ok(())
    }
}

impl EntryReader for Tenant<'_> {
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        if !self.limits.read(key, map)? {
            return skip(key, &[TenantLimits::NAMES, unused::LIMITS], map, self.unused);
        }
        if key == "ingestion_rate" {
            if self.limits.ingestion_rate == 0.0 {
                // In Mimir the tenant could write nothing, and here it could write as much as it likes.
                return Err(refused(
                    "ingestion_rate must be greater than 0; use .inf for no limit",
                ));
            }
            if self.limits.ingestion_rate.is_infinite() {
                self.limits.ingestion_rate = 0.0;
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        self.limits.check()
    }
}

/// Passes over the value of a key that has no effect.
fn skip<'de, A: MapAccess<'de>>(
    key: &str,
    known: &[&'static [&'static str]],
    map: &mut A,
    unused: &mut BTreeSet<&'static str>,
) -> Result<(), A::Error> {
    let mut names = known.iter().copied().flatten().copied();
    let Some(name) = names.find(|name| *name == key) else { return Err(unknown_key(key, known)) };
    unused.insert(name);
    map.next_value::<IgnoredAny>().map(drop)
}

impl<'de, R: EntryReader> DeserializeSeed<'de> for Mapping<'_, R> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_option(Mapping(&mut *self.0))?;
        self.0.check().map_err(|reason| refused(&reason))
    }
}

impl<'de, R: EntryReader> Visitor<'de> for Mapping<'_, R> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_none<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            self.0.read(&key, &mut map)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
