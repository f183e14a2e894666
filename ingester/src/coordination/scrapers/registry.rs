//! What gateways say to a node, and what they hear from it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chassis::grpc;
use cluster::client::{ScraperRegistry, not_leader};
use cluster::clock::ClockVerdict;
use futures::stream::{self, BoxStream, StreamExt};
use model::{Failure, FailureKind};
use proto::questions::{AskReply, AskRequest, Question};
use proto::scrapers as pb;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

use super::live::{LiveGateways, RETURN_TIME, SignOfLife};
use super::{Enlisted, EnlistedGateways};
use crate::coordination::questions::ANSWER_TIMEOUT;
use crate::meta::access::MetaAccess;

/// The longest name.
const NAME_BYTES_MAX: usize = 512;

/// Takes gateways' calls where the meta group is led.
#[derive(Debug, Clone)]
pub(crate) struct MetaScrapers {
    meta: MetaAccess,
    gateways: EnlistedGateways,
    /// How long gateways may take to come back to a new leader.
    return_time: Duration,
}

/// The conversation with one gateway.
struct Session {
    registry: MetaScrapers,
    name: Arc<str>,
    requests: BoxStream<'static, pb::EnlistRequest>,
    /// Its first word is read already.
    first: Option<pb::EnlistRequest>,
    questions: mpsc::Receiver<Question>,
}

impl MetaScrapers {
    /// `has_others` tells whether there may be other gateways than that of this process.
    pub(crate) const fn new(
        meta: MetaAccess,
        gateways: EnlistedGateways,
        has_others: bool,
    ) -> Self {
        let return_time = if has_others { RETURN_TIME } else { Duration::ZERO };
        Self { meta, gateways, return_time }
    }

    /// Refuses callers of another cluster, and all while another node leads.
    fn check(&self, cluster: &[u8]) -> Result<(), Status> {
        if *cluster != self.meta.group.machine().cluster() {
            let text = "this node belongs to another cluster";
            let failure = Failure::new(FailureKind::Invalid, "err-varve-foreign-cluster", text);
            return Err(grpc::status(&failure));
        }
        if self.meta.group.leads() {
            return Ok(());
        }
        Err(not_leader(self.meta.group.leader_node()))
    }

    /// What a gateway is told that has said something.
    fn hear(&self, request: pb::EnlistRequest) -> Result<pb::EnlistReply, Status> {
        self.check(&request.cluster)?;
        let now = self.meta.clock.read_agreed();
        let schedule = self.meta.group.machine().scrapers();
        let mut enlisted = self.gateways.enlisted.lock();
        let Enlisted { live, obstacle } = &mut *enlisted;
        let is_clock_wrong = self.meta.clock.verdict(request.clock_ms) == ClockVerdict::Wrong;
        let sign = SignOfLife {
            name: request.name.into(),
            jobs: request.jobs,
            clock_ms: request.clock_ms,
            version: request.version,
            leaves: request.leaves,
            missing: request.missing,
            is_unfit: request.is_unfit || is_clock_wrong || self.meta.fitness.is_sick(request.node),
        };
        if let Some(answer) = request.answer {
            self.gateways.questions.answer(&sign.name, answer);
        }
        let name = Arc::clone(&sign.name);
        let live = live.get_or_insert_with(|| LiveGateways::new(now.instant, self.return_time));
        if live.hear(sign, now) {
            self.gateways.news.notify_one();
        }
        let (known_version, known_ms) = live.known();
        let is_released = live.is_released(&name, &schedule, now);
        let obstacle = obstacle.clone();
        Ok(pb::EnlistReply {
            known_version,
            known_ms,
            is_released,
            obstacle,
            is_clock_wrong,
            question: None,
        })
    }

    /// Takes a gateway in, unless another one has its name.
    fn open(&self, name: &Arc<str>) -> Result<mpsc::Receiver<Question>, Status> {
        let (enlisted, questions) = (self.gateways.enlisted.lock(), &self.gateways.questions);
        let is_speaking = |live: &LiveGateways| live.is_speaking(name, Instant::now());
        if questions.has_session(name) && enlisted.live.as_ref().is_some_and(is_speaking) {
            return Err(Status::already_exists(format!(
                "another gateway is named {name}; give each machine a unique host name"
            )));
        }
        Ok(questions.begin_session(name))
    }
}

#[async_trait]
impl ScraperRegistry for MetaScrapers {
    async fn enlist(
        &self,
        mut requests: BoxStream<'static, pb::EnlistRequest>,
    ) -> Result<BoxStream<'static, Result<pb::EnlistReply, Status>>, Status> {
        let first = tokio::time::timeout(ANSWER_TIMEOUT, requests.next()).await.ok().flatten();
        let first =
            first.ok_or_else(|| Status::deadline_exceeded("the gateway sent no message"))?;
        self.check(&first.cluster)?;
        if first.name.is_empty() || first.name.len() > NAME_BYTES_MAX {
            return Err(Status::invalid_argument("a gateway's name must be 1 to 512 bytes"));
        }
        let name: Arc<str> = first.name.as_str().into();
        let questions = self.open(&name)?;
        let (registry, first) = (self.clone(), Some(first));
        let session = Session { registry, name, requests, first, questions };
        Ok(stream::try_unfold(session, Session::next).boxed())
    }

    async fn ask(
        &self,
        request: AskRequest,
    ) -> Result<BoxStream<'static, Result<AskReply, Status>>, Status> {
        self.check(&request.cluster)?;
        self.gateways.questions.ask(&request)
    }
}

impl Session {
    /// The next thing that the gateway hears: an answer to its last word, or a question.
    async fn next(mut self) -> Result<Option<(pb::EnlistReply, Self)>, Status> {
        let request = match self.first.take() {
            Some(first) => Some(first),
            None => tokio::select! {
                request = self.requests.next() => request,
                question = self.questions.recv() => {
                    // Another node leads since.
                    let question = question.ok_or_else(|| not_leader(None))?;
                    let reply = pb::EnlistReply { question: Some(question), ..Default::default() };
                    return Ok(Some((reply, self)));
                }
            },
        };
        let Some(request) = request else { return Ok(None) };
        // It cannot speak for another one.
        let request = pb::EnlistRequest { name: self.name.to_string(), ..request };
        let reply = self.registry.hear(request)?;
        Ok(Some((reply, self)))
    }
}
