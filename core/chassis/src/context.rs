//! The components a role is built with, as opposed to the settings in its `Config`.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use model::Clock;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use crate::clock::SystemClock;
use crate::conditions::ProcessConditions;
use crate::egress::Egress;
use crate::memory::ProcessMemory;
use crate::network::Network;
use crate::problems::Problems;
use crate::task::Tasks;
use crate::telemetry::LogLevel;

/// Clock, metrics and tasks of one node. Cheap to clone; all clones are the same node.
#[derive(Debug, Clone)]
pub struct Context {
    /// Tells the wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// What `/metrics` shows. The registry has no prefix: a role registers below
    /// `sub_registry_with_prefix("varve_<role>")`, once, when it is built.
    pub metrics: Arc<Mutex<Registry>>,
    /// Spawns and drains everything that runs in the background.
    pub tasks: Tasks,
    /// What is wrong with this process right now.
    pub problems: Problems,
    /// The conditions that the roles of this process must take into account right now.
    pub conditions: ProcessConditions,
    /// Whether other processes should take its rule groups and scrape targets. The health check sets it.
    pub is_unfit: Arc<AtomicBool>,
    /// The memory limit, to which large allocations are charged.
    pub memory: ProcessMemory,
    /// What the node listens on and reaches others by, if not the machine's own network.
    pub network: Option<Arc<dyn Network>>,
    /// Which addresses its clients may connect to: whoever acts for a configuration that came over HTTP narrows it.
    pub egress: Egress,
    /// The level of the process' log, where the process is the node's own.
    pub log_level: Option<LogLevel>,
}

impl Context {
    /// A context with its own registry and tasks, on the given clock.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let metrics = Arc::new(Mutex::new(Registry::default()));
        Self {
            clock,
            metrics,
            tasks: Tasks::new(),
            problems: Problems::default(),
            conditions: ProcessConditions::default(),
            is_unfit: Arc::default(),
            memory: ProcessMemory::default(),
            network: None,
            egress: Egress::Anywhere,
            log_level: None,
        }
    }

    /// A context on the machine's clock.
    #[must_use]
    pub fn system() -> Self {
        Self::new(Arc::new(SystemClock))
    }
}
