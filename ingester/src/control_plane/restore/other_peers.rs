//! Whether the first node of `--cluster.peers` may restore a cluster unattended.
//!
//! The rule is that for founding one: a node that has lost its disk must not create a second cluster while the others are out
//! of reach.

use chassis::Tasks;
use proto::meta::HelloAnswer;

use crate::config::ClusterConfig;
use crate::control_plane::membership::peers::Peers;
use crate::error::Error;

/// What the peers after the first one report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OtherPeers {
    /// All respond, and none belongs to a cluster.
    Empty,
    /// This one belongs to a cluster.
    Member(String),
    /// These do not respond, and may belong to a cluster.
    Silent(Vec<String>),
}

impl OtherPeers {
    /// Asks each of them once.
    ///
    /// # Errors
    /// When the certificates or the addresses are invalid.
    pub async fn ask(config: &ClusterConfig, tasks: &Tasks) -> Result<Self, Error> {
        let answers = Peers::new(config, 0, &config.dialer(tasks)?)?.ask().await;
        Ok(Self::from_answers(&config.peers, &answers))
    }

    fn from_answers(names: &[String], answers: &[Option<HelloAnswer>]) -> Self {
        let mut silent = Vec::new();
        for (name, answer) in names.iter().zip(answers).skip(1) {
            match answer {
                Some(answer) if answer.cluster.is_empty() => {}
                Some(_) => return Self::Member(name.clone()),
                None => silent.push(name.clone()),
            }
        }
        if silent.is_empty() { Self::Empty } else { Self::Silent(silent) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_empty_only_if_each_of_them_says_so() {
        let names = ["a", "b", "c"].map(str::to_owned);
        let empty = || Some(HelloAnswer::default());
        let member = Some(HelloAnswer { cluster: vec![1; 16].into(), ..HelloAnswer::default() });
        for (answers, expected) in [
            (vec![None], OtherPeers::Empty),
            (vec![None, empty(), empty()], OtherPeers::Empty),
            (vec![None, empty(), None], OtherPeers::Silent(vec!["c".to_owned()])),
            (vec![None, None, member], OtherPeers::Member("c".to_owned())),
        ] {
            assert_eq!(OtherPeers::from_answers(&names[..answers.len()], &answers), expected);
        }
    }
}
