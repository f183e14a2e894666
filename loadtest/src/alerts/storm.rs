//! Thousands of new alerts a minute. None may be lost, and people have to hear of each in time.

use std::collections::HashSet;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use model::calendar::day_number;
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::wait::await_some;
use testkit::webhooks::ReceivedNotification;

use super::rules::{GROUP_WAIT_S, STORM_HOSTS};
use super::site::AlertingSite;
use super::{EVALUATION, RECORD_WRITE, Sinks, load};
use crate::counters::Counters;
use crate::fleet::{Fleet, Shape};
use crate::report::Report;

const MINUTE: Duration = Duration::from_secs(60);
/// Longest wait for the last alerts to be told of.
const TIMEOUT: Duration = Duration::from_secs(240);
/// How much later than a webhook a mail may come.
const MAIL_WAIT: Duration = Duration::from_secs(5);

/// New alerts for some minutes.
#[derive(Debug)]
pub(super) struct Storm<'a> {
    pub(super) site: &'a AlertingSite,
    pub(super) sinks: &'a Sinks,
    /// How many come each minute.
    pub(super) alerts: u32,
    pub(super) minutes: u32,
}

/// What people were told.
#[derive(Debug, Default)]
struct Told {
    firing: HashSet<String>,
    resolved: usize,
    /// How long messages took from the instant at which they were due, in milliseconds.
    deliveries_ms: Vec<i64>,
    /// The same from the instant of the rule, without `group_wait`.
    waits_ms: Vec<i64>,
}

impl Storm<'_> {
    pub(super) fn run(&self, report: &mut Report) -> anyhow::Result<()> {
        let per_host = self.alerts.div_ceil(STORM_HOSTS);
        let a_minute = per_host * STORM_HOSTS;
        let expected = (a_minute * self.minutes) as usize;
        let (before, cpu_s) = (Counters::read(&self.site.urls)?, self.site.cpu_seconds()?);
        let (watch, mut told) = (Stopwatch::start(), Told::default());
        for minute in 1..=self.minutes {
            let new = Fleet {
                hosts: STORM_HOSTS,
                series_per_host: per_host,
                run: format!("storm-{minute}"),
                shape: Shape::Counters,
            };
            load(&self.site.urls[0], new, now_ms(), 1).run(&AtomicBool::new(false))?;
            watch.wait_until(MINUTE * minute);
            told.add(self.sinks.webhook.take());
            let count = told.firing.len();
            report.tell(&format!("minute {minute} of the storm: {count} alerts notified"))?;
        }
        await_some(TIMEOUT, || {
            told.add(self.sinks.webhook.take());
            anyhow::Ok((told.firing.len() >= expected).then_some(()))
        })?;
        // Mails may come a little later.
        pause(MAIL_WAIT);
        let since = Counters::read(&self.site.urls)?.since(&before);
        let cores = (self.site.cpu_seconds()? - cpu_s) / watch.seconds();
        let lost = expected.saturating_sub(told.firing.len());
        let missed = since.sum("varve_rule_group_iterations_missed_total");
        report.add("new alerts a minute", "", a_minute.to_string());
        report.add("… for minutes", "", self.minutes.to_string());
        report.add("… without a notification", "0", lost.to_string());
        report.add("… wrongly reported as resolved", "0", told.resolved.to_string());
        report.add("… webhook delay after they are due, p99", "< 1 s", p99(told.deliveries_ms));
        report.add("… email delay, p99", "< 5 s", p99(self.mail_deliveries_ms()));
        report.add("… after the instant of the rule and group_wait, p99", "", p99(told.waits_ms));
        report.add("… until their record is committed, p99", "< 100 ms", since.p99(RECORD_WRITE));
        report.add("… evaluation meanwhile, p99", "", since.p99(EVALUATION));
        report.add("… instants missed", "0", format!("{missed:.0}"));
        report.add("… cores in use", "", format!("{cores:.2}"));
        Ok(())
    }

    /// The subject of a mail is when it was due.
    fn mail_deliveries_ms(&self) -> Vec<i64> {
        let mails = self.sinks.mail.mails().into_iter();
        mails.filter_map(|mail| Some(mail.at_ms - mail.subject.parse::<i64>().ok()?)).collect()
    }
}

impl Told {
    fn add(&mut self, notifications: Vec<ReceivedNotification>) {
        for notification in notifications {
            let texts = |field: &'static str| {
                let alerts = notification.alerts("firing");
                alerts.map(move |alert| alert[field].as_str().unwrap_or_default().to_owned())
            };
            if let Ok(due_ms) = notification.path.trim_start_matches('/').parse::<i64>() {
                self.deliveries_ms.push(notification.at_ms - due_ms);
            }
            self.resolved += notification.alerts("resolved").count();
            self.firing.extend(texts("fingerprint"));
            // If a rule has seen some of them a minute earlier, the others wait for the next flush.
            let starts: HashSet<String> = texts("startsAt").collect();
            if starts.len() == 1
                && let Some(start_ms) = starts.iter().find_map(|start| milliseconds(start))
            {
                let group_wait_ms = i64::from(GROUP_WAIT_S) * 1_000;
                self.waits_ms.push(notification.at_ms - start_ms - group_wait_ms);
            }
        }
    }
}

/// Reads a time as JSON has it: `2026-01-02T13:37:00.046Z`.
fn milliseconds(text: &str) -> Option<i64> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let (clock, fraction) = time.split_once('.').unwrap_or((time, ""));
    let numbers = |text: &str, mark: char| {
        text.split(mark).map(|part| part.parse::<i64>().ok()).collect::<Option<Vec<i64>>>()
    };
    let (date, clock) = (numbers(date, '-')?, numbers(clock, ':')?);
    let ([year, month, day], [hour, minute, second]) = (&*date, &*clock) else { return None };
    let days = day_number(*year, *month) + day - 1;
    let ms = format!("{fraction:0<3}").get(..3)?.parse::<i64>().ok()?;
    Some((((days * 24 + hour) * 60 + minute) * 60 + second) * 1_000 + ms)
}

fn p99(mut times_ms: Vec<i64>) -> String {
    times_ms.sort_unstable();
    let at = times_ms.len().saturating_sub(1) * 99 / 100;
    times_ms.get(at).map_or_else(|| "nothing came".to_owned(), |ms| format!("{ms} ms"))
}

#[cfg(test)]
mod tests {
    use super::milliseconds;

    #[test]
    fn times_are_read_however_many_digits_they_have() {
        assert_eq!(milliseconds("2026-01-02T13:37:00.046Z"), Some(1_767_361_020_046));
        assert_eq!(milliseconds("2026-01-02T13:37:00.5Z"), Some(1_767_361_020_500));
        assert_eq!(milliseconds("2026-01-02T13:37:00Z"), Some(1_767_361_020_000));
        assert_eq!(milliseconds("soon"), None);
    }
}
