//! What each ruler has listed, and which of them may change the groups of an object.
//!
//! Rulers differ while a watch lags, and while a new configuration is rolled out. Stored groups stay as long as any ruler
//! lists them as they are, so they change once, when the last ruler has the new state. A ruler without a list has no say.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerting::kubernetes::{KubernetesRules, RejectedObjects};
use cluster::records::RulerLease;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::plan::{WantedObject, WantedObjects, wanted_objects};
use crate::config::Config;
use crate::node_files::RulerSettings;
use crate::question::RulerQuestion;
use crate::records::packed::{pack, unpack};

/// The answer to [`RulerQuestion::Kubernetes`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Listing {
    /// The ruler has no `kubernetes_resources`.
    Disabled,
    /// It has no list, or did not answer.
    Pending,
    /// The version of each object, by the namespace of its groups. An invalid object has none.
    Listed(BTreeMap<String, Option<u64>>),
}

/// Finds out which objects the rulers have listed.
#[derive(Debug, Clone)]
pub(crate) struct ObjectInventory {
    /// This process among the rulers.
    pub(crate) name: Arc<str>,
    pub(crate) config: Arc<Config>,
    pub(crate) lease: Arc<dyn RulerLease>,
    pub(crate) settings: watch::Receiver<Arc<RulerSettings>>,
    /// Those that this ruler has failed to store.
    pub(crate) rejected: watch::Sender<RejectedObjects>,
}

impl ObjectInventory {
    pub(crate) fn of_process(&self) -> Listing {
        let settings = Arc::clone(&self.settings.borrow());
        Listing::new(&settings.kubernetes_rules, &wanted_objects(&settings, &self.config))
    }

    /// The listings of the other running rulers, with their names.
    pub(super) async fn of_others(&self) -> Vec<(String, Listing)> {
        let answers = self.lease.ask(pack(&RulerQuestion::Kubernetes)).await;
        let listings = answers.into_iter().map(|(name, answer)| {
            let listing = answer.and_then(|answer| unpack::<Listing>(&answer));
            (name, listing.unwrap_or(Listing::Pending))
        });
        listings.collect()
    }

    /// Whether every running ruler confirms that it has no `kubernetes_resources`.
    pub(crate) async fn is_disabled_everywhere(&self) -> bool {
        self.of_process() == Listing::Disabled && are_disabled(&self.of_others().await)
    }
}

impl Listing {
    pub(super) fn new(rules: &KubernetesRules, wanted: &WantedObjects) -> Self {
        match rules {
            KubernetesRules::Disabled => Self::Disabled,
            KubernetesRules::Pending => Self::Pending,
            KubernetesRules::Listed(_) => {
                let versions = wanted.iter().map(|(namespace, object)| {
                    let valid = object.as_ref().filter(|object| object.is_valid());
                    (namespace.clone(), valid.map(WantedObject::version))
                });
                Self::Listed(versions.collect())
            }
        }
    }

    /// Whether the ruler `name`, which has this listing, may change or remove the `stored` version of an object. Of the rulers
    /// that could, the one with the first name does it.
    pub(super) fn may_change(
        &self,
        name: &str,
        others: &[(String, Self)],
        namespace: &str,
        stored: u64,
    ) -> bool {
        let own = match self {
            Self::Disabled => return are_disabled(others),
            Self::Pending => return false,
            Self::Listed(objects) => objects.get(namespace),
        };
        let mut listed = others.iter().filter_map(|(other, listing)| match listing {
            Self::Listed(objects) => Some((other.as_str(), objects.get(namespace))),
            Self::Disabled | Self::Pending => None,
        });
        match own {
            None => listed.all(|(other, object)| object.is_none() && name <= other),
            // Its groups are revoked. A ruler with a valid version replaces them instead.
            Some(None) => listed.all(|(_, object)| object.is_none_or(Option::is_none)),
            Some(Some(_)) => listed.all(|(other, object)| {
                object.copied().flatten().is_none_or(|version| version != stored && name <= other)
            }),
        }
    }
}

fn are_disabled(listings: &[(String, Listing)]) -> bool {
    listings.iter().all(|(_, listing)| *listing == Listing::Disabled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_ruler_changes_an_object_once_none_lists_the_stored_version() {
        let with = |version: Option<u64>| Listing::Listed([("o".to_owned(), version)].into());
        let (stored, new, invalid) = (with(Some(1)), with(Some(2)), with(None));
        let absent = Listing::Listed(BTreeMap::new());
        for (first, second, expected) in [
            (&new, &new, (true, false)),
            (&new, &stored, (false, false)),
            (&invalid, &new, (false, true)),
            (&absent, &new, (false, true)),
            (&absent, &absent, (true, false)),
            (&absent, &invalid, (false, true)),
            (&invalid, &stored, (false, false)),
            (&absent, &stored, (false, false)),
            (&Listing::Pending, &new, (false, true)),
            (&Listing::Disabled, &absent, (false, true)),
            (&Listing::Disabled, &Listing::Pending, (false, false)),
            (&Listing::Disabled, &Listing::Disabled, (true, true)),
        ] {
            // A ruler that lists the stored version has nothing to change.
            let changes = |own: &Listing, name: &str, other: (&str, &Listing)| {
                let others = [(other.0.to_owned(), other.1.clone())];
                *own != stored && own.may_change(name, &others, "o", 1)
            };
            let found = (changes(first, "a", ("b", second)), changes(second, "b", ("a", first)));
            assert_eq!(found, expected, "{first:?} and {second:?}");
        }
    }
}
