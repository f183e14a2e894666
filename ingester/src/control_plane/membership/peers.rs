//! What the peers of a node say, and what a node without a cluster does then.
//!
//! All nodes are started with the same list of peers. As long as nobody on it belongs to a cluster, the
//! first one founds it, but only once every peer has said that it has none either: a node that lost its
//! disk must never found a second one while the others are out of reach. Whoever finds a member asks it
//! to be taken in, as a new node: what an empty disk has forgotten, its old ids may have promised.

use std::time::Duration;

use chassis::grpc::Dialer;
use chassis::{Readiness, jitter};
use consensus::NodeIdentity;
use futures::future::join_all;
use parking_lot::Mutex;
use proto::meta::meta_client::MetaClient;
use proto::meta::{HelloAnswer, JoinAnswer, JoinRequest, ReportAnswer, ReportRequest};
use tonic::transport::Channel;
use tracing::info;
use uuid::Uuid;

use super::Advertised;
use crate::config::ClusterConfig;
use crate::error::Error;
use crate::level;
use crate::status::health::hello;
use crate::status::overview;

/// Between two looks around.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a peer may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// What became of a node without a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Formed {
    /// It is to found one.
    Founder,
    /// It was taken into one.
    Member {
        /// Who it is there.
        identity: NodeIdentity,
        /// Its replica of the meta group.
        replica: u64,
    },
}

/// The peers of a node, and how it asks them.
#[derive(Debug)]
pub(crate) struct Peers {
    names: Vec<String>,
    dialer: Dialer,
    /// One for each name, or none after [`Peers::disconnect`].
    channels: Mutex<Vec<Channel>>,
    /// What this process says when it is asked itself.
    boot: u64,
}

/// What follows from what the peers say.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    Found,
    /// Ask this peer to be taken in.
    Join(usize),
    /// For a person to read.
    Wait(String),
}

impl Peers {
    /// The peers that `config` names.
    ///
    /// # Errors
    /// When one of them is no address.
    pub(crate) fn new(config: &ClusterConfig, boot: u64, dialer: &Dialer) -> Result<Self, Error> {
        let channel = |name: &String| {
            dialer
                .channel(name)
                .map_err(|error| Error::Cluster(format!("{error}; check --cluster.peers")))
        };
        let channels = Mutex::new(config.peers.iter().map(channel).collect::<Result<_, _>>()?);
        Ok(Self { names: config.peers.clone(), dialer: dialer.clone(), channels, boot })
    }

    /// Closes the connections until the next call, because the peers ping them.
    pub(crate) fn disconnect(&self) {
        self.channels.lock().clear();
    }

    fn channels(&self) -> Vec<Channel> {
        let mut channels = self.channels.lock();
        if channels.is_empty() {
            // `new` has checked the names.
            channels.extend(self.names.iter().filter_map(|name| self.dialer.channel(name).ok()));
        }
        channels.clone()
    }

    /// What each of them says; `None` where nobody answers.
    pub(crate) async fn ask(&self) -> Vec<Option<HelloAnswer>> {
        let hello = |channel: Channel| hello(channel, ANSWER_TIMEOUT);
        join_all(self.channels().into_iter().map(hello)).await
    }

    /// The reports of those that answer `request`.
    pub(crate) async fn reports(&self, request: &ReportRequest) -> Vec<ReportAnswer> {
        let ask = |channel: Channel| overview::ask_at(channel, request.clone());
        join_all(self.channels().into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// The name under which this node is on the list, if it has answered itself.
    pub(crate) fn own_name(&self, answers: &[Option<HelloAnswer>]) -> Option<&str> {
        self.own(answers).and_then(|at| self.names.get(at)).map(String::as_str)
    }

    fn own(&self, answers: &[Option<HelloAnswer>]) -> Option<usize> {
        answers.iter().position(|answer| answer.as_ref().is_some_and(|it| it.boot == self.boot))
    }

    /// The peers, by name and answer.
    pub(crate) fn named<'a>(
        &'a self,
        answers: &'a [Option<HelloAnswer>],
    ) -> impl Iterator<Item = (&'a str, &'a HelloAnswer)> {
        let names = self.names.iter().map(String::as_str);
        names.zip(answers).filter_map(|(name, answer)| Some((name, answer.as_ref()?)))
    }

    /// Waits until the node may found a cluster or has been taken into one.
    ///
    /// # Errors
    /// When the peers belong to several clusters.
    pub(crate) async fn form(
        &self,
        config: &ClusterConfig,
        address: &Advertised<'_>,
        progress: &Readiness,
    ) -> Result<Formed, Error> {
        let ident = Uuid::new_v4();
        let mut told = String::new();
        loop {
            let answers = self.ask().await;
            let text = match self.next(&answers)? {
                Next::Found => return Ok(Formed::Founder),
                Next::Join(at) => {
                    let address = address.resolve(self.own_name(&answers))?;
                    let request = JoinRequest {
                        ident: ident.as_bytes().to_vec().into(),
                        address,
                        zone: config.zone.clone().unwrap_or_default(),
                        level: level::NEWEST,
                        boot: self.boot,
                    };
                    match self.join(at, request).await {
                        Ok(formed) => return Ok(formed),
                        Err(status) => format!(
                            "asking {} to join its cluster: {}",
                            self.names[at],
                            status.message()
                        ),
                    }
                }
                Next::Wait(text) => text,
            };
            if text != told {
                info!("{text}");
                progress.starting(text.clone(), 0, 0);
                told = text;
            }
            jitter::sleep(POLL_INTERVAL).await;
        }
    }

    async fn join(&self, at: usize, request: JoinRequest) -> Result<Formed, tonic::Status> {
        let mut client = MetaClient::new(self.channels().swap_remove(at));
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, client.join(request)).await;
        let answer = answer.map_err(|_| tonic::Status::deadline_exceeded("no response"))??;
        let JoinAnswer { cluster, node, replica } = answer.into_inner();
        let cluster = Uuid::from_slice(&cluster)
            .map_err(|_| tonic::Status::internal("the response contains no cluster ID"))?;
        Ok(Formed::Member { identity: NodeIdentity { cluster, node }, replica })
    }

    fn next(&self, answers: &[Option<HelloAnswer>]) -> Result<Next, Error> {
        let members: Vec<(usize, &HelloAnswer)> = answers
            .iter()
            .enumerate()
            .filter_map(|(at, answer)| answer.as_ref().map(|answer| (at, answer)))
            .filter(|(_, answer)| !answer.cluster.is_empty())
            .collect();
        if let Some(((at, first), rest)) = members.split_first() {
            if let Some((other, _)) = rest.iter().find(|(_, each)| each.cluster != first.cluster) {
                return Err(Error::Cluster(format!(
                    "{} and {} belong to different clusters; list only nodes of one cluster in --cluster.peers",
                    self.names[*at], self.names[*other]
                )));
            }
            return Ok(Next::Join(*at));
        }
        let absent: Vec<&str> = self
            .names
            .iter()
            .zip(answers)
            .filter(|(_, answer)| answer.is_none())
            .map(|(name, _)| name.as_str())
            .collect();
        if !absent.is_empty() {
            return Ok(Next::Wait(format!(
                "waiting for {} to form a cluster: no response; check that --cluster.peers lists each node's --cluster.listen-address, that no firewall blocks it, and the log for certificate errors",
                absent.join(", ")
            )));
        }
        if let Some((name, _)) = self.named(answers).find(|(_, each)| each.peers != self.names) {
            return Ok(Next::Wait(format!(
                "{name} was started with different --cluster.peers, or in a different order; all \
                 nodes need the same list"
            )));
        }
        match (self.own(answers), self.names.first()) {
            (Some(0), _) | (_, None) => Ok(Next::Found),
            (Some(_), Some(first)) => {
                Ok(Next::Wait(format!("waiting for {first} to create the cluster")))
            }
            (None, Some(_)) => Ok(Next::Wait(
                "this node is not among --cluster.peers; add it, or list the nodes of a cluster \
                 that it can join"
                    .to_owned(),
            )),
        }
    }
}

#[cfg(test)]
mod tests;
