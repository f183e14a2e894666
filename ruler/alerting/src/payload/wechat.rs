//! Messages to users of WeCom. Its API wants a token, which it gives for the company's secret.

use serde::Deserialize;
use serde_json::json;
use url::form_urlencoded::Serializer;

use super::answer::{FailureReason, shown};
use super::endpoint::endpoint;
use super::requests::Dialogue;
use super::text::Texts;
use super::{HttpMessage, PayloadError, Rejection};
use crate::config::receiver::wechat::WeChat;

/// Where messages go, unless the configuration says otherwise.
const API_URL: &str = "https://qyapi.weixin.qq.com/cgi-bin/";

/// What WeCom says of a token that is not good any more.
const STALE_TOKENS: [i64; 2] = [40_014, 42_001];

/// A message that waits for its token.
pub(super) struct WaitingMessage {
    url: String,
    body: serde_json::Value,
    corp_id: String,
    token: Option<String>,
    /// Whether the service has given the token just now.
    is_token_new: bool,
    is_sent: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    errcode: i64,
    errmsg: String,
    access_token: String,
}

/// The first request, and what follows.
pub(super) fn messages(
    wechat: &WeChat,
    texts: &Texts<'_>,
) -> Result<(HttpMessage, WaitingMessage), PayloadError> {
    let get = |key: &str, own: &Option<String>, usual: &str| texts.get(key, own.as_ref(), usual);
    let content = get("message", &wechat.message, r#"{{ template "wechat.default.message" . }}"#)?;
    let kind = wechat.message_type.as_deref().filter(|kind| !kind.is_empty()).unwrap_or("text");
    let mut body = json!({ "msgtype": kind, "safe": "0", (kind): { "content": content } });
    let targets = [
        ("touser", "to_user", &wechat.to_user),
        ("toparty", "to_party", &wechat.to_party),
        ("totag", "to_tag", &wechat.to_tag),
        ("agentid", "agent_id", &wechat.agent_id),
    ];
    for (name, key, own) in targets {
        let text = get(key, own, &format!(r#"{{{{ template "wechat.default.{key}" . }}}}"#))?;
        if !text.is_empty() {
            body[name] = text.into();
        }
    }
    let url = wechat.api_url.as_ref().map_or(API_URL, AsRef::as_ref);
    let corp_id = get("corp_id", &wechat.corp_id, "")?;
    let mut message = WaitingMessage {
        url: url.to_owned(),
        body,
        corp_id,
        token: texts.context.access_token.map(str::to_owned),
        is_token_new: false,
        is_sent: false,
    };
    if let Some(first) = message.send() {
        return Ok((first, message));
    }
    let secret = texts.secret(wechat.api_secret.as_ref(), wechat.api_secret_file.as_ref())?;
    let secret = texts.expand("api_secret", &secret)?;
    let query = Serializer::new(String::new())
        .extend_pairs([("corpid", &message.corp_id), ("corpsecret", &secret)])
        .finish();
    Ok((HttpMessage::get(endpoint(url, "gettoken", &query)), message))
}

/// Failures are answered with a success, and explained in the body.
pub(super) fn judge(body: &str) -> Result<(), Rejection> {
    let refused = |text| Rejection { text, is_retryable: false, reason: FailureReason::Other };
    match config::json::read_first(body.as_bytes()) {
        Ok(Answer { errcode: 0, .. }) => Ok(()),
        Ok(Answer { errcode, errmsg, .. }) => {
            let is_retryable = STALE_TOKENS.contains(&errcode);
            Err(Rejection { is_retryable, ..refused(shown(&format!("{errmsg} ({errcode})"))) })
        }
        Err(error) => Err(Rejection { is_retryable: true, ..refused(error.to_string()) }),
    }
}

impl WaitingMessage {
    /// The message, once there is a token.
    fn send(&mut self) -> Option<HttpMessage> {
        let token = self.token.as_ref()?;
        let query = Serializer::new(String::new()).append_pair("access_token", token).finish();
        self.is_sent = true;
        Some(HttpMessage::post(endpoint(&self.url, "message/send", &query), &self.body))
    }
}

impl Dialogue for WaitingMessage {
    fn next(&mut self, answer: &str) -> Result<Option<HttpMessage>, Rejection> {
        if self.is_sent {
            return Ok(None);
        }
        let answer: Answer = config::json::read_first(answer.as_bytes()).unwrap_or_default();
        if answer.access_token.is_empty() {
            let text = format!("invalid APISecret for CorpID: {}", self.corp_id);
            return Err(Rejection { text, is_retryable: false, reason: FailureReason::Auth });
        }
        (self.token, self.is_token_new) = (Some(answer.access_token), true);
        Ok(self.send())
    }

    fn result_field(&self) -> Option<&'static str> {
        Some(if self.is_sent { "errcode" } else { "access_token" })
    }

    fn access_token(&self) -> Option<&str> {
        self.token.as_deref().filter(|_| self.is_token_new)
    }
}
