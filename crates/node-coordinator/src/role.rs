//! The node's role in its cluster, and the routing of requests that follows from it.
//!
//! A node runs alone, as the owner (leader) of a spread cluster, or as a share, which runs the
//! transactions of some of the 256 blocks (hash slots) of gids. Only the share that has a gid's
//! block, its holder, may answer for that transaction. The other parts of the coordinator pass
//! their requests through [`Role`], which runs them here or sends them to the right node, so that
//! the same code serves all three roles.

pub(super) mod holder_response;
mod holders;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::{Either, join_all};
use handfast_core::{
    id::RunId,
    share::{Blocks, Map},
};
use handfast_node_base::{
    platform::{
        cluster::{
            node_calls::{Call, Members, To},
            ownership::{ClusterRole, Ownership},
            scatter_gather::{Gathered, PATIENCE, Part, gather_of},
        },
        tasks::Tasks,
    },
    problem::Problem,
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::{sync::oneshot, time::timeout};

pub(crate) use self::holder_response::{HolderResponse, encode_response};
use self::{holder_response::ask_holder, holders::call_holders};
use super::model::Rejected;

/// This node's right to act, its tasks, and its way to the other nodes.
pub struct Role {
    ownership: Ownership,
    tasks: Tasks,
    is_stopping: AtomicBool,
    /// The newest map of the shares that the store has confirmed. An epoch never begins again, so
    /// an epoch that has ended in this map has ended for good.
    confirmed_map: Mutex<Arc<Map>>,
}

impl Role {
    pub(crate) fn new(ownership: Ownership, tasks: Tasks) -> Self {
        Self {
            ownership,
            tasks,
            is_stopping: AtomicBool::new(false),
            confirmed_map: Mutex::default(),
        }
    }

    pub(crate) fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// The way to the owner, unless this is the owner or the only node.
    pub(crate) fn members_if_share(&self) -> Option<&Members> {
        if let ClusterRole::Share(members) = self.ownership.role() { Some(members) } else { None }
    }

    /// Refuses new transactions from now on, and ends the waits for the right to act.
    pub(crate) fn begin_stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.ownership.end_waits();
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    /// Starts `work` in a task, which goes on if the returned future is dropped. The result is
    /// `None` if the node was closed before, or the task panicked.
    pub(crate) fn in_task<T, W>(&self, work: W) -> impl Future<Output = Option<T>> + use<T, W>
    where
        T: Send + 'static,
        W: Future<Output = T> + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.tasks.spawn_unboxed(async move { drop(sender.send(work.await)) });
        async { result.await.ok() }
    }

    /// Whether this coordinator answers for a gid. The owner of a spread storage holds none.
    pub(crate) fn holds(&self, gid: &str) -> bool {
        self.ownership.members().is_none_or(|members| members.holding.holds(gid))
    }

    /// The blocks whose open transactions are all in memory here.
    pub(crate) fn held_blocks(&self) -> Blocks {
        self.ownership.members().map_or(Blocks::ALL, |members| members.holding.blocks())
    }

    /// Whether a transaction may begin here under a gid.
    pub(crate) fn takes_new(&self, gid: &str) -> bool {
        self.ownership.members().is_none_or(|members| members.holding.takes_new(gid))
    }

    /// A request that has waited for its locks or its turn does not begin during a hand-over,
    /// however the wait has ended. It can be sent to the successor.
    pub(crate) fn unless_handing_over<T>(
        &self,
        waited: Result<T, Rejected>,
    ) -> Result<T, Rejected> {
        if self.ownership.is_handing_over() { Err(Rejected::Stopping) } else { waited }
    }

    /// Whether all transactions are in one log, in the order in which they are sent.
    pub fn has_one_holder(&self) -> bool {
        self.ownership.members().is_none()
    }

    /// Refuses a call if another share holds any of its gids.
    pub fn check_holds<'a>(&self, gids: impl IntoIterator<Item = &'a str>) -> Result<(), Rejected> {
        gids.into_iter().all(|gid| self.holds(gid)).then_some(()).ok_or(Rejected::Stopping)
    }

    /// The time of day in ms since 1970: that of the cluster, without the test clock.
    pub fn time_of_day_ms(&self) -> u64 {
        self.ownership.members().map_or_else(handfast_runtime::now_ms, |it| it.spread.now_ms())
    }

    /// The newest epoch that the store is known to have given out, if shares take epochs.
    pub fn last_epoch(&self) -> Option<u32> {
        self.ownership.members().map(|members| members.spread.map().last_epoch)
    }

    /// A map of the shares that the store has confirmed. It is at least as new as this call, unless
    /// all these epochs have ended in an older map.
    pub(crate) async fn map_after(&self, epochs: &BTreeSet<u32>) -> Result<Arc<Map>, Problem> {
        let known = Arc::clone(&self.confirmed_map.lock());
        if epochs.iter().all(|&epoch| known.has_ended(RunId { epoch, number: 0 })) {
            return Ok(known);
        }
        let map = self.ownership.confirmed_map().await?;
        *self.confirmed_map.lock() = Arc::clone(&map);
        Ok(map)
    }
}

/// The routing of requests. A node that is alone runs `here`, and sends nothing.
impl Role {
    /// Runs a request about one transaction. The owner sends it to the holder, as `forwarded`.
    pub fn run_or_forward<R, C, T, F>(
        &self,
        request: R,
        forwarded: impl FnOnce(R) -> (To, C),
        here: impl FnOnce(R) -> F,
    ) -> impl Future<Output = Result<T, Problem>>
    where
        C: Call<Response = HolderResponse>,
        T: DeserializeOwned,
        F: Future<Output = Result<T, Problem>>,
    {
        let ClusterRole::Owner(shares) = self.ownership.role() else {
            return Either::Left(here(request));
        };
        let (holder, call) = forwarded(request);
        Either::Right(Box::pin(ask_holder(shares, holder, call)))
    }

    /// Asks the holder of a gid that is not that of the request, and so may be another share.
    pub async fn run_at_holder<C: Call<Response = HolderResponse>, T: DeserializeOwned>(
        &self,
        gid: &str,
        call: C,
        here: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        match self.ownership.members().filter(|_| !self.holds(gid)) {
            Some(members) => ask_holder(members, To::holder_of(gid), call).await,
            None => here.await,
        }
    }

    /// Runs a request that only the owner can answer. A share sends it there.
    pub async fn run_at_owner<C: Call>(
        &self,
        call: C,
        here: impl Future<Output = Result<C::Response, Problem>>,
    ) -> Result<C::Response, Problem> {
        match self.ownership.role() {
            ClusterRole::Share(members) => members.call(To::Owner, call).await,
            ClusterRole::Single | ClusterRole::Owner(_) => here.await,
        }
    }

    /// Asks all holders of transactions for state that is only in their memory, and not in the log.
    pub async fn gather<C: Call<Response = Part> + Clone, T: DeserializeOwned, E>(
        &self,
        call: C,
        here: impl Future<Output = Result<T, E>>,
    ) -> Result<Gathered<T>, E> {
        self.gather_of((Blocks::ALL, PATIENCE), call, here).await
    }

    /// As [`Role::gather`], for the holders of some blocks.
    pub(crate) async fn gather_of<C: Call<Response = Part> + Clone, T: DeserializeOwned, E>(
        &self,
        (blocks, patience): (Blocks, Duration),
        call: C,
        here: impl Future<Output = Result<T, E>>,
    ) -> Result<Gathered<T>, E> {
        Ok(match self.ownership.role() {
            ClusterRole::Owner(shares) => gather_of(shares, blocks, call, patience).await,
            _ => Gathered { parts: vec![(0, here.await?)], missing: Blocks::NONE },
        })
    }

    /// Brings each item to the holder of its gid, and returns the responses of the holders.
    pub async fn call_holders<T: Clone, C: Call, F, E>(
        &self,
        (items, gid): (Vec<T>, fn(&T) -> &str),
        call: impl Fn(Vec<T>) -> C,
        here: impl FnOnce(Vec<T>) -> F,
    ) -> Result<Vec<Result<C::Response, Problem>>, E>
    where
        F: Future<Output = Result<C::Response, E>>,
    {
        Ok(match self.ownership.members() {
            Some(members) => call_holders(members, items, gid, call).await,
            None => vec![Ok(here(items).await?)],
        })
    }

    /// At the owner: calls every share that has joined by now.
    pub async fn call_all_shares<C: Call>(
        &self,
        call: C,
    ) -> Result<Vec<Result<C::Response, Problem>>, Problem> {
        let ClusterRole::Owner(shares) = self.ownership.role() else { return Ok(Vec::new()) };
        Ok(shares.call_all(&*self.ownership.confirmed_map().await?, call).await)
    }

    /// At the owner: the responses that come in time, each with the number of its share, and
    /// whether they cover all blocks.
    pub(crate) async fn poll_shares<C: Call + Clone>(
        &self,
        call: C,
        within: Duration,
    ) -> (Vec<(u8, C::Response)>, bool) {
        let ClusterRole::Owner(shares) = self.ownership.role() else { return (Vec::new(), true) };
        let map = shares.spread.map();
        let mut calls = Vec::new();
        for share in &map.shares {
            calls.push(timeout(within, shares.call(To::Share(share.epoch), call.clone())));
        }
        let responses = map.shares.iter().zip(join_all(calls).await);
        let in_time =
            responses.filter_map(|(share, response)| Some((share.number, response.ok()?.ok()?)));
        let in_time: Vec<_> = in_time.collect();
        let is_whole = map.free().is_empty() && in_time.len() == map.shares.len();
        (in_time, is_whole)
    }
}
