//! The processes of a cluster: started and stopped together, watched until all is well.

mod damage;
mod node;

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::wait::await_some;

use crate::overview::Overview;
use crate::shim;
use node::{Node, Recipe};

/// Longest wait for a cluster that has all of its nodes to be whole.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A cluster's nodes.
#[derive(Debug)]
pub(crate) struct Nodes {
    recipe: Recipe,
    nodes: Vec<Node>,
}

/// The flag by which nodes know each other: by certificates, which `varve` makes below `folder`, or not at all.
pub(crate) fn trust(varve: &Path, folder: &Path, is_tls: bool) -> anyhow::Result<String> {
    if !is_tls {
        return Ok("--insecure-internal".to_owned());
    }
    let certificates = folder.join("certificates");
    let mut make = Command::new(varve);
    make.args(["cluster", "certificates"]).arg(&certificates).stdout(Stdio::null());
    let made = make.status().with_context(|| format!("start {}", varve.display()))?;
    ensure!(made.success(), "{} failed to create certificates: {made}", varve.display());
    Ok(format!("--cluster.certificates={}", certificates.display()))
}

impl Nodes {
    /// Starts nodes, as [`Nodes::prepare`] has them.
    pub(crate) fn start(
        varve: &Path,
        folder: &Path,
        listen: &[SocketAddr],
        known: &[SocketAddr],
        flags: &[&str],
        clocks_off_by_s: Option<&[i64]>,
    ) -> anyhow::Result<Self> {
        let mut nodes = Self::prepare(varve, folder, listen, known, flags, clocks_off_by_s)?;
        nodes.start_those_that_are_down()?;
        Ok(nodes)
    }

    /// Nodes below `folder` that do not run yet, with these flags among others. Each listens on one address, and is known
    /// to the others by one, which may lead there by a detour. `clocks_off_by_s` has how wrong the clock of each
    /// is; without it, neither clocks nor disks can go wrong.
    pub(crate) fn prepare(
        varve: &Path,
        folder: &Path,
        listen: &[SocketAddr],
        known: &[SocketAddr],
        flags: &[&str],
        clocks_off_by_s: Option<&[i64]>,
    ) -> anyhow::Result<Self> {
        let peers: Vec<String> = known.iter().map(ToString::to_string).collect();
        let recipe = Recipe {
            varve: varve.to_owned(),
            folder: folder.to_owned(),
            peers: peers.join(","),
            flags: flags.iter().map(ToString::to_string).collect(),
            variables: Vec::new(),
            shim: clocks_off_by_s.map(|_| shim::build(folder)).transpose()?,
        };
        let node = |(at, (listen, known)): (usize, (&SocketAddr, &SocketAddr))| {
            let clock_off_by_s = clocks_off_by_s.map_or(0, |clocks| clocks[at]);
            recipe.node(at, *listen, *known, clock_off_by_s)
        };
        let nodes = listen.iter().zip(known).enumerate().map(node);
        Ok(Self { nodes: nodes.collect::<anyhow::Result<_>>()?, recipe })
    }

    /// Sets environment variables of all nodes from their next start on, also of those that join later.
    pub(crate) fn set_variables(&mut self, variables: &[(&'static str, String)]) {
        self.recipe.variables.extend_from_slice(variables);
        for (name, value) in variables {
            self.nodes.iter_mut().for_each(|node| node.set_variable(name, value.clone()));
        }
    }

    /// Has another node join, which listens on `address`.
    pub(crate) fn join(&mut self, address: SocketAddr) -> anyhow::Result<()> {
        self.nodes.push(self.recipe.node(self.nodes.len(), address, address, 0)?);
        self.start_those_that_are_down()
    }

    /// Stops a node that is not needed any more.
    pub(crate) fn retire(&mut self, node: usize) -> anyhow::Result<()> {
        self.nodes[node].stop()?;
        self.nodes.remove(node);
        Ok(())
    }

    /// How many there are, running or not.
    pub(crate) const fn len(&self) -> usize {
        self.nodes.len()
    }

    /// One of them.
    pub(crate) fn at(&mut self, node: usize) -> &mut Node {
        &mut self.nodes[node]
    }

    /// One that may not have all that it has stored, if there is any.
    pub(crate) fn damaged(&self) -> Option<usize> {
        self.nodes.iter().position(Node::is_damaged)
    }

    /// Where each is asked.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.url().to_owned()).collect()
    }

    /// Those that run.
    pub(crate) fn process_ids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::process_id).collect()
    }

    /// Has those that are down run another program from now on, where `choice` has one for them.
    pub(crate) fn choose_programs<'a>(&mut self, choice: impl Fn(usize) -> Option<&'a Path>) {
        for (at, node) in self.nodes.iter_mut().enumerate() {
            if let Some(varve) = choice(at).filter(|_| node.process_id().is_none()) {
                node.change_program(varve);
            }
        }
    }

    /// Starts every node that does not run, and waits for none.
    pub(crate) fn start_those_that_are_down(&mut self) -> anyhow::Result<()> {
        let mut down = self.nodes.iter_mut().filter(|node| node.process_id().is_none());
        down.try_for_each(Node::start)
    }

    /// Kills some at once.
    pub(crate) fn kill(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        nodes.iter().try_for_each(|node| self.nodes[*node].shoot())?;
        nodes.iter().try_for_each(|node| self.nodes[*node].fall())
    }

    /// Waits until every node answers and every partition has all of its replicas.
    pub(crate) fn await_whole(&mut self) -> anyhow::Result<()> {
        let mut last = String::new();
        let whole = await_some(TIMEOUT, || {
            self.nodes.iter_mut().try_for_each(Node::revive)?;
            let look = |node: &Node| node.look(Overview::is_whole);
            last = self.nodes.iter().try_for_each(look).err().unwrap_or_default();
            anyhow::Ok(last.is_empty().then_some(()))
        })?;
        whole.with_context(|| format!("the cluster is not healthy after {TIMEOUT:?}: {last}"))
    }

    /// Whether all of that is so right now, and every node leads something.
    ///
    /// # Errors
    /// What it looks like otherwise.
    pub(crate) fn check_balance(&self) -> Result<(), String> {
        self.nodes.iter().try_for_each(|node| node.look(Overview::is_balanced))
    }
}
