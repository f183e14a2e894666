//! `varve archive take-over`: gives the archive's leases to running nodes that were restored from a backup.

use std::collections::BTreeMap;

use anyhow::bail;
use archive::leases::{LeaseTransfer, NodeLease};
use futures::future::try_join_all;
use serde_json::json;

use super::ArchiveArgs;
use crate::commands::output::{Output, print};

pub(super) async fn run(args: &ArchiveArgs) -> anyhow::Result<()> {
    let store = &args.open().await?.store;
    let leases = NodeLease::all(store).await?;
    let transfers = try_join_all(leases.iter().map(|(_, lease)| lease.transfer())).await?;
    let (mut granted, mut refused) = (BTreeMap::new(), Vec::new());
    for ((node, _), transfer) in leases.iter().zip(transfers) {
        match transfer {
            LeaseTransfer::Uncontested => {}
            LeaseTransfer::Granted(process) => _ = granted.insert(node.to_string(), process),
            LeaseTransfer::Refused(processes) => refused.push(format!(
                "node {node} is running at {}; stop all but one, and repeat this command",
                Vec::from_iter(processes).join(" and ")
            )),
        }
    }
    if granted.is_empty() && refused.is_empty() {
        bail!("no running node is waiting for the archive {store}; start the restored nodes first");
    }
    if !granted.is_empty() {
        let line = |(node, process)| format!("node {node} at {process} now writes to the archive");
        print(&match args.output {
            Output::Text => granted.iter().map(line).collect::<Vec<_>>().join("\n"),
            Output::Json => json!({"granted": granted}).to_string(),
        })?;
    }
    if !refused.is_empty() {
        bail!(refused.join("\n"));
    }
    Ok(())
}
