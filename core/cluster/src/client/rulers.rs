//! Asks the rulers of a cluster, from any process: a ruler that wants to know how the groups of others are, and a querier that
//! has none itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::TryStreamExt;
use model::{Failure, FailureKind};
use proto::questions::AskRequest;
use tokio::sync::watch;

use super::node::NodeError;
use super::questions::read;
use super::records::{RecordsClient, RecordsNode, lost};
use crate::records::RulerLease;

/// How long the leader may take to ask all rulers. It waits for less.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(8);

impl RecordsClient {
    /// Asks all rulers but the one called `name`.
    pub(super) async fn ask_rulers(
        &self,
        name: &str,
        question: Bytes,
    ) -> Vec<(String, Result<Bytes, Failure>)> {
        let call = |node: Arc<dyn RecordsNode>| {
            let (name, question) = (name.to_owned(), question.clone());
            let request = AskRequest { cluster: Bytes::new(), name, question, only: Vec::new() };
            async move {
                let replies = node.ask(request).await?.map_ok(read).try_collect::<Vec<_>>().await;
                replies.map_err(|status| NodeError::Lost(lost(status.message())))
            }
        };
        let asked = tokio::time::timeout(ANSWERS_TIMEOUT, self.call(call)).await;
        let answers = asked.unwrap_or_else(|_| Err(lost("the request timed out")));
        let mut answers = match answers {
            Ok(answers) => answers,
            Err(failure) => return vec![("the other rulers".to_owned(), Err(failure))],
        };
        answers.sort_by(|(left, _), (right, _)| left.cmp(right));
        let answer = |(name, answer): (String, Result<Bytes, String>)| {
            let answer = answer.map_err(|reason| {
                let text = format!("ruler {name} did not report its rules: {reason}");
                Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text)
            });
            (name, answer)
        };
        answers.into_iter().map(answer).collect()
    }
}

/// A process that does not take part owns nothing, and can ask all the same.
#[async_trait]
impl RulerLease for RecordsClient {
    fn units(&self) -> watch::Receiver<Arc<BTreeMap<Arc<str>, u64>>> {
        watch::Sender::default().subscribe()
    }

    fn is_fresh(&self) -> bool {
        false
    }

    async fn ask(&self, question: Bytes) -> Vec<(String, Result<Bytes, Failure>)> {
        self.ask_rulers("", question).await
    }
}
