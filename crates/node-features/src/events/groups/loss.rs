//! Operators' verdicts on the messages that a subscription has parked because their sagas may have
//! run in the period that the log has lost.
//!
//! A group parks only so many keys, and one event of each. So a verdict on all such messages also
//! covers those that are not parked yet. Verdicts are in memory only: after a restart, the
//! remaining messages are parked again.

use std::sync::Arc;

use futures_util::future::join_all;
use handfast_core::group::{Answer, Ask, Consumers, EventKey};
use handfast_events::store::Position;
use handfast_node_base::{
    config::subscription_store::SubscriptionStore,
    platform::{
        partition_host::{NotAsked, Partition},
        stored_texts::FailureKind,
    },
    problem::Problem,
};

use super::Groups;

/// So many keys share a sync, and leave room in the queue of the groups.
const KEYS_AT_ONCE: usize = 64;

/// What becomes of a message that may have run before a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossVerdict {
    /// It is handled, although that may repeat it.
    Run,
    /// It is dropped, although it may not have run.
    Skip,
}

impl Groups {
    /// The verdict on an event that may have run before a loss; `None` if it must be parked.
    pub fn loss_verdict(&self, name: &str, key: &str, position: Position) -> Option<LossVerdict> {
        let on_all = self.0.loss_verdicts.lock().get(name).copied();
        match self.retried(name, key) {
            // A key is handled in order: if this event had not run, no later one had.
            Some(retry) if position <= retry.released_to => Some(LossVerdict::Run),
            // An event that an operator has just retried must not be dropped unseen.
            Some(retry) if position == retry.position => {
                on_all.filter(|verdict| *verdict == LossVerdict::Run)
            }
            _ => on_all,
        }
    }

    pub(super) fn is_lost_key(&self, name: &str, key: &str) -> bool {
        self.is_reserved(name) && key == SubscriptionStore(name).lost_key()
    }

    /// Retries or skips all messages that may have run before a loss. Returns how many keys were
    /// parked for one. `why` names the operator, and is kept with skipped events.
    pub(super) async fn give_loss_verdict(
        &self,
        name: &Arc<str>,
        verdict: LossVerdict,
        why: &str,
    ) -> Result<u64, Problem> {
        self.0.loss_verdicts.lock().insert(name.to_string(), verdict);
        let asked = Arc::clone(name);
        let find = move |partition: &mut Partition<Consumers>| parked_for_loss(partition, &asked);
        let parked = self.0.machines.visit(find).await.map_err(NotAsked::from)?;
        let mut keys = 0_u64;
        for some in parked.chunks(KEYS_AT_ONCE) {
            let mut answers = Vec::new();
            for (key, position) in some {
                let key = Arc::clone(key);
                let ask = match verdict {
                    LossVerdict::Run => Ask::Retry { key: Some(key) },
                    LossVerdict::Skip => {
                        Ask::Skip { key, position: Some(*position), why: why.into() }
                    }
                };
                answers.push(self.ask(name, ask));
            }
            for answer in join_all(answers).await {
                // Another operator may have been first.
                keys += u64::from(matches!(answer?, Answer::Resumed { .. } | Answer::Skipped));
            }
        }
        tracing::warn!(
            subscription = &**name,
            ?verdict,
            keys,
            why,
            "an operator decided on all messages that may have run before the loss"
        );
        Ok(keys)
    }
}

/// The keys that are parked because of a loss, each with the position of its event.
fn parked_for_loss(partition: &Partition<Consumers>, name: &str) -> Vec<(EventKey, Position)> {
    let Some((saved, _)) = partition.machine(name) else { return Vec::new() };
    let found = saved.behind.iter().filter_map(|(key, behind)| {
        let parked = behind.parked.as_ref()?;
        FailureKind::MayHaveRun.read(&parked.reason).map(|_| (Arc::clone(key), parked.position))
    });
    found.collect()
}
