//! An operator who knows which machines are permanently lost, and otherwise only what Varve prints.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use testkit::clock::pause;

use super::advice::{Advice, NodeCommand};
use super::machines::Machines;

/// The most commands for one loss, including previews, and retries during elections.
const COMMANDS_MAX: u32 = 8;
/// Between a command that has failed and the next look at the status.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The operator of one cluster.
#[derive(Debug, Default)]
pub(super) struct Operator {
    /// The cluster address of each node that a status has ever listed.
    addresses: BTreeMap<u64, String>,
    /// The number of commands that were run on advice.
    pub(super) commands: u32,
}

impl Operator {
    /// Takes the next step that a status advises, if any applies. Commands go to the machine `via`.
    pub(super) fn follow(
        &mut self,
        advice: &Advice,
        machines: &mut Machines,
        via: usize,
    ) -> anyhow::Result<()> {
        self.addresses.extend(advice.addresses.clone());
        let mut removed = self.locate(&advice.nodes_to_stop, machines);
        removed.retain(|machine| machines.is_running(*machine));
        let is_wrong = removed.iter().any(|machine| !machines.lost.contains(machine));
        ensure!(!is_wrong, "the advice is to stop a node that was not removed");
        machines.stop(&removed)?;

        let mut returning = self.locate(&advice.nodes_to_start, machines);
        returning.retain(|machine| !machines.lost.contains(machine));
        if returning.is_empty() {
            return self.run_command(advice, machines, via);
        }
        // Nothing is given up while a node is on its way back.
        returning.retain(|machine| !machines.is_running(*machine));
        machines.start(&returning)
    }

    /// Runs the advised command for the lost nodes, and then any other that its refusal names.
    fn run_command(
        &mut self,
        advice: &Advice,
        machines: &mut Machines,
        via: usize,
    ) -> anyhow::Result<()> {
        let mut next = self.choose(advice, machines);
        while let Some(words) = next.take() {
            let output = machines.run(via, &words)?;
            self.commands += 1;
            if output.is_success {
                break;
            }
            ensure!(self.commands <= COMMANDS_MAX, "varve {words} does not help:\n{}", output.text);
            next = self.choose(&Advice::parse(&output.text), machines).filter(|it| *it != words);
            if next.is_none() {
                pause(RETRY_PAUSE);
            }
        }
        Ok(())
    }

    /// The command that names the most lost nodes, and no others. The lines of a status differ in age.
    fn choose(&self, advice: &Advice, machines: &Machines) -> Option<String> {
        let is_lost = |node: &u64| {
            self.machine(*node, machines).is_some_and(|it| machines.lost.contains(&it))
        };
        let applies = |command: &&NodeCommand| command.nodes.iter().all(is_lost);
        let commands = advice.commands.iter().filter(applies);
        commands.max_by_key(|command| command.nodes.len()).map(|command| command.words.clone())
    }

    fn locate(&self, nodes: &BTreeSet<u64>, machines: &Machines) -> Vec<usize> {
        nodes.iter().filter_map(|node| self.machine(*node, machines)).collect()
    }

    fn machine(&self, node: u64, machines: &Machines) -> Option<usize> {
        machines.at(self.addresses.get(&node)?)
    }
}
