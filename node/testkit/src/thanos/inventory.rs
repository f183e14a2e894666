//! The rules and targets of a Thanos component for tests.

use futures::stream::{self, BoxStream, StreamExt};
use proto::thanos as pb;
use proto::thanos::rules_server::{Rules, RulesServer};
use proto::thanos::targets_server::{Targets, TargetsServer};
use tonic::{Request, Response, Status};

use super::{Reply, ThanosTestServer, ThanosTestStore};

#[derive(Debug, Clone)]
struct Lists {
    groups: Vec<pb::GroupStatus>,
    targets: pb::TargetLists,
}

impl ThanosTestStore {
    /// Starts a server that also advertises rules and targets, and sends these for every request.
    #[must_use]
    pub fn start_with(
        self,
        groups: Vec<pb::GroupStatus>,
        targets: pb::TargetLists,
    ) -> ThanosTestServer {
        let (router, lists) = (self.with_rules_and_targets().router(), Lists { groups, targets });
        let router =
            router.route_service("/thanos.Rules/{method}", RulesServer::new(lists.clone()));
        ThanosTestServer::start(
            router.route_service("/thanos.Targets/{method}", TargetsServer::new(lists)),
        )
    }
}

#[tonic::async_trait]
impl Rules for Lists {
    type RulesStream = BoxStream<'static, Result<pb::RulesResponse, Status>>;

    async fn rules(&self, _: Request<pb::RulesRequest>) -> Reply<Self::RulesStream> {
        let parts = self.groups.clone().into_iter().map(pb::rules_response::Result::Group);
        let messages = parts.map(|part| pb::RulesResponse { result: Some(part) }).map(Ok);
        Ok(Response::new(stream::iter(messages).boxed()))
    }
}

#[tonic::async_trait]
impl Targets for Lists {
    type TargetsStream = BoxStream<'static, Result<pb::TargetsResponse, Status>>;

    async fn targets(&self, _: Request<pb::TargetsRequest>) -> Reply<Self::TargetsStream> {
        let result = Some(pb::targets_response::Result::Targets(self.targets.clone()));
        Ok(Response::new(stream::iter([Ok(pb::TargetsResponse { result })]).boxed()))
    }
}
