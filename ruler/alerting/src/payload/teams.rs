//! Messages to channels of Microsoft Teams: a card of the old connectors, and an adaptive card for workflows.

use serde_json::json;

use super::text::{Texts, is_firing};
use super::{HttpMessage, PayloadError};
use crate::config::receiver::teams::{Teams, TeamsV2};

pub(super) fn messages(teams: &Teams, texts: &Texts<'_>) -> Result<Vec<HttpMessage>, PayloadError> {
    let title = r#"{{ template "msteams.default.title" . }}"#;
    let summary = r#"{{ template "msteams.default.summary" . }}"#;
    let text = r#"{{ template "msteams.default.text" . }}"#;
    let body = json!({
        "@context": "http://schema.org/extensions",
        "type": "MessageCard",
        "title": texts.get("title", teams.title.as_ref(), title)?,
        "summary": texts.get("summary", teams.summary.as_ref(), summary)?,
        "text": texts.get("text", teams.text.as_ref(), text)?,
        "themeColor": if is_firing(texts.notification) { "8C1A1A" } else { "2DC72D" },
    });
    let url = texts.secret_url(teams.webhook_url.as_ref(), teams.webhook_url_file.as_ref())?;
    Ok(vec![HttpMessage::post(url, &body)])
}

pub(super) fn messages_v2(
    teams: &TeamsV2,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let title = r#"{{ template "msteamsv2.default.title" . }}"#;
    let text = r#"{{ template "msteamsv2.default.text" . }}"#;
    let heading = json!({
        "type": "TextBlock",
        "text": texts.get("title", teams.title.as_ref(), title)?,
        "weight": "Bolder",
        "size": "Medium",
        "wrap": true,
        "style": "heading",
        "color": if is_firing(texts.notification) { "Attention" } else { "Good" },
    });
    let text = json!({
        "type": "TextBlock",
        "text": texts.get("text", teams.text.as_ref(), text)?,
        "wrap": true,
    });
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": [heading, text],
        "msteams": { "width": "full" },
    });
    let attachment = json!({
        "contentType": "application/vnd.microsoft.card.adaptive",
        "contentUrl": null,
        "content": card,
    });
    let url = texts.secret_url(teams.webhook_url.as_ref(), teams.webhook_url_file.as_ref())?;
    let body = json!({ "type": "message", "attachments": [attachment] });
    Ok(vec![HttpMessage::post(url, &body)])
}
