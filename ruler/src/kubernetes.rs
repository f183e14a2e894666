//! Stores the groups of PrometheusRule objects as read-only records, in the namespace `kubernetes/NAMESPACE/NAME`.
//!
//! ```text
//!  this ruler's list ─┬─► objects that differ ─► ask the other rulers ─► one conditional write for each object
//!  stored groups ─────┘
//! ```
//!
//! The writer is chosen among the rulers that hold a lease and have a list ([`listing`]). The owner of a unit would not do: it
//! may have no list. Nothing is asked or written while the records match the list.
//!
//! Rulers without `kubernetes_resources` delete the groups only if one of them has seen a reload remove the section, because
//! those that have it may only be down. Otherwise the groups are reported, and can be deleted over HTTP.

mod listing;
mod plan;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerting::kubernetes::{KubernetesRules, RejectedObject, RejectedObjects};
use alerting::record_key::prefix;
use alerting::rule_file::RuleFileOptions;
use chassis::Backoff;
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use cluster::records::{RecordWriteError, Records};
use model::failure::FailureCause;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};

use self::listing::Listing;
pub(crate) use self::listing::ObjectInventory;
pub use self::plan::check_rule_object;
use self::plan::{Rejection, StoredGroups, WantedObject, wanted_objects};
use crate::book::RuleBook;
use crate::file_sync::report_missing;
use crate::node_files::rule_files::RULES;
use crate::records::split_writes;

/// Begins the namespaces of these groups. A group of a user may have such a namespace too.
pub(crate) const NAMESPACE_PREFIX: &str = "kubernetes/";

/// Lets a burst of changes share a pass, and the other rulers see the same change.
const DEBOUNCE: Duration = Duration::from_millis(500);

/// The shortest pause between two passes while something differs. It doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// How long a change of stored groups must stay unopposed. A new leader knows all rulers only after three seconds.
const CONFIRMATION: Duration = Duration::from_secs(4);

/// After so long, groups that no ruler maintains are reported. One with evidence has deleted them by then.
const REPORTED_AFTER: Duration = Duration::from_secs(60);

/// Keeps the stored groups equal to the listed objects.
#[derive(Debug)]
pub(crate) struct ObjectSync {
    objects: ObjectInventory,
    records: Arc<dyn Records>,
    problem: ProblemHandle,
    book: RuleBook,
    options: RuleFileOptions,
    /// Whether this process has had `kubernetes_resources` since it last saw no such groups.
    had_section: bool,
    /// Since when this ruler may make each change, by namespace and whether it is a removal.
    unopposed: BTreeMap<(String, bool), Instant>,
}

/// When the next pass is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextPass {
    /// When the settings or the groups change.
    OnChange,
    /// A change waits for its confirmation.
    Soon,
    /// A change is opposed, or has failed.
    Later,
}

impl ObjectSync {
    pub(crate) fn new(
        objects: ObjectInventory,
        records: Arc<dyn Records>,
        problems: &Problems,
        book: &RuleBook,
        options: RuleFileOptions,
    ) -> Self {
        let had_section = *objects.settings.borrow().kubernetes_rules != KubernetesRules::Disabled;
        let (book, unopposed) = (book.clone(), BTreeMap::new());
        let problem = problems.handle(ProblemKind::KubernetesRulesOutdated).logged();
        Self { objects, records, problem, book, options, had_section, unopposed }
    }

    /// Runs until the process stops.
    pub(crate) async fn run(mut self) {
        let (mut settings, mut groups) = (self.objects.settings.clone(), self.book.subscribe());
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            settings.mark_unchanged();
            groups.mark_unchanged();
            let next = self.pass().await.unwrap_or_else(|error| {
                debug!(%error, "failed to store the groups of PrometheusRule objects; will retry");
                self.unopposed.clear();
                NextPass::Later
            });
            let pause = if next == NextPass::Soon { RETRY_MIN } else { backoff.next_delay() };
            tokio::select! {
                Ok(()) = settings.changed() => {}
                Ok(()) = groups.changed() => {}
                () = sleep(pause), if next != NextPass::OnChange => continue,
                else => return,
            }
            backoff.reset();
            sleep(DEBOUNCE).await;
        }
    }

    async fn pass(&mut self) -> Result<NextPass, RecordWriteError> {
        let settings = Arc::clone(&self.objects.settings.borrow());
        let before = std::mem::take(&mut self.unopposed);
        if !self.has_work(&settings.kubernetes_rules) {
            self.report(&[], RejectedObjects::new());
            return Ok(NextPass::OnChange);
        }
        let wanted = wanted_objects(&settings, &self.objects.config);
        // Read before asking: a ruler has listed whatever it has written by then, and so opposes its removal.
        let mut stored = StoredGroups::new(&self.records.read(&prefix(RULES, &[])).await?.records);
        let differing = stored.differences(&wanted);
        if differing.is_empty() {
            self.report(&[], RejectedObjects::new());
            return Ok(NextPass::OnChange);
        }
        let own = Listing::new(&settings.kubernetes_rules, &wanted);
        let others = self.objects.of_others().await;
        let (now, mut next, mut outdated) = (Instant::now(), NextPass::Later, Vec::new());
        let mut rejected = RejectedObjects::new();
        for namespace in differing {
            let version = stored.version(&namespace);
            if !own.may_change(&self.objects.name, &others, &namespace, version) {
                continue;
            }
            let listed = wanted.get(&namespace).and_then(Option::as_ref);
            let object = listed.filter(|object| object.is_valid());
            let change = (namespace.clone(), object.is_none());
            let since = before.get(&change).copied().unwrap_or(now);
            self.unopposed.insert(change, since);
            let name = namespace.strip_prefix(NAMESPACE_PREFIX).unwrap_or(&namespace);
            if stored.has(&namespace) && now - since < CONFIRMATION {
                next = NextPass::Soon;
            } else if own == Listing::Disabled && !self.had_section {
                outdated.extend((now - since >= REPORTED_AFTER).then(|| name.to_owned()));
            } else if let Err(rejection) = self.store(&namespace, object, &mut stored).await? {
                let is_revoked = object.is_some_and(|object| stored.is_revoked(object));
                if is_revoked {
                    self.revoke(&namespace, &stored).await?;
                }
                outdated.push(format!("{name} ({rejection})"));
                let has_groups = stored.has(&namespace) && !is_revoked;
                let reason = rejection.to_string();
                rejected.insert(name.to_owned(), RejectedObject { reason, has_groups });
            }
        }
        self.report(&outdated, rejected);
        Ok(next)
    }

    /// Whether the records have to be read. They are not in a cluster that does not use PrometheusRule objects.
    fn has_work(&mut self, rules: &KubernetesRules) -> bool {
        if *rules != KubernetesRules::Disabled {
            self.had_section = true;
            return *rules != KubernetesRules::Pending;
        }
        let Some(groups) = self.book.groups() else { return false };
        let has_groups = groups.values().any(|group| group.kubernetes.is_some());
        self.had_section &= has_groups;
        has_groups
    }

    /// Replaces the groups of a namespace with those of `object`. The inner error concerns only this object.
    async fn store(
        &self,
        namespace: &str,
        object: Option<&WantedObject>,
        stored: &mut StoredGroups,
    ) -> Result<Result<(), Rejection>, RecordWriteError> {
        let changes = match stored.changes(namespace, object, &self.objects.config, &self.options) {
            Ok(changes) => changes,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let count = changes.len();
        for write in split_writes(changes) {
            match self.records.write(write).await {
                Ok(_) => {}
                Err(RecordWriteError::Failed(failure)) if failure.is(FailureCause::RecordLimit) => {
                    return Ok(Err(Rejection::Invalid(failure.message.into_owned())));
                }
                Err(error) => return Err(error),
            }
        }
        info!(namespace, groups = count, "updated the groups of a PrometheusRule");
        if let Some(object) = object {
            stored.count(object);
        }
        Ok(Ok(()))
    }

    /// A rejected object must not keep groups that have more access than it has now.
    async fn revoke(&self, namespace: &str, stored: &StoredGroups) -> Result<(), RecordWriteError> {
        let changes = stored.changes(namespace, None, &self.objects.config, &self.options);
        for write in split_writes(changes.unwrap_or_default()) {
            self.records.write(write).await?;
        }
        info!(namespace, "removed the groups of a PrometheusRule that has lost their access");
        Ok(())
    }

    fn report(&self, outdated: &[String], rejected: RejectedObjects) {
        self.objects.rejected.send_replace(rejected);
        let objects: Vec<&str> = outdated.iter().map(String::as_str).collect();
        let is_disabled =
            *self.objects.settings.borrow().kubernetes_rules == KubernetesRules::Disabled;
        report_missing(&self.problem, &objects, |objects| match is_disabled {
            true => format!(
                "the rules of PrometheusRule objects stay active although no running ruler has kubernetes_resources: \
                     {objects}; restore the section, or delete them with DELETE /config/v1/rules/kubernetes%2FNAMESPACE%2FNAME"
            ),
            false => format!(
                "PrometheusRule objects cannot be stored, so their current rules are not evaluated: {objects}; correct \
                     them, or raise the limit that they exceed"
            ),
        });
    }
}

#[cfg(test)]
mod tests;
