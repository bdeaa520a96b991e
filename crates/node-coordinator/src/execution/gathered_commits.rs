//! Delays the node's work on the commits of leased sessions, and starts it in groups.
//!
//! The applications commit these branches in their own connections, so the node only has to find
//! their marks (commit records). A task for each commit would wake threads just when the
//! application needs the processor, and each database would be asked for a few marks at a time.
//! `dispatch` adds the commits that can wait.

use std::{sync::Arc, time::Duration};

use handfast_core::vote::Proof;
use tokio::{
    sync::mpsc::{UnboundedSender, unbounded_channel},
    time::timeout,
};

use super::branches::BranchCall;

/// Most time from the first commit of a group to its start.
const GATHER_FOR: Duration = Duration::from_millis(100);

/// The channel to the newest group. The group's task owns the calls, so they end with the node.
#[derive(Default)]
pub(super) struct GatheredCommits(Option<UnboundedSender<(BranchCall, Proof)>>);

impl GatheredCommits {
    /// Adds a commit to the current group, or starts a new group. The number of open transactions
    /// bounds the size of a group.
    pub(super) fn add(&mut self, call: BranchCall, proof: Proof) {
        let first = match &self.0 {
            Some(group) => group.send((call, proof)).err().map(|started| started.0),
            None => Some((call, proof)),
        };
        let Some((call, proof)) = first else { return };
        let (group, mut later) = unbounded_channel();
        let execution = Arc::clone(&call.execution);
        self.0 = Some(group);
        execution.role.tasks().clone().spawn(async move {
            let _ = timeout(GATHER_FOR, execution.resources.own_commits().until_needed()).await;
            later.close();
            let mut next = Some((call, proof));
            while let Some((call, proof)) = next {
                execution.role.tasks().spawn(call.commit(proof, false));
                next = later.recv().await;
            }
        });
    }
}
