//! Lets the node itself park a key of a consumer group at once, without failed attempts. The events
//! of a parked key wait until an operator retries or skips the first of them.
//!
//! Subscriptions and the detection of loops park keys in this way. An operator's retry is
//! remembered here, because otherwise the same event would be parked again without being tried.

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::group::{Answer, Ask, Consumers, EventKey};
use handfast_events::store::Position;
use handfast_node_base::{
    platform::{
        partition_host::{NotAsked, Partition},
        stored_texts::FailureKind,
    },
    problem::Problem,
};

use super::{Groups, checks, view};

/// The last time that an operator had a parked key tried again.
#[derive(Clone, Copy, Debug)]
pub struct OperatorRetry {
    /// The event for which the key was parked.
    pub position: Position,
    /// The last position of the store at the time of the retry.
    pub last: Position,
    /// `last` of the latest retry for which the key was parked because it may have run before a
    /// loss; 0 if there was none.
    pub released_to: Position,
}

/// Operators' retries by group and key, in memory only. If a restart loses an entry too early, its
/// event is parked again.
pub(super) type Retries = BTreeMap<Arc<str>, BTreeMap<EventKey, OperatorRetry>>;

impl Groups {
    /// Parks the key of an event at once. The lease loses all events with this key.
    pub async fn park(
        &self,
        name: &str,
        lease: &str,
        position: Position,
        reason: String,
    ) -> Result<(), Problem> {
        self.0.events.ownership().check().await?;
        let parked =
            self.ask_to_park(&name.into(), checks::lease(lease)?, position, reason).await?;
        parked.map_err(|refusal| view::refused(name, refusal))
    }

    pub(super) async fn ask_to_park(
        &self,
        name: &Arc<str>,
        lease: u64,
        position: Position,
        reason: String,
    ) -> Result<Result<(), Answer>, Problem> {
        let reason = checks::failure(reason);
        Ok(match self.ask(name, Ask::Park { lease, position, reason }).await? {
            Answer::Parked => Ok(()),
            refusal => Err(refusal),
        })
    }

    /// How many keys are parked, not counting this one.
    pub async fn parked_beside(&self, name: &str, key: String) -> Result<usize, Problem> {
        let name: Arc<str> = name.into();
        let count = move |partition: &mut Partition<Consumers>| {
            let behind = partition.machine(&name).into_iter().flat_map(|(saved, _)| &saved.behind);
            behind.filter(|(other, it)| it.parked.is_some() && ***other != *key).count()
        };
        Ok(self.0.machines.visit(count).await.map_err(NotAsked::from)?)
    }

    /// The last time that an operator had this key of the group `name` tried again.
    pub fn retried(&self, name: &str, key: &str) -> Option<OperatorRetry> {
        self.0.retries.lock().get(name)?.get(key).copied()
    }

    /// Remembers that a parked key is about to be tried again; all, if none is given.
    pub(super) async fn note_retry(
        &self,
        name: &Arc<str>,
        only: Option<&str>,
    ) -> Result<(), Problem> {
        let asked = Arc::clone(name);
        let behind = self.0.machines.visit(move |partition| {
            partition.machine(&asked).map(|(saved, _)| (saved.position, saved.behind.clone()))
        });
        let Some((passed, behind)) = behind.await.map_err(NotAsked::from)? else { return Ok(()) };
        // Without a store, no event is handed out anyway.
        let last = self.last().unwrap_or_default();
        let mut all = self.0.retries.lock();
        let retries = all.entry(Arc::clone(name)).or_default();
        retries.retain(|key, retried| behind.contains_key(key) || retried.last > passed);
        for (key, behind) in behind.iter().filter(|(key, _)| only.is_none_or(|it| it == &***key)) {
            if let Some(parked) = &behind.parked {
                let released_to = match FailureKind::MayHaveRun.read(&parked.reason) {
                    Some(_) => last,
                    None => retries.get(key).map_or(0, |earlier| earlier.released_to),
                };
                let retry = OperatorRetry { position: parked.position, last, released_to };
                retries.insert(Arc::clone(key), retry);
            }
        }
        Ok(())
    }
}
