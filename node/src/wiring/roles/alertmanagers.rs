//! The Alertmanagers that `alerting` names: finds them as targets of scrapes are found, and hands the ruler their URLs.

use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use client::{AwsSigner, HttpClient};
use config::ConfigFile;
use config::inline::With;
use config::sections::alerting::Alertmanager;
use config::sections::global::ValidationScheme;
use config::sections::relabel::compile;
use config::sections::scrape::{Scheme, Targets};
use discovery::{Discovery, GroupWatch, TargetGroup, TargetGroups};
use futures::FutureExt;
use futures::future::select_all;
use model::relabel::{LabelMap, LabelRule, relabel};
use ruler::{AlertmanagerClient, AlertmanagerEntry, Alertmanagers};
use tokio::sync::watch;
use tracing::{error, warn};

use crate::wiring::reload::LoadedConfig;

/// Prometheus' default.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The service that `sigv4` signs for, unless it names another one: Amazon's managed Prometheus.
const AWS_SERVICE: &str = "aps";

const ADDRESS: &str = "__address__";
const SCHEME: &str = "__scheme__";
const PATH: &str = "__alerts_path__";

/// One of `alerting.alertmanagers`, with what is found for it.
struct Entry {
    client: AlertmanagerClient,
    urls: AlertmanagerUrls,
    alert_rules: Arc<[LabelRule]>,
    groups: GroupWatch,
}

/// Builds the URLs of an entry's targets.
pub(crate) struct AlertmanagerUrls {
    target_rules: Arc<[LabelRule]>,
    scheme: &'static str,
    path: String,
}

/// The targets of an entry after relabeling.
#[derive(Default)]
pub(crate) struct RelabeledUrls {
    active: Vec<String>,
    dropped: Vec<String>,
    /// The reason for each target that has no valid address.
    pub(crate) invalid: Vec<String>,
}

/// Begins to look for the Alertmanagers of the configuration, whichever that is.
pub(super) fn find(
    config: watch::Receiver<LoadedConfig>,
    discovery: Discovery,
    context: &Context,
) -> watch::Receiver<Arc<Alertmanagers>> {
    let (sender, found) = watch::channel(Arc::default());
    let own = context.clone();
    context.tasks.spawn_until_stopping("find-alertmanagers", async move {
        follow(config, &discovery, &own, &sender).await;
    });
    found
}

async fn follow(
    mut config: watch::Receiver<LoadedConfig>,
    discovery: &Discovery,
    context: &Context,
    sender: &watch::Sender<Arc<Alertmanagers>>,
) {
    loop {
        let file = Arc::clone(&config.borrow_and_update().file);
        let (rules, mut entries) = read(&file, discovery, context);
        loop {
            let entries_found = entries.iter_mut().map(Entry::find).collect();
            let found = Alertmanagers { relabel: Arc::clone(&rules), entries: entries_found };
            sender.send_replace(Arc::new(found));
            tokio::select! {
                changed = config.changed() => match changed {
                    Ok(()) => break,
                    Err(_) => return,
                },
                () = any_changed(&mut entries) => {}
            }
        }
    }
}

async fn any_changed(entries: &mut [Entry]) {
    if entries.is_empty() {
        return std::future::pending().await;
    }
    let changes = entries.iter_mut().map(|entry| {
        let changed = async {
            if entry.groups.changed().await.is_err() {
                // Discovery has found all that it ever will.
                std::future::pending::<()>().await;
            }
        };
        changed.boxed()
    });
    drop(select_all(changes).await);
}

/// What `alerting` says: the rules for all alerts, and its entries. One that cannot work is left out.
fn read(
    file: &ConfigFile,
    discovery: &Discovery,
    context: &Context,
) -> (Arc<[LabelRule]>, Vec<Entry>) {
    let Some(alerting) = &file.sections().alerting else { return (Arc::default(), vec![]) };
    let rules = compile(alerting.alert_relabel_configs.as_ref(), ValidationScheme::Unset);
    let rules = rules.unwrap_or_else(|reason| {
        error!(
            reason,
            "invalid alerting.alert_relabel_configs; alerts are sent without relabeling"
        );
        Arc::default()
    });
    let mut entries = Vec::new();
    for (number, entry) in alerting.alertmanagers.iter().flatten().enumerate() {
        match Entry::new(number, entry, discovery, context) {
            Ok(entry) => entries.push(entry),
            Err(reason) => {
                error!(number, reason, "an entry of alerting.alertmanagers cannot be used");
            }
        }
    }
    (rules, entries)
}

impl Entry {
    fn new(
        number: usize,
        entry: &With<Targets, Alertmanager>,
        discovery: &Discovery,
        context: &Context,
    ) -> Result<Self, String> {
        let With { own, inline: targets } = entry;
        let http = HttpClient::new(&targets.client, context).map_err(|error| error.to_string())?;
        let signer = own.sigv4.as_ref().map(|sigv4| AwsSigner::new(sigv4, AWS_SERVICE, context));
        let signer = signer.transpose()?.map(Arc::new);
        let timeout = own.timeout.filter(|timeout| timeout.ms > 0);
        let timeout = timeout.map_or(TIMEOUT, |it| Duration::from_millis(it.ms.unsigned_abs()));
        Ok(Self {
            client: AlertmanagerClient { http, signer, timeout },
            urls: AlertmanagerUrls::new(own)?,
            alert_rules: compile(own.alert_relabel_configs.as_ref(), ValidationScheme::Unset)?,
            // As Prometheus calls them in its metrics.
            groups: discovery.watch(&format!("config-{number}"), &Arc::new(targets.clone())),
        })
    }

    /// What has been found by now.
    fn find(&mut self) -> AlertmanagerEntry {
        let groups = Arc::clone(&self.groups.borrow_and_update());
        let RelabeledUrls { active, dropped, invalid } = self.urls.of(&groups);
        for reason in invalid {
            let reason = config::without_passwords(&reason);
            warn!(reason, "an Alertmanager has no valid address");
        }
        AlertmanagerEntry {
            client: self.client.clone(),
            relabel: Arc::clone(&self.alert_rules),
            urls: active,
            dropped_urls: dropped,
        }
    }
}

impl AlertmanagerUrls {
    pub(crate) fn new(entry: &Alertmanager) -> Result<Self, String> {
        let prefix = entry.path_prefix.as_deref().unwrap_or_default().trim_matches('/');
        let prefix = if prefix.is_empty() { String::new() } else { format!("/{prefix}") };
        Ok(Self {
            target_rules: compile(entry.relabel_configs.as_ref(), ValidationScheme::Unset)?,
            scheme: if matches!(entry.scheme, Some(Scheme::Https)) { "https" } else { "http" },
            path: format!("{prefix}/api/v2/alerts"),
        })
    }

    pub(crate) fn of(&self, groups: &TargetGroups) -> RelabeledUrls {
        let mut urls = RelabeledUrls::default();
        for (group, target) in groups.iter().flat_map(|it| it.targets.iter().map(|t| (&**it, t))) {
            let mut labels = self.labels(group, target);
            let before = url(&labels);
            if !relabel(&self.target_rules, &mut labels) {
                urls.dropped.push(before);
                continue;
            }
            match labels.get(ADDRESS) {
                Some(address) if address.contains('/') => {
                    urls.invalid.push(format!("{address:?} is not a valid hostname"));
                }
                Some(_) => urls.active.push(url(&labels)),
                None => urls.invalid.push("no address".to_owned()),
            }
        }
        for urls in [&mut urls.active, &mut urls.dropped] {
            urls.sort_unstable();
            urls.dedup();
        }
        urls
    }

    /// The labels of a target before relabeling. Its own win over those of its group.
    fn labels(&self, group: &TargetGroup, target: &LabelMap) -> LabelMap {
        let own = [(SCHEME, self.scheme), (PATH, &self.path)];
        let own = own.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut labels: LabelMap = own.collect();
        let of_group = group.labels.iter().filter(|(name, _)| !target.contains_key(*name));
        let of_target = target.iter().filter(|(name, _)| ![SCHEME, PATH].contains(&name.as_str()));
        labels.extend(of_target.chain(of_group).map(|(name, value)| (name.clone(), value.clone())));
        labels
    }
}

fn url(labels: &LabelMap) -> String {
    let value = |name| labels.get(name).map(String::as_str).unwrap_or_default();
    format!("{}://{}{}", value(SCHEME), value(ADDRESS), value(PATH))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The URLs of all that a configuration names, and of those that it drops.
    fn found(text: &str) -> (Vec<String>, Vec<String>) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("prometheus.yml");
        std::fs::write(&path, text).unwrap();
        let (file, context) = (ConfigFile::load(&path).unwrap(), Context::system());
        let (_, entries) = read(&file, &Discovery::new(&context), &context);
        let found: Vec<_> = entries.into_iter().map(|mut entry| entry.find()).collect();
        let urls = found.iter().flat_map(|entry| entry.urls.clone()).collect();
        (urls, found.into_iter().flat_map(|entry| entry.dropped_urls).collect())
    }

    #[tokio::test]
    async fn alertmanagers_have_the_urls_that_a_prometheus_sends_to() {
        let text = "alerting:\n  alertmanagers:\n\
            \x20 - static_configs: [{targets: ['a:9093', 'b:9093']}]\n\
            \x20 - scheme: https\n\
            \x20   path_prefix: /am/\n\
            \x20   relabel_configs: [{source_labels: [__address__], regex: 'd.*', action: drop}]\n\
            \x20   static_configs: [{targets: ['c:1', 'd:2']}]\n";
        let urls = |urls: &[&str]| urls.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>();
        let active = [
            "http://a:9093/api/v2/alerts",
            "http://b:9093/api/v2/alerts",
            "https://c:1/am/api/v2/alerts",
        ];
        let dropped = ["https://d:2/am/api/v2/alerts"];
        assert_eq!(found(text), (urls(&active), urls(&dropped)));
        assert_eq!(found("global: {}"), (vec![], vec![]));
    }

    #[tokio::test]
    async fn alertmanagers_accept_aws_keys_or_a_role() {
        for login in ["access_key: a, secret_key: b", "role_arn: a"] {
            let entry = format!(
                "{{sigv4: {{region: eu-west-1, {login}}}, static_configs: [{{targets: ['a:1']}}]}}"
            );
            let (urls, _) = found(&format!("alerting: {{alertmanagers: [{entry}]}}"));
            assert_eq!(urls.len(), 1, "{login}");
        }
    }
}
