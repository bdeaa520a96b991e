//! Serves the long poll by which a *worker*, a user's process that runs the functions of sagas,
//! reports results, renews its leases and takes new calls. It also lists the workers and their
//! queues for operators.
//!
//! The response is sent only after the reported results are synced, or tells the worker to send
//! them again, so a crash loses none. A call is queued at the node that runs its transaction. In a
//! spread cluster, the node that gets a poll therefore sends a part of it to each node: see
//! [`shares`].

mod ended_steps;
mod leases;
pub(super) mod shares;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{join_all, try_join_all};
use handfast_core::id::check_name;
use handfast_node_base::{
    platform::{
        context::Permit,
        scope::{Hide as _, Scope},
    },
    problem::{Problem, codes},
};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};

use self::shares::ListWorkers;
use super::{Api, ScopedApi};
use crate::{
    model::{Rejected, functions::function_of},
    resources::workers::{
        CallLease, PollContext, PollOutcome, RECENT_FAILURES_MAX, TakeLimits, Workers,
        protocol::{WorkerLine, WorkerList, WorkerOrders, WorkerPoll, WorkerQueue},
    },
};

const SAGAS_MAX: usize = 1_024;
/// Most functions of one worker at once, and most results of one request.
const CAPACITY_MAX: usize = 4_096;
/// How often a request is woken for calls that others take first.
const ROUNDS_MAX: u32 = 100;
/// The longest `NAME@VERSION`.
const SAGA_BYTES_MAX: usize = 75;
/// Most runs that are looked up to show the failures of workers to a token with resources.
const CHECKED_RUNS_MAX: usize = 100;

/// The orders that one node, or all nodes together, have for a worker.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Exchanged {
    orders: WorkerOrders,
    /// Whether the worker must stop a function, and does not know that yet.
    has_news: bool,
}

impl ScopedApi<'_> {
    /// Takes a worker's results, renews its leases, and gives it calls. If there is nothing to tell
    /// it, this waits.
    pub async fn poll(
        self,
        resource: &str,
        mut poll: WorkerPoll,
        permit: &dyn Permit,
    ) -> Result<WorkerOrders, Problem> {
        self.scope.check_resource("resource", resource)?;
        self.api.role.ownership().check_for_open_work().await?;
        let api = self.api;
        let workers = self.api.workers(resource)?;
        let lease = workers.lease();
        check_poll(&poll)?;
        if self.scope.sagas().is_some() {
            let mut names = poll.sagas.iter().filter_map(|saga| saga.rsplit_once('@'));
            names.try_for_each(|(name, _)| self.scope.check_saga("sagas", name))?;
        }
        let over_at = Instant::now() + Duration::from_millis(poll.wait_ms).min(lease / 4);
        let at = (resource, self.scope);
        let mut share = None;
        let mut is_waiting = false;
        let mut rounds = 0..ROUNDS_MAX;
        loop {
            let Exchanged { mut orders, has_news } = match api.role.ownership().members() {
                None => api.exchange(at, &mut poll, false).await?,
                Some(members) => shares::exchange(members, at, &mut poll, (share, lease / 4)).await,
            };
            orders.lease_ms = lease.as_millis() as u64;
            orders.takes_function_names = api.is_migrated();
            orders.takes_retry_after = true;
            orders.takes_given_back = !api.runs.has_older_nodes();
            let has_orders = has_news || !orders.calls.is_empty() || !orders.send_again.is_empty();
            if has_orders || Instant::now() >= over_at || rounds.next().is_none() {
                return Ok(orders);
            }
            // If no slot for waiting requests is free, the request keeps its ordinary slot.
            is_waiting = is_waiting || permit.wait().is_ok();
            let woken = async {
                match api.role.ownership().members() {
                    None => {
                        let limits = TakeLimits::new(poll.take_by_step.clone(), false);
                        workers.wait(&poll.worker, poll.take > 0, limits).await.then_some(None)
                    }
                    Some(members) => shares::wait(members, resource, &poll).await.map(Some),
                }
            };
            match api.role.ownership().unless_stopping(timeout_at(over_at, woken)).await {
                Some(Ok(Some(at_share))) => share = at_share,
                // The worker pauses after an error, and so does not ask a stopping node in a loop.
                None if orders.stop.is_empty() => {
                    return Err(Problem::new(&codes::STOPPING, "the node is stopping"));
                }
                _ => return Ok(orders),
            }
        }
    }

    /// The workers of the token's resources, and the calls that wait for them.
    pub async fn workers(self) -> Result<WorkerList, Problem> {
        let api = self.api;
        let call = ListWorkers(self.scope.clone());
        api.role.ownership().check_for_open_work().await?;
        let here = async { Ok::<_, Problem>(api.own_workers(self.scope)) };
        let gathered = api.role.gather(call, here).await?;
        let unchecked = gathered.unchecked("the calls of workers");
        let mut list = WorkerList { unchecked, ..merge_lists(gathered.found()) };
        if !self.scope.is_all() {
            Box::pin(self.hide_foreign_failures(&mut list.workers)).await;
        }
        Ok(list)
    }

    /// Removes the failures of runs outside the scope. A token may see a worker without seeing all
    /// runs that it works for.
    async fn hide_foreign_failures(self, workers: &mut [WorkerLine]) {
        let most = if self.scope.resources().is_some() { CHECKED_RUNS_MAX } else { usize::MAX };
        let mut gids = BTreeSet::new();
        for worker in &*workers {
            gids.extend(worker.recent_failures.iter().map(|failure| failure.gid.clone()));
        }
        let mut checks = Vec::new();
        for gid in gids.into_iter().take(most) {
            checks.push(async move { self.has(&gid).await.unwrap_or(false).then_some(gid) });
        }
        let in_scope = BTreeSet::from_iter(join_all(checks).await.into_iter().flatten());
        for WorkerLine { recent_failures, .. } in workers {
            recent_failures.retain(|failure| in_scope.contains(&failure.gid));
            recent_failures.iter_mut().for_each(|failure| failure.message.hide(self.scope));
        }
    }
}

impl Api {
    fn workers(&self, resource: &str) -> Result<&Arc<Workers>, Problem> {
        let found = self.resources.get(resource).and_then(|it| it.workers.as_ref());
        found.ok_or_else(|| {
            let detail = format!("{resource:?} is not a resource of workers");
            let cure = "Use the resource `workers`, or configure one with `url = \"worker:\"`.";
            Problem::new(&codes::NO_SUCH_RESOURCE, detail).cure(cure)
        })
    }

    /// One round of a request on this node. It takes the results out of `poll`.
    async fn exchange(
        &self,
        (resource, scope): (&str, &Scope),
        poll: &mut WorkerPoll,
        bars_suspects: bool,
    ) -> Result<Exchanged, Problem> {
        let workers = self.workers(resource)?;
        let foreign = self.leases_of_other_sagas(workers, scope, poll).await?;
        let is_here = |lease: &str| self.role.holds(CallLease::gid_in(lease));
        let (results, elsewhere): (Vec<_>, Vec<_>) =
            std::mem::take(&mut poll.results).into_iter().partition(|it| is_here(&it.lease));
        poll.running.retain(|lease| is_here(lease));
        let reported = Vec::from_iter(results.iter().map(|it| it.lease.clone()));
        let table = self.runs.table();
        let (receipt, mut receipts) = mpsc::channel(1);
        let is_taken_over = |gid: &str, run| match table.gid(run) {
            Some(own) => *own == *gid && table.has_begun_elsewhere(run),
            None => self.isolation.may_keep_locks(gid),
        };
        let context = PollContext {
            scope,
            receipt: &receipt,
            foreign: &foreign,
            is_taken_over: &is_taken_over,
        };
        let PollOutcome { mut orders, has_news, late, unclaimed } =
            workers.handle_poll((poll, results), &context)?;
        drop(receipt);
        unclaimed.iter().for_each(|lease| self.wake_call_of(lease));
        if !late.is_empty() {
            orders.send_again = Box::pin(self.send_late_results(resource, &late)).await;
            orders.send_again.retain(|lease| is_here(lease));
        }
        if !reported.is_empty() {
            receipts.recv().await;
            // This empty job runs after the turn that has taken these results and synced them.
            self.runs.ask(|_| ()).await?;
        }
        // A block (hash slot) that has moved to another node meanwhile has taken its leases along.
        orders.stop.retain(|stop| is_here(&stop.lease));
        orders.send_again.extend(reported.into_iter().filter(|lease| !is_here(lease)));
        orders.send_again.extend(elsewhere.into_iter().map(|result| result.lease));
        if poll.wants_other_leases {
            orders.other_leases = workers.other_leases(poll, scope);
        }
        if poll.take > 0 {
            self.role.ownership().check_for_open_work().await?;
            orders.calls = workers.take(poll, scope, bars_suspects, self.role.time_of_day_ms());
        }
        Ok(Exchanged { orders, has_news })
    }

    /// If a token lists sagas, the leases in its request that are of none of them. A lease can be
    /// guessed, and after a start even a made-up one attaches to its branch.
    async fn leases_of_other_sagas(
        &self,
        workers: &Workers,
        scope: &Scope,
        poll: &WorkerPoll,
    ) -> Result<HashSet<String>, Rejected> {
        if scope.sagas().is_none() {
            return Ok(HashSet::new());
        }
        let leases = poll.running.iter().chain(poll.results.iter().map(|it| &it.lease));
        let judged = leases.map(|text| async move {
            let saga = self.saga_of_lease(workers, text).await?;
            Ok::<_, Rejected>((!scope.lists_saga(saga.as_deref())).then(|| text.clone()))
        });
        Ok(try_join_all(Vec::from_iter(judged)).await?.into_iter().flatten().collect())
    }

    /// The saga whose function a lease names.
    async fn saga_of_lease(
        &self,
        workers: &Workers,
        text: &str,
    ) -> Result<Option<Arc<str>>, Rejected> {
        let Some((lease, _)) = CallLease::parse(text) else { return Ok(None) };
        if let Some(saga) = workers.saga_of(&lease) {
            return Ok(Some(saga));
        }
        let known = Box::pin(self.runs.known(&lease.gid)).await?;
        let id = lease.branch_and_item().map(|(id, _)| id);
        let function = known.as_ref().zip(id).and_then(|(known, id)| function_of(known, id.index));
        Ok(function.map(|function| function.saga.into()))
    }

    /// Ends the calls of a branch that wait for a worker, a limit or a suspension, and returns when
    /// the machine knows that.
    pub(super) async fn withdraw_waiting_calls(&self, gid: &str, branch: Option<&str>) {
        let Some(name) = branch else { return };
        let Ok(Some(known)) = self.runs.known(gid).await else { return };
        let Some((at, branch)) = (0..).zip(&known.branches).find(|it| it.1.name == name) else {
            return;
        };
        self.execution.withdraw_throttled(gid, at);
        let (receipt, mut receipts) = mpsc::channel(1);
        if let Ok(workers) = self.workers(&branch.resource) {
            workers.withdraw(&gid.into(), at, Some(&receipt));
        }
        drop(receipt);
        receipts.recv().await;
    }

    fn own_workers(&self, scope: &Scope) -> WorkerList {
        let mut list = WorkerList::default();
        let starts = self.telemetry.troubles().pending_starts.within(scope);
        for resource in self.resources.values().filter(|it| scope.has_resource(&it.name)) {
            let Some(workers) = &resource.workers else { continue };
            let asleep = self.execution.queued_functions(&resource.name, scope);
            workers.list(&resource.name, scope, &asleep, &starts, self.runs.table(), &mut list);
        }
        list
    }
}

fn check_poll(poll: &WorkerPoll) -> Result<(), Problem> {
    let bad_name = |field: &str, why: &dyn std::fmt::Display| {
        Err(Problem::new(&codes::BAD_NAME, format!("`{field}`: {why}")))
    };
    if let Err(why) = check_name(&poll.worker) {
        return bad_name("worker", &why);
    }
    let is_saga = |saga: &str| {
        let version = saga.rsplit_once('@').map(|(_, version)| version.parse::<u32>());
        saga.len() <= SAGA_BYTES_MAX && matches!(version, Some(Ok(_)))
    };
    if let Some(saga) = poll.sagas.iter().find(|saga| !is_saga(saga)) {
        return bad_name("sagas", &format!("{saga:?} is not a name with a version: `order@1`"));
    }
    let is_step = |step: &str| {
        step.split_once('/').is_some_and(|(saga, name)| is_saga(saga) && check_name(name).is_ok())
    };
    if let Some(step) = poll.take_by_step.keys().find(|step| !is_step(step)) {
        let why = format!("{step:?} is not a step with its saga and version: `order@1/mail`");
        return bad_name("take_by_step", &why);
    }
    let counts = [
        ("sagas", poll.sagas.len(), SAGAS_MAX),
        ("capacity", poll.capacity, CAPACITY_MAX),
        ("take", poll.take, CAPACITY_MAX),
        ("take_by_step", poll.take_by_step.len(), CAPACITY_MAX),
        ("running", poll.running.len(), CAPACITY_MAX),
        ("results", poll.results.len(), CAPACITY_MAX),
    ];
    let Some((field, count, most)) = counts.into_iter().find(|(_, count, most)| count > most)
    else {
        return Ok(());
    };
    let detail = format!("`{field}` has {count}; the limit is {most}");
    Err(Problem::new(&codes::BAD_CALL, detail).cure("Run more and smaller workers."))
}

/// Merges the lists of all nodes. Each node knows every worker, but has only a part of the calls.
fn merge_lists(lists: impl Iterator<Item = WorkerList>) -> WorkerList {
    let mut workers = BTreeMap::new();
    let mut queues = BTreeMap::new();
    let queue_of = |resource: &str, saga: &str| {
        let resource = resource.to_owned();
        let saga = saga.to_owned();
        ((resource.clone(), saga.clone()), WorkerQueue { resource, saga, ..Default::default() })
    };
    for list in lists {
        for worker in list.workers {
            let key = (worker.resource.clone(), worker.name.clone());
            let idle = WorkerLine {
                running: 0,
                overdue: 0,
                failures: 0,
                recent_failures: Vec::new(),
                ..worker.clone()
            };
            let all = workers.entry(key).or_insert(idle);
            all.running += worker.running;
            all.overdue += worker.overdue;
            all.stopping |= worker.stopping;
            all.failures += worker.failures;
            all.recent_failures.extend(worker.recent_failures);
            all.recent_failures.sort_by_key(|failure| Reverse(failure.at_ms));
            all.recent_failures.truncate(RECENT_FAILURES_MAX);
        }
        for part in list.queues {
            let (key, empty) = queue_of(&part.resource, &part.saga);
            let all = queues.entry(key).or_insert(empty);
            all.workers = all.workers.max(part.workers);
            all.running += part.running;
            all.overdue += part.overdue;
            all.waiting += part.waiting;
            all.pending_starts += part.pending_starts;
            all.oldest_waiting_ms = all.oldest_waiting_ms.max(part.oldest_waiting_ms);
        }
    }
    workers.retain(|_, worker| !worker.stopping || worker.running > 0);
    let with_calls = BTreeSet::from_iter(queues.keys().cloned());
    for worker in workers.values().filter(|worker| !worker.stopping) {
        let own = worker.sagas.iter().map(|saga| queue_of(&worker.resource, saga));
        for (key, empty) in own.filter(|(key, _)| !with_calls.contains(key)) {
            queues.entry(key).or_insert(empty).workers += 1;
        }
    }
    let workers = workers.into_values().collect();
    let queues = queues.into_values().collect();
    WorkerList { workers, queues, unchecked: None }
}
