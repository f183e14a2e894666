//! `--target`: the roles of a process.

use std::collections::BTreeSet;
use std::str::FromStr;

/// One role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Gateway,
    Ingester,
    Querier,
    Compactor,
    Ruler,
}

/// Which roles a process plays. Those that it does not play are played by other nodes of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target(BTreeSet<Role>);

impl Target {
    pub(crate) fn has(&self, role: Role) -> bool {
        self.0.contains(&role)
    }

    pub(crate) fn is_only(&self, role: Role) -> bool {
        self.roles().eq([role])
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = Role> {
        self.0.iter().copied()
    }

    /// The roles as a certificate names them.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        if self.0.len() == Role::ALL.len() {
            return vec![Role::EVERY];
        }
        self.0.iter().map(|role| role.name()).collect()
    }

    /// Whether a process with these roles evaluates rules.
    pub(crate) fn evaluates_rules(&self) -> bool {
        self.has(Role::Ruler)
    }

    /// Whether a process with these roles is called under the name of the cluster.
    pub(crate) fn serves_nodes(&self) -> bool {
        self.has(Role::Ingester)
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut roles = BTreeSet::new();
        for name in text.split(',').map(str::trim) {
            match Role::ALL.iter().find(|role| role.name() == name) {
                Some(role) => drop(roles.insert(*role)),
                None if name == Role::EVERY => roles.extend(Role::ALL),
                None => {
                    let names = Role::ALL.map(Role::name).join(", ");
                    return Err(format!("unknown role {name:?}; expected all, or any of {names}"));
                }
            }
        }
        Ok(Self(roles))
    }
}

impl Role {
    const ALL: [Self; 5] =
        [Self::Gateway, Self::Ingester, Self::Querier, Self::Compactor, Self::Ruler];
    /// Stands for all of them, also for those that later versions know.
    const EVERY: &str = "all";

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Gateway => "gateway",
            Self::Ingester => "ingester",
            Self::Querier => "querier",
            Self::Compactor => "compactor",
            Self::Ruler => "ruler",
        }
    }
}
