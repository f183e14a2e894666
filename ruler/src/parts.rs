//! What the process gives to every part of the ruler. It contains none of the parts.

use std::pin::pin;
use std::sync::Arc;

use chassis::Context;
use cluster::records::{Records, RulerLease};
use futures::FutureExt;
use futures::future::select;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::config::Config;
use crate::node_files::RulerSettings;

/// What a ruler works with.
#[derive(Debug, Clone)]
pub struct RulerParts {
    /// Its flags.
    pub config: Arc<Config>,
    /// Clock, metrics and tasks.
    pub context: Context,
    /// This process among the rulers. It has the same name when it starts again.
    pub name: Arc<str>,
    /// Its id in the cluster if it stores samples, which stays when its host name or port changes.
    pub node: Option<u64>,
    /// What all rulers know.
    pub records: Arc<dyn Records>,
    /// What this one owns.
    pub lease: Arc<dyn RulerLease>,
    /// What the node's configuration says, always current.
    pub settings: watch::Receiver<Arc<RulerSettings>>,
}

/// Runs something until the node stops.
pub(crate) fn spawn(
    context: &Context,
    name: &'static str,
    work: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    let stopping = context.tasks.stopping();
    let work = async move {
        select(pin!(work), pin!(stopping)).await;
    };
    // Boxed, so that the runtime's code for a task is compiled once.
    context.tasks.spawn(name, work.boxed())
}
