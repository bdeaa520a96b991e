//! Distributes a worker's poll over the *shares* of a spread cluster, which are the nodes'
//! partitions of the transactions. A worker talks to one node, but its calls are queued at
//! whichever share runs their transaction. `workers.rs` therefore splits each poll by lease, and
//! merges the responses here.
//!
//! A poll waits at all shares without taking anything, and then takes calls from the share that has
//! woken it. So no call is handed to a request that has returned already.

use std::time::Duration;

use futures_util::{
    StreamExt as _,
    future::{join_all, pending},
    stream::FuturesUnordered,
};
use handfast_core::share::Share;
use handfast_node_base::{
    platform::{
        cluster::{
            node_calls::{Call, Members, To},
            scatter_gather::{Part, part},
        },
        scope::Scope,
    },
    problem::Problem,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Exchanged;
use crate::{
    api::Api,
    resources::workers::{CallLease, TakeLimits, protocol::WorkerPoll},
};

/// The part of a worker's request that concerns one share.
#[derive(Serialize, Deserialize)]
pub(crate) struct ExchangeWithWorker {
    resource: String,
    scope: Scope,
    poll: WorkerPoll,
    /// Whether the worker must get no *suspect*, a call that may have crashed its worker before. It
    /// has one already, or another share may hand it one in this round.
    #[serde(default)]
    bars_suspects: bool,
}

impl Call for ExchangeWithWorker {
    const NAME: &'static str = "exchange-with-worker";
    const MAY_REPEAT: bool = false;
    type Response = Exchanged;
}

impl ExchangeWithWorker {
    pub(crate) async fn at(mut self, api: &Api) -> Result<Exchanged, Problem> {
        api.role.ownership().check_for_open_work().await?;
        api.exchange((&self.resource, &self.scope), &mut self.poll, self.bars_suspects).await
    }
}

/// Waits until a share has something to tell a worker.
#[derive(Serialize, Deserialize)]
pub(crate) struct WaitForWorker {
    resource: String,
    worker: String,
    takes: bool,
    /// The steps for which the worker has no room for another action.
    #[serde(default)]
    full_steps: Vec<String>,
    #[serde(default)]
    bars_suspects: bool,
}

impl Call for WaitForWorker {
    const NAME: &'static str = "wait-for-worker";
    const MAY_REPEAT: bool = true;
    /// Whether there may be a call or an order; `None` if nothing has happened.
    type Response = Option<bool>;
}

impl WaitForWorker {
    pub(crate) async fn at(self, api: &Api) -> Result<Option<bool>, Problem> {
        api.role.ownership().check_for_open_work().await?;
        let workers = api.workers(&self.resource)?;
        let by_step = self.full_steps.into_iter().map(|step| (step, 0)).collect();
        let limits = TakeLimits::new(by_step, self.bars_suspects);
        let woken = timeout(workers.lease() / 4, workers.wait(&self.worker, self.takes, limits));
        Ok(api.role.ownership().unless_stopping(woken).await.and_then(Result::ok))
    }
}

/// Asks a share for the workers and calls in a scope.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ListWorkers(pub(super) Scope);

impl Call for ListWorkers {
    const NAME: &'static str = "list-workers";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

impl ListWorkers {
    pub(crate) async fn at(self, api: &Api, members: &Members) -> Result<Part, Problem> {
        part(members, async { Ok(api.own_workers(&self.0)) }).await
    }
}

/// One round with all shares, or only with the one of this epoch. It takes the results out of
/// `poll`. A share that is silent for `patience` must not keep the worker from the others.
pub(super) async fn exchange(
    members: &Members,
    (resource, scope): (&str, &Scope),
    poll: &mut WorkerPoll,
    (only, patience): (Option<u32>, Duration),
) -> Exchanged {
    let map = members.spread.map();
    let is_asked = |share: &&Share| only.is_none_or(|epoch| share.epoch == epoch);
    let mut asked = Vec::from_iter(map.shares.iter().filter(is_asked));
    // The first shares get the remainder of an even split, so each must be first at times.
    let first = uuid::Uuid::now_v7().as_u64_pair().1 as usize % asked.len().max(1);
    asked.rotate_left(first);
    let has_suspect = has_suspect(poll);
    let mut results = std::mem::take(&mut poll.results);
    let running = std::mem::take(&mut poll.running);
    let mut calls = Vec::new();
    for (at, share) in asked.iter().enumerate() {
        let is_there = |lease: &str| share.blocks.holds(CallLease::gid_in(lease));
        let part_of = |all: usize| all / asked.len() + usize::from(at < all % asked.len());
        let mut own = WorkerPoll {
            take: part_of(poll.take),
            running: running.iter().filter(|lease| is_there(lease)).cloned().collect(),
            results: results.extract_if(.., |result| is_there(&result.lease)).collect(),
            ..poll.clone()
        };
        own.take_by_step.values_mut().for_each(|count| *count = part_of(*count));
        if own.wait_ms == 0
            && own.take + own.running.len() + own.results.len() == 0
            && !own.stopping
            && !own.wants_other_leases
        {
            continue;
        }
        let send_again = Vec::from_iter(own.results.iter().map(|result| result.lease.clone()));
        let call = ExchangeWithWorker {
            resource: resource.into(),
            scope: scope.clone(),
            poll: own,
            bars_suspects: has_suspect || at > 0,
        };
        let response = timeout(patience, members.call(To::Share(share.epoch), call));
        calls.push(async { response.await.ok().and_then(Result::ok).ok_or(send_again) });
    }
    poll.running = running;
    let mut all = Exchanged::default();
    all.orders.send_again.extend(results.into_iter().map(|result| result.lease));
    join_all(calls).await.into_iter().for_each(|response| add_response(&mut all, response));
    all
}

/// Adds one share's response. If the share was silent, `Err` has the leases of the results that
/// were sent to it, which the worker must send again.
fn add_response(all: &mut Exchanged, response: Result<Exchanged, Vec<String>>) {
    match response {
        Ok(Exchanged { orders, has_news }) => {
            all.orders.calls.extend(orders.calls);
            all.orders.stop.extend(orders.stop);
            all.orders.send_again.extend(orders.send_again);
            all.orders.other_leases.extend(orders.other_leases);
            all.has_news |= has_news;
        }
        Err(send_again) => all.orders.send_again.extend(send_again),
    }
}

fn has_suspect(poll: &WorkerPoll) -> bool {
    poll.running.iter().any(|lease| CallLease::names_suspect(lease))
}

/// The epoch of the first share that may have a call or an order; `None` if the request should end.
pub(super) async fn wait(members: &Members, resource: &str, poll: &WorkerPoll) -> Option<u32> {
    let full_steps: Vec<String> =
        poll.take_by_step.iter().filter(|it| *it.1 == 0).map(|it| it.0.clone()).collect();
    let wait_at = async |epoch: u32| {
        let call = WaitForWorker {
            resource: resource.into(),
            worker: poll.worker.clone(),
            takes: poll.take > 0,
            full_steps: full_steps.clone(),
            bars_suspects: has_suspect(poll),
        };
        (epoch, members.call(To::Share(epoch), call).await)
    };
    let mut waits = FuturesUnordered::new();
    for share in &members.spread.map().shares {
        waits.push(wait_at(share.epoch));
    }
    while let Some((epoch, woken)) = waits.next().await {
        if let Ok(Some(has_orders)) = woken {
            return has_orders.then_some(epoch);
        }
    }
    pending().await
}
