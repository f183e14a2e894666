//! The rulers that have enlisted with this node, and the task that gives each unit an owner among them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chassis::jitter;
use cluster::client::node::NodeError;
use consensus::Group;
use head::Head;
use model::records::{RecordRefusal, RecordWrite};
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use proto::meta::{ReportAnswer, RulerReport, RulesReport};
use serde_json::json;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{debug, info};

use super::leases::{Leases, NameTaken, RulerSign, WorkList};
use super::units::{Assignment, CLAIM_KEY, UnitTable};
use super::{LocalRecords, not_leading, unknown};
use crate::coordination::questions::Questions;
use crate::meta::scrapers::ClusterFeature;
use crate::status::{NodeStatus, ReportSource};

/// Between two looks for rulers that have fallen silent.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Before all nodes are asked again whether they know records.
const FEATURE_INTERVAL: Duration = Duration::from_secs(2);
/// Units that get an owner in one entry of the log.
const ASSIGNMENTS_MAX: usize = 500;

/// The rulers of this node, if it leads the partition of the records. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct EnlistedRulers(Arc<Enlisted>);

#[derive(Debug, Default)]
struct Enlisted {
    state: Mutex<State>,
    questions: Questions,
    /// The number of the last list of units that was made.
    lists: watch::Sender<u64>,
    /// Somebody came, has let go of something, or wants to go; or there is another unit.
    news: Notify,
    /// One claim at a time.
    claiming: tokio::sync::Mutex<()>,
    /// Why the cluster has no records, and when that was looked at.
    refusal: tokio::sync::Mutex<Option<(Instant, Failure)>>,
    /// Somebody wanted to write records.
    is_wanted: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    leadership: Option<Leadership>,
    last_list: u64,
}

/// What is known since this node has been elected.
#[derive(Debug)]
struct Leadership {
    /// Who was elected in another term may have heard rulers in between that are silent here.
    term: u64,
    /// The revision of the record that says so; 0 as long as the cluster has no records.
    claim: u64,
    table: UnitTable,
    leases: Leases,
}

/// A part of a plan: one entry of the log.
struct Handover {
    write: RecordWrite,
    units: usize,
    /// The rulers that get something, each once.
    to: BTreeSet<String>,
}

impl EnlistedRulers {
    /// Brings questions to the rulers.
    pub(super) fn questions(&self) -> &Questions {
        &self.0.questions
    }

    /// Shows the number of the last list of units that was made.
    pub(super) fn lists(&self) -> watch::Receiver<u64> {
        self.0.lists.subscribe()
    }

    /// Has the plan looked at again, who owns what.
    pub(super) fn plan_anew(&self) {
        self.0.news.notify_one();
    }

    /// Whether no ruler has a lease.
    pub(super) fn is_empty(&self) -> bool {
        let state = self.0.state.lock();
        state.leadership.as_ref().is_none_or(|it| it.leases.all().next().is_none())
    }

    /// What this node reports of them; `None` if it has nothing to tell.
    pub(crate) fn report(&self) -> Option<RulesReport> {
        let state = self.0.state.lock();
        let rulers = state.leadership.iter().flat_map(|leadership| leadership.leases.all());
        let report = |(name, units): (&Arc<str>, usize)| RulerReport {
            name: name.to_string(),
            units: u32::try_from(units).unwrap_or(u32::MAX),
        };
        let rulers: Vec<RulerReport> = rulers.map(report).collect();
        let has_units = rulers.iter().any(|ruler| ruler.units > 0);
        let is_wanted = has_units || self.0.is_wanted.load(Ordering::Relaxed);
        is_wanted.then_some(RulesReport { rulers })
    }

    /// Has the cluster keep records, if it may.
    ///
    /// # Errors
    /// Says what a person can do about it.
    pub(super) async fn enable(&self, status: &NodeStatus) -> Result<(), Failure> {
        let feature = ClusterFeature::Rules;
        if status.meta.group.machine().has_feature(feature).0 {
            return Ok(());
        }
        self.0.is_wanted.store(true, Ordering::Relaxed);
        let mut refusal = self.0.refusal.lock().await;
        if let Some((at, failure)) = &*refusal
            && at.elapsed() < FEATURE_INTERVAL
        {
            return Err(failure.clone());
        }
        let begun = status.begin_feature(feature).await;
        *refusal = begun.err().map(|error| {
            let (kind, text) = (FailureKind::Unavailable, error.to_string());
            (Instant::now(), Failure::new(kind, "err-varve-rules-not-enabled", text))
        });
        refusal.as_ref().map_or(Ok(()), |(_, failure)| Err(failure.clone()))
    }

    /// Looks at the leases by the records of `group`. `None` unless this node has claimed them in this term.
    fn with<T>(&self, group: &Group<Head>, act: impl FnOnce(&mut Leadership) -> T) -> Option<T> {
        let term = group.status().vote.term;
        let mut state = self.0.state.lock();
        let State { leadership, last_list } = &mut *state;
        let leadership = leadership.as_mut().filter(|known| known.term == term)?;
        let Leadership { table, leases, .. } = leadership;
        if group.machine().records(|records, revision| table.catch_up(records, revision)) {
            leases.refresh(table);
        }
        let done = act(leadership);
        *last_list = leadership.leases.last_list();
        self.0.lists.send_if_modified(|known| std::mem::replace(known, *last_list) != *last_list);
        Some(done)
    }

    /// Begins to hear rulers in this term.
    fn begin(&self, term: u64, claim: u64, return_time: Duration) {
        let mut state = self.0.state.lock();
        let leases = Leases::new(Instant::now(), return_time, state.last_list);
        let table = UnitTable::default();
        state.leadership = Some(Leadership { term, claim, table, leases });
    }

    pub(super) fn has_claimed(&self, term: u64) -> bool {
        self.0.state.lock().leadership.as_ref().is_some_and(|known| known.term == term)
    }

    /// Ends all conversations: another node leads.
    fn dismiss(&self) {
        self.0.state.lock().leadership = None;
        self.0.questions.end();
    }

    /// Completes when there may be something to do. Takes no time on a node that nobody enlists with.
    async fn news(&self) {
        if self.0.state.lock().leadership.is_none() {
            self.0.news.notified().await;
        } else {
            tokio::time::timeout(POLL_INTERVAL, self.0.news.notified()).await.ok();
        }
    }
}

impl LocalRecords {
    /// A ruler was there at `heard`.
    ///
    /// # Errors
    /// When another node leads, or another ruler has the name.
    pub(super) async fn hear(
        &self,
        sign: RulerSign,
        heard: Instant,
    ) -> Result<Result<(), NameTaken>, NodeError> {
        let group = self.leading_group().await?;
        self.claim(&group).await?;
        let hear = |known: &mut Leadership| known.leases.hear(sign, heard, &known.table);
        let known = self.rulers.with(&group, hear).ok_or_else(not_leading)?;
        if known == Ok(true) {
            self.rulers.plan_anew();
        }
        Ok(known.map(drop))
    }

    /// Has the log say that this node gives units to rulers from now on, if it does not yet.
    async fn claim(&self, group: &Group<Head>) -> Result<(), NodeError> {
        let _claiming = self.rulers.0.claiming.lock().await;
        let term = group.status().vote.term;
        if self.rulers.has_claimed(term) {
            return Ok(());
        }
        let mut claim = 0;
        if self.status.meta.group.machine().has_feature(ClusterFeature::Rules).0 {
            // Another value each time, so that the record has another revision.
            let (node, nonce) = (self.status.health.node, jitter::number());
            let value = json!({ "node": node, "term": term, "nonce": nonce }).to_string();
            let puts = vec![(CLAIM_KEY.to_owned(), value.into())];
            let claimed =
                self.propose(group, &RecordWrite { puts, ..RecordWrite::default() }).await;
            let claimed = claimed.map_err(|error| unknown(&error.to_string()))?;
            claim = claimed.map_err(|_| not_leading())?;
        }
        // Otherwise it was another term's entry.
        if group.status().vote.term != term {
            return Err(not_leading());
        }
        self.rulers.begin(term, claim, self.return_time);
        Ok(())
    }

    /// What a ruler is to work on, if that has changed since the list `known`, and whether it may go.
    pub(super) fn list_since(
        &self,
        name: &str,
        run: u64,
        known: u64,
    ) -> Result<(Option<WorkList>, bool), NodeError> {
        let look = |Leadership { table, leases, .. }: &mut Leadership| {
            (leases.list_since(name, run, known), leases.is_released(name, table))
        };
        self.rulers.with(&*self.led_group()?, look).ok_or_else(not_leading)
    }

    /// Gives each unit an owner, for as long as the node runs.
    pub(super) async fn assign_units(&self) {
        loop {
            self.rulers.news().await;
            let assigned = match self.led_group() {
                Ok(group) => self.assign(&group).await,
                Err(refusal) => Err(refusal),
            };
            if let Err(refusal) = assigned {
                debug!(%refusal, "rulers must reconnect to the leader of their records");
                self.rulers.dismiss();
            }
        }
    }

    /// Gives those units to others that should have, and can have, another owner now.
    ///
    /// # Errors
    /// When it is not known what the log says. Before any ruler is heard again, another claim decides that.
    async fn assign(&self, group: &Group<Head>) -> Result<(), NodeError> {
        let plan = self.rulers.with(group, Leadership::plan).unwrap_or_default();
        let has_changed = !plan.is_empty();
        for Handover { write, units, to } in plan {
            match self.propose(group, &write).await {
                Ok(Ok(_)) => {
                    let to = to.into_iter().collect::<Vec<_>>().join(", ");
                    info!(units, to, "assigned rules to rulers");
                }
                Ok(Err(RecordRefusal::Conflict { key })) if key != CLAIM_KEY => {
                    debug!(key, "a rule group changed concurrently; delaying rule assignment");
                }
                Ok(Err(_)) => return Err(not_leading()),
                Err(error) => return Err(unknown(&error.to_string())),
            }
        }
        if has_changed {
            // Whoever has got something hears of it now.
            self.rulers.with(group, |_| ());
            self.rulers.plan_anew();
        }
        Ok(())
    }
}

impl Leadership {
    /// What has to be written so that each unit has the owner that it should have, as far as that can be now.
    fn plan(&mut self) -> Vec<Handover> {
        let assignments = self.leases.plan(&self.table, Instant::now());
        let handover = |assignments: &[Assignment]| Handover {
            write: self.table.write(assignments, self.claim),
            units: assignments.len(),
            to: assignments.iter().map(|assignment| assignment.to.ruler.clone()).collect(),
        };
        assignments.chunks(ASSIGNMENTS_MAX).map(handover).collect()
    }
}

impl ReportSource for EnlistedRulers {
    fn add_to(&self, report: &mut ReportAnswer) {
        report.rules = self.report();
    }
}
