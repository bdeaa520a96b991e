//! The copies of the definitions that shares keep, so that a run needs no other node.
//!
//! A share reads the documents again when its heartbeat shows that one has changed. The owner
//! answers a change only when no share can still use an older copy.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use handfast_log::Documents;
use handfast_node_base::{
    platform::cluster::{
        node_calls::{Call, Members, To},
        ownership::ClusterRole,
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::Transactions;
use serde::{Deserialize, Serialize};
use tokio::{sync::Mutex, time::timeout};

use super::{Definitions, Sagas, messages};

/// Time between two calls to a share that does not answer.
const PAUSE: Duration = Duration::from_millis(20);

/// How often a share compares its copy with the version that its heartbeat has brought.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How new the copy of a share is.
#[derive(Default)]
pub(super) struct Freshness {
    /// The lowest version of the definitions that it may lack; 0 before the first reading.
    lacks: AtomicU64,
    reading: Mutex<()>,
}

/// Tells a share that a definition was stored or deleted.
#[derive(Serialize, Deserialize)]
pub(crate) struct SagasChanged {}

impl Call for SagasChanged {
    const NAME: &'static str = "sagas-changed";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl SagasChanged {
    /// The confirmation brings the new version. The copy is read at once, because open runs obey
    /// its suspensions and limits.
    pub(crate) async fn at(self, sagas: &Definitions) -> Result<(), Problem> {
        sagas.ownership().confirm().await?;
        sagas.refresh().await
    }
}

/// Asks whether a share obeys suspensions and limits. One of 0.5.0 does not know this call.
#[derive(Serialize, Deserialize)]
pub(crate) struct ObeysCallRules {}

impl Call for ObeysCallRules {
    const NAME: &'static str = "obeys-call-rules";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl Definitions {
    /// Refuses a suspension or a limit while a share of 0.5.0 runs, which could then start no saga.
    pub(super) async fn check_shares_obey_rules(&self) -> Result<(), Problem> {
        let Some(members) = self.ownership().members() else { return Ok(()) };
        let answers = members.call_all(&members.spread.map(), ObeysCallRules {}).await;
        let mut refusals = answers.into_iter().filter_map(Result::err);
        if refusals.any(|refusal| refusal.wire().code == codes::BUG_HERE.name) {
            let detail =
                "a node of the cluster has version 0.5.0, which knows no suspension or `limit`";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure("Upgrade all nodes first."));
        }
        Ok(())
    }

    /// For a share. It has no saga before [`Definitions::until_copied`].
    pub(crate) fn copied(documents: Arc<dyn Documents>, transactions: Transactions) -> Self {
        Self::new(Arc::new(Sagas::unread(documents)), transactions)
    }

    /// At a share: returns when it has read the definitions once. It must take no block before,
    /// because it would make calls that are suspended.
    pub(crate) async fn until_copied(&self) {
        self.ownership().until_active().await;
        while self.refresh().await.is_err() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// At a share: follows the changes of which the owner could not tell it.
    pub(crate) async fn keep_copied(self) {
        loop {
            self.until_copied().await;
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// At a share: reads the definitions again if they have changed.
    pub(super) async fn refresh(&self) -> Result<(), Problem> {
        let ClusterRole::Share(members) = self.ownership().role() else {
            return Ok(());
        };
        let wanted = members.spread.definitions_version();
        if wanted < self.freshness.lacks.load(Ordering::Acquire) {
            return Ok(());
        }
        // Boxed, because every run holds this future, and few come here.
        let read = Box::pin(self.ownership().unless_down(self.read_up_to(wanted))).await;
        read.unwrap_or_else(|| Err(not_read("the store does not answer")))
    }

    async fn read_up_to(&self, version: u64) -> Result<(), Problem> {
        let _one = self.freshness.reading.lock().await;
        if version < self.freshness.lacks.load(Ordering::Acquire) {
            return Ok(());
        }
        // From here on, reads go to a server that has this version.
        self.ownership().confirm().await?;
        let this = self.clone();
        let read = self.transactions.tasks().blocking(move || {
            this.sagas
                .read_again()
                .map(|()| this.sagas.apply_rules(this.transactions.coordinator()))
        });
        let read = read.await;
        read.ok_or_else(|| not_read("the node is stopping"))?.map_err(not_read)?;
        self.freshness.lacks.store(version + 1, Ordering::Release);
        for last in self.sagas.list().iter().filter_map(|saga| self.sagas.version(&saga.name, None))
        {
            messages::name_destinations(self.transactions.coordinator(), &last.saga.definition);
        }
        Ok(())
    }

    /// At the owner, after a change: returns when every run that begins later sees it, and every
    /// call that leaves later obeys it.
    ///
    /// That takes one lease at most. By then a share has either sent a heartbeat, which shows the
    /// change, or takes no requests.
    pub(super) async fn until_seen(&self) {
        let this = self.clone();
        let apply = move || this.sagas.apply_rules(this.transactions.coordinator());
        self.transactions.tasks().blocking(apply).await;
        let Some(members) = self.ownership().members() else { return };
        let _ = timeout(members.spread.lease(), Box::pin(self.tell_all(members))).await;
    }

    async fn tell_all(&self, members: &Members) {
        // A share that joins after this map has read no document yet.
        let spread = Arc::clone(&members.spread);
        let map = self.transactions.tasks().blocking(move || spread.confirmed_map()).await;
        let Some(Ok(map)) = map else { return std::future::pending().await };
        let mut told = Vec::new();
        for share in &map.shares {
            told.push(tell(members, share.epoch));
        }
        join_all(told).await;
    }
}

/// Returns when the share has answered. One whose epoch has ended can record no run any more.
async fn tell(members: &Members, epoch: u32) {
    while members.call(To::Share(epoch), SagasChanged {}).await.is_err() {
        if members.spread.map().has_ended(handfast_core::id::RunId { epoch, number: 0 }) {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn not_read(why: impl std::fmt::Display) -> Problem {
    Problem::new(&codes::STORE_UNAVAILABLE, format!("the sagas were not read: {why}"))
}
