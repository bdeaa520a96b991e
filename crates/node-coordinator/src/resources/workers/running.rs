//! Whether the functions of a run may still be running.

use super::Workers;

impl Workers {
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
