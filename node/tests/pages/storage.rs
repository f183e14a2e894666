//! `docs/operations/storage.md`, typed at a node that has taken five days of samples.
//!
//! The bucket of the page is one of `moto` here, its newest archived day is that of the samples, and its sizes are those of
//! a larger fleet.

use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use archive::hand_over::closed_before;
use loadtest::identity::Cadence;
use loadtest::small_load::{assert_all_there, blast};
use model::Day;
use serde_json::Value as Json;
use testkit::clock::this_second_ms;
use testkit::installed::InstalledServer;
use testkit::query::QueryClient;
use testkit::terminal::{Terminal, lacking};
use testkit::wait::await_for;

use super::{OPERATIONS, Step, is_start, session, start, steps, without_remark};

/// The page that this module runs.
pub(super) const PAGE: &str = "storage.md";
/// The newest archived day on the page.
const PAGE_DAY: &str = "2026-06-09";
/// The new place of the archive, but for where its server is.
const PAGE_BUCKET: &str = "s3://metrics/varve?region=eu-west-1";

const HOUR_MS: i64 = 3_600_000;
/// The default of `--archive.late`.
const LATE_MS: i64 = 12 * HOUR_MS;
/// Samples of each series: five days.
const TICKS: u32 = 120;
/// Longest wait for an answer to be that of the page.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Whoever reads the page.
struct Reader {
    terminal: Terminal,
    moto: InstalledServer,
    /// When the first sample is.
    start_ms: i64,
}

impl Reader {
    /// One who has credentials for the bucket, and knows where the archive will be.
    fn new() -> Self {
        let moto = InstalledServer::moto();
        let bucket = ureq::put(format!("http://{}/metrics", moto.address)).send_empty();
        bucket.expect("moto makes a bucket");
        let start_ms = this_second_ms() - i64::from(TICKS) * HOUR_MS;
        let mut reader = Self { terminal: Terminal::new(), moto, start_ms };
        reader.terminal.variables = vec![
            ("AWS_ACCESS_KEY_ID", "varve".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "varve".to_owned()),
            ("VARVE_ARCHIVE_URL", reader.translate(PAGE_BUCKET)),
        ];
        reader
    }

    /// The newest day that can be archived.
    fn newest_day(&self) -> Day {
        let newest_ms = self.start_ms + i64::from(TICKS - 1) * HOUR_MS;
        Day::of(closed_before(newest_ms, LATE_MS)).previous()
    }

    /// A text of the page as it has to read here.
    fn translate(&self, text: &str) -> String {
        let endpoint = format!("endpoint=http://{}", self.moto.address);
        let text = text.replace("region=eu-west-1", &endpoint);
        let (shown, here) = (Day::parse(PAGE_DAY).expect("a day"), self.newest_day());
        (-1..=1).fold(text, |text, days| {
            text.replace(&Day(shown.0 + days).to_string(), &Day(here.0 + days).to_string())
        })
    }

    /// Has the node take the samples, and waits until all days have left that can.
    fn send(&self, ledger: &Path) {
        let mut load = blast(&self.terminal.url(), 1, TICKS, ledger);
        load.load.cadence = Cadence { start_ms: self.start_ms, step_ms: HOUR_MS };
        let report = load.run(&AtomicBool::new(false)).expect("the node takes the load");
        assert_eq!(report.samples_acked, u64::from(TICKS) * 1_000);
        let (client, mut last) = (QueryClient::new(&self.terminal.url()), Json::Null);
        let left_ms = self.newest_day().previous().end_ms();
        let left = await_for("days to leave", TIMEOUT, || {
            last = client.data("/api/v1/status/cluster", &[]).ok()?;
            let partitions = last["partitions"].as_array()?;
            partitions.iter().all(|one| one["left_ms"] == left_ms).then_some(())
        });
        assert!(left.is_some(), "days up to {left_ms} ms should have left: {last}");
    }

    /// Types a command until its answer is that of the page.
    fn ask(&self, Step { command, answer }: &Step) {
        let (command, status) = match command.split_once("# exits with ") {
            Some((command, status)) => (command, status.trim().parse().expect("a number")),
            None => (&**command, 0),
        };
        let command = self.translate(command).replace(super::DEFAULT, &self.terminal.address);
        let expected = plain_lines(&self.translate(answer)).join("…");
        let mut last = (None, String::new());
        let told = await_for(&command, TIMEOUT, || {
            last = self.terminal.run(&command);
            let is_told = lacking(&plain_lines(&last.1).join("\n"), &expected).is_none();
            (last.0 == Some(status) && is_told).then_some(())
        });
        assert!(told.is_some(), "{command} should answer {answer:?}, and answers {last:?}");
    }
}

/// The lines of a text, in which all numbers are the same, and units are left out.
fn plain_lines(text: &str) -> Vec<String> {
    let plain = |word: &str| {
        let is_number = word.chars().all(|c| c.is_ascii_digit() || c == '.');
        let is_unit = matches!(word.trim_end_matches('B'), "" | "k" | "M" | "G");
        (!is_unit).then(|| if is_number { "0".to_owned() } else { word.to_owned() })
    };
    let plain_line = |line: &str| {
        let words = line.split([' ', ';']).filter_map(plain);
        words.collect::<Vec<_>>().join(" ")
    };
    text.lines().map(plain_line).collect()
}

#[test]
#[ignore = "needs moto"]
fn what_the_page_about_archives_shows_happens_to_five_days_of_samples() {
    let page = session(&Path::new(OPERATIONS).join(PAGE));
    let mut reader = Reader::new();
    let ledger = reader.terminal.folder.path().join("ledger");
    let mut commands = 0;
    for step in steps(&page).into_iter().map(without_remark) {
        println!("{PAGE}: {}", step.command);
        commands += 1;
        if is_start(&step.command) {
            start(&mut reader.terminal, &step.command);
            reader.send(&ledger);
        } else {
            reader.ask(&step);
        }
    }
    assert_eq!(commands, 8, "has the form of the page changed?");
    let status = "curl -s 127.0.0.1:9009/api/v1/status/archive".to_owned();
    let answer = "{\"status\":\"success\",\"data\":{\"archive\":\"s3://metrics/varve\",\"state\":\"used\",…}}";
    reader.ask(&Step { command: status, answer: answer.to_owned() });
    assert_all_there(&reader.terminal.url(), &ledger);
    reader.terminal.stop();

    // The old store is as it was. One of its files gets another bit.
    let old = reader.terminal.folder.path().join("archive");
    let here = format!("{} --archive.url={}", reader.newest_day(), old.display());
    let (_, files) = reader.terminal.run(&format!("varve archive show -o json {here}"));
    let files: Json = serde_json::from_str(&files).expect("it is JSON");
    let file = files[0]["path"].as_str().expect("a file has a path");
    let mut bytes = fs::read(old.join(file)).expect("it is there");
    bytes[1_000] ^= 1;
    fs::write(old.join(file), bytes).expect("the folder is ours");
    let (status, said) = reader.terminal.run(&format!("varve archive verify {here}"));
    assert_eq!(status, Some(1), "{said}");
    assert!(said.contains(&format!("{file} of the archive is damaged")), "{said}");
}
