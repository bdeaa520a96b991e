//! `handfast cluster`: who does the work, the hand-over, and spreading.

use std::{fmt::Write as _, time::Duration};

use handfast_client::wire::{ClusterNode, ClusterStatus, NodeRole, StoreHealth, StorePrimary};

use super::client;
use crate::{
    args::{Cluster, ClusterCommand},
    exit::{Exit, Failure},
    output::{Output, clean, span, table},
};

/// A hand-over waits for an owner, as all requests do.
const PATIENCE: Duration = Duration::from_secs(10);

pub async fn run(args: Cluster, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&args.node)?;
    let status = match args.command {
        ClusterCommand::Status => hf.cluster().await?,
        ClusterCommand::Handover(reason) => {
            let hf = hf.because(&reason);
            let again = "see `handfast cluster status`; the same command would hand over again";
            hf.with_timeout(PATIENCE).hand_over().await.map_err(|error| {
                let mut failure = Failure::of_change(error, "the owner has handed over", again);
                if failure.code.as_deref() == Some("no_standby") {
                    failure.exit = Exit::No;
                }
                failure
            })?
        }
        ClusterCommand::Spread(reason) => {
            let hf = hf.because(&reason);
            let again = "see `handfast cluster status`; the command can be given again";
            hf.with_timeout(PATIENCE).spread().await.map_err(|error| {
                let mut failure = Failure::of_change(error, "the cluster is spread", again);
                if failure.code.as_deref() == Some("not_spread") {
                    failure.exit = Exit::No;
                }
                failure
            })?
        }
    };
    output.data(&status, page);
    Ok(if is_working(&status) { Exit::Ok } else { Exit::No })
}

fn is_working(status: &ClusterStatus) -> bool {
    let Some(store) = &status.store else { return true };
    let can_write = |primary: &StorePrimary| !primary.is_read_only && !lacks_standby(primary);
    let has_owner = status.nodes.iter().any(|node| node.role == NodeRole::Owner);
    let is_served = has_owner && waiting_blocks(status) == 0;
    is_served && store.is_up && store.primary.as_ref().is_some_and(can_write)
}

/// The blocks of dead nodes, or all if no living node has a share. Otherwise free blocks are only
/// on their way to another node.
fn waiting_blocks(status: &ClusterStatus) -> u32 {
    let (dead, living): (Vec<_>, Vec<_>) = (status.nodes.iter())
        .filter_map(|node| Some((node.role, node.share.as_ref()?.blocks)))
        .partition(|(role, _)| *role == NodeRole::Dead);
    let free = status.free_blocks.filter(|_| living.is_empty()).unwrap_or(0);
    free + dead.iter().map(|(_, blocks)| blocks).sum::<u32>()
}

/// Whether commits wait for a server that is not there.
fn lacks_standby(primary: &StorePrimary) -> bool {
    !primary.synchronous_standby_names.is_empty()
        && primary.synchronous_standbys.unwrap_or(primary.standbys) == 0
}

fn page(status: &ClusterStatus) -> String {
    let name = |name: &Option<String>, or| clean(name.as_deref().unwrap_or(or));
    let mut page = format!("cluster  {}\n", name(&status.cluster, "not known yet"));
    let _ = write!(page, "owner    {}", name(&status.owner, "none"));
    let Some(store) = &status.store else {
        return page + "\nstore    none: the node runs on a data directory, and has no standby\n";
    };
    let _ = writeln!(page, ", epoch {}", status.epoch.unwrap_or(0));
    let _ = writeln!(page, "store    {}", clean(&health(store)));
    if let Some(primary) = &store.primary {
        let _ = write!(page, "format   {}", primary.format);
        if primary.format_readable > primary.format {
            let _ = write!(page, "; all nodes read {}", primary.format_readable);
        }
        page.push('\n');
    }
    if let Some(free) = status.free_blocks {
        let _ = writeln!(page, "spread   256 blocks of transactions and keys, {free} free");
    }
    let _ = writeln!(page, "seen by  {}", clean(&status.node));
    if status.nodes.is_empty() {
        return page;
    }
    if !store.is_up {
        page.push_str("\nWhen the store last answered:");
    }
    let mut titles = vec!["NODE", "ROLE", "ADDRESS", "VERSION", "SILENT FOR"];
    let mut rows: Vec<_> = status.nodes.iter().map(row).collect();
    if status.free_blocks.is_some() {
        titles.push("BLOCKS");
        rows.iter_mut().zip(&status.nodes).for_each(|(row, node)| row.push(blocks(node)));
    }
    page + "\n" + &table(&titles, &rows)
}

fn blocks(node: &ClusterNode) -> String {
    match &node.share {
        Some(share) if share.is_leaving => format!("{}, leaving", share.blocks),
        Some(share) => share.blocks.to_string(),
        None => "-".into(),
    }
}

fn health(store: &StoreHealth) -> String {
    let Some(primary) = store.primary.as_ref().filter(|_| store.is_up) else {
        return format!("DOWN: {}", store.error.as_deref().unwrap_or("it does not answer"));
    };
    let copies = match primary.synchronous_standbys {
        _ if primary.is_read_only => "READ-ONLY".into(),
        _ if primary.synchronous_standby_names.is_empty() => "no synchronous standby".into(),
        _ if lacks_standby(primary) => "COMMITS WAIT for a synchronous standby".into(),
        Some(count) => format!("standbys: {}, synchronous: {count}", primary.standbys),
        None => format!("standbys: {}", primary.standbys),
    };
    let StorePrimary { address, version, latency_ms, .. } = primary;
    format!("up at {address}, PostgreSQL {version}, {latency_ms:.1} ms, {copies}")
}

fn row(node: &ClusterNode) -> Vec<String> {
    let ClusterNode { name, role, address, version, silent_ms, .. } = node;
    vec![clean(name), role.name().into(), clean(address), clean(version), span(*silent_ms)]
}
