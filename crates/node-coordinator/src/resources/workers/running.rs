//! Tells other parts of the coordinator whether a worker may still be running a function of a run.
//! A function can outlive its call, for example after a timeout or a restart of the node. The locks
//! of transactions ask this before they are released, and the backlog asks before it moves a run
//! out of memory.

use std::collections::HashSet;

use handfast_node_base::platform::scope::Scope;

use super::{Workers, protocol::WorkerPoll};

impl Workers {
    /// The leases that a worker has been given, and that its request does not renew.
    pub(crate) fn other_leases(&self, poll: &WorkerPoll, scope: &Scope) -> Vec<String> {
        let renewed = HashSet::<&String>::from_iter(&poll.running);
        let all = self.state.lock().table.leases_of(&poll.worker, &poll.sagas);
        let texts = all.iter().filter(|lease| scope.has_name(&lease.gid)).map(|lease| lease.text());
        texts.filter(|text| !renewed.contains(text)).collect()
    }

    /// Whether a function of this run has a lease, and has not returned.
    pub(crate) fn is_running(&self, gid: &str) -> bool {
        self.state.lock().table.is_running(gid)
    }

    /// Whether an attempt of this run is running, attached or kept. Its calls must then not sleep.
    pub(crate) fn has_attempts(&self, gid: &str) -> bool {
        self.state.lock().table.has_attempts(gid)
    }

    /// Whether a worker may still report a function of this run that an earlier node handed out.
    pub(crate) fn may_attach(&self, gid: &str) -> bool {
        self.state.lock().table.may_attach(gid)
    }
}
