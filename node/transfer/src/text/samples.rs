//! The formats with one sample per line, parsed as a scrape is.
//!
//! Unlike a scrape, OpenMetrics may have empty lines, and may continue after `# EOF`, so that files can be concatenated. It must
//! end with `# EOF`, which shows that it is not truncated. The text format may have the lines of `promtool tsdb dump`.

use exposition::{Fault, Lines, MetricKind, PageEntry, SampleEntry, Syntax};
use model::sample::stale_nan;
use model::{Labels, Sample};
use promql::parse::series_notation;

use super::grouped::Grouped;
use super::input::Input;
use super::{PLAUSIBLE_MS, checked_labels, implausible};
use crate::source::{InputError, SeriesSink};

const EOF: &[u8] = b"# EOF\n";

/// Quoted text may contain line feeds, so an error this close to the end of a page is retried with more input.
const ENTRY_BYTES_MAX: usize = 1 << 20;

struct Reader<'s> {
    syntax: Syntax,
    sink: &'s mut dyn SeriesSink,
    grouped: Grouped,
    /// The last line was `# EOF`.
    is_terminated: bool,
}

pub(super) fn read(
    input: &mut Input<'_>,
    syntax: Syntax,
    sink: &mut dyn SeriesSink,
) -> Result<(), InputError> {
    let mut reader = Reader { syntax, sink, grouped: Grouped::default(), is_terminated: false };
    let mut used = 0;
    while input.advance(used)? {
        used = reader.read_page(input)?;
    }
    if syntax == Syntax::OpenMetrics && !reader.is_terminated {
        return Err(input.error(
            used,
            "data does not end with # EOF; if the file is not truncated, add that line",
        ));
    }
    reader.grouped.flush(reader.sink)
}

impl Reader<'_> {
    /// Returns the bytes that it has read.
    fn read_page(&mut self, input: &Input<'_>) -> Result<usize, InputError> {
        let page = input.page();
        // For a scrape, a zero byte ends the page. Here that would drop the rest silently.
        if self.syntax == Syntax::Text
            && let Some(at) = memchr::memchr(0, page)
        {
            return Err(
                input.error(at, "unexpected zero byte; the file is damaged, or is not text")
            );
        }
        let mut lines = Lines::new(page).accepting_dump();
        while !lines.rest().is_empty() {
            let start = page.len() - lines.rest().len();
            let predicted = self.grouped.predicted();
            let predicted = predicted
                .and_then(|(index, text)| Some((index, lines.sample_of(text, self.syntax)?)));
            let (index, mut sample) = match predicted
                .map_or_else(|| self.parse(&mut lines, page), |it| Ok(Some(it)))
            {
                Ok(Some(sample)) => sample,
                Ok(None) => continue,
                Err(_) if !input.is_last() && page.len() - start < ENTRY_BYTES_MAX => {
                    return Ok(start);
                }
                Err(Fault { at, what })
                    if self.syntax == Syntax::OpenMetrics
                        && page[start..].starts_with(b"{__name__=") =>
                {
                    let what = format!("{what}; for `promtool tsdb dump`, use `varve import text`");
                    return Err(input.error(at.unwrap_or(start), what));
                }
                Err(Fault { at, what }) => {
                    let read = &page[..(page.len() - lines.rest().len()).saturating_sub(1)];
                    return Err(input.error(at.unwrap_or_else(|| last_line_start(read)), what));
                }
            };
            if !PLAUSIBLE_MS.contains(&sample.timestamp_ms) {
                let unit = match self.syntax {
                    Syntax::Text => "milliseconds, and `varve import openmetrics` in seconds",
                    _ => "seconds, and `varve import text` in milliseconds",
                };
                let at = last_line_start(&page[..page.len() - lines.rest().len() - 1]);
                return Err(input.error(at, implausible(sample.timestamp_ms, unit)));
            }
            // A dump has NaN for each stale marker, which as a number would spoil every sum and rate that includes it.
            if sample.value.is_nan() && is_dumped(self.grouped.text(index)) {
                sample.value = stale_nan();
                let series = String::from_utf8_lossy(self.grouped.text(index));
                self.sink.skipped("NaN values that became stale markers", 1, &series);
            }
            self.is_terminated = false;
            self.grouped.push(index, sample);
            if self.grouped.is_full() {
                self.grouped.flush(self.sink)?;
            }
        }
        Ok(page.len())
    }

    /// Reads the next entry. If it is a sample, returns it with the index of its series.
    fn parse(
        &mut self,
        lines: &mut Lines<'_>,
        page: &[u8],
    ) -> Result<Option<(usize, Sample)>, Fault> {
        if lines.skip(b"\n") {
            return Ok(None);
        }
        self.is_terminated = lines.skip(EOF);
        let entry = match self.syntax {
            _ if self.is_terminated => None,
            Syntax::Text => lines.text_entry(&mut Vec::new())?,
            _ if lines.rest().starts_with(b"# EOF") => {
                return Err(Fault {
                    at: Some(page.len() - lines.rest().len()),
                    what: "unexpected data after # EOF".into(),
                });
            }
            _ => lines.open_metrics_entry(&mut Vec::new())?,
        };
        let Some(PageEntry::Sample(SampleEntry { series, value, timestamp_ms, exemplar, .. })) =
            entry
        else {
            return Ok(None);
        };
        let missing =
            || Fault::whole("the sample has no timestamp; an import needs one after each value");
        let (timestamp_ms, text) = (timestamp_ms.ok_or_else(missing)?, series.at.of(page));
        let index = self.grouped.index(text, || series_labels(text))?;
        if exemplar.is_some() {
            self.sink.skipped("exemplars", 1, &String::from_utf8_lossy(text));
        }
        Ok(Some((index, Sample { timestamp_ms, value })))
    }
}

/// Whether a series that has been read is one that only a dump can have.
fn is_dumped(series: &[u8]) -> bool {
    series.starts_with(b"{") && !exposition::is_series(series, Syntax::Text)
}

fn series_labels(series: &[u8]) -> Result<Labels, Fault> {
    if !is_dumped(series) {
        // `le` stays as it is written: `--normalize-le` decides, as for all sources.
        let mut pairs = exposition::labels(series, MetricKind::Unknown)?;
        return checked_labels(&mut pairs).map_err(Fault::whole);
    }
    // A dump has all of Go's escapes, as PromQL does. The text format has only three.
    let text =
        std::str::from_utf8(series).map_err(|_| Fault::whole("invalid UTF-8 in a series"))?;
    let mut pairs =
        series_notation::labels(text).map_err(|error| Fault::whole(error.to_string()))?;
    checked_labels(&mut pairs).map_err(Fault::whole)
}

fn last_line_start(text: &[u8]) -> usize {
    memchr::memrchr(b'\n', text).map_or(0, |at| at + 1)
}
