//! The part of `Ownership` that asks the cluster's store (its shared database) whether this node is
//! still the leader. Each take-over raises the *epoch* and *deposes* the earlier node, which must
//! then neither answer nor call anybody, since its memory is out of date. Requests also learn here
//! that the store is down, so that they fail quickly and do not hang.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{id::RunId, share::Map};
use handfast_log::LogError;
use handfast_participants::{Epoch, Unreachable};
use handfast_storage::{Epochs, Storage};
use tokio::{sync::Mutex, task::spawn_blocking, time::sleep};

use super::Ownership;
use crate::{
    platform::{
        cluster::node_calls::{Members, Transport},
        tasks::Tasks,
    },
    problem::{Problem, codes},
};

/// Time between two checks of whether the storage is available.
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// How long a request that was taken still waits for a store that is not available.
const OUTAGE_GRACE: Duration = Duration::from_millis(500);

pub(super) struct Store {
    storage: Arc<dyn Storage>,
    epochs: Option<Arc<dyn Epochs>>,
    members: Option<Members>,
    /// When the last successful confirmation began. It is locked while a confirmation runs.
    confirmed: Mutex<Option<Instant>>,
}

/// The role of a node in its cluster. In a spread cluster, names fall into blocks (hash slots), and
/// each share runs some of them. The owner of a cluster that is not spread is `Single`.
#[derive(Clone, Copy)]
pub enum ClusterRole<'a> {
    /// It has all transactions, locks and events.
    Single,
    /// It has the locks and events, and no transaction.
    Owner(&'a Members),
    /// It has the transactions of its blocks.
    Share(&'a Members),
}

impl Ownership {
    /// The ownership of the node or share that has opened this storage. A spread cluster needs the
    /// `transport` to the other nodes.
    pub fn among(storage: &Arc<dyn Storage>, transport: Option<Arc<dyn Transport>>) -> Self {
        let epochs = storage.epochs();
        let confirmed = Mutex::default();
        let members = storage.spread().zip(transport);
        let holding = Arc::default();
        let members = members.map(|(spread, transport)| Members { spread, transport, holding });
        let store = Store { storage: Arc::clone(storage), epochs, members, confirmed };
        Self(Arc::default(), Some(Arc::new(store)))
    }

    /// The other nodes, if transactions and keys are spread over them.
    pub fn members(&self) -> Option<&Members> {
        self.1.as_ref()?.members.as_ref()
    }

    /// The other nodes, if one of them holds this name.
    pub fn members_unless_held(&self, name: &str) -> Option<&Members> {
        self.members().filter(|members| !members.holding.holds(name))
    }

    /// Whether this node runs alone, as a cluster's owner, or as a share.
    pub fn role(&self) -> ClusterRole<'_> {
        match self.members() {
            None => ClusterRole::Single,
            Some(members) if members.spread.share().is_some() => ClusterRole::Share(members),
            Some(members) => ClusterRole::Owner(members),
        }
    }

    /// Whether the share that began a run is known to have ended.
    pub fn has_share_ended(&self, run: RunId) -> bool {
        self.members().is_some_and(|members| members.spread.map().has_ended(run))
    }

    /// Waits for the end of a branch. In a spread cluster, returns `None` if the node stops first:
    /// the shares end their branches at the owner's successor.
    pub async fn unless_leaving<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        match self.role() {
            ClusterRole::Single => Some(wait.await),
            ClusterRole::Owner(_) | ClusterRole::Share(_) => self.unless_stopping(wait).await,
        }
    }

    /// This node's epoch, if other nodes can take over while it runs.
    pub fn epoch(&self) -> Option<Epoch> {
        let epochs = self.1.as_ref()?.epochs.as_ref()?;
        let (number, id) = epochs.current();
        Some(Epoch { number, id, progress: epochs.progress() })
    }

    /// Whether the store fences earlier owners by epochs.
    pub fn has_epochs(&self) -> bool {
        self.1.as_ref().is_some_and(|store| store.epochs.is_some())
    }

    /// Notes that another node has taken over. This one calls and answers nobody from now on.
    pub(crate) fn depose(&self) {
        self.0.send_modify(|state| (state.is_deposed, state.is_stopping) = (true, true));
        self.interrupt();
    }

    /// Why the node ends after this failure. A deposed node interrupts its logs, and one of them
    /// may report that first.
    pub fn cause_of(&self, failure: LogError) -> LogError {
        if matches!(failure, LogError::Deposed { .. }) {
            self.depose();
        }
        match (&self.1, self.0.borrow().is_deposed, failure) {
            (Some(store), true, LogError::Unavailable { .. } | LogError::Broken) => {
                LogError::Deposed { location: store.storage.location() }
            }
            (_, _, failure) => failure,
        }
    }

    /// Makes the calls fail that wait for a store which does not answer.
    fn interrupt(&self) {
        self.1.iter().for_each(|store| store.storage.interrupt());
    }

    /// Refuses new work from now on.
    pub fn hand_over(&self) {
        self.0.send_modify(|state| state.is_handing_over = true);
    }

    /// Whether the node takes no new work, because another node is to take over.
    pub fn is_handing_over(&self) -> bool {
        self.0.borrow().is_handing_over
    }

    /// Checks that the storage can serve a new request. Does not block.
    ///
    /// # Errors
    /// It does not answer, or another node has taken it over.
    pub fn check_available(&self) -> Result<(), Problem> {
        let Some(store) = &self.1 else { return Ok(()) };
        store.storage.availability().map_err(|error| self.refusal(&error))
    }

    fn refusal(&self, error: &LogError) -> Problem {
        if matches!(error, LogError::Deposed { .. }) {
            self.depose();
        }
        let state = self.0.borrow();
        match state.is_deposed || state.is_closed {
            true => Problem::new(&codes::STOPPING, "the node no longer owns its storage"),
            false => Problem::new(&codes::STORE_UNAVAILABLE, error.to_string()),
        }
    }

    /// As [`Ownership::check`], before an answer from memory that no log confirms.
    pub async fn check_confirmed(&self) -> Result<(), Problem> {
        self.check().await?;
        self.confirm().await
    }

    /// Proves that this node was still the owner at some moment during the call. Calls that wait
    /// together share one question to the store.
    pub async fn confirm(&self) -> Result<(), Problem> {
        let Some(store) = self.1.as_ref().filter(|_| self.has_epochs()) else { return Ok(()) };
        let called_at = Instant::now();
        // Boxed, because many requests hold this future, and with a directory none comes here.
        let confirmed = Box::pin(self.unless_down(async {
            let mut confirmed = store.confirmed.lock().await;
            if confirmed.is_none_or(|began| began <= called_at) {
                let began = Instant::now();
                let storage = Arc::clone(&store.storage);
                self.query_store(move || storage.check()).await?;
                *confirmed = Some(began);
            }
            Ok(())
        }));
        confirmed.await.unwrap_or_else(|| Err(no_answer()))
    }

    async fn query_store<T: Send + 'static>(
        &self,
        query: impl FnOnce() -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Problem> {
        let answer = spawn_blocking(query).await.map_err(|_| no_answer())?;
        answer.map_err(|error| self.refusal(&error))
    }

    /// Checks that this node may replace the epoch `other`, which has claimed the resource `name`.
    /// A later epoch deposes this node, and an epoch that the store lacks fences it. A share
    /// replaces no epoch, and works under any owner.
    pub async fn check_earlier(&self, name: &str, other: Epoch) -> Result<(), Unreachable> {
        let epochs = self.1.as_ref().and_then(|store| store.epochs.clone());
        let Some((epochs, ours)) = epochs.zip(self.epoch()) else { return Ok(()) };
        let Epoch { number, id, progress } = other;
        let is_earlier = number < ours.number || matches!(self.role(), ClusterRole::Share(_));
        let is_known = self.query_store(move || {
            Ok(epochs.knows(number, id)?
                && (!is_earlier || epochs.has_reached(number, progress)?))
        });
        let as_unreachable = |problem: Problem| Unreachable(problem.line());
        match is_known.await.map_err(as_unreachable)? {
            true if is_earlier => return Ok(()),
            true => self.depose(),
            false => {
                // The answer may be that of a server which the store has left behind.
                self.confirm().await.map_err(as_unreachable)?;
                self.fence(&format!(
                    "the resource `{name}` was claimed by an owner with epoch {number}, and this \
                     node's store lacks that epoch, or its end"
                ));
            }
        }
        Err(Unreachable(format!("it was claimed by another owner, with epoch {number}")))
    }

    /// The map of blocks to shares, in a version that is at least as new as this call and can no
    /// longer be lost.
    pub async fn confirmed_map(&self) -> Result<Arc<Map>, Problem> {
        let spread = Arc::clone(&self.members().ok_or_else(no_answer)?.spread);
        let map = self.unless_down(self.query_store(move || spread.confirmed_map())).await;
        map.unwrap_or_else(|| Err(no_answer()))
    }

    /// Waits for something that needs the store. `None` if the store is not available, and stays
    /// so for a moment; what was asked may still happen when it is back.
    pub async fn unless_down<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        if !self.has_epochs() {
            return Some(wait.await);
        }
        tokio::select! {
            biased;
            done = wait => Some(done),
            () = Box::pin(self.until_down()) => None,
        }
    }

    async fn until_down(&self) {
        let mut was_down = self.check_available().is_err();
        loop {
            sleep(OUTAGE_GRACE).await;
            let is_down = self.check_available().is_err();
            if was_down && is_down {
                return;
            }
            was_down = is_down;
        }
    }

    /// Ends the node when it is deposed, also while its partitions wait for the store.
    pub async fn watch(self, tasks: Tasks) {
        let Some(store) = self.1.as_ref().filter(|_| self.has_epochs()) else { return };
        let mut was_down = false;
        while !self.0.borrow().is_deposed {
            let available = self.check_available();
            match (&available, was_down) {
                (Err(why), false) => tracing::warn!(why = why.line(), "requests are refused"),
                (Ok(()), true) => tracing::info!("the store answers again"),
                _ => {}
            }
            was_down = available.is_err();
            let deposed = self.wait_for(|state| state.is_deposed);
            let _ = tokio::time::timeout(CHECK_EVERY, deposed).await;
        }
        tasks.fail(LogError::Deposed { location: store.storage.location() });
    }

    /// Keeps a closing node from hanging: after `grace`, interrupts the calls that wait for an
    /// unavailable store. Never returns.
    pub async fn give_up_after(&self, grace: Duration) {
        sleep(grace).await;
        loop {
            if self.check_available().is_err() {
                self.interrupt();
            }
            sleep(CHECK_EVERY).await;
        }
    }
}

fn no_answer() -> Problem {
    Problem::new(&codes::STORE_UNAVAILABLE, "the store does not answer")
}
