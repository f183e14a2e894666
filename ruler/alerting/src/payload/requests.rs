//! The requests that deliver one notification. Most services get one or a few that are known from the beginning. Some are
//! asked first, and what comes next depends on the answer ([`Dialogue`]).

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use super::answer::judge;
use super::text::Texts;
use super::{
    FailureReason, HttpAnswer, HttpMessage, PayloadContext, PayloadError, Rejection, discord,
    incidentio, jira, mattermost, opsgenie, pagerduty, pushover, rocketchat, slack, sns, teams,
    telegram, truncated, victorops, webex, webhook, wechat,
};
use crate::config::receiver::Integration;
use crate::notification::Notification;

/// The requests of one notification, in the order in which they are sent: each once the one before is answered.
pub struct Requests<'a> {
    integration: &'a Integration,
    waiting: VecDeque<HttpMessage>,
    dialogue: Option<Box<dyn Dialogue>>,
    kept: BTreeMap<String, String>,
}

/// Decides what is sent to a service next.
pub(super) trait Dialogue: Send {
    /// The next request, after an answer with this body; `None` if all is said. It is called once for each request.
    ///
    /// # Errors
    /// When the answer leads nowhere.
    fn next(&mut self, answer: &str) -> Result<Option<HttpMessage>, Rejection>;

    /// The field of the next response that decides how to continue; `None` if the status does.
    fn result_field(&self) -> Option<&'static str>;

    /// What the service has given to prove oneself with, if it has by now.
    fn access_token(&self) -> Option<&str> {
        None
    }
}

impl<'a> Requests<'a> {
    /// Prepares the requests to a service, with all their texts. Mail has none.
    ///
    /// # Errors
    /// When a template fails, a secret cannot be read, or what comes of them is of no use.
    pub fn new(
        integration: &'a Integration,
        notification: &Notification,
        context: &PayloadContext<'_>,
    ) -> Result<Self, PayloadError> {
        let alerts_max = match integration {
            Integration::Webhook(own) => own.max_alerts,
            Integration::IncidentIo(own) => own.max_alerts,
            _ => None,
        };
        let (notification, truncated_alerts) = webhook::limited(notification, alerts_max);
        let texts = &Texts::new(&notification, context);
        let mut dialogue: Option<Box<dyn Dialogue>> = None;
        let messages = match integration {
            Integration::Webhook(own) => webhook::messages(own, texts, truncated_alerts)?,
            Integration::PagerDuty(own) => pagerduty::messages(own, texts)?,
            Integration::Opsgenie(own) => opsgenie::messages(own, texts)?,
            Integration::Slack(own) => slack::messages(own, texts)?,
            Integration::VictorOps(own) => victorops::messages(own, texts)?,
            Integration::Pushover(own) => pushover::messages(own, texts)?,
            Integration::Sns(own) => sns::messages(own, texts)?,
            Integration::Telegram(own) => telegram::messages(own, texts)?,
            Integration::Discord(own) => discord::messages(own, texts)?,
            Integration::Webex(own) => webex::messages(own, texts)?,
            Integration::Teams(own) => teams::messages(own, texts)?,
            Integration::TeamsV2(own) => teams::messages_v2(own, texts)?,
            Integration::RocketChat(own) => rocketchat::messages(own, texts)?,
            Integration::Mattermost(own) => mattermost::messages(own, texts)?,
            Integration::IncidentIo(own) => incidentio::messages(own, texts, truncated_alerts)?,
            Integration::Jira(own) => {
                let (search, issue) = jira::messages(own, texts)?;
                dialogue = Some(Box::new(issue));
                vec![search]
            }
            Integration::WeChat(own) => {
                let (first, message) = wechat::messages(own, texts)?;
                dialogue = Some(Box::new(message));
                vec![first]
            }
            Integration::Email(_) => vec![],
        };
        Ok(Self { integration, waiting: messages.into(), dialogue, kept: BTreeMap::new() })
    }

    /// The next request. `None` if the notification is delivered.
    pub fn next_message(&mut self) -> Option<HttpMessage> {
        self.waiting.pop_front()
    }

    /// Takes the answer to the last request.
    ///
    /// # Errors
    /// When the service has not taken it.
    pub fn answer(&mut self, answer: HttpAnswer<'_>) -> Result<(), Rejection> {
        self.kept = judge(self.integration, answer)?;
        if let Some(dialogue) = &mut self.dialogue {
            self.waiting.extend(dialogue.next(answer.body)?);
        }
        Ok(())
    }

    /// Like [`Requests::answer`], for a response of whose body only the beginning has arrived.
    ///
    /// # Errors
    /// When the service has rejected the request, or only the missing part would show that it has not.
    pub fn truncated_answer(&mut self, answer: HttpAnswer<'_>) -> Result<(), Rejection> {
        let Some(field) = self.result_field().filter(|_| answer.is_success()) else {
            return self.answer(answer);
        };
        match truncated::object_with(answer.body, field) {
            Some(body) => self.answer(HttpAnswer { body: &body, ..answer }),
            None if truncated::is_delivery(self.integration, answer) => Ok(()),
            None => Err(Rejection {
                text: format!("the response is incomplete, and lacks the field {field:?}"),
                is_retryable: true,
                reason: FailureReason::Other,
            }),
        }
    }

    /// Whether the body of a 2xx response to the last request affects the result.
    #[must_use]
    pub fn needs_body(&self) -> bool {
        self.result_field().is_some()
    }

    fn result_field(&self) -> Option<&'static str> {
        match self.integration {
            Integration::Slack(_) | Integration::Telegram(_) => Some("ok"),
            Integration::RocketChat(_) => Some("success"),
            _ => self.dialogue.as_ref()?.result_field(),
        }
    }

    /// What later notifications prove themselves with ([`PayloadContext::access_token`]), if the service has given it.
    #[must_use]
    pub fn access_token(&self) -> Option<&str> {
        self.dialogue.as_ref()?.access_token()
    }

    /// What a later notification about the same group needs ([`PayloadContext::kept`]).
    #[must_use]
    pub fn into_kept(self) -> BTreeMap<String, String> {
        self.kept
    }
}

impl fmt::Debug for Requests<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").field("waiting", &self.waiting).finish_non_exhaustive()
    }
}
