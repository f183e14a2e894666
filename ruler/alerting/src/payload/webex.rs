//! Messages to rooms of Webex.

use serde_json::json;

use super::text::{Texts, truncate_bytes};
use super::{HttpMessage, PayloadError};
use crate::config::receiver::webex::Webex;

/// Where messages go, unless the configuration says otherwise.
const API_URL: &str = "https://webexapis.com/v1/messages";

/// Webex' limit.
const MESSAGE_BYTES_MAX: usize = 7_439;

pub(super) fn messages(webex: &Webex, texts: &Texts<'_>) -> Result<Vec<HttpMessage>, PayloadError> {
    let usual = r#"{{ template "webex.default.message" . }}"#;
    let message = texts.get("message", webex.message.as_ref(), usual)?;
    let body = json!({
        "markdown": truncate_bytes(message, MESSAGE_BYTES_MAX),
        "roomId": texts.get("room_id", webex.room_id.as_ref(), "")?,
    });
    let url = webex.api_url.as_ref().map_or(API_URL, AsRef::as_ref);
    Ok(vec![HttpMessage::post(url.to_owned(), &body)])
}
