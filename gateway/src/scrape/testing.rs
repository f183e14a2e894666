//! A gateway for tests: it scrapes real servers, stores in partitions in memory, and its clock stands until it is set.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::Context;
use cluster::scrapers::{ScraperList, ScraperSchedule, ScrapersOfCluster};
use config::ConfigFile;
use config::scrape_job::{ScrapeJob, ScrapeSettings};
use discovery::Discovery;
use model::clock::ManualClock;
use model::{Clock, Failure, TimestampMs};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::report::{TargetFilter, TargetReport};
use super::{Scraper, Scraping};
use crate::partitions::Partitions;
use crate::{Config, Gateway};

pub(super) const START_MS: TimestampMs = 1_700_000_000_000;

/// Longer than anything takes.
const SOON: Duration = Duration::from_secs(60);

/// A gateway that scrapes.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) clock: Arc<ManualClock>,
    pub(super) context: Context,
    pub(super) partitions: Arc<Partitions>,
    pub(super) settings: watch::Sender<Arc<ScrapeSettings>>,
    pub(super) schedule: watch::Sender<Arc<ScraperSchedule>>,
    pub(super) scraper: Scraper,
}

/// Other gateways, in the same process.
#[derive(Debug, Default)]
pub(super) struct Others(pub(super) Vec<(&'static str, Result<Scraper, Failure>)>);

/// A server that answers each path as it is told to, and closes the connection.
#[derive(Debug, Clone)]
pub(super) struct Pages {
    pub(super) address: String,
    answers: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    /// The heads of all requests.
    pub(super) requests: Arc<Mutex<Vec<String>>>,
}

impl Site {
    /// Begins to scrape what a configuration says, as the gateway `name`.
    pub(super) fn start(name: &str, yaml: &str) -> Self {
        Self::with_config(name, yaml, Config::default())
    }

    pub(super) fn with_config(name: &str, yaml: &str, config: Config) -> Self {
        let clock = Arc::new(ManualClock::new(START_MS));
        let context = Context::new(Arc::<ManualClock>::clone(&clock));
        let partitions = Partitions::new(1);
        let gateway = Gateway::new(config, &context, partitions.client()).unwrap();
        let settings = watch::Sender::new(Arc::new(settings(yaml)));
        let lists = vec![Arc::new(ScraperList::new(0, vec![name.into()]))];
        let schedule = watch::Sender::new(Arc::new(ScraperSchedule { lists }));
        let scraper = gateway.scrape(Scraping {
            name: name.into(),
            cluster_id: [7; 16],
            port: 9_009,
            discovery: Discovery::new(&context),
            settings: settings.subscribe(),
            schedule: schedule.subscribe(),
        });
        Self { clock, context, partitions, settings, schedule, scraper }
    }

    /// All targets as the API shows them, once there are so many.
    pub(super) async fn targets(&self, count: usize) -> Vec<TargetReport> {
        let filter = TargetFilter { active: true, ..TargetFilter::default() };
        let pools = || self.scraper.shared.pools().into_values();
        let found = || pools().map(|pool| pool.targets().active.len()).sum::<usize>();
        until(&format!("{count} targets"), || found() == count).await;
        self.scraper.targets(&filter).active_targets
    }

    /// Lets all instants come that lie in the next `ms`, one after the other.
    pub(super) async fn pass(&self, ms: i64) {
        let (instants, end_ms) = (&self.scraper.shared.instants, self.clock.now_ms() + ms);
        loop {
            let next_ms = instants.first_ms().filter(|at_ms| *at_ms <= end_ms);
            self.clock.set(next_ms.unwrap_or(end_ms));
            instants.look_again();
            until("the scrapes of an instant", || self.is_idle()).await;
            if next_ms.is_none() {
                return;
            }
        }
    }

    fn is_idle(&self) -> bool {
        let (next_ms, running) =
            (self.scraper.shared.instants.first_ms(), self.context.tasks.running());
        next_ms.is_none_or(|at_ms| at_ms > self.clock.now_ms())
            && ["scrape", "scrape-end"].iter().all(|task| !running.contains_key(task))
    }

    /// Waits for `count` samples of the series of a metric whose other labels contain `text`; returns times and values.
    pub(super) async fn stored(
        &self,
        metric: &str,
        text: &str,
        count: usize,
    ) -> Vec<(TimestampMs, u64)> {
        let name = format!("{{__name__={metric:?}, ");
        let samples = || -> Vec<_> {
            let stored = self.partitions.stored().into_iter();
            let wanted =
                stored.filter(|(series, ..)| series.contains(&name) && series.contains(text));
            wanted.map(|(_, at_ms, bits)| (at_ms, bits)).collect()
        };
        until(&format!("{count} samples of {metric}"), || samples().len() >= count).await;
        samples()
    }
}

#[async_trait]
impl ScrapersOfCluster for Others {
    async fn ask(&self, question: Bytes, only: &[String]) -> Vec<(String, Result<Bytes, Failure>)> {
        let mut answers = Vec::new();
        for (name, scraper) in &self.0 {
            if !only.is_empty() && only.iter().all(|it| it != name) {
                continue;
            }
            let answer = match scraper {
                Ok(scraper) => scraper.answer(question.clone()).await,
                Err(failure) => Err(failure.clone()),
            };
            answers.push(((*name).to_owned(), answer));
        }
        answers
    }
}

impl Pages {
    pub(super) async fn start(context: &Context) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let pages = Self { address, answers: Arc::default(), requests: Arc::default() };
        let (served, tasks) = (pages.clone(), context.tasks.clone());
        context.tasks.spawn("pages", async move {
            while let Ok((connection, _)) = listener.accept().await {
                let pages = served.clone();
                tasks.spawn("page", async move { pages.answer(connection).await });
            }
        });
        pages
    }

    /// Answers a path with a page of text from now on.
    pub(super) fn expose(&self, path: &str, page: &str) {
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nConnection: close\r\n\r\n";
        self.set(path, &[head, page].concat());
    }

    /// Answers a path with these bytes. No bytes at all hang up; a path without an answer hangs.
    pub(super) fn set(&self, path: &str, answer: &str) {
        self.answers.lock().insert(path.to_owned(), answer.into());
    }

    /// How often each path was asked for.
    pub(super) fn counts(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for request in &*self.requests.lock() {
            let path = request.split(' ').nth(1).unwrap_or_default();
            *counts.entry(path.to_owned()).or_default() += 1;
        }
        counts
    }

    async fn answer(&self, mut connection: TcpStream) {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            match connection.read_u8().await {
                Ok(byte) => head.push(byte),
                Err(_) => return,
            }
        }
        let head = String::from_utf8(head).unwrap();
        let path = head.split(' ').nth(1).unwrap_or_default().to_owned();
        self.requests.lock().push(head);
        let answer = self.answers.lock().get(&path).cloned();
        match answer {
            Some(answer) => {
                // Who has heard enough may hang up first.
                _ = connection.write_all(&answer).await;
                _ = connection.shutdown().await;
            }
            None => _ = connection.read_u8().await,
        }
    }
}

/// Gateways by name, from an instant on.
pub(super) fn schedule(lists: &[(TimestampMs, &[&str])]) -> Arc<ScraperSchedule> {
    let lists = lists.iter().map(|(from_ms, names)| {
        Arc::new(ScraperList::new(*from_ms, names.iter().map(|name| (*name).into()).collect()))
    });
    Arc::new(ScraperSchedule { lists: lists.collect() })
}

/// The settings of a configuration file.
pub(super) fn settings(yaml: &str) -> ScrapeSettings {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(yaml.as_bytes()).unwrap();
    let config = ConfigFile::reload(file.path()).unwrap();
    config.scrape_settings(Some("http://varve.example.com:9009".to_owned()))
}

/// One of `scrape_configs`.
pub(super) fn job(yaml: &str) -> Arc<ScrapeJob> {
    settings(&format!("scrape_configs: [{yaml}]")).jobs.remove(0)
}

/// Waits for something that happens soon.
pub(super) async fn until(what: &str, is_so: impl Fn() -> bool + Send + Sync) {
    let waiting = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(tokio::time::timeout(SOON, waiting).await.is_ok(), "not soon: {what}");
}
