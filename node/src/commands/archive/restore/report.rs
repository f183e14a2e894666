//! What `varve archive restore` prints.

use archive::copies::StoredState;
use archive::restore::RestoreSurvey;
use archive::store::ArchiveStore;
use chassis::Context;
use compactor::RetentionSummary;
use model::calendar::rfc3339;
use model::size::short;
use model::{Day, TimestampMs};
use serde::Serialize;
use uuid::Uuid;

use crate::commands::output::{Output, print};

/// Losses that the report names.
const LOSSES_MAX: usize = 100;

/// What is restored, and what is not.
#[derive(Debug, Serialize)]
pub(super) struct RestoreReport {
    old_cluster: String,
    /// `None` in a dry run.
    new_cluster: Option<String>,
    last_write_ms: Option<TimestampMs>,
    archived_through: Option<String>,
    copied_until_ms: Option<TimestampMs>,
    unmerged_bytes: u64,
    rule_groups: usize,
    alerts: usize,
    silences: usize,
    alertmanager_configurations: usize,
    retention: Option<String>,
    pub(super) drill: bool,
    /// Whether the archive itself is transferred, rather than a copy of a backup.
    #[serde(skip)]
    pub(super) is_in_place: bool,
    /// Why the restored samples have less redundancy than they had, if so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) single_copy: Option<String>,
    warnings: Vec<String>,
}

impl RestoreReport {
    pub(super) async fn read(
        store: &ArchiveStore,
        survey: &RestoreSurvey,
        stored: Option<&StoredState>,
    ) -> anyhow::Result<Self> {
        let records = stored.map_or(&[][..], |it| &it.state.records[..]);
        let count =
            |prefix: &str| records.iter().filter(|(key, _)| key.starts_with(prefix)).count();
        let retention = RetentionSummary::read(store, Context::system().clock).await?;
        let archived = survey.newest.archived;
        Ok(Self {
            old_cluster: survey.owner.to_string(),
            new_cluster: None,
            last_write_ms: survey.written_ms,
            archived_through: (archived != Day::NONE).then(|| archived.to_string()),
            copied_until_ms: survey.copied_until_ms,
            unmerged_bytes: survey.unmerged_bytes,
            rule_groups: count("unit/rules/"),
            alerts: count("alert/") + count("posted/"),
            silences: count("silence/"),
            alertmanager_configurations: count("unit/notify/"),
            retention: retention.map(|it| it.current.to_string().replace('\n', "; ")),
            drill: false,
            is_in_place: false,
            single_copy: None,
            warnings: warnings(survey, stored),
        })
    }

    pub(super) fn set_warnings(
        &mut self,
        survey: &RestoreSurvey,
        stored: Option<&StoredState>,
        of_backup: Vec<String>,
    ) {
        self.warnings = [warnings(survey, stored), of_backup].concat();
    }

    pub(super) fn applied(self, cluster: Uuid) -> Self {
        Self { new_cluster: Some(cluster.to_string()), ..self }
    }

    pub(super) fn print(&self, output: Output) -> anyhow::Result<()> {
        print(&match output {
            Output::Text => self.lines().join("\n"),
            Output::Json => serde_json::to_string(self)?,
        })
    }

    fn lines(&self) -> Vec<String> {
        let time = |at_ms: Option<TimestampMs>| at_ms.map_or_else(|| "-".to_owned(), rfc3339);
        let unstored = "not stored; tiers with more than the new settings would keep do not expire";
        let rows = [
            ("cluster", self.old_cluster.clone()),
            ("last write", time(self.last_write_ms)),
            (
                "archived through",
                format!(
                    "{} (imported days may be later)",
                    self.archived_through.as_deref().unwrap_or("-")
                ),
            ),
            ("recovery copies up to", time(self.copied_until_ms)),
            ("samples to merge", format!("{}B", short(self.unmerged_bytes))),
            ("rule groups", self.rule_groups.to_string()),
            ("alerts", self.alerts.to_string()),
            ("silences", self.silences.to_string()),
            ("Alertmanager configs", self.alertmanager_configurations.to_string()),
            ("retention", self.retention.as_deref().unwrap_or(unstored).to_owned()),
        ];
        let mut lines = Vec::from(rows.map(|(name, value)| format!("{name:<24}{value}")));
        let warnings = self.warnings.iter().chain(&self.single_copy);
        lines.extend(warnings.map(|warning| format!("warning: {warning}")));
        if self.drill {
            lines.push(
                "this is a drill: the cluster stays muted until you run varve cluster end-drill"
                    .to_owned(),
            );
        }
        if self.drill && self.is_in_place && self.new_cluster.is_none() {
            let text = "warning: without --from, the drill takes over this archive permanently; to test a cluster that is \
                        still in use, restore its backup with --from and an empty --archive.url";
            lines.push(text.to_owned());
        }
        lines.push(match &self.new_cluster {
            None => "nothing was changed; add --apply to restore".to_owned(),
            Some(cluster) => format!(
                "the archive now belongs to cluster {cluster}; start a node with this --storage.path, and any others with \
                 empty directories"
            ),
        });
        lines
    }
}

fn warnings(survey: &RestoreSurvey, stored: Option<&StoredState>) -> Vec<String> {
    let mut warnings = Vec::new();
    if survey.copied_until_ms.is_none() {
        let text = "some or all series have no recovery copy: their samples are restored only as far as they were \
                    uploaded for archiving, which leaves out at least the last 12 hours";
        warnings.push(text.to_owned());
    }
    if survey.newest.is_restoring {
        warnings.push(
            "an earlier restore is not complete; this one replaces and continues it".to_owned(),
        );
    }
    if survey.has_future_samples(Context::system().clock.now_ms()) {
        let text = "some samples are dated in the future, and queries may omit them until their day is archived; check \
                    this machine's clock";
        warnings.push(text.to_owned());
    }
    warnings.extend(survey.missing.iter().take(LOSSES_MAX).map(|gap| {
        format!("samples are missing: {gap}; queries of these times fail until you run varve archive accept-loss")
    }));
    if survey.missing.len() > LOSSES_MAX {
        let more = survey.missing.len() - LOSSES_MAX;
        warnings.push(format!("samples are missing in {more} more ranges"));
    }
    let damaged = survey.damaged.iter().chain(stored.into_iter().flat_map(|it| &it.damaged));
    warnings.extend(
        damaged
            .map(|path| format!("{path} is damaged; an earlier version is used if there is one")),
    );
    for key in stored.into_iter().flat_map(|it| &it.secret_keys) {
        let tenant = key.strip_prefix("unit/notify/").unwrap_or(key);
        warnings.push(format!(
            "the Alertmanager configuration of tenant {tenant} is not restored; load its file or post it again, or no \
             notifications are sent"
        ));
    }
    warnings
}
