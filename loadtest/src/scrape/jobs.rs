//! What both servers scrape besides real exporters: pages as exporters write them, and all that makes scraping hard.

use std::fmt::Write;

use testkit::clock::now_ms;
use testkit::listener::ServedPage;

use crate::pages::{TEXT, page};

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// Targets have measured what has a time of its own so long before they are asked. Whoever asks first sees it, too.
const MEASURED_BEFORE_MS: i64 = 1_500;

/// A job whose targets are ours.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlannedJob {
    pub(super) name: &'static str,
    /// Settings of the job, as in a file, each with a comma behind it.
    pub(super) settings: &'static str,
    pub(super) targets: u32,
    /// The page of each number.
    pub(super) page: fn(u64) -> ServedPage,
}

pub(super) const JOBS: [PlannedJob; 16] = [
    job("hosts", "", 24, hosts),
    job("ending", "", 3, ending),
    job("conflicts", "", 2, conflicts),
    job("honors-labels", "honor_labels: true,", 2, conflicts),
    job("timed", "", 2, timed),
    job("ignores-times", "honor_timestamps: false,", 1, timed),
    job("open-metrics", "", 2, open_metrics),
    job("classic", "", 1, classic),
    job("odd-texts", "", 1, odd_texts),
    job("doubled", "", 1, doubled),
    job("failing", "", 2, failing),
    job("silent", "", 1, silent),
    job("limited", "sample_limit: 10,", 1, growing),
    job("long", "label_value_length_limit: 30,", 1, growing),
    job(
        "rewritten",
        "metric_relabel_configs: [\
         {source_labels: [__name__], regex: 'go_.*|unwanted', action: drop}, \
         {source_labels: [path], regex: '/([^/]+)/.*', target_label: section, replacement: '${1}'}, \
         {regex: 'old_(.+)', action: labelmap}, \
         {regex: 'path|old_.+', action: labeldrop}, \
         {source_labels: [__name__], regex: 'visits_(.+)', target_label: __name__, replacement: 'views_$1'}],",
        1,
        rewritten,
    ),
    job(
        "relabeled",
        "params: {module: [http]}, relabel_configs: [\
         {source_labels: [__param_module], target_label: module}, \
         {source_labels: [__address__], regex: '(.*):.*', target_label: instance}, \
         {target_label: __metrics_path__, replacement: /probe}, \
         {source_labels: [target], modulus: 7, target_label: shard, action: hashmod}],",
        1,
        ending,
    ),
];

const fn job(
    name: &'static str,
    settings: &'static str,
    targets: u32,
    page: fn(u64) -> ServedPage,
) -> PlannedJob {
    PlannedJob { name, settings, targets, page }
}

fn text(body: &str) -> ServedPage {
    ServedPage::new("200 OK", TEXT, body)
}

/// Compressed, as most exporters do.
fn hosts(number: u64) -> ServedPage {
    let body = page(200, u32::try_from(number % 1_000).unwrap_or_default());
    ServedPage::gzipped("200 OK", TEXT, &body).unwrap_or_else(|_| text(&body))
}

/// Series that come and go, each at its own pace.
fn ending(number: u64) -> ServedPage {
    let mut body = String::new();
    for pace in (1..=6).filter(|pace| (number / pace).is_multiple_of(2)) {
        writeln!(body, "wave{{pace=\"{pace}\"}} {number}").ok();
    }
    text(&body)
}

/// Labels that the target has already.
fn conflicts(number: u64) -> ServedPage {
    text(&format!(
        "pushed{{job=\"batch\",instance=\"worker\",exported_job=\"older\"}} {number}\n\
         pushed{{job=\"batch\",instance=\"\"}} {number}\n\
         pushed{{exported_instance=\"x\",instance=\"y\"}} 1\n\
         pushed 7\n"
    ))
}

fn timed(number: u64) -> ServedPage {
    let at_ms = now_ms() - MEASURED_BEFORE_MS;
    text(&format!("measured{{by=\"a\"}} {number} {at_ms}\nmeasured{{by=\"b\"}} {number}\n"))
}

fn open_metrics(number: u64) -> ServedPage {
    let double = 2 * number;
    let body = format!(
        "# HELP jobs Jobs that have ended\n\
         # TYPE jobs counter\n\
         jobs_total{{queue=\"a\"}} {number} # {{trace_id=\"4bf92f35\"}} 1.0\n\
         jobs_created{{queue=\"a\"}} 1.7e+09\n\
         # TYPE size_bytes histogram\n\
         # UNIT size_bytes bytes\n\
         size_bytes_bucket{{le=\"10.0\"}} {number}\n\
         size_bytes_bucket{{le=\"+Inf\"}} {double} # {{trace_id=\"4bf92f36\"}} 12.5\n\
         size_bytes_count {double}\n\
         size_bytes_sum {number}.25\n\
         # TYPE build info\n\
         build_info{{version=\"1.2\"}} 1\n\
         # TYPE state stateset\n\
         state{{state=\"on\"}} 1\n\
         state{{state=\"off\"}} 0\n\
         # TYPE wait_seconds summary\n\
         wait_seconds{{quantile=\"0.5\"}} 0.25\n\
         wait_seconds_count {number}\n\
         wait_seconds_sum {number}\n\
         # EOF\n"
    );
    ServedPage::new("200 OK", OPEN_METRICS, &body)
}

/// Histograms and summaries as Go writes them, with whole numbers in `le` and `quantile`.
fn classic(number: u64) -> ServedPage {
    let double = 2 * number;
    text(&format!(
        "# HELP took_seconds How long it took\n\
         # TYPE took_seconds histogram\n\
         took_seconds_bucket{{le=\"0.5\"}} {number}\n\
         took_seconds_bucket{{le=\"1\"}} {number}\n\
         took_seconds_bucket{{le=\"+Inf\"}} {double}\n\
         took_seconds_sum {number}\n\
         took_seconds_count {double}\n\
         # TYPE pause_seconds summary\n\
         pause_seconds{{quantile=\"0\"}} 1e-05\n\
         pause_seconds{{quantile=\"1\"}} 0.003\n\
         pause_seconds_sum 0.25\n\
         pause_seconds_count {number}\n"
    ))
}

/// Texts and numbers that are valid, and seldom seen.
fn odd_texts(number: u64) -> ServedPage {
    text(&format!(
        "\n# a remark\n#\n\
         odd {{ a = \"\\\\ \\\" \\n\" , b = \"k\u{fc}che \u{1f980}\" , }}\t{number}\n\
         odd{{c=\"\"}} NaN\n\
         odd{{c=\"plus\"}} +Inf\n\
         odd{{c=\"minus\"}} -Inf\n\
         odd{{c=\"small\"}} 5e-324\n\
         odd{{c=\"large\"}} 1.7976931348623157e+308\n\
         odd{{c=\"zero\"}} -0\n\
         odd{{c=\"long\"}} 0.1234567890123456789\n\
         odd:rule{{_x=\"}} 1\"}} {number}\n"
    ))
}

/// The first of two lines with the same series counts.
fn doubled(number: u64) -> ServedPage {
    text(&format!("twice {number}\ntwice {}\nonce {number}\ntwice {number}\n", number + 1))
}

/// Some scrapes fail: by a status, and by a line that cannot be read.
fn failing(number: u64) -> ServedPage {
    let body = format!("first {number}\nsecond{{a=\"b\"}} {number}\n");
    match number % 6 {
        2 => ServedPage::new("503 Service Unavailable", TEXT, &body),
        4 => text(&format!("{body}third{{ {number}\nfourth 1\n")),
        _ => text(&format!("{body}third {number}\nfourth 1\n")),
    }
}

/// Every other page is empty.
fn silent(number: u64) -> ServedPage {
    text(&if number.is_multiple_of(2) { format!("heard {number}\n") } else { String::new() })
}

/// Up to twelve samples, each with a longer label. They become fewer as slowly as they become more: what is a new series right
/// after failed scrapes depends on the version of Prometheus.
fn growing(number: u64) -> ServedPage {
    let (mut body, mut by) = (String::new(), String::new());
    let step = number % 22;
    for _ in 0..=step.min(22 - step) {
        by += "xyz";
        writeln!(body, "grown{{by=\"{by}\"}} {number}").ok();
    }
    text(&body)
}

/// What rules drop and change.
fn rewritten(number: u64) -> ServedPage {
    text(&format!(
        "visits_total{{path=\"/shop/1\",old_site=\"a\"}} {number}\n\
         visits_total{{path=\"/blog/2\",old_site=\"a\"}} {number}\n\
         unwanted{{path=\"/shop/1\"}} 1\n\
         go_goroutines 7\n"
    ))
}
