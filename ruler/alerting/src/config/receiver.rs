//! `receivers`: whom notifications reach, and how.
//!
//! Each receiver has a name and any number of integrations. What these leave open they take from `global`
//! ([`Receiver::complete`]), so that whoever sends looks at the receiver alone.

pub mod discord;
pub mod email;
pub mod incidentio;
pub mod jira;
pub mod mattermost;
pub mod opsgenie;
pub mod pagerduty;
pub mod pushover;
pub mod rocketchat;
pub mod slack;
pub mod sns;
pub mod teams;
pub mod telegram;
pub mod values;
pub mod victorops;
pub mod webex;
pub mod webhook;
pub mod wechat;

use std::collections::BTreeMap;
use std::mem;
use std::path::Path;

use config::inline::{Check, Checked};
use config::values::{Period, Text, join_folder};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use self::discord::Discord;
use self::email::Email;
use self::incidentio::IncidentIo;
use self::jira::Jira;
use self::mattermost::Mattermost;
use self::opsgenie::Opsgenie;
use self::pagerduty::PagerDuty;
use self::pushover::Pushover;
use self::rocketchat::RocketChat;
use self::slack::Slack;
use self::sns::Sns;
use self::teams::{Teams, TeamsV2};
use self::telegram::Telegram;
use self::values::HttpConfig;
use self::victorops::VictorOps;
use self::webex::Webex;
use self::webhook::Webhook;
use self::wechat::WeChat;
use super::global::Global;

/// A name, and all ways to reach who is behind it.
#[derive(Debug, Clone)]
pub struct Receiver {
    /// What routes call it.
    pub name: String,
    /// What the API shows beside the name.
    pub labels: BTreeMap<String, String>,
    /// Those of a kind are together, in the file's order.
    pub integrations: Vec<Integration>,
}

/// One way to reach somebody.
#[expect(missing_docs, reason = "each has the settings that its own documentation describes")]
#[derive(Debug, Clone, Serialize)]
#[serde(untagged)]
pub enum Integration {
    Webhook(Box<Webhook>),
    Email(Box<Email>),
    PagerDuty(Box<PagerDuty>),
    Opsgenie(Box<Opsgenie>),
    WeChat(Box<WeChat>),
    Slack(Box<Slack>),
    VictorOps(Box<VictorOps>),
    Pushover(Box<Pushover>),
    Sns(Box<Sns>),
    Telegram(Box<Telegram>),
    Discord(Box<Discord>),
    Webex(Box<Webex>),
    Teams(Box<Teams>),
    TeamsV2(Box<TeamsV2>),
    Jira(Box<Jira>),
    RocketChat(Box<RocketChat>),
    Mattermost(Box<Mattermost>),
    IncidentIo(Box<IncidentIo>),
}

/// What the settings of each kind can do.
trait Settings {
    /// The names of files, without those of `http_config`.
    fn files_mut(&mut self) -> Vec<&mut Option<String>>;

    /// Takes over what they leave open, and refuses what is missing then.
    fn complete(&mut self, _global: &Global) -> Result<(), String> {
        Ok(())
    }
}

/// A receiver as the file has it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    name: Option<String>,
    labels: Option<BTreeMap<String, Text>>,
    webhook_configs: Option<Vec<Checked<Webhook>>>,
    email_configs: Option<Vec<Checked<Email>>>,
    pagerduty_configs: Option<Vec<Checked<PagerDuty>>>,
    opsgenie_configs: Option<Vec<Checked<Opsgenie>>>,
    wechat_configs: Option<Vec<Checked<WeChat>>>,
    slack_configs: Option<Vec<Checked<Slack>>>,
    victorops_configs: Option<Vec<Checked<VictorOps>>>,
    pushover_configs: Option<Vec<Checked<Pushover>>>,
    sns_configs: Option<Vec<Checked<Sns>>>,
    telegram_configs: Option<Vec<Checked<Telegram>>>,
    discord_configs: Option<Vec<Checked<Discord>>>,
    webex_configs: Option<Vec<Checked<Webex>>>,
    msteams_configs: Option<Vec<Checked<Teams>>>,
    msteamsv2_configs: Option<Vec<Checked<TeamsV2>>>,
    jira_configs: Option<Vec<Checked<Jira>>>,
    rocketchat_configs: Option<Vec<Checked<RocketChat>>>,
    mattermost_configs: Option<Vec<Checked<Mattermost>>>,
    incidentio_configs: Option<Vec<Checked<IncidentIo>>>,
}

/// Does the same with the settings of each integration that is reached by HTTP, and something else for mail.
macro_rules! by_http {
    ($integration:expr, $settings:ident => $action:expr, $email:pat => $mail:expr) => {
        match $integration {
            Integration::Webhook($settings) => $action,
            Integration::PagerDuty($settings) => $action,
            Integration::Opsgenie($settings) => $action,
            Integration::WeChat($settings) => $action,
            Integration::Slack($settings) => $action,
            Integration::VictorOps($settings) => $action,
            Integration::Pushover($settings) => $action,
            Integration::Sns($settings) => $action,
            Integration::Telegram($settings) => $action,
            Integration::Discord($settings) => $action,
            Integration::Webex($settings) => $action,
            Integration::Teams($settings) => $action,
            Integration::TeamsV2($settings) => $action,
            Integration::Jira($settings) => $action,
            Integration::RocketChat($settings) => $action,
            Integration::Mattermost($settings) => $action,
            Integration::IncidentIo($settings) => $action,
            Integration::Email($email) => $mail,
        }
    };
}

impl Receiver {
    /// What notices and metrics call an integration: its kind, and its number among those of the kind, as `webhook[0]`.
    #[must_use]
    pub fn integration_key(&self, index: usize) -> String {
        let kinds = self.integrations.iter().map(Integration::kind);
        let kind = kinds.clone().nth(index).unwrap_or_default();
        let number = kinds.take(index).filter(|other| *other == kind).count();
        format!("{kind}[{number}]")
    }

    /// Takes over from `global` what the integrations leave open.
    ///
    /// # Errors
    /// When something is missing even then, in Alertmanager's words.
    pub fn complete(&mut self, global: &Global) -> Result<(), String> {
        for integration in &mut self.integrations {
            integration.settings_mut().complete(global)?;
            if let Some(http) = integration.http_config_mut()
                && http.is_none()
            {
                http.clone_from(&global.http_config);
            }
        }
        Ok(())
    }

    /// Has relative paths begin in `folder`.
    pub fn set_folder(&mut self, folder: &Path) {
        for integration in &mut self.integrations {
            let files = integration.settings_mut().files_mut();
            files.into_iter().flatten().for_each(|path| join_folder(folder, path));
            if let Some(Some(http)) = integration.http_config_mut() {
                http.inline.set_folder(folder);
            }
        }
    }
}

impl<'de> Deserialize<'de> for Receiver {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Checked::<Section>::deserialize(deserializer)
            .map(|Checked(section)| section.into_receiver())
    }
}

impl Serialize for Receiver {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut section = serializer.serialize_map(None)?;
        section.serialize_entry("name", &self.name)?;
        if !self.labels.is_empty() {
            section.serialize_entry("labels", &self.labels)?;
        }
        for list in self.integrations.chunk_by(|one, other| one.kind() == other.kind()) {
            section.serialize_entry(&format!("{}_configs", list[0].kind()), list)?;
        }
        section.end()
    }
}

/// The settings of one kind as integrations.
fn integrations<T>(
    list: Option<Vec<Checked<T>>>,
    make: fn(Box<T>) -> Integration,
) -> impl Iterator<Item = Integration> {
    list.into_iter().flatten().map(move |Checked(settings)| make(Box::new(settings)))
}

impl Section {
    /// In the order in which Alertmanager notifies.
    fn into_receiver(self) -> Receiver {
        let labels = self.labels.into_iter().flatten().map(|(name, Text(value))| (name, value));
        let integrations = integrations(self.webhook_configs, Integration::Webhook)
            .chain(integrations(self.email_configs, Integration::Email))
            .chain(integrations(self.pagerduty_configs, Integration::PagerDuty))
            .chain(integrations(self.opsgenie_configs, Integration::Opsgenie))
            .chain(integrations(self.wechat_configs, Integration::WeChat))
            .chain(integrations(self.slack_configs, Integration::Slack))
            .chain(integrations(self.victorops_configs, Integration::VictorOps))
            .chain(integrations(self.pushover_configs, Integration::Pushover))
            .chain(integrations(self.sns_configs, Integration::Sns))
            .chain(integrations(self.telegram_configs, Integration::Telegram))
            .chain(integrations(self.discord_configs, Integration::Discord))
            .chain(integrations(self.webex_configs, Integration::Webex))
            .chain(integrations(self.msteams_configs, Integration::Teams))
            .chain(integrations(self.msteamsv2_configs, Integration::TeamsV2))
            .chain(integrations(self.jira_configs, Integration::Jira))
            .chain(integrations(self.rocketchat_configs, Integration::RocketChat))
            .chain(integrations(self.mattermost_configs, Integration::Mattermost))
            .chain(integrations(self.incidentio_configs, Integration::IncidentIo));
        Receiver {
            name: self.name.unwrap_or_default(),
            labels: labels.collect(),
            integrations: integrations.collect(),
        }
    }
}

impl Check for Section {
    fn check(&self, (): &()) -> Result<(), String> {
        match self.name.as_deref() {
            None | Some("") => Err("missing name in receiver".to_owned()),
            Some(_) => Ok(()),
        }
    }
}

impl Integration {
    /// Alertmanager's name of its kind, as metrics have it.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Webhook(_) => "webhook",
            Self::Email(_) => "email",
            Self::PagerDuty(_) => "pagerduty",
            Self::Opsgenie(_) => "opsgenie",
            Self::WeChat(_) => "wechat",
            Self::Slack(_) => "slack",
            Self::VictorOps(_) => "victorops",
            Self::Pushover(_) => "pushover",
            Self::Sns(_) => "sns",
            Self::Telegram(_) => "telegram",
            Self::Discord(_) => "discord",
            Self::Webex(_) => "webex",
            Self::Teams(_) => "msteams",
            Self::TeamsV2(_) => "msteamsv2",
            Self::Jira(_) => "jira",
            Self::RocketChat(_) => "rocketchat",
            Self::Mattermost(_) => "mattermost",
            Self::IncidentIo(_) => "incidentio",
        }
    }

    /// Whether it is notified of resolved alerts.
    #[must_use]
    pub fn sends_resolved(&self) -> bool {
        let own = by_http!(self, own => own.send_resolved, mail => mail.send_resolved);
        own.unwrap_or(!matches!(
            self,
            Self::Email(_) | Self::Slack(_) | Self::WeChat(_) | Self::RocketChat(_)
        ))
    }

    /// How its service is reached; `None` for mail, and for the usual way.
    #[must_use]
    pub fn http_config(&self) -> Option<&HttpConfig> {
        by_http!(self, own => own.http_config.as_ref(), _ => None)
    }

    /// How long one attempt may take; `None` if the deadline of the notification decides.
    #[must_use]
    pub fn timeout(&self) -> Option<Period> {
        let timeout = match self {
            Self::Webhook(own) => own.timeout,
            Self::PagerDuty(own) => own.timeout,
            Self::Slack(own) => own.timeout,
            Self::Telegram(own) => own.timeout,
            Self::IncidentIo(own) => own.timeout,
            _ => None,
        };
        timeout.filter(|timeout| timeout.ms > 0)
    }

    /// A file that the settings name, if they name any.
    #[must_use]
    pub fn named_file(&self) -> Option<String> {
        let mut own = self.clone();
        let mut files = own.settings_mut().files_mut().into_iter().flatten();
        let own = files.find(|path| !path.is_empty()).map(mem::take);
        own.or_else(|| named_file(&serde_json::to_value(self.http_config()).ok()?))
    }

    fn http_config_mut(&mut self) -> Option<&mut Option<HttpConfig>> {
        by_http!(self, own => Some(&mut own.http_config), _ => None)
    }

    fn settings_mut(&mut self) -> &mut dyn Settings {
        by_http!(self, own => &mut **own, mail => &mut **mail)
    }
}

/// The same for the settings of a client, by the names of their keys.
fn named_file(settings: &Value) -> Option<String> {
    let Value::Object(fields) = settings else { return None };
    fields.iter().find_map(|(key, value)| match value {
        Value::String(path) if key.ends_with("_file") && !path.is_empty() => Some(path.clone()),
        Value::Array(paths) if key == "files" => paths.first()?.as_str().map(str::to_owned),
        value => named_file(value),
    })
}

#[cfg(test)]
mod tests;
