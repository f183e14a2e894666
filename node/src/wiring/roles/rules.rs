//! The ruler of this process among those of the cluster.

use std::sync::Arc;
use std::time::Duration;

use chassis::{Context, Routes, process};
use cluster::client::RulerMembership;
use cluster::{Append, Evaluate};
use discovery::Discovery;
use futures::FutureExt;
use ruler::{Ruler, RulerParts};

use super::ingesters::Ingesters;
use super::{alertmanagers, kubernetes_status};
use crate::wiring::reload::Reloader;

/// Between two checks whether the cluster has forgotten this node.
const FORGOTTEN_INTERVAL: Duration = Duration::from_secs(1);

/// What a ruler is made of, as far as the node knows it before the other roles are there.
pub(super) struct RulerPlan {
    pub(super) config: ruler::Config,
    pub(super) ingesters: Ingesters,
    pub(super) reloader: Reloader,
    /// Finds Alertmanagers.
    pub(super) discovery: Discovery,
    /// On which this process answers HTTP.
    pub(super) port: u16,
    /// Whether this process evaluates rules. Others have a ruler of the cluster show them.
    pub(super) takes_part: bool,
}

/// A ruler, and how it takes part.
#[derive(Debug, Clone)]
pub(super) struct RunningRuler {
    ruler: Ruler,
    membership: Arc<RulerMembership>,
}

impl RulerPlan {
    /// Refuses to start a ruler that could notify nobody because its `alertmanager.yml` is invalid.
    pub(super) async fn check(&self) -> Result<(), ruler::Error> {
        let settings = Arc::clone(&self.reloader.rules.borrow());
        Ruler::check_notifications(&settings, &self.config, &self.ingesters.records()).await
    }

    /// Starts the ruler. Returns it if it takes part, and its routes.
    pub(super) fn start(
        self,
        evaluator: Arc<dyn Evaluate>,
        appender: Arc<dyn Append>,
        context: &Context,
    ) -> Result<(Option<RunningRuler>, Routes), ruler::Error> {
        let client = self.ingesters.records();
        if !self.takes_part {
            let routes = Ruler::remote_router(Arc::new(client), self.config.tenancy_enabled);
            return Ok((None, routes));
        }
        // Several processes may run on a machine. After a restart, each gets its groups back by its name.
        let name: Arc<str> = format!("{}:{}", process::hostname(), self.port).into();
        let loaded = self.reloader.loaded.clone();
        let membership = RulerMembership::start(&name, &client, context);
        let parts = RulerParts {
            config: Arc::new(self.config),
            context: context.clone(),
            name,
            node: self.ingesters.own().map(|ingester| ingester.node_id()),
            records: Arc::new(client),
            lease: Arc::<RulerMembership>::clone(&membership),
            routes: self.ingesters.client().routes(),
            topology: self.ingesters.topology(),
            settings: self.reloader.rules.clone(),
            rejected_objects: self.reloader.combined.rejected_rules.clone(),
        };
        let found = alertmanagers::find(loaded, self.discovery, context);
        let ruler = Ruler::start(&parts, evaluator, appender, found)?;
        let (answering, combined) = (ruler.clone(), self.reloader.combined);
        membership.answer_with(move |question| {
            if let Some(status) = kubernetes_status::answer(&question, &combined) {
                return std::future::ready(Ok(status)).boxed();
            }
            let ruler = answering.clone();
            async move { ruler.answer(question).await }.boxed()
        });
        let routes = ruler.router();
        let running = RunningRuler { ruler, membership };
        let leaving = running.clone().leave_if_forgotten(context.clone());
        context.tasks.spawn_until_stopping("ruler-forgotten", leaving);
        Ok((Some(running), routes))
    }
}

impl RunningRuler {
    /// Ends what the ruler has begun, and gives its groups to others.
    pub(super) async fn leave(&self) {
        self.ruler.stop().await;
        self.membership.leave().await;
    }

    /// Leaves once the cluster has forgotten this node, which is permanent.
    async fn leave_if_forgotten(self, context: Context) {
        while !context.conditions.current().is_forgotten {
            context.tasks.ticker().next(FORGOTTEN_INTERVAL).await;
        }
        // The ruler keeps running, so that it drops the groups that it had.
        self.membership.leave().await;
        tracing::warn!("this node evaluates no rules, because it was removed from the cluster");
    }
}
