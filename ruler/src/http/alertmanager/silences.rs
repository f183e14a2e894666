//! `/silences` and `/silence/{id}`.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerting::alert_matcher::MatcherFields;
use alerting::silence::{PostedSilence, Silence, SilenceError, SilenceState};
use axum::extract::{Path, Request, State};
use axum::response::Response;
use chassis::audit::AuditDetail;
use chassis::form::Form;
use model::{Failure, Matcher, TimestampMs};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::answer::{Invalid, Refusal, json};
use super::posted::read_body;
use super::query::{matchers, yes};
use super::{date, tenant_of, writer_of};
use crate::dispatch::Dispatcher;
use crate::dispatch::silencing::SilencingError;

/// A silence as the API shows it, in Alertmanager's order.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownSilence<'a> {
    id: &'a str,
    status: SilenceStatus,
    #[serde(serialize_with = "date::serialize")]
    updated_at: TimestampMs,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    annotations: &'a BTreeMap<String, String>,
    comment: &'a str,
    created_by: &'a str,
    #[serde(serialize_with = "date::serialize")]
    ends_at: TimestampMs,
    matchers: Vec<ShownMatcher<'a>>,
    #[serde(serialize_with = "date::serialize")]
    starts_at: TimestampMs,
}

#[derive(Debug, Serialize)]
struct SilenceStatus {
    state: SilenceState,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownMatcher<'a> {
    is_equal: bool,
    is_regex: bool,
    name: &'a str,
    value: &'a str,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PostableSilence {
    id: Option<String>,
    comment: Option<String>,
    created_by: Option<String>,
    #[serde(default, deserialize_with = "date::deserialize")]
    ends_at: Option<TimestampMs>,
    matchers: Option<Vec<PostableMatcher>>,
    #[serde(default, deserialize_with = "date::deserialize")]
    starts_at: Option<TimestampMs>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PostableMatcher {
    is_regex: Option<bool>,
    is_equal: Option<bool>,
    name: Option<String>,
    value: Option<String>,
}

/// `GET /silences`
pub(super) async fn list(
    State(dispatcher): State<Arc<Dispatcher>>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = tenant_of(&dispatcher, &request)?;
    let form = Form::read(request).await?;
    let filter = matchers(&form, "filter")?;
    let (active, pending, expired) =
        (yes(&form, "active"), yes(&form, "pending"), yes(&form, "expired"));
    let known = dispatcher.known(&tenant).await?;
    let (alerts, now_ms) = (known.alerts.read(), dispatcher.now_ms());
    let is_shown = |silence: &&Arc<Silence>| {
        let is_wanted = match silence.state_at(now_ms) {
            SilenceState::Active => active,
            SilenceState::Pending => pending,
            SilenceState::Expired => expired,
        };
        is_wanted && silence.is_selected_by(&filter)
    };
    let mut silences: Vec<_> = alerts.silences.iter().filter(is_shown).collect();
    silences.sort_by(|a, b| a.compare(b, now_ms));
    let shown = silences.into_iter().map(|silence| ShownSilence::new(silence, now_ms));
    Ok(json(&shown.collect::<Vec<_>>()))
}

/// `POST /silences`
pub(super) async fn set(
    State(dispatcher): State<Arc<Dispatcher>>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = writer_of(&dispatcher, &request)?;
    let silence: Option<PostableSilence> = read_body(request, "silence").await?;
    let missing = || Refusal::invalid(Invalid::Required, "silence in body is required".to_owned());
    let posted = silence.ok_or_else(missing)?.checked()?;
    let set = dispatcher.set_silence(&tenant, &posted).await;
    let answer = |id: String| {
        let detail = format!("silence {id} of tenant {tenant}");
        AuditDetail::of(detail, json(&serde_json::json!({ "silenceID": id })))
    };
    set.map(answer).map_err(|error| match error {
        SilencingError::Refused(SilenceError::NotFound) => {
            Refusal::no_silence(Some(error.to_string()))
        }
        SilencingError::Refused(refused) => Refusal::senseless(refused),
        SilencingError::Failed(failure) => not_stored(&dispatcher, failure),
    })
}

/// `GET /silence/{id}`
pub(super) async fn show(
    State(dispatcher): State<Arc<Dispatcher>>,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = tenant_of(&dispatcher, &request)?;
    let id = check_id(&id)?;
    let known = dispatcher.known(&tenant).await?;
    let alerts = known.alerts.read();
    let silence = alerts.silences.get(&id).ok_or_else(|| Refusal::no_silence(None))?;
    Ok(json(&ShownSilence::new(silence, dispatcher.now_ms())))
}

/// `DELETE /silence/{id}`
pub(super) async fn expire(
    State(dispatcher): State<Arc<Dispatcher>>,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = writer_of(&dispatcher, &request)?;
    let expired = dispatcher.expire_silence(&tenant, &check_id(&id)?).await;
    let answer = |()| AuditDetail::of(format!("tenant {tenant}"), Response::default());
    expired.map(answer).map_err(|error| match error {
        SilencingError::Refused(_) => Refusal::no_silence(None),
        SilencingError::Failed(failure) => not_stored(&dispatcher, failure),
    })
}

fn not_stored(dispatcher: &Dispatcher, mut failure: Failure) -> Refusal {
    if !dispatcher.lease.is_fresh() {
        let text = "silences cannot be changed without a quorum, but existing silences still apply";
        failure.message = format!("{text}: {}", failure.message).into();
    }
    failure.into()
}

/// Returns an id as records have it.
fn check_id(id: &str) -> Result<String, Refusal> {
    let message = || format!("silenceID in path must be of type uuid: {id:?}");
    let parsed = Uuid::try_parse(id).map_err(|_| Refusal::invalid(Invalid::Type, message()))?;
    Ok(parsed.to_string())
}

impl<'a> ShownSilence<'a> {
    fn new(silence: &'a Silence, now_ms: TimestampMs) -> Self {
        Self {
            id: &silence.id,
            status: SilenceStatus { state: silence.state_at(now_ms) },
            updated_at: silence.updated_at_ms,
            annotations: &silence.annotations,
            comment: &silence.comment,
            created_by: &silence.created_by,
            ends_at: silence.ends_at_ms,
            matchers: silence.matchers.iter().map(ShownMatcher::new).collect(),
            starts_at: silence.starts_at_ms,
        }
    }
}

impl<'a> ShownMatcher<'a> {
    fn new(matcher: &'a Matcher) -> Self {
        Self {
            is_equal: matcher.is_positive(),
            is_regex: matcher.op().symbol().ends_with('~'),
            name: matcher.name(),
            value: matcher.value(),
        }
    }
}

impl PostableSilence {
    /// Checks what the description of the API says, in the order of Alertmanager.
    fn checked(self) -> Result<PostedSilence, Refusal> {
        let required =
            |name: &str| Refusal::invalid(Invalid::Required, format!("{name} in body is required"));
        let comment = self.comment.ok_or_else(|| required("comment"))?;
        let created_by = self.created_by.ok_or_else(|| required("createdBy"))?;
        let ends_at_ms = self.ends_at.ok_or_else(|| required("endsAt"))?;
        let matchers = self.matchers.ok_or_else(|| required("matchers"))?;
        if matchers.is_empty() {
            let message = "matchers in body should have at least 1 items".to_owned();
            return Err(Refusal::invalid(Invalid::TooFewItems, message));
        }
        let matchers = matchers.into_iter().enumerate().map(|(index, matcher)| {
            let required = |name: &str| required(&format!("matchers.{index}.{name}"));
            Ok(MatcherFields {
                is_regex: matcher.is_regex.ok_or_else(|| required("isRegex"))?,
                is_equal: matcher.is_equal.unwrap_or(true),
                name: matcher.name.ok_or_else(|| required("name"))?,
                value: matcher.value.ok_or_else(|| required("value"))?,
            })
        });
        let matchers = matchers.collect::<Result<Vec<_>, Refusal>>()?;
        let starts_at_ms = self.starts_at.ok_or_else(|| required("startsAt"))?;
        Ok(PostedSilence {
            id: self.id.unwrap_or_default(),
            matchers,
            starts_at_ms: date::given(Some(starts_at_ms)),
            ends_at_ms,
            created_by,
            comment,
            annotations: self.annotations.unwrap_or_default(),
        })
    }
}
