//! `varve rules backfill`: recording rules for a time at which nobody evaluated them.
//!
//! ```text
//!  rules in their order ─► range queries, a piece at a time ─► labels of the rule ─┐
//!                                                                                 ├─► what is new ─► remote write
//!  the samples that the rule has already ─────────────────────────────────────────┘
//! ```
//!
//! Each rule is done before the next one, which may need its results. The instants are those at which a ruler would have
//! evaluated the group, if the file is named here as in the configuration. What is there stays: a run that was interrupted can
//! be repeated, and one after rulers have begun closes the gap before them.

mod results;

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use alerting::group::{RecordingRule, Rule, RuleGroup, RuleGroupId};
use anyhow::{Context, ensure};
use axum::http::StatusCode;
use clap::Args;
use config::parse_duration;
use forward::write_request;
use model::calendar::rfc3339;
use model::{TenantId, TimestampMs};
use sources::varve::CALLER_HEADER;
use tokio::time::Instant;
use transfer::api::{ApiClient, ApiError, ApiRequest, RetryLimit};
use url::form_urlencoded;

use self::results::{Matrix, RecordedSample, StoredSamples, results, selector};
use crate::commands::check::rules::options;
use crate::commands::server::{Server, explain, remote_write, runtime, seconds};
use crate::commands::test::read_rules;

/// Writes may have to wait for a rate limit.
const RETRY: RetryLimit = RetryLimit { time: Duration::from_secs(60), ..RetryLimit::TRANSFER };

/// How long ago the last instant is at least: rulers may still be at work on those after it.
const AGE_MIN_MS: i64 = 5 * 60_000;

/// The instants of the first query about a rule, whose result says how large others may be, and of any other.
const FIRST_STEPS: i64 = 10;
const STEPS_MAX: i64 = 5_000;

/// The most samples that a query is meant to give. In an answer they take some ten megabytes.
const QUERY_SAMPLES_MAX: i64 = 400_000;

/// The most samples of a request, which is a fraction of a megabyte.
const REQUEST_SAMPLES_MAX: usize = 5_000;

/// From one sign of life to the next.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Which rules, and for when.
#[derive(Debug, Args)]
pub(crate) struct Backfill {
    /// Rule files in Prometheus' format.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Start time: a Unix timestamp in seconds, or a time such as 2026-01-02T13:37:00Z.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    start: TimestampMs,
    /// End time, at least five minutes ago. Defaults to five minutes ago.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    end: Option<TimestampMs>,
    /// Evaluation interval for groups that do not set one.
    #[arg(long, default_value = "1m", value_name = "DURATION", value_parser = parse_duration)]
    eval_interval: Duration,
    #[command(flatten)]
    server: Server,
}

/// Evaluates rules on a node, and stores their results there.
struct RuleFiller(ApiClient);

/// The instants of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Instants {
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    step_ms: i64,
}

/// What has become of the results of a rule.
#[derive(Debug, Default)]
struct Filled {
    stored: usize,
    /// They were there already.
    known: usize,
    /// Why the node does not want some of them: what it has said first.
    refusal: Option<String>,
}

impl Backfill {
    pub(super) fn run(&self, now_ms: TimestampMs, out: &mut impl Write) -> anyhow::Result<()> {
        let latest_ms = now_ms - AGE_MIN_MS;
        let end_ms = self.end.unwrap_or(latest_ms);
        ensure!(
            end_ms <= latest_ms,
            "--end is later than {}, five minutes ago: rules may still be evaluated for later times",
            rfc3339(latest_ms)
        );
        ensure!(self.start <= end_ms, "--start is later than the end, {}", rfc3339(end_ms));
        ensure!(!self.eval_interval.is_zero(), "--eval-interval is zero");
        let mut files = vec![];
        for path in &self.files {
            let file = read_rules(path, &options(false)).map_err(anyhow::Error::msg)?;
            files.push((path.display().to_string(), file.groups));
        }
        let runtime = runtime()?;
        let filler = RuleFiller(self.server.client(None, runtime.handle())?);
        let mut are_all_stored = true;
        for (file, groups) in &files {
            for group in groups {
                are_all_stored &= self.fill_group(&filler, file, group, end_ms, out)?;
            }
        }
        ensure!(
            are_all_stored,
            "some results were rejected: nodes accept only samples within their retention, and at most \
             out_of_order_time_window older than the newest sample of the series"
        );
        Ok(())
    }

    /// Returns whether everything is stored.
    fn fill_group(
        &self,
        filler: &RuleFiller,
        file: &str,
        group: &RuleGroup,
        end_ms: TimestampMs,
        out: &mut impl Write,
    ) -> anyhow::Result<bool> {
        let interval = group.interval.unwrap_or(self.eval_interval);
        let name = group.name.clone();
        let id = RuleGroupId { tenant: TenantId::anonymous(), namespace: file.to_owned(), name };
        let Some(instants) = Instants::of_group(&id, interval, self.start, end_ms) else {
            writeln!(out, "{id}: no evaluation time between start and end")?;
            return Ok(true);
        };
        let offset_ms = i64::try_from(group.query_offset.unwrap_or_default().as_millis())?;
        let mut are_all_stored = true;
        for rule in &group.rules {
            let Rule::Recording(rule) = rule else {
                writeln!(out, "{id}: alerting rule {} is skipped", rule.name())?;
                continue;
            };
            let name = format!("{id}: {}", rule.name);
            let filled = filler.fill_rule(&name, group, rule, instants.earlier_by(offset_ms), out);
            let Filled { stored, known, refusal } = filled.with_context(|| name.clone())?;
            writeln!(out, "{name} has {stored} new samples, and had {known}")?;
            if let Some(refusal) = refusal {
                writeln!(out, "{name}: some samples were rejected: {refusal}")?;
                are_all_stored = false;
            }
        }
        Ok(are_all_stored)
    }
}

impl RuleFiller {
    fn fill_rule(
        &self,
        name: &str,
        group: &RuleGroup,
        rule: &RecordingRule,
        instants: Instants,
        out: &mut impl Write,
    ) -> anyhow::Result<Filled> {
        let (mut filled, mut told) = (Filled::default(), Instant::now());
        let (mut rest, mut steps) = (Some(instants), FIRST_STEPS);
        while let Some(all) = rest {
            let piece = all.first(steps);
            let (series, samples) =
                results(rule, self.matrix(group, rule.expression.text(), piece)?)?;
            self.store(rule, piece, samples, &mut filled)?;
            rest = all.after(piece);
            steps = (QUERY_SAMPLES_MAX / i64::try_from(series.max(1))?).clamp(1, STEPS_MAX);
            if rest.is_some() && told.elapsed() >= PROGRESS_INTERVAL {
                let Filled { stored, .. } = filled;
                let at = rfc3339(piece.last_ms);
                writeln!(out, "{name}: {stored} new samples up to {at} …")?;
                told = Instant::now();
            }
        }
        Ok(filled)
    }

    /// Stores those samples of a piece that are not there yet.
    fn store(
        &self,
        rule: &RecordingRule,
        piece: Instants,
        mut samples: Vec<RecordedSample>,
        filled: &mut Filled,
    ) -> anyhow::Result<()> {
        if samples.is_empty() {
            return Ok(());
        }
        let known = self.known(rule, piece)?;
        let count = samples.len();
        samples.retain(|sample| !known.have(sample));
        filled.known += count - samples.len();
        let mut doubtful: Vec<&RecordedSample> = vec![];
        for samples in samples.chunks(REQUEST_SAMPLES_MAX) {
            let request = write_request(samples).map_err(anyhow::Error::msg)?;
            match self.write(request)? {
                None => filled.stored += samples.len(),
                Some(refusal) => {
                    filled.refusal.get_or_insert(refusal);
                    doubtful.extend(samples);
                }
            }
        }
        if !doubtful.is_empty() {
            // The node has stored the others of the same request.
            let known = self.known(rule, piece)?;
            filled.stored += doubtful.into_iter().filter(|sample| known.have(sample)).count();
        }
        Ok(())
    }

    /// Sends a remote write request. Returns the node's message if it rejects some samples; it stores the others.
    fn write(&self, body: Vec<u8>) -> anyhow::Result<Option<String>> {
        let request = ApiRequest { retry: RETRY, ..remote_write(body) };
        match self.0.call(&request) {
            Ok(_) => Ok(None),
            Err(ApiError::Rejected(response)) if response.status == StatusCode::BAD_REQUEST => {
                Ok(Some(response.text().trim_end().to_owned()))
            }
            Err(error) => Err(explain(error)),
        }
    }

    /// Without `reads_sources`, the node reads only its own cluster.
    fn query(
        &self,
        path: &str,
        form: &[(&str, &str)],
        reads_sources: bool,
    ) -> anyhow::Result<Matrix> {
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let mut request =
            ApiRequest { retry: RetryLimit::TRANSFER, ..ApiRequest::query(path, form) };
        if !reads_sources {
            request = request.with_header(CALLER_HEADER, "command");
        }
        Ok(self.0.call(&request).map_err(explain)?.data()?)
    }

    /// The values of an expression at all instants of a piece.
    fn matrix(&self, group: &RuleGroup, query: &str, piece: Instants) -> anyhow::Result<Matrix> {
        let [start, end, step] = [piece.first_ms, piece.last_ms, piece.step_ms].map(seconds);
        let form: [(&str, &str); 5] = [
            ("query", query),
            ("start", &start),
            ("end", &end),
            ("step", &step),
            ("partial_response", "false"),
        ];
        self.query("/api/v1/query_range", &form, group.reads_sources)
    }

    /// What is stored of a rule in the time of a piece.
    fn known(&self, rule: &RecordingRule, piece: Instants) -> anyhow::Result<StoredSamples> {
        // The beginning of a range does not belong to it.
        let range_ms = piece.last_ms - piece.first_ms + 1;
        let query = format!("{}[{range_ms}ms]", selector(rule));
        let form: [(&str, &str); 2] = [("query", &query), ("time", &seconds(piece.last_ms))];
        Ok(StoredSamples::new(self.query("/api/v1/query", &form, false)?))
    }
}

impl Instants {
    /// Those of a group in a range; `None` if there are none.
    fn of_group(
        id: &RuleGroupId,
        interval: Duration,
        start_ms: TimestampMs,
        end_ms: TimestampMs,
    ) -> Option<Self> {
        let first_ms = id.next_slot(interval, start_ms - 1);
        let step_ms = i64::try_from(interval.as_millis()).ok()?;
        let steps = (end_ms - first_ms).div_euclid(step_ms);
        (steps >= 0).then(|| Self { first_ms, last_ms: first_ms + steps * step_ms, step_ms })
    }

    /// What the rules of a group with a query offset read and write at these instants.
    const fn earlier_by(self, offset_ms: i64) -> Self {
        let Self { first_ms, last_ms, step_ms } = self;
        Self { first_ms: first_ms - offset_ms, last_ms: last_ms - offset_ms, step_ms }
    }

    /// The first `steps` of them.
    fn first(self, steps: i64) -> Self {
        let last_ms = self.last_ms.min(self.first_ms + (steps - 1) * self.step_ms);
        Self { last_ms, ..self }
    }

    /// What is left behind a piece; `None` if that was the last one.
    fn after(self, piece: Self) -> Option<Self> {
        let first_ms = piece.last_ms + self.step_ms;
        (first_ms <= self.last_ms).then_some(Self { first_ms, ..self })
    }
}

/// Reads seconds since 1970, or a date with its time.
fn parse_time(text: &str) -> Result<TimestampMs, String> {
    let wrong = || format!("cannot parse {text:?} to a valid timestamp");
    alerting::unit_test::parse_time(text).ok_or_else(wrong)
}

#[cfg(test)]
mod tests;
