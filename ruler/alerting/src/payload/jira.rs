//! Issues at Jira. The one of a group is found by a label with the group's key; there is none before the first notification.
//!
//! ```text
//!  search ─► none ─► make one, if anything fires
//!        └─► one ─► change it ─► is it open or done as it should? ─► transitions ─► the one with the name
//! ```

use std::mem;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::answer::FailureReason;
use super::endpoint::{endpoint, split};
use super::requests::Dialogue;
use super::text::{Texts, is_firing, truncate};
use super::{HttpMessage, PayloadError, Rejection, incident_key};
use crate::config::receiver::jira::{Jira, JiraText};

/// Jira's limits, in characters.
const SUMMARY_CHARS_MAX: usize = 255;
const DESCRIPTION_CHARS_MAX: usize = 32_767;

/// The part of an API's URL that names its version. Jira's own cloud searches by the third one alone.
const VERSION_2: &str = "/rest/api/2/";
const VERSION_3: &str = "/rest/api/3/";

/// The category of issues that are closed.
const DONE: &str = "done";

/// An issue, and how far it has got.
pub(super) struct Issue {
    api_url: String,
    is_firing: bool,
    /// The fields of a new issue.
    fields: Value,
    /// The fields that change in one that is there.
    changed_fields: Value,
    /// The transition that an issue goes through whose status does not fit; empty for none.
    transition: String,
    step: Step,
}

/// What the last request was.
enum Step {
    Search,
    /// The issue with this key was changed, and its status does not fit.
    Change(String),
    /// Which transitions it has.
    Transitions(String),
    Last,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SearchAnswer {
    issues: Vec<FoundIssue>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FoundIssue {
    key: String,
    fields: FoundFields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FoundFields {
    status: Option<FoundStatus>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct FoundStatus {
    status_category: StatusCategory,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StatusCategory {
    key: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TransitionsAnswer {
    transitions: Vec<Transition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Transition {
    id: String,
    name: String,
}

/// The search, and what follows.
pub(super) fn messages(
    jira: &Jira,
    texts: &Texts<'_>,
) -> Result<(HttpMessage, Issue), PayloadError> {
    let label = format!("ALERT{{{}}}", incident_key(texts.notification));
    let is_firing = is_firing(texts.notification);
    let api_url = jira.api_url.as_ref().map_or("", AsRef::as_ref).to_owned();
    let fields = fields(jira, texts, &label)?;
    let mut changed_fields = fields.clone();
    let is_fixed = |may_change: Option<bool>| may_change == Some(false);
    let fixed = [
        ("summary", jira.summary.as_ref().is_some_and(|text| is_fixed(text.enable_update))),
        ("description", jira.description.as_ref().is_some_and(|text| is_fixed(text.enable_update))),
        ("labels", jira.labels.as_ref().is_some_and(|labels| is_fixed(labels.enable_update))),
    ];
    if let Value::Object(changed) = &mut changed_fields {
        let is_custom = |name: &str| jira.fields.as_ref().is_some_and(|it| it.contains_key(name));
        changed.retain(|name, _| is_custom(name) || !fixed.contains(&(name.as_str(), true)));
    }
    let search = search(jira, &api_url, &query(jira, texts, &label, is_firing)?);
    let transition = if is_firing { &jira.reopen_transition } else { &jira.resolve_transition };
    let transition = transition.clone().unwrap_or_default();
    let issue =
        Issue { api_url, is_firing, fields, changed_fields, transition, step: Step::Search };
    Ok((search, issue))
}

/// A search for issues with the label, those first that are open or were closed last.
fn query(
    jira: &Jira,
    texts: &Texts<'_>,
    label: &str,
    is_firing: bool,
) -> Result<String, PayloadError> {
    let wont_fix = jira.wont_fix_resolution.as_ref().filter(|name| !name.is_empty());
    // In JQL, `!=` does not match an empty field, and open issues have no resolution. Strings are quoted as in JSON.
    let wont_fix = wont_fix.map_or_else(String::new, |name| {
        format!("(resolution is EMPTY or resolution != {}) and ", json!(name))
    });
    let can_reopen = jira.reopen_transition.as_ref().is_some_and(|name| !name.is_empty());
    let minutes = jira.reopen_duration.map_or(0, |duration| duration.ms / 60_000);
    let status = match is_firing && can_reopen && minutes > 0 {
        true => format!("(resolutiondate is EMPTY OR resolutiondate >= -{minutes}m)"),
        false => "statusCategory != Done".to_owned(),
    };
    let project = Value::from(texts.get("project", jira.project.as_ref(), "")?);
    Ok(format!(
        "{wont_fix}{status} and project={project} and labels={label:?} order by status ASC,resolutiondate DESC"
    ))
}

fn search(jira: &Jira, api_url: &str, query: &str) -> HttpMessage {
    let url = match jira.is_cloud() {
        true => endpoint(api_url, "search/jql", "").replacen(VERSION_2, VERSION_3, 1),
        false => endpoint(api_url, "search", ""),
    };
    let body = json!({ "jql": query, "maxResults": 2, "fields": ["status"] });
    in_english(HttpMessage::post(url, &body))
}

/// Names of transitions depend on the language.
fn in_english(mut message: HttpMessage) -> HttpMessage {
    message.headers.push(("accept-language", "en".to_owned()));
    message
}

fn fields(jira: &Jira, texts: &Texts<'_>, label: &str) -> Result<Value, PayloadError> {
    let text = |key, own: &Option<JiraText>, usual| {
        texts.get(key, own.as_ref().and_then(|text| text.template.as_ref()), usual)
    };
    let summary = text("summary", &jira.summary, r#"{{ template "jira.default.summary" . }}"#)?;
    let description = r#"{{ template "jira.default.description" . }}"#;
    let description = text("description", &jira.description, description)?;
    let mut labels = vec![label.to_owned()];
    for text in jira.labels.iter().flat_map(|labels| labels.values.iter().flatten()) {
        labels.push(texts.expand("labels", text)?);
    }
    labels.sort_unstable();
    let mut fields = json!({
        "project": { "key": texts.get("project", jira.project.as_ref(), "")? },
        "issuetype": { "name": texts.get("issue_type", jira.issue_type.as_ref(), "")? },
        "summary": truncate(summary, SUMMARY_CHARS_MAX),
        "labels": labels,
    });
    let is_document = split(jira.api_url.as_ref().map_or("", AsRef::as_ref)).0.ends_with("/3");
    let content = if is_document { description.trim() } else { &description };
    if !content.is_empty() {
        fields["description"] = describe(description, is_document);
    }
    let priority = r#"{{ template "jira.default.priority" . }}"#;
    let priority = texts.get("priority", jira.priority.as_ref(), priority)?;
    if !priority.is_empty() {
        fields["priority"] = json!({ "name": priority });
    }
    for (name, value) in jira.fields.iter().flatten() {
        fields[name] = texts.expand_value(&format!("fields: {name}"), value)?;
    }
    Ok(fields)
}

/// The third version of the API takes documents in JSON. A template may give one; any other text becomes one.
fn describe(text: String, is_document: bool) -> Value {
    if !is_document {
        return truncate(text, DESCRIPTION_CHARS_MAX).into();
    }
    match serde_json::from_str(&text) {
        Ok(document @ Value::Object(_)) => document,
        _ => {
            let text = json!({ "type": "text", "text": truncate(text, DESCRIPTION_CHARS_MAX) });
            let block = json!({ "type": "codeBlock", "content": [text] });
            json!({ "type": "doc", "version": 1, "content": [block] })
        }
    }
}

/// Reads an answer that may only have what Jira sends.
fn read<T: DeserializeOwned>(answer: &str) -> Result<T, Rejection> {
    config::json::read(answer.as_bytes())
        .map_err(|error| refused(format!("invalid response from Jira: {error}")))
}

fn refused(text: String) -> Rejection {
    Rejection { text, is_retryable: false, reason: FailureReason::Other }
}

impl Issue {
    fn post(&self, path: &str, body: &Value) -> HttpMessage {
        in_english(HttpMessage::post(endpoint(&self.api_url, &format!("issue{path}"), ""), body))
    }

    /// Makes an issue, or changes the one that the search has found.
    fn save(&mut self, found: Option<FoundIssue>) -> Option<HttpMessage> {
        let Some(found) = found else {
            let body = json!({ "fields": self.fields });
            return self.is_firing.then(|| self.post("", &body));
        };
        let is_done = found.fields.status.map(|status| status.status_category.key == DONE);
        if is_done == Some(self.is_firing) && !self.transition.is_empty() {
            self.step = Step::Change(found.key.clone());
        }
        let body = json!({ "fields": self.changed_fields });
        Some(HttpMessage { method: "PUT", ..self.post(&format!("/{}", found.key), &body) })
    }

    fn transit(&self, key: &str, answer: &str) -> Result<HttpMessage, Rejection> {
        let TransitionsAnswer { transitions } = read(answer)?;
        let transition = transitions.into_iter().find(|it| it.name == self.transition);
        let Some(Transition { id, .. }) = transition else {
            let name = &self.transition;
            return Err(refused(format!("can't find transition {name} for issue {key}")));
        };
        Ok(self.post(&format!("/{key}/transitions"), &json!({ "transition": { "id": id } })))
    }
}

impl Dialogue for Issue {
    fn next(&mut self, answer: &str) -> Result<Option<HttpMessage>, Rejection> {
        match mem::replace(&mut self.step, Step::Last) {
            Step::Search => {
                let SearchAnswer { issues } = read(answer)?;
                Ok(self.save(issues.into_iter().next()))
            }
            Step::Change(key) => {
                let url = endpoint(&self.api_url, &format!("issue/{key}/transitions"), "");
                self.step = Step::Transitions(key);
                Ok(Some(in_english(HttpMessage::get(url))))
            }
            Step::Transitions(key) => self.transit(&key, answer).map(Some),
            Step::Last => Ok(None),
        }
    }

    fn result_field(&self) -> Option<&'static str> {
        match self.step {
            Step::Search => Some("issues"),
            Step::Transitions(_) => Some("transitions"),
            Step::Change(_) | Step::Last => None,
        }
    }
}
