//! The conversation with one ruler: it says that it is there, and hears what it owns and what others ask.

use std::sync::Arc;

use cluster::client::node::NodeError;
use cluster::clock::ClockVerdict;
use futures::stream::{BoxStream, StreamExt};
use model::failure::FailureCause;
use model::{Failure, FailureKind};
use proto::questions::Question;
use proto::records as pb;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::Status;

use super::LocalRecords;
use super::leases::{RulerSign, WorkList};
use crate::coordination::questions::ANSWER_TIMEOUT;

/// The longest name.
const NAME_BYTES_MAX: usize = 512;

/// A ruler that has a stream.
pub(super) struct Session {
    records: LocalRecords,
    name: Arc<str>,
    run: u64,
    requests: BoxStream<'static, pb::LeaseRequest>,
    /// Its first word is heard already, and has no answer yet.
    first: Option<u64>,
    questions: mpsc::Receiver<Question>,
    /// Shows when somebody's units have changed.
    lists: watch::Receiver<u64>,
    /// The last list that the ruler was told.
    told: u64,
    /// The verdict on the clock in its last request.
    clock: ClockVerdict,
}

impl Session {
    /// Takes a ruler in that has something to say.
    ///
    /// # Errors
    /// When another node leads, or another ruler has the name.
    pub(super) async fn begin(
        records: LocalRecords,
        mut requests: BoxStream<'static, pb::LeaseRequest>,
    ) -> Result<Self, NodeError> {
        let first = tokio::time::timeout(ANSWER_TIMEOUT, requests.next()).await.ok().flatten();
        let malformed = |text| {
            NodeError::Final(Failure::new(FailureKind::Invalid, "err-varve-malformed-call", text))
        };
        let first = first.ok_or_else(|| malformed("the ruler sent no message"))?;
        if first.name.is_empty() || first.name.len() > NAME_BYTES_MAX {
            return Err(malformed("a ruler's name must be 1 to 512 bytes"));
        }
        let (name, run): (Arc<str>, u64) = (first.name.as_str().into(), first.run);
        let sign = sign(&records, &name, run, &first);
        let clock = sign.clock;
        records.hear(sign, Instant::now()).await?.map_err(|_| name_taken(&name))?;
        let questions = records.rulers.questions().begin_session(&name);
        let (lists, first) = (records.rulers.lists(), Some(first.number));
        Ok(Self { records, name, run, requests, first, questions, lists, told: 0, clock })
    }

    /// The next thing that the ruler hears.
    pub(super) async fn next(mut self) -> Result<Option<(pb::LeaseReply, Self)>, Status> {
        if let Some(number) = self.first.take() {
            let reply = self.reply(number)?.unwrap_or_default();
            return Ok(Some((reply, self)));
        }
        loop {
            let number = tokio::select! {
                request = self.requests.next() => {
                    let Some(request) = request else { return Ok(None) };
                    let sign = sign(&self.records, &self.name, self.run, &request);
                    self.clock = sign.clock;
                    hear(&self.records, sign, request).await?
                }
                question = self.questions.recv() => {
                    // Another node leads since, or the ruler has another stream.
                    let question = question.ok_or_else(|| Status::unavailable("please retry"))?;
                    let reply = pb::LeaseReply { question: Some(question), ..Default::default() };
                    return Ok(Some((reply, self)));
                }
                // It never fails: `records` has the sender.
                _ = self.lists.changed() => 0,
            };
            if let Some(reply) = self.reply(number)? {
                return Ok(Some((reply, self)));
            }
        }
    }

    /// The answer to request `number`; 0 for news, of which there may be none.
    fn reply(&mut self, number: u64) -> Result<Option<pb::LeaseReply>, Status> {
        let list = self.records.list_since(&self.name, self.run, self.told);
        let (list, is_released) = list.map_err(|refusal| status(&refusal))?;
        if number == 0 && list.is_none() && !is_released {
            return Ok(None);
        }
        let units = list.map(|WorkList { number, units }| {
            self.told = number;
            let unit =
                |(key, term): (&Arc<str>, &u64)| pb::Unit { key: key.to_string(), term: *term };
            pb::UnitList { number, units: units.iter().map(unit).collect() }
        });
        let clock = self.clock.into();
        Ok(Some(pb::LeaseReply { number, units, is_released, question: None, clock }))
    }
}

/// Takes note of what a ruler says. Returns the number of the request, which is to be answered.
async fn hear(
    records: &LocalRecords,
    sign: RulerSign,
    mut request: pb::LeaseRequest,
) -> Result<u64, Status> {
    let heard = Instant::now();
    let name = &Arc::clone(&sign.name);
    if let Some(answer) = request.answer.take() {
        records.rulers.questions().answer(name, answer);
    }
    let known = records.hear(sign, heard).await;
    let known = known.and_then(|known| known.map_err(|_| name_taken(name)));
    known.map_err(|refusal| status(&refusal))?;
    Ok(request.number)
}

/// `name` and `run` are those of the session's first request, so that a ruler cannot speak for another one.
fn sign(
    records: &LocalRecords,
    name: &Arc<str>,
    run: u64,
    request: &pb::LeaseRequest,
) -> RulerSign {
    let clock = &records.status.meta.clock;
    RulerSign {
        name: Arc::clone(name),
        run,
        known_list: request.known_list,
        leaves: request.leaves,
        is_unfit: request.is_unfit || records.status.meta.fitness.is_sick(request.node),
        clock: request.clock_ms.map_or(ClockVerdict::Right, |clock_ms| clock.verdict(clock_ms)),
    }
}

fn name_taken(name: &str) -> NodeError {
    let text = format!(
        "another ruler is named {name}; unless it is the same ruler before a restart, give each machine a unique \
         host name"
    );
    NodeError::Final(Failure::new(FailureKind::Execution, FailureCause::RulerNameTaken.id(), text))
}

fn status(refusal: &NodeError) -> Status {
    chassis::grpc::status(&refusal.clone().into_failure())
}
