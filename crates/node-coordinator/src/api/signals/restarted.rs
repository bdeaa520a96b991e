//! Forwards a signal to the newest try of a restarted saga.
//!
//! When an operator restarts the aborted run `order-1`, it continues as `order-1:try2`, but senders
//! of signals still know only the first gid. So when a signal is refused as too late or as having
//! no transaction, `signals.rs` calls this file, which follows the restarts and sends the signal
//! again.

use handfast_core::id::check_name;
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::{ForwardedCommand, ScopedApi};

impl ScopedApi<'_> {
    /// Sends a signal that the gid `requested` has refused to its later tries. The refusal stands
    /// if no restart follows that gid.
    pub(super) async fn signal_newest_try(
        self,
        requested: &str,
        (signal, sent_ms): (&wire::SendSignal, u64),
        by: &str,
        mut refusal: Problem,
    ) -> Result<wire::Receipt, Problem> {
        let mut gid = requested.to_owned();
        while let Some(later) = self.later_receiver(&gid, &refusal).await? {
            gid = later;
            let (_, call) = ForwardedCommand::Signal(signal.clone()).sent_at(sent_ms, &gid, by);
            let here = self.signal_here(&gid, (signal, sent_ms), by);
            match self.api.role.run_at_holder(&gid, call, here).await {
                Ok(mut receipt) => {
                    receipt.gid = requested.into();
                    return Ok(receipt);
                }
                Err(problem) => refusal = problem,
            }
        }
        Err(refusal)
    }

    /// The gid of the try that should get a signal which `gid` has refused, if there is one.
    async fn later_receiver(self, gid: &str, refusal: &Problem) -> Result<Option<String>, Problem> {
        let is_late = refusal.wire().code == codes::TOO_LATE.name;
        let is_missing = refusal.wire().code == codes::NO_SUCH_TRANSACTION.name;
        let newest = if is_late {
            self.api.newest_try(gid).await?
        } else if is_missing && check_name(gid).is_ok() {
            self.api.later_restart(gid).await?
        } else {
            None
        };
        let Some(newest) = newest else { return Ok(None) };
        if newest.lacks_next_try {
            let detail = "the run was restarted, and its next try has not begun";
            let cure = "Send the signal again. If this persists, repeat `handfast tx restart`.";
            return Err(Problem::new(&codes::BUSY, detail).cure(cure));
        }
        if newest.gid == gid {
            return Ok(None);
        }
        let resources = newest.known.branches.iter().map(|branch| branch.resource.as_str());
        match self.scope.has_transaction(&newest.gid, newest.known.saga(), resources) {
            true => Ok(Some(newest.gid)),
            // The gid may be that of another token, so the response must not show that it is used.
            false if is_missing => Ok(None),
            false => {
                let detail = "`gid`: the run was restarted, and its new try is outside the scope";
                Err(Problem::new(&codes::OUT_OF_SCOPE, detail))
            }
        }
    }
}
