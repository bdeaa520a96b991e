//! The operator's list of the work that may be lost after a restore or another data loss.

use std::{cmp::Ordering, sync::Arc};

use handfast_log::LogError;
use handfast_node_base::{
    platform::{
        cluster::node_calls::Call, context::Context, operator_commands::needed_reason,
        refusal_after_restore::Hold, shard_messages::parse_branch,
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::{Coordinator, checks};
use handfast_node_features::{events::Groups, keys::Keys, locks::Locks};
use handfast_storage::{Part, Restored, Storage, StoreName};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use crate::choreography::{flows::Flows, outboxes::Outboxes};

/// What the loss of idempotency keys means, at a node or a proxy.
pub const LOST_KEYS: &str = "A request that ended in the lost time runs again if its client \
    repeats it. Stop the clients that still retry, or check what their requests did.";

/// What the loss of each part means, and what to do.
const MEANINGS: [(&str, &str); 12] = [
    (
        "transactions",
        "Transactions from the lost period are unknown. If one is sent again, its steps run \
         again with new idempotency keys, unless a database has its mark. Ask the services what \
         they have done.",
    ),
    (
        "locks",
        "A lock that was granted in the lost time looks free. Stop the work under locks, or wait \
         for the longest TTL. Fencing tokens go on rising if the clock is right.",
    ),
    ("keys", LOST_KEYS),
    ("groups", "Events that were handled in the lost time are delivered again. None is skipped."),
    (
        "events",
        "Events from the lost period are gone, and streams that were deleted then are back. \
         Positions skip ahead, but versions are used again. Rebuild read models that used lost \
         events. `handfast resource reconcile events` lists committed transactions whose events \
         are missing.",
    ),
    (
        "subscriptions",
        "A message from before the loss whose run the log lacks is parked, because its saga may \
         have run. `handfast group show NAME` lists these: skip or retry them. A broker does not \
         repeat what was acknowledged in the lost period: rewind its consumer.",
    ),
    ("schemas", "Register the schemas from the lost period again, in the same order."),
    (
        "retention",
        "Rules that were changed in the lost time are as before. Check them now. The audit trail \
         lacks the commands of that time.",
    ),
    (
        "subjects",
        "People who were forgotten after the keys were copied can be read again: forget them \
         again. Data under newer keys cannot be read.",
    ),
    ("sagas", "Apply the definitions of the lost time again, and restart the workers."),
    ("flows", "Apply the definitions of the lost time again."),
    (
        "flow-runs",
        "A run may lack an event of the lost period, though its service has done the work. No run \
         becomes overdue until you resume: append the lost events first. An action that may have \
         run is then held until `handfast flow retry` or `handfast flow skip`.",
    ),
];

/// Ends the holds of a share.
#[derive(Serialize, Deserialize)]
pub(crate) struct Resume {}

impl Call for Resume {
    const NAME: &'static str = "resume";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl Resume {
    pub(crate) fn at(coordinator: &Coordinator, keys: &Keys) -> Result<(), Problem> {
        coordinator.loss().hold().into_iter().chain([keys.hold()]).for_each(Hold::end);
        Ok(())
    }
}

/// What a node has lost. Cheap to clone.
#[derive(Clone)]
pub struct Losses {
    context: Context,
    coordinator: Coordinator,
    locks: Locks,
    keys: Keys,
    groups: Groups,
    flows: Flows,
    outboxes: Outboxes,
    restored: Option<Arc<Restored>>,
}

impl Losses {
    /// Logs what is lost, if anything is.
    pub(crate) fn open(
        context: &Context,
        coordinator: Coordinator,
        (locks, keys, groups, flows): (Locks, Keys, Groups, Flows),
        outboxes: Outboxes,
        restored: Option<Restored>,
    ) -> Self {
        let (context, restored) = (context.clone(), restored.map(Arc::new));
        let losses = Self { context, coordinator, locks, keys, groups, flows, outboxes, restored };
        let wire::Loss { on_hold, parts, held, backup, from_ms, .. } = losses.known();
        let (on_hold, held) = (on_hold.join(", "), held.len());
        let parts: Vec<_> = parts.into_iter().map(|lost| lost.part).collect();
        let parts = parts.join(", ");
        if !on_hold.is_empty() {
            tracing::error!(
                on_hold,
                parts,
                held,
                backup,
                from_ms,
                "THE NODE IS ON HOLD after a loss: read `handfast loss status`, then run \
                 `handfast loss resume`"
            );
        } else if !parts.is_empty() || held > 0 {
            tracing::warn!(parts, held, "data may be missing: see `handfast loss status`");
        }
        losses
    }

    /// What the node cannot know. Asks the resources if the log of transactions has had a loss.
    ///
    /// # Errors
    /// The node must not answer, or its log cannot be read.
    pub async fn status(&self) -> Result<wire::Loss, Problem> {
        self.context.ownership.check().await?;
        let mut loss = self.coordinator.complete_loss_report(|| self.known()).await?;
        Box::pin(self.outboxes.add_lost_rows(&mut loss)).await?;
        Ok(loss)
    }

    /// Ends the hold, and returns what the node still cannot know. Held transactions go on waiting
    /// for commands of their own. `by` is the operator.
    ///
    /// # Errors
    /// The request is wrong, or the hold may not have ended.
    pub async fn resume(&self, because: wire::Because, by: &str) -> Result<wire::Loss, Problem> {
        self.context.ownership.check().await?;
        let (reason, losses) = (needed_reason(because.reason)?, self.clone());
        let end = move || Hold::end_all(&*losses.context.storage, &losses.holds());
        let ended = self.context.tasks.blocking(end).await.unwrap_or(Err(LogError::Broken));
        ended.map_err(|error| Problem::new(&codes::NOT_WRITTEN, error.to_string()))?;
        self.resume_shares().await?;
        tracing::warn!(reason, by, "an operator let the node resume after a loss");
        self.status().await
    }

    /// Commits or rolls back the prepared branches of a run whose decision may be lost. `by` is the
    /// operator.
    ///
    /// # Errors
    /// No branch was touched, unless the node is stopping.
    pub async fn end(
        &self,
        wanted: wire::EndBranches,
        by: &str,
    ) -> Result<wire::EndedBranches, Problem> {
        self.context.ownership.check().await?;
        let wire::EndBranches { branch, outcome, reason, anyway } = wanted;
        let (branch, commits) = (parse_branch(&branch)?, checks::seen(outcome)?);
        let signed = format!("{} (by {by})", needed_reason(reason)?);
        self.coordinator.end_lost_branches(branch, (commits, anyway), signed).await
    }

    /// A share that joins later reads from the store that the hold has ended.
    async fn resume_shares(&self) -> Result<(), Problem> {
        let answers = self.coordinator.role().call_all_shares(Resume {}).await?;
        answers.into_iter().collect::<Result<(), _>>().map_err(|why| {
            let detail = format!("a node may still be on hold: {}", why.line());
            Problem::new(&codes::NOT_WRITTEN, detail).cure("Repeat the command.")
        })
    }

    fn holds(&self) -> Vec<&Hold> {
        let others = [self.locks.hold(), self.keys.hold(), self.groups.hold()];
        self.coordinator.loss().hold().into_iter().chain(others).chain(self.flows.hold()).collect()
    }

    /// What is known without asking anybody.
    pub(crate) fn known(&self) -> wire::Loss {
        let (holds, storage): (_, &dyn Storage) = (self.holds(), &*self.context.storage);
        let mut loss = wire::Loss::default();
        loss.on_hold.extend(holds.iter().filter(|it| it.is_on()).map(|it| it.name().into()));
        loss.until_ms = holds.iter().filter_map(|hold| hold.lost_at_ms()).max();
        loss.held = self.coordinator.loss().held();
        let is_recent = self.coordinator.loss().hold().and_then(Hold::lost_at_ms).is_some();
        let restored = self.restored.as_deref().filter(|_| is_recent);
        if let Some(restored) = restored.filter(|restored| restored.backup != Restored::COPY) {
            (loss.backup, loss.from_ms) =
                (Some(restored.backup.clone()), Some(restored.taken_at_ms));
        }
        let has_loss = |name| storage.store(name).is_some_and(|store| store.loss().is_some());
        let stores = StoreName::ALL.into_iter().filter(|name| has_loss(*name));
        let logs = holds.iter().filter(|hold| hold.lost_at_ms().is_some()).map(|hold| hold.name());
        let lost: Vec<_> = logs.chain(stores.map(|name| Part::Store(name).name())).collect();
        for (part, meaning) in MEANINGS {
            let is_lost = match part {
                "flows" | "flow-runs" if self.flows.hold().is_none() => false,
                "subscriptions" if !self.groups.has_reserved() => false,
                "subscriptions" => {
                    let used = ["transactions", "groups", "events"];
                    restored.is_some() || used.iter().any(|part| lost.contains(part))
                }
                _ => restored.is_some() || lost.contains(&part),
            };
            let keys = restored.filter(|_| part == "subjects" && loss.backup.is_some());
            let meaning = meaning.to_owned() + &keys.map(age_of_keys).unwrap_or_default();
            loss.parts.extend(is_lost.then(|| wire::LostPart { part: part.into(), meaning }));
        }
        loss
    }
}

/// Which keys of subjects a restore has used.
fn age_of_keys(restored: &Restored) -> String {
    let Some(keys_ms) = restored.keys_taken_at_ms else {
        return " The restore was without keys.".into();
    };
    let apart_s = keys_ms.abs_diff(restored.taken_at_ms).div_ceil(1_000);
    match keys_ms.cmp(&restored.taken_at_ms) {
        Ordering::Equal => " The restored keys are as old as the backup.".into(),
        Ordering::Greater => format!(" The restored keys are {apart_s} s newer than the backup."),
        Ordering::Less => format!(" The restored keys are {apart_s} s OLDER than the backup."),
    }
}
