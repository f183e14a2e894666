//! What processes of one kind ask each other, at both of their ends. On the way is a node with which they have enlisted.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use model::Failure;
use proto::questions as pb;
use proto::questions::answer::Outcome;

/// The largest answer: what a gateway has to tell of 10,000 targets.
pub(crate) const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The largest message, which is an answer and its names.
pub(crate) const MESSAGE_BYTES_MAX: usize = ANSWER_BYTES_MAX + (64 << 10);

/// Answers a question of another process.
type AnswerFn = dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Failure>> + Send + Sync;

/// What answers, once it is there.
#[derive(Clone, Default)]
pub(super) struct Answerer(Arc<OnceLock<Box<AnswerFn>>>);

impl Answerer {
    /// Has `answer` answer from now on. The first one stays: a process has one of each kind.
    pub(super) fn answer_with(
        &self,
        answer: impl Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Failure>> + Send + Sync + 'static,
    ) {
        self.0.set(Box::new(answer)).ok();
    }

    /// The answer, or why there is none.
    pub(super) fn answer(
        &self,
        pb::Question { id, question }: pb::Question,
    ) -> BoxFuture<'static, pb::Answer> {
        let answering = self.0.get().map(|answer| answer(question));
        Box::pin(async move {
            let outcome = match answering {
                None => Outcome::Failure("it is starting".to_owned()),
                Some(answering) => match answering.await {
                    Ok(answer) if answer.len() <= ANSWER_BYTES_MAX => Outcome::Answer(answer),
                    Ok(answer) => Outcome::Failure(format!(
                        "its response has {} bytes, the limit is {ANSWER_BYTES_MAX}; query it directly",
                        answer.len()
                    )),
                    Err(failure) => Outcome::Failure(failure.message.into_owned()),
                },
            };
            pb::Answer { id, outcome: Some(outcome) }
        })
    }
}

impl fmt::Debug for Answerer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Answerer").field(&self.0.get().is_some()).finish()
    }
}

/// Who has answered, and what, or why not.
pub(super) fn read(pb::AskReply { name, answer }: pb::AskReply) -> (String, Result<Bytes, String>) {
    let answer = match answer.and_then(|answer| answer.outcome) {
        Some(Outcome::Answer(answer)) => Ok(answer),
        Some(Outcome::Failure(reason)) => Err(reason),
        None => Err("it runs a different version".to_owned()),
    };
    (name, answer)
}
