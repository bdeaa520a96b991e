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
    /// The confirmation brings the new version, and the next run compares it with the copy.
    pub(crate) async fn at(self, sagas: &Definitions) -> Result<(), Problem> {
        sagas.ownership().confirm().await
    }
}

impl Definitions {
    /// For a share. It reads the documents for its first run.
    pub(crate) fn copied(documents: Arc<dyn Documents>, transactions: Transactions) -> Self {
        Self::new(Arc::new(Sagas::unread(documents)), transactions)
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
        let sagas = Arc::clone(&self.sagas);
        let read = self.transactions.tasks().blocking(move || sagas.read_again()).await;
        read.ok_or_else(|| not_read("the node is stopping"))?.map_err(not_read)?;
        self.freshness.lacks.store(version + 1, Ordering::Release);
        for last in self.sagas.list().iter().filter_map(|saga| self.sagas.version(&saga.name, None))
        {
            messages::name_destinations(self.transactions.coordinator(), &last.saga.definition);
        }
        Ok(())
    }

    /// At the owner, after a change: returns when every run that begins later sees it.
    ///
    /// That takes one lease at most. By then a share has either sent a heartbeat, which shows the
    /// change, or takes no requests.
    pub(super) async fn until_seen(&self) {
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
