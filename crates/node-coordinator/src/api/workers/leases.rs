//! Handles a worker's report about an attempt for which no call waits in the workers' queue, for
//! example after the node has restarted or the attempt's lease has expired. The lease names the
//! attempt's transaction and branch.
//!
//! If the attempt still runs, its branch is woken so that it takes the attempt over. If it has
//! ended late, the transaction's state machine is told, because the attempt may have taken effect
//! after its undo. `workers.rs` calls both while it handles a poll.

use futures_util::future::join_all;
use handfast_core::transaction::{Input, Timer};

use crate::{
    api::Api,
    model::{Rejected, functions::function_of},
    resources::workers::CallLease,
};

impl Api {
    /// Wakes the branch of an attempt that a worker has reported as running. Its call may sleep in
    /// the backlog, and must claim the attempt before the time for that is over.
    pub(super) fn wake_call_of(&self, lease: &CallLease) {
        if let Some((id, _)) = lease.branch_and_item() {
            self.runs.send(&lease.gid, Input::Fired(Timer::Retry(id.run, id.index)));
        }
    }

    /// Tells the machines of late results. Returns the leases of the results that the worker must
    /// send again.
    pub(super) async fn send_late_results(
        &self,
        resource: &str,
        leases: &[CallLease],
    ) -> Vec<String> {
        let sends = Vec::from_iter(leases.iter().map(|it| self.send_late_result(resource, it)));
        let sent = join_all(sends).await;
        let failed = leases.iter().zip(sent).filter(|(_, sent)| sent.is_err());
        failed.map(|(lease, _)| lease.text()).collect()
    }

    async fn send_late_result(&self, resource: &str, lease: &CallLease) -> Result<(), Rejected> {
        let Some((id, item)) = lease.branch_and_item() else { return Ok(()) };
        let Some(known) = self.runs.known(&lease.gid).await? else { return Ok(()) };
        // The token was checked only for the resource of its request.
        let branch = known.branches.get(usize::from(id.index));
        let is_at_resource = branch.is_some_and(|branch| *branch.resource == *resource);
        if known.run == id.run && is_at_resource && function_of(&known, id.index).is_some() {
            let attempt = lease.text();
            let input = Input::LateResult { run: id.run, branch: id.index, item, attempt };
            self.runs.send(&lease.gid, input);
        }
        Ok(())
    }
}
