//! What a service's answer means: the notification is delivered, it is worth another try, or it never will be.

use std::collections::BTreeMap;
use std::fmt;

use config::json;
use serde::Deserialize;

use super::{rocketchat, slack, sns, wechat};
use crate::config::receiver::Integration;

/// What a service has answered.
#[derive(Debug, Clone, Copy)]
pub struct HttpAnswer<'a> {
    /// The status.
    pub status: u16,
    /// What the body is; may be empty.
    pub content_type: &'a str,
    /// Its beginning, if it is long.
    pub body: &'a str,
}

/// Why a service has not taken a notification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Rejection {
    /// In Alertmanager's words.
    pub text: String,
    /// Whether the same request may succeed later.
    pub is_retryable: bool,
    /// For the metric of failures.
    pub reason: FailureReason,
}

/// Kinds of failures, by Alertmanager's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FailureReason {
    /// The service refuses the request.
    Client,
    /// The service fails.
    Server,
    /// It does not know who sends, or does not let them.
    Auth,
    /// It has had too many requests.
    RateLimited,
    /// There was no success in time.
    DeadlineExceeded,
    /// No answer, no message, or anything else.
    Other,
}

/// The longest body that an error shows.
const BODY_CHARS_MAX: usize = 1_000;

const FORBIDDEN: u16 = 403;
const TOO_MANY_REQUESTS: u16 = 429;

#[derive(Default, Deserialize)]
#[serde(default)]
struct SlackAnswer {
    ok: bool,
    error: String,
    channel: String,
    ts: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TelegramAnswer {
    ok: bool,
    description: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct IncidentIoAnswer {
    message: String,
    error: String,
    errors: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PagerDutyAnswer {
    message: String,
    errors: Vec<String>,
}

/// Whether `answer` means that the integration's service has taken a message. Returns what a later message about the same
/// group needs ([`PayloadContext::kept`](super::PayloadContext)).
///
/// # Errors
/// When it has not.
pub(super) fn judge(
    integration: &Integration,
    answer: HttpAnswer<'_>,
) -> Result<BTreeMap<String, String>, Rejection> {
    if let Integration::Telegram(_) = integration {
        return judge_telegram(answer);
    }
    if answer.is_success() {
        let judged = match integration {
            Integration::Slack(slack) => {
                return judge_slack(answer, slack.update_message == Some(true));
            }
            Integration::RocketChat(_) => rocketchat::judge(answer.body),
            Integration::WeChat(_) => wechat::judge(answer.body),
            _ => Ok(()),
        };
        return judged.map(|()| BTreeMap::new());
    }
    let passing = match integration {
        Integration::PagerDuty(pagerduty) if pagerduty.is_version_1() => Some(FORBIDDEN),
        Integration::PagerDuty(_)
        | Integration::Opsgenie(_)
        | Integration::Slack(_)
        | Integration::Jira(_)
        | Integration::IncidentIo(_) => Some(TOO_MANY_REQUESTS),
        // Nothing is known of its answers but those in the body of a success.
        Integration::WeChat(_) => Some(answer.status),
        Integration::Sns(_) if sns::is_throttled(answer.body) => Some(answer.status),
        _ => None,
    };
    let details = match integration {
        Integration::PagerDuty(_) => pagerduty_details(answer),
        Integration::IncidentIo(_) => incidentio_details(answer.body),
        Integration::Sns(_) => sns::details(answer.body),
        _ => shown(answer.body),
    };
    let text = match details.as_str() {
        "" => format!("unexpected status code {}", answer.status),
        details => format!("unexpected status code {}: {details}", answer.status),
    };
    let is_retryable = answer.status >= 500 || passing == Some(answer.status);
    Err(Rejection { text, is_retryable, reason: FailureReason::of_status(answer.status) })
}

/// Slack answers some failures with a success, and explains them in the body. `is_kept`: later messages change this one.
fn judge_slack(
    answer: HttpAnswer<'_>,
    is_kept: bool,
) -> Result<BTreeMap<String, String>, Rejection> {
    let refused = |text| Rejection { text, is_retryable: false, reason: FailureReason::Client };
    if !answer.is_json() {
        return match answer.body.trim() {
            // Services that imitate Slack respond with an empty body.
            "ok" | "" => Ok(BTreeMap::new()),
            body => Err(refused(format!("received an error response from Slack: {}", shown(body)))),
        };
    }
    match json::read(answer.body.as_bytes()) {
        Ok(SlackAnswer { ok: true, channel, ts, .. }) => {
            let is_known = !channel.is_empty() && !ts.is_empty();
            Ok(if is_kept && is_known { slack::kept(channel, ts) } else { BTreeMap::new() })
        }
        Ok(SlackAnswer { error, .. }) => {
            Err(refused(format!("error response from Slack: {}", shown(&error))))
        }
        Err(error) => {
            let text =
                format!("could not unmarshal JSON response {:?}: {error}", shown(answer.body));
            Err(Rejection { is_retryable: true, ..refused(text) })
        }
    }
}

/// Telegram explains everything in the body, and nothing is final: bots are let into chats later.
fn judge_telegram(answer: HttpAnswer<'_>) -> Result<BTreeMap<String, String>, Rejection> {
    let told: TelegramAnswer = json::read(answer.body.as_bytes()).unwrap_or_default();
    if told.ok {
        return Ok(BTreeMap::new());
    }
    let details = if told.description.is_empty() { answer.body } else { &told.description };
    let text = format!("telegram: {} ({})", shown(details), answer.status);
    Err(Rejection { text, is_retryable: true, reason: FailureReason::of_status(answer.status) })
}

/// What PagerDuty says of an event that is wrong.
fn pagerduty_details(answer: HttpAnswer<'_>) -> String {
    match json::read_first(answer.body.as_bytes()) {
        Ok(PagerDutyAnswer { message, errors }) if answer.status == 400 => {
            shown(&format!("{message}: {}", errors.join(",")))
        }
        _ => String::new(),
    }
}

/// What incident.io says of alerts that it does not take.
fn incidentio_details(body: &str) -> String {
    let told: IncidentIoAnswer = json::read_first(body.as_bytes()).unwrap_or_default();
    let parts = [told.message, told.error, told.errors.join(", ")];
    let parts = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>();
    shown(&parts.join(": "))
}

/// The beginning of a text from outside.
pub(super) fn shown(text: &str) -> String {
    text.trim_end().chars().take(BODY_CHARS_MAX).collect()
}

impl HttpAnswer<'_> {
    pub(super) fn is_success(self) -> bool {
        (200..300).contains(&self.status)
    }

    pub(super) fn is_json(self) -> bool {
        self.content_type.starts_with("application/json")
    }
}

impl FailureReason {
    /// All there are.
    pub const ALL: [Self; 6] = [
        Self::Client,
        Self::Server,
        Self::Auth,
        Self::RateLimited,
        Self::DeadlineExceeded,
        Self::Other,
    ];

    const fn of_status(status: u16) -> Self {
        match status {
            401 | FORBIDDEN => Self::Auth,
            TOO_MANY_REQUESTS => Self::RateLimited,
            400..=499 => Self::Client,
            500..=599 => Self::Server,
            _ => Self::Other,
        }
    }

    /// Alertmanager's name.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Client => "clientError",
            Self::Server => "serverError",
            Self::Auth => "authError",
            Self::RateLimited => "rateLimited",
            Self::DeadlineExceeded => "contextDeadlineExceeded",
            Self::Other => "other",
        }
    }
}

impl fmt::Display for FailureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}
