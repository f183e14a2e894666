//! The queries that this process answers: which run now, which have taken the most time, and which were slow.
//!
//! Grafana sends the dashboard and the panel in headers, so each of these lists, and the log, says which panel to improve.
//! A caller sees only the queries whose tenants are all among its own.

mod top;

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue};
use model::{Failure, FailureKind, Tenants, TimestampMs};
use parking_lot::Mutex;
use promql::grid::Grid;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::warn;

use self::top::TopQueries;
pub(crate) use self::top::{QueryTotals, TOP_WINDOW};

/// How much of a query is kept and logged.
const TEXT_CHARS_MAX: usize = 1_000;

/// How much of an id is kept and logged. Grafana's have at most 40 characters.
const ID_BYTES_MAX: usize = 64;

/// How many slow queries are kept, of all tenants together.
const SLOW_QUERIES_MAX: usize = 256;

/// The outcome of a query that has an answer.
pub(crate) const ANSWERED: &str = "answered";

/// The outcome of a query whose client has given up.
const GIVEN_UP: &str = "canceled";

/// What is known of running and past queries.
#[derive(Debug)]
pub(crate) struct QueryActivity {
    /// Queries that take longer are slow; zero for none.
    slow: Duration,
    /// Turns a query's number into its id, which then does not say how many queries other tenants have asked.
    ids: RandomState,
    lists: Mutex<QueryLists>,
}

#[derive(Debug)]
struct QueryLists {
    begun: u64,
    /// By number, so the oldest comes first.
    active: BTreeMap<u64, Arc<QueryRun>>,
    top: TopQueries,
    /// The newest comes first.
    slow: VecDeque<SlowQuery>,
}

/// The dashboard and panel that sent a request, if it says so.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    pub(crate) dashboard: Option<String>,
    pub(crate) panel: Option<String>,
}

/// A query that is the same however often a panel asks it.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct AskedQuery {
    /// The beginning of its text.
    pub(crate) text: String,
    pub(crate) origin: Origin,
    tenants: Tenants,
}

/// One evaluation of a query.
#[derive(Debug)]
pub(crate) struct QueryRun {
    pub(crate) query: Arc<AskedQuery>,
    pub(crate) grid: Grid,
    pub(crate) since_ms: TimestampMs,
    pub(crate) started: Instant,
    canceled: Notify,
}

/// A run that has taken long.
#[derive(Debug, Clone)]
pub(crate) struct SlowQuery {
    pub(crate) run: Arc<QueryRun>,
    pub(crate) took: Duration,
    /// The id of its failure, if it has failed.
    pub(crate) outcome: &'static str,
}

/// A running query. It leaves the list when this is dropped, so queries that the client gave up are counted, too.
#[derive(Debug)]
pub(crate) struct ActiveQuery<'a> {
    activity: &'a QueryActivity,
    number: u64,
    run: Arc<QueryRun>,
    outcome: &'static str,
}

impl QueryActivity {
    pub(crate) fn new(slow: Duration) -> Self {
        let top = TopQueries::new(Instant::now());
        let lists = QueryLists { begun: 0, active: BTreeMap::new(), top, slow: VecDeque::new() };
        Self { slow, ids: RandomState::new(), lists: Mutex::new(lists) }
    }

    /// Lists a query that begins at `now_ms`.
    pub(crate) fn begin(
        &self,
        text: &str,
        tenants: &Tenants,
        grid: Grid,
        origin: Origin,
        now_ms: TimestampMs,
    ) -> ActiveQuery<'_> {
        let text = text.chars().take(TEXT_CHARS_MAX).collect();
        let run = Arc::new(QueryRun {
            query: Arc::new(AskedQuery { text, origin, tenants: tenants.clone() }),
            grid,
            since_ms: now_ms,
            started: Instant::now(),
            canceled: Notify::new(),
        });
        let mut lists = self.lists.lock();
        lists.begun += 1;
        let number = lists.begun;
        lists.active.insert(number, Arc::clone(&run));
        ActiveQuery { activity: self, number, run, outcome: GIVEN_UP }
    }

    /// The running queries of these tenants with their ids, the oldest first.
    pub(crate) fn active(&self, tenants: &Tenants) -> Vec<(String, Arc<QueryRun>)> {
        let id = |number: &u64| format!("{:016x}", self.ids.hash_one(number));
        let lists = self.lists.lock();
        let own = lists.active.iter().filter(|(_, run)| run.query.is_of(tenants));
        own.map(|(number, run)| (id(number), Arc::clone(run))).collect()
    }

    /// Stops a query of these tenants. Tells whether it was running.
    pub(crate) fn cancel(&self, tenants: &Tenants, id: &str) -> bool {
        let found = self.active(tenants).into_iter().find(|(other, _)| other == id);
        found.map(|(_, run)| run.canceled.notify_one()).is_some()
    }

    /// The queries of these tenants that have taken the most time within [`TOP_WINDOW`], the dearest first.
    pub(crate) fn top(&self, tenants: &Tenants) -> Vec<(Arc<AskedQuery>, QueryTotals)> {
        self.lists.lock().top.dearest(Instant::now(), |query| query.is_of(tenants))
    }

    /// The slow queries of these tenants, the newest first.
    pub(crate) fn slow(&self, tenants: &Tenants) -> Vec<SlowQuery> {
        let lists = self.lists.lock();
        lists.slow.iter().filter(|slow| slow.run.query.is_of(tenants)).cloned().collect()
    }
}

impl Origin {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let value = |name: &str| headers.get(name).map(plain);
        Self { dashboard: value("x-dashboard-uid"), panel: value("x-panel-id") }
    }
}

impl AskedQuery {
    fn is_of(&self, tenants: &Tenants) -> bool {
        self.tenants.ids().iter().all(|tenant| tenants.ids().contains(tenant))
    }
}

impl ActiveQuery<'_> {
    /// Waits for the query's `answer`, unless somebody cancels it first.
    pub(crate) async fn finish<T>(
        mut self,
        answer: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let answer = tokio::select! {
            biased;
            answer = answer => answer,
            () = self.run.canceled.notified() => Err(Failure::new(
                FailureKind::Canceled,
                "err-varve-query-canceled",
                "query was canceled by an operator",
            )),
        };
        self.outcome = answer.as_ref().map_or_else(|failure| failure.id, |_| ANSWERED);
        answer
    }
}

impl Drop for ActiveQuery<'_> {
    fn drop(&mut self) {
        let Self { activity, number, run, outcome } = self;
        let now = Instant::now();
        let took = now - run.started;
        let is_slow = !activity.slow.is_zero() && took >= activity.slow;
        let slow = is_slow.then(|| SlowQuery { run: Arc::clone(run), took, outcome });
        if let Some(slow) = &slow {
            slow.log();
        }
        let mut lists = activity.lists.lock();
        lists.active.remove(number);
        lists.top.add(now, &run.query, QueryTotals::of_one(took, *outcome != ANSWERED));
        if let Some(slow) = slow {
            lists.slow.truncate(SLOW_QUERIES_MAX - 1);
            lists.slow.push_front(slow);
        }
    }
}

impl SlowQuery {
    fn log(&self) {
        let Self { run, took, outcome } = self;
        let Grid { start_ms, step_ms, steps } = run.grid;
        let AskedQuery { text, origin, tenants } = &*run.query;
        warn!(
            ?took,
            outcome,
            tenant = %tenants,
            dashboard = origin.dashboard.as_deref(),
            panel = origin.panel.as_deref(),
            start_ms,
            step_ms,
            steps,
            query = text,
            "slow query"
        );
    }
}

/// An id that can be logged safely: the client can put any bytes into a header.
fn plain(id: &HeaderValue) -> String {
    let shown = |byte: &u8| match *byte {
        b'-' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(*byte),
        _ => '?',
    };
    id.as_bytes().iter().take(ID_BYTES_MAX).map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_short_and_has_no_surprises() {
        for (bytes, expected) in [
            (&b"ad0bc1e_-Z"[..], "ad0bc1e_-Z"),
            (b"4\" level=error\xff", "4??level?error?"),
            (&[b'a'; 100], &*"a".repeat(64)),
        ] {
            assert_eq!(plain(&HeaderValue::from_bytes(bytes).unwrap()), expected);
        }
    }
}
