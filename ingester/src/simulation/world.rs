//! One simulation: a cluster forms, suffers, is left alone, and has to be whole.
//!
//! ```text
//!  form ──► scenario ──► suffer: writes and reads go on while faults begin and end ──► heal ──► settle ──► hand over ──► audit
//! ```

mod archived;
mod counts;
mod deaf;
mod faults;
mod going_back;
mod interrupted;
mod limits;
mod outage;
mod probe;
mod ranged;
mod recovery;
mod retention;
mod ruled;
mod scenarios;
mod sick;
mod silent;
mod slow;
mod whole;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use archive::store::ArchiveStore;
use archive::testing::seed_ids;
use head::testing::digest;
use model::{Labels, TimeRange};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tracing::debug;
use turmoil::Sim;

use super::ambush::Ambush;
use super::clients::{self, Shared, Traffic};
use super::history::{Expected, History};
use super::invariants::Invariants;
use super::prometheus;
use super::reader;
use super::schedule::{self, Event, Fault};
use super::shape::{Procedure, Shape};
use super::sick_network::NetworkState;
use super::site::{EPOCH_MS, Site, gateways, peers};
use super::source::SampleTime;
use super::store::SharedStore;
use super::workload::position;
use retention::RetentionModel;

pub(super) use counts::count;
pub(super) use deaf::deafen_a_leader;
pub(super) use ranged::KeySplit;
pub(super) use ruled::rule_while_leaders_fail;
pub(super) use scenarios::Scenario;
pub(super) use silent::silence_a_leader;
pub(super) use slow::serve_on_slow_disks;

/// How long a cluster may take to form, and to be whole again after its last fault. A split that begins anew
/// waits for half a minute before, and so does who has lost a node.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(100);
/// Those who write: one as a gateway does, and one to gateways.
pub(super) const WRITERS: usize = 2;

/// What became of a simulation.
#[derive(Debug)]
pub(super) struct Report {
    /// Simulated time.
    pub(super) seconds: u64,
    pub(super) faults: usize,
    pub(super) acked: u64,
    pub(super) unanswered: u64,
    pub(super) reads: u64,
    pub(super) splits: SplitCounts,
    /// What happened when.
    pub(super) course: String,
    pub(super) violations: Vec<String>,
}

/// The splits of a simulation. One split can be in both counts.
#[derive(Debug, Clone, Copy)]
pub(super) struct SplitCounts {
    /// Those that no order is known to have begun.
    pub(super) automatic: usize,
    pub(super) by_key: usize,
}

/// What has become of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Life {
    /// It has never been started.
    ToCome,
    Runs,
    /// It was killed, and will be started again.
    Down,
    /// It will not.
    Gone,
}

/// A simulation on its way.
struct World<'a> {
    sim: Sim<'a>,
    shape: Shape,
    sites: Vec<Arc<Site>>,
    /// Only for sites that check their health.
    network: Arc<Mutex<NetworkState>>,
    store: Arc<SharedStore>,
    /// What is in that store, if this cluster has an archive.
    archive: Option<ArchiveStore>,
    /// By site.
    lives: Vec<Life>,
    /// How often somebody has wanted a partition to stay whole after all.
    regrets: usize,
    history: Rc<RefCell<History>>,
    invariants: Invariants,
    /// Only in a simulation that changes the retention.
    retention: Option<RetentionModel>,
    /// Nodes that nobody hears.
    alone: BTreeSet<usize>,
    traffic: Rc<Cell<Traffic>>,
    /// How many series names the probes have used.
    probe_series: u64,
    ambush: Option<Ambush>,
    /// Who was killed in one, and is still down.
    ambushed: Option<usize>,
    dice: SmallRng,
}

/// Runs what follows from `seed`, with faults for `length`.
pub(super) fn run(seed: u64, length: Duration) -> Report {
    let mut dice = SmallRng::seed_from_u64(seed);
    let procedure = Procedure::of(seed);
    let shape = match procedure {
        Some(Procedure::Recovery) => Shape::RECOVERABLE,
        Some(Procedure::GoingBack) => Shape::with_copies(&mut dice),
        _ => Shape::draw(seed, &mut dice),
    };
    let mut world = World::new(seed, shape, dice);
    let faults = world.live(length, procedure).unwrap_or_else(|violation| {
        world.history.borrow_mut().violate(violation.to_string());
        0
    });
    world.report(faults)
}

impl World<'_> {
    /// A cluster of this shape that has not begun to form.
    fn new(seed: u64, shape: Shape, mut dice: SmallRng) -> Self {
        super::start_logging();
        consensus::simulation::seed(seed);
        seed_ids(seed);
        chassis::blocking::simulate();
        let latency_ms = [1, 2, 5, 20][dice.random_range(0..4)];
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .epoch(UNIX_EPOCH + Duration::from_millis(EPOCH_MS.unsigned_abs()))
            .simulation_duration(Duration::from_secs(3_600))
            .min_message_latency(Duration::from_micros(100))
            .max_message_latency(Duration::from_millis(latency_ms))
            .tcp_capacity(1 << 16)
            // turmoil does not get those back whose connections never came about.
            .ephemeral_ports(10_000..=u16::MAX)
            .build();
        let life = |at: usize| if at < shape.founders { Life::Runs } else { Life::ToCome };
        let store: Arc<SharedStore> = Arc::default();
        let archive = shape.has_archive.then(|| store.open());
        let site = |at| Site::new(at, shape, seed, archive.clone());
        Self {
            sim,
            shape,
            sites: (0..shape.nodes).map(site).collect(),
            network: Arc::default(),
            store,
            archive: archive.clone(),
            lives: (0..shape.nodes).map(life).collect(),
            regrets: 0,
            history: Rc::default(),
            invariants: Invariants::default(),
            retention: None,
            alone: BTreeSet::new(),
            traffic: Rc::default(),
            probe_series: 0,
            ambush: None,
            ambushed: None,
            dice,
        }
    }

    /// The whole life of the cluster; returns how many faults it had.
    fn live(&mut self, length: Duration, procedure: Option<Procedure>) -> turmoil::Result<usize> {
        if procedure == Some(Procedure::GoingBack) {
            return self.go_back_in_time(length);
        }
        let changes_retention = procedure == Some(Procedure::RetentionChanges);
        if changes_retention {
            self.model_retention();
        }
        let has_sickness = procedure == Some(Procedure::Sickness);
        if has_sickness {
            self.check_health();
        }
        self.form()?;
        // The probes of a scenario need partitions that do not change.
        if !self.shape.has_archive && self.shape.replication > 1 && !self.shape.scales() {
            let scenario = Scenario::ALL[self.dice.random_range(0..Scenario::ALL.len())];
            self.play(scenario)?;
        }
        if changes_retention {
            self.backfill(retention::FIRST_DAYS)?;
        }
        let is_over = Rc::new(Cell::new(false));
        self.let_clients_in(&is_over);
        let mut events = schedule::draw(&mut self.dice, self.shape, length);
        if self.shape.scales() {
            events.extend(schedule::draw_key_splits(&mut self.dice, length));
        }
        if changes_retention {
            events.extend(self.draw_retention_events(length));
        }
        if has_sickness {
            events.push(self.draw_sickness(length));
        }
        if procedure == Some(Procedure::Recovery) {
            self.recover_among_clients()?;
            // No node is spare any more.
            events.retain(|event| !matches!(event.fault, Fault::Lose(..) | Fault::Drain(..)));
        }
        let reads_before = self.history.borrow().reads;
        self.suffer(&events, length)?;
        if self.history.borrow().reads == reads_before {
            return Err("no read had an answer while nodes failed, which proves nothing".into());
        }
        self.conclude(&is_over)?;
        if changes_retention {
            self.conclude_retention()?;
        }
        Ok(events.len())
    }

    /// Waits for the cluster to recover, stops the clients, and checks what is stored.
    fn conclude(&mut self, is_over: &Cell<bool>) -> Result<(), String> {
        self.note("left alone");
        self.until("be whole again", Self::is_whole)?;
        self.await_writes()?;
        self.await_reads()?;
        if self.shape.scales() {
            self.await_steady_writes()?;
        }
        is_over.set(true);
        if self.shape.has_archive {
            self.forget_nodes_that_block_the_level();
            self.until("hand over what is closed", Self::has_handed_over)?;
            self.until("compact all filled windows", Self::has_compacted)?;
            if self.shape.scales() {
                self.until("copy all regions", Self::has_copies)?;
            }
            self.check_no_orphans()?;
        }
        self.until("agree", Self::agrees)?;
        self.audit();
        Ok(())
    }

    fn form(&mut self) -> Result<(), String> {
        self.start_nodes();
        self.until("form", Self::is_whole)?;
        if self.shape.scales() { self.enable_scaling() } else { Ok(()) }
    }

    fn start_nodes(&mut self) {
        self.note(&format!("{:?}", self.shape));
        for (site, life) in self.sites.iter().zip(&self.lives) {
            let software = Arc::clone(site);
            self.sim.host(site.name.clone(), move || Arc::clone(&software).run());
            if *life == Life::ToCome {
                // Before its first step: others know of the host, and nothing has run there.
                self.sim.crash(site.name.clone());
            }
        }
    }

    /// Waits until the cluster takes what each writer has from now on.
    fn await_writes(&mut self) -> Result<(), String> {
        let before = self.history.borrow().acked;
        self.until("take writes", |world| {
            let acked = world.history.borrow().acked;
            acked.iter().zip(before).all(|(now, before)| *now > before + 10)
        })
    }

    /// Waits until the cluster answers reads from now on, however they are asked.
    fn await_reads(&mut self) -> Result<(), String> {
        let before = self.history.borrow().reads;
        self.until("answer reads", |world| {
            let reads = world.history.borrow().reads;
            reads.iter().zip(before).all(|(now, before)| *now > before)
        })
    }

    fn let_clients_in(&mut self, is_over: &Rc<Cell<bool>>) {
        let shared = Shared {
            peers: peers(self.shape.founders),
            gateways: gateways(self.shape.founders),
            history: Rc::clone(&self.history),
            archive: self.archive.clone(),
            scales: self.shape.scales(),
            sample_time: SampleTime::new(self.shape.has_archive),
            traffic: Rc::clone(&self.traffic),
            is_over: Rc::clone(is_over),
        };
        let seeds: [u64; WRITERS] = std::array::from_fn(|_| self.dice.random());
        self.sim.client("writer-0", clients::write(0, seeds[0], shared.clone()));
        self.sim.client("writer-1", prometheus::write(1, seeds[1], shared.clone()));
        if shared.scales {
            self.sim.client("metric-reader", reader::read_metrics(shared.clone()));
        }
        self.sim.client("reader", reader::read(shared));
    }

    /// Runs `work` in a new client, which must finish within `timeout`.
    fn run_client<T: 'static>(
        &mut self,
        name: &str,
        timeout: Duration,
        work: impl Future<Output = T> + 'static,
    ) -> Result<T, String> {
        let outcome = Rc::new(RefCell::new(None::<T>));
        let finished = Rc::clone(&outcome);
        self.sim.client(name, async move {
            let result = work.await;
            *finished.borrow_mut() = Some(result);
            Ok(())
        });
        let what = format!("serve the client {name}");
        self.until_deadline(&what, self.after(timeout), |_| outcome.borrow().is_some())?;
        Ok(outcome.take().expect("it has finished"))
    }

    /// Takes one step of simulated time.
    fn step(&mut self) -> Result<(), String> {
        self.sim.step().map_err(|error| format!("a node gave up: {error}"))?;
        if self.sim.elapsed().subsec_millis().is_multiple_of(100) {
            debug!(elapsed = ?self.sim.elapsed(), "simulated time");
            self.check_retention();
        }
        self.spring();
        self.invariants.follow(&self.sites, self.sim.elapsed())?;
        match self.history.borrow().violations.first() {
            Some(_) => Err("it ends here".to_owned()),
            None => Ok(()),
        }
    }

    fn until(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) -> Result<(), String> {
        let give_up = self.sim.elapsed() + CONVERGENCE_TIMEOUT;
        while !is_so(self) {
            for _ in 0..50 {
                self.step()?;
            }
            if self.sim.elapsed() >= give_up {
                return Err(format!("the cluster did not {what} within {CONVERGENCE_TIMEOUT:?}"));
            }
        }
        self.note(what);
        Ok(())
    }

    /// As [`World::until`], but checks after every step, until the simulated time is `deadline`.
    fn until_deadline(
        &mut self,
        what: &str,
        deadline: Duration,
        is_so: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        while !is_so(self) {
            if self.sim.elapsed() >= deadline {
                return Err(format!("the cluster did not {what} by {deadline:?}"));
            }
            self.step()?;
        }
        self.note(what);
        Ok(())
    }

    /// The simulated time after `length`.
    fn after(&self, length: Duration) -> Duration {
        self.sim.elapsed() + length
    }

    fn pass(&mut self, length: Duration) -> Result<(), String> {
        let end = self.after(length);
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Lets the faults begin and end in time.
    fn suffer(&mut self, events: &[Event], length: Duration) -> Result<(), String> {
        let start = self.sim.elapsed();
        let mut moments: Vec<(Duration, Fault, bool)> = events
            .iter()
            .flat_map(|event| [(event.begins, event.fault, true), (event.ends, event.fault, false)])
            .collect();
        moments.sort_by_key(|(at, _, begins)| (*at, *begins));
        for (at, fault, begins) in moments {
            self.pass((start + at).saturating_sub(self.sim.elapsed()))?;
            self.note(&format!("{fault:?} {}", if begins { "begins" } else { "ends" }));
            if begins { self.begin(fault) } else { self.end(fault) }
        }
        self.pass((start + length).saturating_sub(self.sim.elapsed()))
    }

    fn name(&self, node: usize) -> String {
        self.sites[node].name.clone()
    }

    /// Each series has to be in the partition that owns it, and in no other. What has left it is in the archive.
    fn audit(&mut self) {
        let (table, tenants) = (self.table(), self.history.borrow().tenants());
        let regions = self.regions();
        let owner = |labels: &Labels| regions.owner(position(labels));
        let mut parts = self.history.borrow().divide(owner);
        let archived = self.read_archive(&tenants);
        for id in table.partitions.iter().map(|partition| partition.id) {
            let mut own = parts.remove(&id).unwrap_or_default();
            for (at, local) in self.replicas(id) {
                let machine = local.group.machine();
                let mut found = archived::read_head(machine, &tenants, TimeRange::ALL);
                for (labels, samples) in archived.iter().filter(|(labels, _)| owner(labels) == id) {
                    found.entry(labels.clone()).or_default().extend(samples);
                }
                let (place, hash) =
                    (format!("{}, partition {}", self.name(at), id.0), digest(machine));
                own.compare(&place, &found, Expected::ALL, |_| true);
                if let Some(violation) = archived::left_behind(machine, &tenants) {
                    own.violate(format!("{place}: {violation}"));
                }
                self.history.borrow_mut().violations.append(&mut own.violations);
                self.note(&format!("{place} has {hash:x}"));
            }
        }
    }

    fn note(&self, what: &str) {
        let at_ms = self.sim.elapsed().as_millis();
        debug!(at_ms, "{what}");
        writeln!(self.history.borrow_mut().course, "{at_ms}\t{what}").unwrap();
    }

    /// The violations so far, and then the error that has ended a run.
    fn failures(&self, outcome: turmoil::Result) -> Vec<String> {
        let mut failures = self.history.borrow().violations.clone();
        failures.extend(outcome.err().map(|error| error.to_string()));
        failures
    }

    fn report(self, faults: usize) -> Report {
        let history = self.history.borrow();
        Report {
            seconds: self.sim.elapsed().as_secs(),
            faults,
            acked: history.acked.iter().sum(),
            unanswered: history.unanswered,
            reads: history.reads.iter().sum(),
            splits: self.split_counts(),
            course: history.course.clone(),
            violations: history.violations.clone(),
        }
    }
}
