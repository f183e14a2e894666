//! The programs that the full suite starts. All that are missing are listed together, before anything is compiled.

use std::ffi::OsString;
use std::fmt::Write as _;

use anyhow::{Context, Result, bail};

use crate::machine::{self, Need};
use crate::process::on_path;
use crate::servers::{self, Tool};

/// The tools that tests find by an environment variable. Begin a new name with `VARVE_TEST_`, because nodes inherit
/// these variables, and warn of unknown ones.
const VARIABLES: [(&str, Tool); 10] = [
    ("VARVE_CONSUL", servers::CONSUL),
    ("VARVE_FLASK_PYTHON3", servers::FLASK),
    ("VARVE_HELM", servers::HELM),
    ("VARVE_K6", servers::K6),
    ("VARVE_PYTHON3", servers::READERS),
    ("VARVE_SENDERS_NODE", servers::NODE_JS),
    ("VARVE_SENDERS_NODE_PATH", servers::JS_SENDER),
    ("VARVE_SENDERS_PYTHON3", servers::PYTHON_SENDERS),
    ("VARVE_TEST_SCCACHE", servers::SCCACHE),
    ("VARVE_WEED", servers::WEED),
];

/// The same for the test that runs a container engine.
pub(super) const CONTAINER_VARIABLES: [(&str, Tool); 3] = [
    ("VARVE_COMPOSE", servers::COMPOSE),
    ("VARVE_ENGINE", servers::ENGINE),
    ("VARVE_WEED", servers::WEED),
];

/// The system packages and tools of a test run.
#[derive(Debug)]
pub(super) struct Prerequisites {
    packages: Vec<&'static [Need]>,
    tools: Vec<Tool>,
}

impl Prerequisites {
    /// The prerequisites of a build.
    pub(super) fn new() -> Self {
        Self { packages: vec![machine::BUILD], tools: Vec::new() }
    }

    pub(super) fn with_nextest(mut self) -> Self {
        self.tools.push(servers::NEXTEST);
        self
    }

    /// Adds the programs that Rust tests start.
    pub(super) fn with_servers(mut self) -> Self {
        self.packages.extend([machine::TESTS, machine::GIT]);
        self.tools.extend(VARIABLES.map(|(_, tool)| tool));
        self.tools.extend([servers::MOTO, servers::AZURITE]);
        self
    }

    pub(super) fn with_browser(mut self) -> Self {
        self.packages.extend([machine::BROWSER, machine::SCRAPED]);
        self.tools.extend([servers::NODE_JS, servers::FLASK]);
        self
    }

    pub(super) fn with_kubernetes(mut self) -> Self {
        self.packages.push(machine::KUBERNETES);
        self.tools.extend([servers::ETCD, servers::API_SERVER, servers::HELM]);
        self
    }

    pub(super) fn with_containers(mut self) -> Self {
        self.packages.extend([machine::DIST, machine::CONTAINERS]);
        self.tools.extend(CONTAINER_VARIABLES.map(|(_, tool)| tool));
        self
    }

    /// Checks that everything is installed. With `install`, installs the rest.
    ///
    /// # Errors
    /// When something is missing and is not installed. The error lists all of it.
    pub(super) fn require(mut self, install: bool) -> Result<()> {
        self.tools.sort_by_key(|tool| tool.name);
        self.tools.dedup_by_key(|tool| tool.name);
        self.tools.retain(|tool| tool.find().is_none());
        self.packages.extend(self.tools.iter().map(|tool| tool.installer()));
        let packages = machine::missing(&self.packages);
        if packages.is_empty() && self.tools.is_empty() {
            return Ok(());
        }
        let list = list(&packages, &self.tools);
        if self.tools.iter().any(|tool| tool.needs_micromamba()) && on_path("micromamba").is_none()
        {
            bail!(
                "{list}Put micromamba on PATH, or the programs that would come from conda-forge. Then repeat the \
                 command with --install."
            );
        }
        if !install {
            bail!("{list}Repeat the command with --install to install them.");
        }
        print!("{list}");
        machine::install(&packages)?;
        self.tools.iter().try_for_each(|tool| tool.provide().map(drop))
    }
}

fn list(packages: &[Need], tools: &[Tool]) -> String {
    let mut text = String::from("these tests need programs that are missing:\n");
    let packages = packages.iter().map(|need| need.describe());
    for line in packages.chain(tools.iter().map(|tool| tool.describe())) {
        writeln!(text, "  {line}").expect("writing to a string cannot fail");
    }
    text
}

/// The environment variables by which tests find the programs of [`Prerequisites::with_servers`].
///
/// # Errors
/// When a program is missing.
pub(super) fn server_variables() -> Result<Vec<(&'static str, OsString)>> {
    let mut variables = Vec::new();
    for (name, tool) in VARIABLES {
        variables.push((name, tool.provide()?.into()));
    }
    let moto = servers::moto_server()?.with_file_name("");
    let azurite = servers::azurite_blob()?.with_file_name("");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = [moto, azurite].into_iter().chain(std::env::split_paths(&path));
    let path = std::env::join_paths(directories).context("a directory's name has a colon")?;
    variables.push(("PATH", path));
    Ok(variables)
}
