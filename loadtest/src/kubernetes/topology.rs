//! The nodes, namespaces, workloads, pods and containers of a cluster, and when its workloads are rolled out.
//!
//! Each workload is rolled out once a day, so a third of the pods is replaced every eight hours.

use crate::identity::mix;

/// Scrapes between two groups of rollouts: half an hour.
pub(super) const ROLLOUT_TICKS: u32 = 60;
pub(super) const DAY_TICKS: u32 = 2_880;
const PODS_PER_WORKLOAD: u32 = 3;
const PODS_PER_NODE: u32 = 30;
const PODS_PER_NAMESPACE: u32 = 50;
/// One of so many pods has a second container.
const SIDECAR_PODS: u32 = 9;
const TEAMS: [&str; 9] = [
    "analytics",
    "billing",
    "catalog",
    "checkout",
    "identity",
    "logistics",
    "messaging",
    "search",
    "storefront",
];
const SERVICES: [&str; 6] = ["api", "cache", "frontend", "indexer", "scheduler", "worker"];

/// The size of a cluster.
#[derive(Debug, Clone, Copy)]
pub(super) struct Topology {
    pub(super) pods: u32,
}

/// Something that has series. A pod's successor is the same entity in its next generation.
#[derive(Debug, Clone, Copy)]
pub(super) enum Entity {
    /// A node, a namespace or a replica of a component, by its number.
    Permanent(u32),
    /// A container of a pod. The first one also stands for its pod, and that of the first pod for its workload.
    Container { pod: u32, is_sidecar: bool },
}

/// The values of `<name>` in `metrics.txt`.
#[derive(Debug)]
pub(super) struct Variables(Vec<(&'static str, String)>);

impl Topology {
    /// The entities of a scope of `metrics.txt`.
    pub(super) fn entities(self, scope: &str) -> Vec<Entity> {
        let permanent = |count: u32| (0..count).map(Entity::Permanent).collect();
        let main = |pod| Entity::Container { pod, is_sidecar: false };
        let sidecar = |pod| Entity::Container { pod, is_sidecar: true };
        let pods = 0..self.pods;
        match scope {
            "cluster" => permanent(1),
            "replica" => permanent(2),
            "control-plane" => permanent(self.nodes().min(3)),
            "node" => permanent(self.nodes()),
            "namespace" => permanent(self.namespaces()),
            "pod" => pods.map(main).collect(),
            "container" => {
                let sidecars = pods.clone().step_by(SIDECAR_PODS as usize).map(sidecar);
                pods.map(main).chain(sidecars).collect()
            }
            workload_type => pods
                .step_by(PODS_PER_WORKLOAD as usize)
                .filter(|pod| self.types(pod / PODS_PER_WORKLOAD).0 == workload_type)
                .map(main)
                .collect(),
        }
    }

    const fn nodes(self) -> u32 {
        self.pods.div_ceil(PODS_PER_NODE)
    }

    const fn namespaces(self) -> u32 {
        self.pods.div_ceil(PODS_PER_NAMESPACE)
    }

    /// The type of a workload, and the kind of its pods' owner.
    const fn types(self, workload: u32) -> (&'static str, &'static str) {
        match workload / self.namespaces() % 16 {
            3 | 10 => ("statefulset", "StatefulSet"),
            5 => ("daemonset", "DaemonSet"),
            7 => ("job", "Job"),
            _ => ("deployment", "ReplicaSet"),
        }
    }

    pub(super) fn variables(self, entity: Entity, generation: u32) -> Variables {
        let (node, namespace, mut variables) = match entity {
            Entity::Permanent(index) => {
                let suffix = hex(u64::from(index), 5);
                (index, index, vec![("index", index.to_string()), ("suffix", suffix)])
            }
            Entity::Container { pod, is_sidecar } => {
                let variables = self.container_variables(pod, is_sidecar, generation);
                (pod % self.nodes(), pod / PODS_PER_WORKLOAD % self.namespaces(), variables)
            }
        };
        let (subnet, host) = (node / 200, 10 + node % 200);
        variables.extend([
            ("node", format!("ip-10-0-{subnet}-{host}.eu-west-1.compute.internal")),
            ("address", format!("10.0.{subnet}.{host}")),
            ("namespace", numbered(&TEAMS, namespace)),
        ]);
        Variables(variables)
    }

    fn container_variables(
        self,
        pod: u32,
        is_sidecar: bool,
        generation: u32,
    ) -> Vec<(&'static str, String)> {
        let seed = |kind: u64, number: u32| {
            mix(kind << 60 | u64::from(generation) << 32 | u64::from(number))
        };
        let number = pod / PODS_PER_WORKLOAD;
        let workload = numbered(&SERVICES, number / self.namespaces());
        let ((workload_type, owner_kind), revision) =
            (self.types(number), hex(seed(0, number), 10));
        let owner = match owner_kind {
            "ReplicaSet" | "Job" => format!("{workload}-{revision}"),
            _ => workload.clone(),
        };
        let name = match owner_kind {
            "StatefulSet" => format!("{owner}-{}", pod % PODS_PER_WORKLOAD),
            _ => format!("{owner}-{}", hex(seed(1, pod), 5)),
        };
        let uid = hex(seed(2, pod), 32);
        let uid = [&uid[..8], &uid[8..12], &uid[12..16], &uid[16..20], &uid[20..]];
        let container = if is_sidecar { "envoy" } else { &workload };
        vec![
            (
                "image",
                format!("registry.example.net/platform/{container}:1.{generation}-{revision}"),
            ),
            ("container", container.to_owned()),
            ("id", hex(seed(3 + u64::from(is_sidecar), pod), 64)),
            ("uid", uid.join("-")),
            ("cgroup", uid.join("_")),
            ("pod", name),
            ("pod_ip", format!("10.244.{}.{}", pod % 250, seed(5, pod) % 250)),
            ("host_network", (owner_kind == "DaemonSet").to_string()),
            ("owner", owner),
            ("owner_kind", owner_kind.to_owned()),
            ("revision", revision),
            ("workload_type", workload_type.to_owned()),
            ("workload", workload),
        ]
    }
}

impl Entity {
    /// How often it has been replaced at scrape `tick`.
    pub(super) const fn generation(self, tick: u32) -> u32 {
        let Self::Container { pod, .. } = self else { return 0 };
        // A multiplier that is coprime to the rollouts of a day spreads those of a namespace.
        let age = pod / PODS_PER_WORKLOAD * 11 % (DAY_TICKS / ROLLOUT_TICKS) * ROLLOUT_TICKS;
        (age + tick) / DAY_TICKS
    }

    pub(super) fn seed(self) -> u64 {
        mix(match self {
            Self::Permanent(index) => u64::from(index) << 2,
            Self::Container { pod, is_sidecar } => u64::from(pod) << 2 | 2 | u64::from(is_sidecar),
        })
    }
}

impl Variables {
    /// Replaces the variables in `text`. An unknown one stays as it is.
    pub(super) fn substitute(&self, text: &str) -> String {
        let mut parts = text.split('<');
        let mut result = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = part.split_once('>').unwrap_or((part, ""));
            match self.0.iter().find(|(known, _)| *known == name) {
                Some((_, value)) => result.extend([value, rest]),
                None => result.extend(["<", part]),
            }
        }
        result
    }
}

/// One of `names`, with a number once all are used.
fn numbered(names: &[&str], index: u32) -> String {
    let name = names[index as usize % names.len()];
    match index as usize / names.len() {
        0 => name.to_owned(),
        round => format!("{name}-v{}", round + 1),
    }
}

fn hex(seed: u64, digits: usize) -> String {
    let words =
        (0..digits.div_ceil(16) as u64).map(|word| format!("{:016x}", mix(mix(seed) ^ word)));
    words.collect::<String>()[..digits].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_third_of_the_pods_is_replaced_every_eight_hours() {
        let pods = Topology { pods: 900 }.entities("pod");
        for start in [0, 960, 1_920, 2_500] {
            let is_replaced = |pod: &&Entity| pod.generation(start) != pod.generation(start + 960);
            let replaced = pods.iter().filter(is_replaced).count();
            assert!((285..=315).contains(&replaced), "{replaced}");
        }
    }
}
