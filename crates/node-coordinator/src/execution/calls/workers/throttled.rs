//! Keeps a function's call from the workers while it is suspended, or its step's limit is reached.

use std::{convert::Infallible, time::Duration};

use tokio::{sync::watch, time::sleep};

use crate::{
    execution::throttles::Throttles,
    model::call_rules::{CallRules, CallSubject},
    resources::{limiter::Slot, workers::Workers},
};

/// How often a limited call looks whether a worker runs it, or could do so.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A call that is in the workers' table.
pub(super) struct CallInTable<'a> {
    pub(super) workers: &'a Workers,
    pub(super) gid: &'a std::sync::Arc<str>,
    /// The id of its branch or item.
    pub(super) branch: &'a str,
    /// The saga of its function, as `name@version`.
    pub(super) function_saga: &'a str,
    pub(super) subject: CallSubject<'a>,
}

impl CallInTable<'_> {
    /// Lets workers take the call whenever the rules allow it. This never returns: the caller drops
    /// it when the call has ended, which frees the call's slot.
    pub(super) async fn follow_rules(
        &self,
        throttles: &Throttles,
        mut changes: watch::Receiver<CallRules>,
        mut slot: Option<Slot>,
    ) -> Infallible {
        let Self { workers, gid, branch, function_saga, subject } = *self;
        loop {
            while workers.throttle(gid, branch) {
                slot = slot.or_else(|| throttles.count_as_running(subject));
                sleep(LOOK_EVERY).await;
            }
            drop(slot);
            // The limit is for all versions, so one without a worker must not take its slots.
            while throttles.is_limited(subject) && !workers.has_worker(function_saga, gid) {
                sleep(LOOK_EVERY).await;
            }
            let permit = throttles.wait(subject).await;
            slot = permit.slot;
            changes.mark_unchanged();
            if throttles.is_suspended(subject) {
                continue;
            }
            workers.release(gid, branch, permit.turn);
            let is_without_worker = async {
                while workers.has_worker(function_saga, gid) {
                    sleep(LOOK_EVERY).await;
                }
            };
            tokio::select! {
                _ = changes.changed() => {}
                () = is_without_worker, if slot.is_some() => {}
            }
        }
    }
}
