//! Has the unused signals of a wait handed over. That begins transactions, which is the work of the
//! parts above, so it goes through the resource `sagas`, as a start does.

use std::sync::Arc;

use handfast_core::{
    id::RunId,
    transaction::{Index, Input},
    vote::Ack,
};
use handfast_runtime::stop_point;
use handfast_saga::SAGAS;

use super::Execution;
use crate::runs::loss;

impl Execution {
    /// Answers the machine with `Acked`. If the node stops first, the next one does it again.
    pub(super) fn hand_over_signals(self: &Arc<Self>, gid: Arc<str>, run: RunId, branch: Index) {
        let this = Arc::clone(self);
        let pin = self.pin_block(&gid);
        self.role.tasks().spawn_unboxed(Box::pin(async move {
            let _pin = pin;
            let handed_over = async {
                this.resources.starts_at(SAGAS)?.starter()?.hand_over_signals(&gid, branch).await
            };
            // The lost part of the log may have undone the signal.
            let ack = match this.runs.loss().holds(&gid, run) {
                true => Ack::Broken(loss::HELD.into()),
                false => {
                    handed_over.await.map_or_else(|it| Ack::Unknown(it.line()), |()| Ack::Finished)
                }
            };
            stop_point::reach("signal_handed_over");
            this.runs.send(&gid, Input::Acked { run, branch, ack, took_ms: 0 });
        }));
    }
}
