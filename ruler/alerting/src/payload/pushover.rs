//! Messages to phones, by Pushover.

use config::values::Period;

use super::text::{Texts, truncate};
use super::{HttpMessage, PayloadError};
use crate::config::receiver::pushover::Pushover;

const URL: &str = "https://api.pushover.net/1/messages.json";

/// Pushover's limits, in characters.
const TITLE_CHARS_MAX: usize = 250;
const MESSAGE_CHARS_MAX: usize = 1_024;
const URL_CHARS_MAX: usize = 512;

/// Pushover refuses messages without a text.
const NO_DETAILS: &str = "(no details)";

/// Alertmanager's defaults.
const RETRY: Period = Period { ms: 60_000 };
const EXPIRE: Period = Period { ms: 3_600_000 };
const PRIORITY: &str = r#"{{ if eq .Status "firing" }}2{{ else }}0{{ end }}"#;

pub(super) fn messages(
    pushover: &Pushover,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let get = |key, own: &Option<String>, usual| texts.get(key, own.as_ref(), usual);
    let secret =
        |key, own, file: &Option<String>| texts.expand(key, &texts.secret(own, file.as_ref())?);
    let title = r#"{{ template "pushover.default.title" . }}"#;
    let url = r#"{{ template "pushover.default.url" . }}"#;
    let seconds = |period: Option<Period>, usual| (period.unwrap_or(usual).ms / 1_000).to_string();
    let mut form = vec![
        ("token", secret("token", pushover.token.as_ref(), &pushover.token_file)?),
        ("user", secret("user_key", pushover.user_key.as_ref(), &pushover.user_key_file)?),
        ("title", truncate(get("title", &pushover.title, title)?, TITLE_CHARS_MAX)),
        ("message", message(pushover, texts)?),
        ("url", truncate(get("url", &pushover.url, url)?, URL_CHARS_MAX)),
        ("url_title", get("url_title", &pushover.url_title, "")?),
        ("priority", get("priority", &pushover.priority, PRIORITY)?),
        ("retry", seconds(pushover.retry, RETRY)),
        ("expire", seconds(pushover.expire, EXPIRE)),
        ("device", get("device", &pushover.device, "")?),
        ("sound", get("sound", &pushover.sound, "")?),
    ];
    let formats = [("html", pushover.html), ("monospace", pushover.monospace)];
    let formats = formats.into_iter().filter(|(_, is_wanted)| *is_wanted == Some(true));
    form.extend(formats.map(|(name, _)| (name, "1".to_owned())));
    let ttl = pushover.ttl.filter(|ttl| ttl.ms >= 1_000);
    form.extend(ttl.map(|ttl| ("ttl", seconds(Some(ttl), ttl))));
    Ok(vec![HttpMessage::form(URL.to_owned(), &form)])
}

fn message(pushover: &Pushover, texts: &Texts<'_>) -> Result<String, PayloadError> {
    let usual = r#"{{ template "pushover.default.message" . }}"#;
    let template = pushover.message.as_deref().unwrap_or(usual);
    let text = match pushover.html {
        Some(true) => texts.expand_html("message", template)?,
        _ => texts.expand("message", template)?,
    };
    let text = truncate(text, MESSAGE_CHARS_MAX);
    Ok(match text.trim() {
        "" => NO_DETAILS.to_owned(),
        text => text.to_owned(),
    })
}
