//! What processes of one kind ask each other, on the way from one to all others and back: gateways about their targets, rulers
//! about their rules. Each keeps a stream to this node, which brings it the questions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use parking_lot::Mutex;
use proto::questions as pb;
use proto::questions::answer::Outcome;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

/// Questions that may be open at a time. Each may bring an answer of 16 MiB from every process.
const OPEN_MAX: usize = 8;
/// Questions that wait for a process to listen.
const WAITING_MAX: usize = 16;
/// How long a process may take to answer.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The processes that can be asked, and what they are asked. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct Questions(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// How each process is asked. Closed once its stream has ended.
    sessions: BTreeMap<Arc<str>, mpsc::Sender<pb::Question>>,
    /// The id of the last question.
    last: u64,
    /// The questions that are not answered yet.
    open: BTreeMap<u64, OpenQuestion>,
}

#[derive(Debug)]
struct OpenQuestion {
    /// Has room for one answer of each process.
    replies: mpsc::Sender<pb::AskReply>,
    awaited: BTreeSet<Arc<str>>,
}

impl Questions {
    /// Whether the process `name` has a stream.
    pub(crate) fn has_session(&self, name: &str) -> bool {
        self.0.lock().sessions.get(name).is_some_and(|session| !session.is_closed())
    }

    /// Has the process `name` be asked from now on. What this returns brings the questions, and ends if another stream takes
    /// its place, or this node can no longer ask.
    pub(crate) fn begin_session(&self, name: &Arc<str>) -> mpsc::Receiver<pb::Question> {
        let mut state = self.0.lock();
        state.sessions.retain(|_, session| !session.is_closed());
        let (session, questions) = mpsc::channel(WAITING_MAX);
        state.sessions.insert(Arc::clone(name), session);
        questions
    }

    /// Ends all streams and questions: another node leads.
    pub(crate) fn end(&self) {
        *self.0.lock() = State::default();
    }

    /// The process `name` has answered.
    pub(crate) fn answer(&self, name: &Arc<str>, answer: pb::Answer) {
        self.0.lock().answer(name, answer);
    }

    /// Asks all processes but the one that wants to know. The stream ends after the last answer.
    ///
    /// # Errors
    /// When too many questions are open.
    pub(crate) fn ask(
        &self,
        request: &pb::AskRequest,
    ) -> Result<BoxStream<'static, Result<pb::AskReply, Status>>, Status> {
        let busy = || Status::resource_exhausted("too many concurrent requests; please retry");
        let (id, answers) = self.0.lock().ask(request).ok_or_else(busy)?;
        let (questions, deadline) = (self.clone(), Instant::now() + ANSWER_TIMEOUT);
        let replies = stream::unfold(answers, move |mut answers| {
            let questions = questions.clone();
            async move {
                let reply = match tokio::time::timeout_at(deadline, answers.recv()).await {
                    Ok(reply) => reply,
                    Err(_) => {
                        questions.0.lock().give_up(id);
                        answers.recv().await
                    }
                };
                Some((Ok(reply?), answers))
            }
        });
        Ok(replies.boxed())
    }
}

impl State {
    /// Returns the question's id, and what brings the answers; `None` when too many are open.
    fn ask(&mut self, request: &pb::AskRequest) -> Option<(u64, mpsc::Receiver<pb::AskReply>)> {
        // Whoever has asked may be gone.
        self.open.retain(|_, open| !open.replies.is_closed());
        if self.open.len() >= OPEN_MAX {
            return None;
        }
        self.last += 1;
        let id = self.last;
        let question = || pb::Question { id, question: request.question.clone() };
        let others = self.sessions.iter().filter(|(name, _)| ***name != *request.name);
        let is_wanted =
            |name: &str| request.only.is_empty() || request.only.iter().any(|it| it == name);
        let others = others.filter(|(name, _)| is_wanted(name));
        let asked = others.filter(|(_, session)| session.try_send(question()).is_ok());
        let awaited: BTreeSet<Arc<str>> = asked.map(|(name, _)| Arc::clone(name)).collect();
        let (replies, answers) = mpsc::channel(awaited.len().max(1));
        if !awaited.is_empty() {
            self.open.insert(id, OpenQuestion { replies, awaited });
        }
        Some((id, answers))
    }

    fn answer(&mut self, name: &Arc<str>, answer: pb::Answer) {
        let id = answer.id;
        let Some(open) = self.open.get_mut(&id) else { return };
        if open.awaited.remove(name) {
            let reply = pb::AskReply { name: name.to_string(), answer: Some(answer) };
            // Otherwise nobody wants to know any more.
            open.replies.try_send(reply).ok();
        }
        if open.awaited.is_empty() {
            self.open.remove(&id);
        }
    }

    /// Waits no longer for those that have not answered.
    fn give_up(&mut self, id: u64) {
        let silent = self.open.get(&id).map(|open| open.awaited.clone()).unwrap_or_default();
        for name in silent {
            let outcome = Some(Outcome::Failure("it did not respond in time".to_owned()));
            self.answer(&name, pb::Answer { id, outcome });
        }
    }
}
