//! The mail about a notification, with its templates expanded.

mod address;
mod login;
mod mime;

use chrono::DateTime;
use config::values::{Text, is_given};

pub use self::login::{SmtpLogin, login};
pub use self::mime::EncodedMail;
use super::text::Texts;
use super::{PayloadContext, PayloadError, incident_key, message_key};
use crate::config::receiver::email::{Email, canonical_name};
use crate::notification::Notification;

/// How much of an incident's key the name of a conversation has.
const THREAD_KEY_BYTES: usize = 16;

/// A mail, whose texts are final.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mail {
    /// One address, perhaps with a name.
    pub from: String,
    /// Addresses with commas between them.
    pub to: String,
    /// All but those that say how the body is written, by canonical name. Values are on one line.
    pub headers: Vec<(String, String)>,
    /// The body for programs that show no HTML.
    pub text: Option<String>,
    /// The body for all others.
    pub html: Option<String>,
}

/// The email for a notification.
///
/// # Errors
/// When a template fails.
pub fn mail(
    email: &Email,
    notification: &Notification,
    context: &PayloadContext<'_>,
) -> Result<Mail, PayloadError> {
    let texts = Texts::new(notification, context);
    let from = one_line(&texts.get("from", email.from.as_ref(), "")?);
    let to = one_line(&texts.get("to", email.to.as_ref(), "")?);
    let mut headers = Vec::new();
    for (name, Text(text)) in email.headers.iter().flatten() {
        let value = texts.expand(&format!("headers: {name}"), text)?;
        headers.push((canonical_name(name), one_line(&value)));
    }
    if !headers.iter().any(|(name, _)| name == "Subject") {
        let subject = texts.expand("subject", r#"{{ template "email.default.subject" . }}"#)?;
        headers.push(("Subject".to_owned(), one_line(&subject)));
    }
    let day = DateTime::from_timestamp_millis(notification.at_ms).unwrap_or_default();
    let id = format!("<{}@{}>", message_key(&texts), domain(&from));
    let mut usual = vec![
        ("To", to.clone()),
        ("From", from.clone()),
        ("Message-Id", id),
        ("Date", day.format("%a, %d %b %Y %H:%M:%S +0000").to_string()),
    ];
    if email.is_threaded() {
        let by_date =
            email.threading.as_ref().and_then(|threading| threading.thread_by_date.as_deref());
        let day =
            if by_date == Some("none") { String::new() } else { day.format("%F").to_string() };
        let key = &incident_key(notification)[..THREAD_KEY_BYTES];
        // Of a mail that nobody has sent: programs put all that refer to it into one conversation.
        let root = format!("<alert-{key}-{day}@alertmanager>");
        usual.extend([("References", root.clone()), ("In-Reply-To", root)]);
    }
    for (name, value) in usual {
        if !headers.iter().any(|(known, _)| known == name) {
            headers.push((name.to_owned(), value));
        }
    }
    let html = email.html.as_deref().unwrap_or(r#"{{ template "email.default.html" . }}"#);
    let text = email.text.as_deref().filter(|text| !text.is_empty());
    let html = Some(html).filter(|html| !html.is_empty());
    Ok(Mail {
        from,
        to,
        headers,
        text: text.map(|text| texts.expand("text", text)).transpose()?,
        html: html.map(|html| texts.expand_html("html", html)).transpose()?,
    })
}

/// Why mail with these settings will fail, as far as that is known without an alert.
pub(crate) fn mail_problems(email: &Email) -> impl Iterator<Item = String> {
    let literal = |text: Option<&str>| text.filter(|text| !text.contains("{{")).map(one_line);
    let from = literal(email.from.as_deref()).and_then(|from| mime::sender(&from).err());
    let to = literal(email.to.as_deref()).and_then(|to| mime::addresses("to", &to).err());
    let errors = from.into_iter().chain(to).map(|error| format!("no mail can be sent: {error}"));
    let has_secret = [&email.auth_password, &email.auth_secret].map(|it| is_given(it.as_ref()));
    let has_file =
        [&email.auth_password_file, &email.auth_secret_file].map(|it| is_given(it.as_ref()));
    let lacks_secret =
        is_given(email.auth_username.as_ref()) && ![has_secret, has_file].concat().contains(&true);
    let login = "auth_username without auth_password fails if the server offers authentication";
    errors.chain(lacks_secret.then(|| login.to_owned()))
}

/// Labels and annotations may have line breaks, behind which a mail would have other headers.
fn one_line(value: &str) -> String {
    value.split(char::is_control).filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

/// `Me <me@example.org>` → `example.org`
fn domain(address: &str) -> String {
    let domain = address.rsplit_once('@').map_or("", |(_, domain)| domain);
    let domain: String =
        domain.chars().take_while(|c| c.is_ascii_alphanumeric() || "-.".contains(*c)).collect();
    if domain.is_empty() { "localhost".to_owned() } else { domain }
}
