//! Generated senders and recipients get the same verdict and the same envelope from Varve as from Alertmanager.
//!
//! The generator omits what has changed in Go since Debian's build: domain literals, and unquoted punctuation before `<`.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use parking_lot::Mutex;
use serde_json::json;

use super::*;

const SEED: u64 = 7;
const CASES: usize = 120;

const USERS: &str = "a|a.b|o'x+y|ü|\"q\"|\"q\\.r\"|#!/=%";
const HOSTS: &str = "b|example.org| c.d|例え.jp|-_-|10.0.0.1";
const NAMES: &str = "|A |A. B|Prod (EU) |\"Ü, \\\"x\\\"\" |=?utf-8?q?=C3=9C?= |告警\t|\"\" ";
const SEPARATORS: &str = ",|, | ,, |\t,";
const COMMENTS: &str = "||| | (x)|(a, (b\\)))";
const MISTAKES: &str =
    "a|a@|@b|.a@b|a..b@c|a@b.|<a@b|<a@b >|a@b;c@d|a@b c@d|a@b (x|\"\"@b|g: a@b|g: a@b,;";

/// The `MAIL` and `RCPT` commands of all mails, by subject.
type Envelopes = BTreeMap<String, Vec<String>>;

/// A linear congruential generator of addresses.
struct Generator(u64);

impl Generator {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).expect("31 bits fit") % bound
    }

    fn pick(&mut self, choices: &'static str) -> &'static str {
        let choices: Vec<_> = choices.split('|').collect();
        choices[self.below(choices.len())]
    }

    fn mailbox(&mut self) -> String {
        let address = format!("{}@{}", self.pick(USERS), self.pick(HOSTS));
        match self.below(2) {
            0 => address + self.pick(COMMENTS),
            _ => format!("{}<{address}>{}", self.pick(NAMES), self.pick(COMMENTS)),
        }
    }

    fn list(&mut self, elements_max: usize) -> String {
        let mut list = self.pick("|| |, ").to_owned();
        for _ in 0..self.below(elements_max) {
            list += &match self.below(5) {
                0 => format!("team: {}, {};", self.mailbox(), self.mailbox()),
                1 => "nobody:;".to_owned(),
                _ => self.mailbox(),
            };
            list += self.pick(SEPARATORS);
        }
        match self.below(10) {
            0 => list + self.pick(MISTAKES),
            1 => format!("{list}{},{}", self.mailbox(), self.mailbox()),
            _ => list + &self.mailbox() + self.pick("||,|, ,"),
        }
    }
}

/// Starts a mail server that runs until the process ends, and returns an `alertmanager.yml` that uses it.
fn start_server() -> (String, Arc<Mutex<Envelopes>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let email = json!({
        "smarthost": listener.local_addr().expect("it is bound").to_string(),
        "require_tls": false,
        "from": "{{ .CommonAnnotations.from }}",
        "to": "{{ .CommonAnnotations.to }}",
        "headers": {"Subject": "{{ .CommonLabels.alertname }}"},
        "html": "body",
    });
    let config = json!({
        "route": {"receiver": "mail", "group_by": ["alertname"], "group_wait": "0s", "group_interval": "1h"},
        "receivers": [{"name": "mail", "email_configs": [email]}],
    });
    let envelopes = Arc::<Mutex<Envelopes>>::default();
    let shared = Arc::clone(&envelopes);
    thread::spawn(move || {
        for connection in listener.incoming() {
            // A client that disconnects ends only its connection.
            drop(connection.and_then(|connection| serve(&connection, &shared)));
        }
    });
    (config.to_string(), envelopes)
}

fn serve(mut connection: &TcpStream, envelopes: &Mutex<Envelopes>) -> io::Result<()> {
    connection.write_all(b"220 ready\r\n")?;
    let (mut envelope, mut is_message) = (Vec::new(), false);
    for line in BufReader::new(connection).lines() {
        let line = line?;
        if let Some(subject) = line.strip_prefix("Subject: ") {
            envelopes.lock().entry(subject.to_owned()).or_default().append(&mut envelope);
        }
        if is_message && line != "." {
            continue;
        }
        is_message = line == "DATA";
        connection.write_all(match line.split(' ').next() {
            Some("EHLO") => b"250-server\r\n250-8BITMIME\r\n250 SMTPUTF8\r\n",
            Some("DATA") => b"354 continue\r\n",
            Some("QUIT") => return connection.write_all(b"221 bye\r\n"),
            _ => b"250 ok\r\n",
        })?;
        if line.starts_with("MAIL") || line.starts_with("RCPT") {
            envelope.push(line);
        }
    }
    Ok(())
}

/// Posts the alerts, and waits until each has been mailed or has failed.
fn notify(url: &str, alerts: &[Json], envelopes: &Mutex<Envelopes>) -> Envelopes {
    let client = QueryClient::new(url);
    let (status, body) = client.post_json("/api/v2/alerts", &json!(alerts)).expect("it responds");
    assert_eq!(status, 200, "{body}");
    let finished = await_for("all notifications", TIMEOUT, || {
        let (_, metrics) = client.get("/metrics", &[]).ok()?;
        let series = metrics.lines().filter(|line| line.contains("_notifications_failed_total{"));
        let failed: usize =
            series.filter_map(|it| it.rsplit_once(' ')?.1.parse::<usize>().ok()).sum();
        let envelopes = envelopes.lock().clone();
        (failed + envelopes.len() >= alerts.len()).then_some(envelopes)
    });
    finished.expect("every notification ends")
}

#[test]
fn generated_addresses_get_the_envelope_that_alertmanager_sends() {
    let mut generator = Generator(SEED);
    let alert = |case: usize| {
        let annotations = json!({"from": generator.list(1), "to": generator.list(4)});
        json!({"labels": {"alertname": case.to_string()}, "annotations": annotations})
    };
    let alerts: Vec<_> = (0..CASES).map(alert).collect();
    let directory = tempfile::tempdir().expect("there is room");
    let [(our_config, ours), (their_config, theirs)] = [start_server(), start_server()];
    let node = start_varve(directory.path(), "global: {}\n", Some(&our_config));
    let peer = AlertmanagerProcess::start(directory.path(), &their_config, EXTERNAL_URL);
    let theirs = notify(&peer.url(), &alerts, &theirs);
    let ours = notify(&node.url(), &alerts, &ours);
    for (case, alert) in alerts.iter().enumerate() {
        assert_eq!(ours.get(&case.to_string()), theirs.get(&case.to_string()), "{alert}");
    }
    assert!((CASES / 2..CASES).contains(&theirs.len()), "{} were delivered", theirs.len());
}
