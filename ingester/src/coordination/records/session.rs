//! The conversation with one ruler: it says that it is there, and hears what it owns and what others ask.

use std::sync::Arc;

use cluster::client::node::NodeError;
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
        let sign = sign(&name, run, &first);
        records.hear(sign, Instant::now()).await?.map_err(|_| name_taken(&name))?;
        let questions = records.rulers.questions().begin_session(&name);
        let (lists, first) = (records.rulers.lists(), Some(first.number));
        Ok(Self { records, name, run, requests, first, questions, lists, told: 0 })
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
                    hear(&self.records, &self.name, self.run, request).await?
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
        Ok(Some(pb::LeaseReply { number, units, is_released, question: None }))
    }
}

/// Takes note of what a ruler says. Returns the number of the request, which is to be answered.
async fn hear(
    records: &LocalRecords,
    name: &Arc<str>,
    run: u64,
    mut request: pb::LeaseRequest,
) -> Result<u64, Status> {
    let heard = Instant::now();
    if let Some(answer) = request.answer.take() {
        records.rulers.questions().answer(name, answer);
    }
    let known = records.hear(sign(name, run, &request), heard).await;
    let known = known.and_then(|known| known.map_err(|_| name_taken(name)));
    known.map_err(|refusal| status(&refusal))?;
    Ok(request.number)
}

fn sign(name: &Arc<str>, run: u64, request: &pb::LeaseRequest) -> RulerSign {
    // It cannot speak for another one.
    let (known_list, leaves) = (request.known_list, request.leaves);
    RulerSign { name: Arc::clone(name), run, known_list, leaves }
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
