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
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use super::blocked_queries::BlockedQuery;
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
    ignored: Ignored,
}

/// What a file is accepted with, but has no effect.
#[derive(Default)]
struct Ignored {
    names: BTreeSet<&'static str>,
    /// A warning for each invalid rule; `None` if those are errors.
    invalid_rules: Option<Vec<String>>,
}

/// A value, or why it is invalid. The decoder walks a parsed tree, so it can continue after an error.
struct MaybeInvalid<T>(Result<T, String>);

/// Reads `overrides`.
struct Tenants<'a> {
    default: &'a TenantLimits,
    tenants: HashMap<TenantId, Arc<TenantLimits>>,
    ignored: &'a mut Ignored,
}

/// Reads the section of one tenant.
struct Tenant<'a> {
    limits: TenantLimits,
    id: &'a TenantId,
    ignored: &'a mut Ignored,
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

    /// As [`LimitsFile::read`], but invalid drop rules, blocked queries and retention periods, and protections that are not
    /// enforced, are skipped with a warning. Earlier versions accepted any value for them, and their files must still start a node.
    ///
    /// # Errors
    /// When it cannot be read, or has another mistake.
    pub fn read_at_startup(path: &Path, default: &Arc<TenantLimits>) -> Result<Self, Error> {
        let ignored = Ignored { invalid_rules: Some(Vec::new()), ..Ignored::default() };
        let file =
            Self::parse_with(&path.display().to_string(), &read_text(path)?, default, ignored);
        file.map_err(|mistake| Error::invalid(path, [&mistake]))
    }

    /// As [`LimitsFile::read`], for a text that was read already.
    ///
    /// # Errors
    /// For the first mistake in it.
    pub fn parse(name: &str, text: &str, default: &Arc<TenantLimits>) -> Result<Self, Mistake> {
        Self::parse_with(name, text, default, Ignored::default())
    }

    fn parse_with(
        name: &str,
        text: &str,
        default: &Arc<TenantLimits>,
        ignored: Ignored,
    ) -> Result<Self, Mistake> {
        let mut sections = Sections { default, tenants: None, ignored };
        let read = YamlDocument::parse(text, Dialect::Own).and_then(|document| {
            document.check_end()?;
            document.decode(document.root(), Mapping(&mut sections))
        });
        read.map_err(|error| Mistake::new(name, &error))?;
        let overrides = sections.tenants.ok_or_else(|| {
            let reason = "overrides is missing; write `overrides: {}` if no tenant has overrides";
            Mistake::between_lines(name, reason)
        })?;
        let unused = sections.ignored.names.into_iter();
        let invalid = sections.ignored.invalid_rules.into_iter().flatten();
        let invalid = invalid.map(|warning| format!("{name}: {warning}"));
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
            warnings: warnings.chain(relabeled).chain(invalid).collect(),
        })
    }
}

impl EntryReader for Sections<'_> {
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        if key != "overrides" {
            return skip(key, &[&["overrides"], unused::SECTIONS], map, &mut self.ignored.names);
        }
        let (default, ignored) = (self.default, &mut self.ignored);
        let mut tenants = Tenants { default, tenants: HashMap::new(), ignored };
        map.next_value_seed(Mapping(&mut tenants))?;
        self.tenants = Some(tenants.tenants);
        Ok(())
    }
}

impl EntryReader for Tenants<'_> {
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        let id = TenantId::new(key).map_err(|error| refused(&error.to_string()))?;
        let mut tenant = Tenant { limits: self.default.clone(), id: &id, ignored: self.ignored };
        map.next_value_seed(Mapping(&mut tenant))?;
        let limits = Arc::new(tenant.limits);
        self.tenants.insert(id, limits);
        Ok(())
    }
}

impl EntryReader for Tenant<'_> {
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        if self.read_rules_leniently(key, map) {
            return Ok(());
        }
        if let Some(remedy) = unused::remedy(key).filter(|_| unused::LIMITS.contains(&key)) {
            return self.refuse_protection(key, remedy, map);
        }
        if !self.limits.read(key, map)? {
            return skip(key, &[TenantLimits::NAMES, unused::LIMITS], map, &mut self.ignored.names);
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

impl Tenant<'_> {
    /// Refuses a protection that Varve does not provide. At startup that is a warning, because earlier versions accepted it.
    fn refuse_protection<'de, A: MapAccess<'de>>(
        &mut self,
        key: &str,
        remedy: &str,
        map: &mut A,
    ) -> Result<(), A::Error> {
        let is_on = match map.next_value::<Value>() {
            Ok(Value::Null | Value::Bool(false)) => false,
            Ok(Value::String(text)) => !text.is_empty(),
            Ok(Value::Array(items)) => !items.is_empty(),
            Ok(_) | Err(_) => true,
        };
        if !is_on {
            return Ok(());
        }
        let reason =
            format!("{key} has no effect here, so it protects nothing; remove it, and {remedy}");
        let Some(warnings) = &mut self.ignored.invalid_rules else { return Err(refused(&reason)) };
        warnings.push(format!("tenant {}: {reason}", self.id));
        Ok(())
    }

    /// Returns whether it has read the value of `key`.
    fn read_rules_leniently<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> bool {
        let Some(warnings) = &mut self.ignored.invalid_rules else { return false };
        let (id, limits) = (self.id, &mut self.limits);
        let mut warn = |what: &str, reason: &str| {
            warnings.push(format!("ignoring {what} of tenant {id}: {reason}"));
        };
        match key {
            // Later rules may depend on the invalid one, so none is applied.
            "metric_relabel_configs" | "metric_relabeling_enabled" => {
                if let Err(error) = limits.read(key, map) {
                    limits.metric_relabeling_enabled = false;
                    warn("metric_relabel_configs", &error.to_string());
                }
            }
            "compactor_blocks_retention_period" => {
                if let Err(error) = limits.read(key, map) {
                    warn(key, &error.to_string());
                }
            }
            "blocked_queries" => {
                let entries = map.next_value::<Option<Vec<MaybeInvalid<BlockedQuery>>>>();
                let entries = entries.inspect_err(|error| warn(key, &error.to_string()));
                for MaybeInvalid(entry) in entries.ok().flatten().unwrap_or_default() {
                    match entry {
                        Ok(entry) => limits.blocked_queries.push(entry),
                        Err(reason) => warn("an entry in blocked_queries", &reason),
                    }
                }
            }
            _ => return false,
        }
        true
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for MaybeInvalid<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(T::deserialize(deserializer).map_err(|error| error.to_string())))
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
