//! `/api/v1/sql`. The result is encoded on the query's low-priority thread, at the pace at which the client reads it.

mod body;
mod run;

use std::num::NonZeroUsize;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use chassis::status::{INFO, WARNING, api_error, printable};
use futures::stream::{self, BoxStream, StreamExt};
use model::{Failure, FailureKind};
use sql::{SqlAnnotations, SqlFormat, SqlRows};
use tokio::sync::{mpsc, oneshot};

use super::accept::Accepted;
use super::consistency::flag;
use super::form::Form;
use super::limit::limit_of;
use super::query::timeout;
use super::{QueryApi, bad_parameter, typed};
use crate::activity::Origin;
use crate::engine::sql::SqlRequest;
use crate::query::limiter::canceled;
use run::{SqlRun, start};

/// The number and length of the warnings, and of the infos, in headers. Proxies often allow 4 KiB for all headers.
const HEADER_VALUES_MAX: usize = 3;
const HEADER_BYTES_MAX: usize = 400;

/// Row groups are split, so that a stalled client holds little memory after its query has timed out.
const PARQUET_PIECE_BYTES: usize = 1 << 20;

type Pieces = BoxStream<'static, Result<Vec<u8>, Failure>>;

pub(super) async fn query(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    answer(&api, request).await.unwrap_or_else(|failure| api_error(&failure))
}

async fn answer(api: &Arc<QueryApi>, request: Request) -> Result<Response, Failure> {
    let tenants = api.tenants(&request)?;
    let (accepted, origin) = (accepted_format(request.headers()), Origin::of(request.headers()));
    let version = request.version();
    let form = Form::read(request).await?.whole()?;
    if form.all("query").next().is_none() {
        let remedy = "it is missing; send a form instead of JSON or plain text, such as with curl --data-urlencode 'query=SELECT 1'";
        return Err(bad_parameter("query", remedy));
    }
    let format = format_of(&form, accepted)?;
    let (timeout, pushdown) = (timeout(&form)?, flag(&form, "pushdown")?.unwrap_or(true));
    let login_matchers = form.login_matchers().to_vec();
    let text = form.take("query");
    let request = SqlRequest { text, tenants, login_matchers, origin, timeout, pushdown };

    let (headers_sender, headers) = oneshot::channel();
    let (sender, receiver) = mpsc::channel(1);
    let run = start(api, request, move |rows, _| send(rows, format, headers_sender, sender));
    let body = body::start(receive(run, receiver), format, version).await?;
    let media_type =
        if format == SqlFormat::Csv { "text/csv; charset=utf-8" } else { format.media_type() };
    let mut response = typed(HeaderValue::from_static(media_type), body);
    let headers = headers.await.unwrap_or_default();
    response.headers_mut().extend(headers);
    Ok(response)
}

fn accepted_format(headers: &HeaderMap) -> Option<SqlFormat> {
    let mut accepted = Accepted::all(headers);
    if accepted.is_empty() {
        return Some(SqlFormat::Json { limit: None });
    }
    accepted.retain(|it| !it.parameter("q").parse::<f32>().is_ok_and(|quality| quality <= 0.0));
    accepted.iter().find_map(|accepted| {
        let wanted = accepted.media_type.to_ascii_lowercase();
        SqlFormat::ALL.into_iter().find(|format| match wanted.strip_suffix('*') {
            Some(prefix) => prefix == "*/" || format.media_type().starts_with(prefix),
            None => wanted.is_empty() || format.media_type() == wanted,
        })
    })
}

/// The parameter overrides the header, for clients that can only open a URL.
fn format_of(form: &Form, accepted: Option<SqlFormat>) -> Result<SqlFormat, Failure> {
    let format = match form.first("format") {
        "" => accepted,
        name => SqlFormat::ALL.into_iter().find(|format| format.name() == name),
    };
    match (format, NonZeroUsize::new(limit_of(form)?)) {
        (Some(SqlFormat::Json { .. }), limit) => Ok(SqlFormat::Json { limit }),
        (Some(format), None) => Ok(format),
        (Some(_), Some(_)) => {
            Err(bad_parameter("limit", "only JSON supports it; use LIMIT in the query"))
        }
        (None, _) => {
            let text = format!(
                "unsupported result format; set the Accept header to one of {}, or the parameter format to one of {}",
                SqlFormat::ALL.map(SqlFormat::media_type).join(", "),
                SqlFormat::ALL.map(SqlFormat::name).join(", "),
            );
            Err(Failure::new(FailureKind::Invalid, "err-varve-sql-format", text))
        }
    }
}

/// Runs on the query's thread.
async fn send(
    rows: SqlRows,
    format: SqlFormat,
    headers: oneshot::Sender<HeaderMap>,
    sender: mpsc::Sender<Vec<u8>>,
) -> Result<(), Failure> {
    let annotations = SqlAnnotations { warnings: rows.warnings.clone(), infos: rows.infos.clone() };
    headers.send(headers_of(&annotations)).map_err(|_| canceled().failure)?;
    let schema = Arc::clone(&rows.schema);
    let batches = stream::try_unfold(rows, |mut rows| async move {
        let batch = rows.next().await?;
        Ok::<_, Failure>(batch.map(|batch| (batch, rows)))
    });
    let mut pieces = format.encode(&schema, annotations, batches.boxed())?;
    // In the other formats, an error marker must follow a whole row or message.
    let bytes_max = if format == SqlFormat::Parquet { PARQUET_PIECE_BYTES } else { usize::MAX };
    while let Some(piece) = pieces.next().await {
        for part in piece?.chunks(bytes_max) {
            sender.send(part.to_vec()).await.map_err(|_| canceled().failure)?;
        }
    }
    Ok(())
}

/// Ends without an error only if `run` has succeeded. Dropping the stream cancels the query.
fn receive(run: SqlRun, receiver: mpsc::Receiver<Vec<u8>>) -> Pieces {
    let pieces = stream::try_unfold((Some(run), receiver), |(run, mut receiver)| async move {
        if let Some(mut run) = run {
            let piece = tokio::select! {
                biased;
                result = &mut run => result.map(|()| None)?,
                Some(piece) = receiver.recv() => Some(piece),
            };
            if let Some(piece) = piece {
                return Ok(Some((piece, (Some(run), receiver))));
            }
        }
        let piece = receiver.try_recv().ok();
        Ok::<_, Failure>(piece.map(|piece| (piece, (None, receiver))))
    });
    pieces.boxed()
}

fn headers_of(annotations: &SqlAnnotations) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(header::VARY, HeaderValue::from_static("accept"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    for (name, texts) in [(WARNING, &annotations.warnings), (INFO, &annotations.infos)] {
        let omitted = texts.len().saturating_sub(HEADER_VALUES_MAX);
        let more = (omitted > 0).then(|| format!("{omitted} more; the JSON format has all"));
        for text in texts.iter().take(HEADER_VALUES_MAX).chain(&more) {
            headers.append(&name, printable(text, HEADER_BYTES_MAX));
        }
    }
    headers
}
