//! Log lines as JSON objects: the format of `tracing_subscriber`, with the key `request_id` during a request.

use std::fmt;

use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use crate::request::RequestId;

/// Writes one object for each event.
#[derive(Debug)]
pub(super) struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let format = tracing_subscriber::fmt::format().json().flatten_event(true);
        let Some(id) = context.event_scope().and_then(RequestId::in_scope) else {
            return format.format_event(context, writer, event);
        };
        let format = format.with_current_span(false).with_span_list(false);
        let mut line = String::new();
        format.format_event(context, Writer::new(&mut line), event)?;
        let unclosed = line.trim_end().strip_suffix('}').ok_or(fmt::Error)?;
        writeln!(writer, "{unclosed},\"request_id\":\"{id}\"}}")
    }
}
