//! A network without a route out, for the control plane and the pods. Kubernetes rejects loopback addresses as endpoints.
//!
//! It needs no privileges: the test is root in a user namespace. Its PID namespace ends all processes with the test.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use testkit::command::succeed;

use crate::isolation;

/// The address of the test, the API server and all Kubernetes nodes.
pub(crate) const HOST: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 1);

/// Starts the calling test again in new namespaces, where it runs `test` with an empty directory.
pub(crate) fn isolated(test: impl FnOnce(&Path)) {
    if let Some(directory) = isolation::directory() {
        shell(&format!(
            "mount -t tmpfs run /run; ip link set lo up; ip link add name pods type bridge
             ip link set pods address 02:00:00:00:00:01 up; ip address add {HOST}/16 dev pods"
        ));
        test(&directory);
        return isolation::pass(&directory);
    }
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig=KILL", "unshare", "--map-root-user", "--net", "--pid"]);
    command.args(["--mount-proc", "--kill-child"]);
    // A proxy of the user is not reachable from there.
    let is_proxy = |name: &str| name.to_lowercase().ends_with("_proxy");
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_proxy(&name.to_string_lossy())) {
        command.env_remove(name);
    }
    isolation::run_again(&mut command, tempfile::tempdir().unwrap());
}

/// The network namespace of a pod, connected to all others.
pub(crate) struct PodNetwork {
    pub(crate) address: Ipv4Addr,
    name: String,
}

impl PodNetwork {
    /// Each `number` above 0 has its own address.
    pub(crate) fn new(number: u16) -> Self {
        let address = Ipv4Addr::from_bits(HOST.to_bits() + u32::from(number));
        let network = Self { address, name: format!("pod{number}") };
        let (name, enter) = (&network.name, network.enter());
        shell(&format!(
            "ip netns add {name}; ip link add name {name} type veth peer name eth0 netns {name}
             ip link set {name} master pods up
             nsenter {enter} sh -ec 'ip link set lo up; ip link set eth0 up; ip address add {address}/16 dev eth0'"
        ));
        network
    }

    /// The argument of `nsenter`.
    pub(crate) fn enter(&self) -> String {
        format!("--net=/run/netns/{}", self.name)
    }

    /// Packets to the address get no response afterward.
    pub(crate) fn disconnect(&self) {
        shell(&format!("ip link delete {}", self.name));
    }
}

fn shell(script: &str) {
    succeed(Command::new("sh").args(["-ec", script]));
}
