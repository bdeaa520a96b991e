//! Asks the node which runs may still need their rows in a barrier.

use std::{collections::BTreeSet, time::Duration};

use handfast_client::{Error, Handfast, wire::ListFilter};
use handfast_core::id::{Cluster, check_name};

use crate::{
    args::Node,
    cmd::client,
    exit::{Exit, Failure},
};

/// Longer than the node waits for its resources when it reports a loss.
const PATIENCE: Duration = Duration::from_secs(30);
const PAGE_LINES_MAX: u32 = 500;
/// The report of a loss lists no more held transactions.
const HELD_LISTED_MAX: usize = 1_000;
pub(super) const OR_ANYWAY: &str = "or --anyway prunes by age alone, also the rows of open runs";

/// A node that is not on hold, and shows this caller all its runs.
pub(super) struct OpenRuns {
    hf: Handfast,
    pub cluster: Cluster,
    held: Vec<String>,
}

impl OpenRuns {
    pub async fn ask(node: &Node) -> Result<Self, Failure> {
        let hf = client(node)?;
        // It comes first, so that a node that is away is reported without the long wait.
        let status = hf.cluster().await.map_err(not_asked)?;
        let cluster = status.cluster.and_then(|name| Cluster::new(&name).ok());
        let cluster = cluster.ok_or_else(|| incomplete("it has not reached its store"))?;
        let hf = hf.with_timeout(PATIENCE);
        // The node refuses this to a token with a scope, whose lists would lack runs.
        let loss = hf.loss().await.map_err(not_asked)?;
        if !loss.on_hold.is_empty() || loss.held.len() >= HELD_LISTED_MAX {
            let why = "the node has lost data, so it does not know which rows are needed";
            let cure = format!("deal with `handfast loss status` first; {OR_ANYWAY}");
            return Err(Failure::new(Exit::No, why).cure(cure));
        }
        Ok(Self { hf, cluster, held: loss.held })
    }

    /// The gids of the runs that are held, unfinished or mixed. Each is safe in an SQL literal.
    pub async fn gids(self) -> Result<Vec<String>, Failure> {
        let mut gids = BTreeSet::from_iter(self.held);
        // In this order, because an open run may end as mixed meanwhile.
        for state in ["open", "mixed"] {
            add_listed(&self.hf, state, &mut gids).await?;
        }
        Ok(gids.into_iter().filter(|gid| check_name(gid).is_ok()).collect())
    }
}

/// Keeps only the gids of each page, because millions of runs may be waiting.
async fn add_listed(
    hf: &Handfast,
    state: &str,
    gids: &mut BTreeSet<String>,
) -> Result<(), Failure> {
    let mut filter =
        ListFilter { state: Some(state.into()), limit: Some(PAGE_LINES_MAX), ..Default::default() };
    let mut recheck = None;
    loop {
        let page = hf.list(&filter).await.map_err(not_asked)?;
        if let Some(why) = page.unchecked.first() {
            return Err(incomplete(why));
        }
        for mut line in page.transactions {
            // The undo of an unused signal is called under the gid of its run.
            gids.extend(line.labels.remove("for"));
            gids.insert(line.gid);
        }
        // A run that changes meanwhile moves to the first page.
        recheck = recheck.or(page.recheck);
        filter.after = page.next.or_else(|| recheck.take());
        if filter.after.is_none() {
            return Ok(());
        }
    }
}

fn not_asked(error: Error) -> Failure {
    let mut failure = Failure::from(error);
    failure.message = format!("failed to ask the node which rows are needed: {}", failure.message);
    failure.cure(format!("name the node with --server, and a token without a scope; {OR_ANYWAY}"))
}

fn incomplete(why: &str) -> Failure {
    let why = format!("the node cannot list all open runs: {why}");
    Failure::new(Exit::No, why).cure(format!("repeat the command later; {OR_ANYWAY}"))
}
