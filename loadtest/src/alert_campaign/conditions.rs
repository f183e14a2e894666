//! The conditions: for each, the flags of the nodes, and what happens to them.

use self::Step::{
    AddDeadTarget, AddFailingDiscovery, DeleteSeries, FillDisks, GoBack, Healthy, Incident,
    KillMajority, LimitMemory, LoseRules, MoveDirectories, PostAlert, Recover, RemoveJobs,
    Reported, Resolve, RestartInTurn, Restore, SaveDirectories, Stop,
};

pub(super) const CONDITIONS: &[Condition] = &[
    Condition::new("healthy", &[Incident, Resolve, Incident, Resolve]),
    Condition::new("short-stop", &[Stop, Recover(10), Incident, Resolve]),
    Condition::new("long-stop", &[Stop, Recover(45), Incident, Resolve]),
    Condition::new(
        "repeated-stops",
        &[Stop, Recover(10), Incident, Resolve, Stop, Recover(10), Incident, Resolve],
    ),
    Condition::new("rolling-restart", &[Incident, RestartInTurn, Resolve, Incident]),
    Condition::new(
        "lost-quorum",
        &[KillMajority, Reported("VarveQuorumLost"), PostAlert, Recover(20), Incident, Resolve],
    ),
    Condition::new(
        "full-disk",
        &[FillDisks, Reported("VarveWritesRefused"), Recover(30), Incident, Resolve],
    ),
    Condition::new(
        "full-memory",
        &[LimitMemory, Reported("VarveWritesRefused"), Recover(30), Incident, Resolve],
    ),
    Condition {
        layout: Layout::StandaloneRuler,
        ..Condition::new("standalone-ruler-stop", &[Stop, Recover(30), Incident, Resolve])
    },
    Condition {
        layout: Layout::StandaloneRuler,
        ..Condition::new(
            "standalone-ruler-disk",
            &[FillDisks, Reported("VarveWritesRefused"), Recover(30), Incident, Resolve],
        )
    },
    Condition { layout: Layout::DeadSource, ..Condition::new("dead-source", &[Incident, Resolve]) },
    Condition::new(
        "moved-directory",
        &[Stop, MoveDirectories, Recover(0), Incident, Resolve, Stop, Recover(0), Incident],
    ),
    Condition::new("restore", &[Stop, Restore, Recover(0), Healthy, Incident, Resolve]),
    Condition::new(
        "older-data",
        &[Stop, SaveDirectories, Recover(0), Incident, Stop, GoBack, Incident, Resolve],
    ),
    Condition::new(
        "rules-without-file",
        &[Stop, LoseRules, Recover(0), Incident, Resolve, Reported("VarveRulesWithoutFile")],
    ),
    Condition::new("removed-jobs", &[Incident, RemoveJobs]),
    Condition::new(
        "discovery",
        &[AddFailingDiscovery, Incident, Reported("VarveDiscoveryFailing"), Resolve, Incident],
    ),
    Condition {
        // The job whose discovery fails belongs to the default tenant.
        flags: &["--tenancy.enabled", "--rules.tenant=team"],
        ..Condition::new("other-tenant", &[AddFailingDiscovery, Incident, Resolve])
    },
    Condition {
        flags: &["--limits.series-max=120"],
        flood_status: Some(400),
        ..Condition::new(
            "series-limit",
            &[Reported("VarveSeriesRefused"), AddDeadTarget, Incident, Resolve],
        )
    },
    Condition {
        flags: &["--limits.samples-per-second-max=10"],
        flood_status: Some(429),
        ..Condition::new("rate-limit", &[Incident, Resolve])
    },
    Condition::new("delete", &[Incident, DeleteSeries, Resolve]),
];

#[derive(Debug)]
pub(super) struct Condition {
    pub(super) name: &'static str,
    pub(super) steps: &'static [Step],
    pub(super) layout: Layout,
    pub(super) flags: &'static [&'static str],
    /// If set, a sender exceeds a limit during all steps, and must get this status.
    pub(super) flood_status: Option<u16>,
}

/// Where Varve evaluates the rules, and what they read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// Every node has all roles.
    Plain,
    /// The only ruler is a process of its own, which keeps running through all steps.
    StandaloneRuler,
    /// The rules are global, with `partial_response_strategy: warn`, and their only source is down.
    DeadSource,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// The targets fail, with two short spikes of load. Waits for the pages.
    Incident,
    /// The targets are healthy again. Waits for the resolutions.
    Resolve,
    /// Stops all nodes.
    Stop,
    /// Kills and starts one node after the other, while the reference keeps running.
    RestartInTurn,
    KillMajority,
    FillDisks,
    /// Restarts all nodes with a memory limit that they exceed. The repair is a restart without it.
    LimitMemory,
    /// Waits for a built-in alert.
    Reported(&'static str),
    /// Stops Prometheus and Alertmanager for so many seconds, and until Varve has been repaired and accepts writes. The next
    /// incident begins before the repair.
    Recover(u64),
    /// Sends an alert to both, as another Prometheus would.
    PostAlert,
    /// Replaces the data directories with copies, as if on other machines.
    MoveDirectories,
    SaveDirectories,
    /// Ends the incident, and starts the nodes on the saved directories, which lack it. Waits for the resolutions.
    GoBack,
    /// Restores the archive to empty disks.
    Restore,
    /// Waits until the cluster reports no problem. A restore is an outage until then.
    Healthy,
    /// Replaces Varve's rule directory with an empty one.
    LoseRules,
    /// Removes `scrape_configs`. Varve restarts; Prometheus reloads, because it would forget its alerts.
    RemoveJobs,
    AddFailingDiscovery,
    AddDeadTarget,
    /// Deletes a series that no rule reads.
    DeleteSeries,
}

impl Condition {
    const fn new(name: &'static str, steps: &'static [Step]) -> Self {
        Self { name, steps, layout: Layout::Plain, flags: &[], flood_status: None }
    }

    pub(super) fn applies_to(&self, nodes: usize) -> bool {
        let needs_cluster = self.layout == Layout::StandaloneRuler
            || self.steps.iter().any(|step| matches!(step, KillMajority | RestartInTurn));
        nodes > 1 || !needs_cluster
    }

    pub(super) fn needs_archive(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, MoveDirectories | GoBack | Restore))
    }
}
