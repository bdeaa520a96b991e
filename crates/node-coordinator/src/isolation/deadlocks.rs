//! Finds and breaks deadlocks that span several databases, which would otherwise last until a
//! timeout.
//!
//! Each database breaks the deadlocks that it sees. But if transaction A waits for B in one
//! database, and B waits for A in another, neither database sees a deadlock. So while a prepare
//! takes long, its resource is asked which branch waits for which. All answers form one graph. In
//! each cycle, the transaction that began last gives way: its machine gets the vote `Lost` for the
//! branch that waits.
//!
//! An application may wait for a lock at any time, so a resource is also asked while it has a
//! session branch that is not decided. A transaction with one gives way only if all others in the
//! cycle have one too: the node cannot run it again.
//!
//! The answers need not be from the same moment: a wait for a transaction lasts until that
//! transaction ends, and a transaction that waits itself has not ended.

pub(super) mod shares;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::{BranchId, Cluster, RunId},
    transaction::{Branch, Index, Input, Voting},
    vote::{Cause, Refusal, Vote},
};
use handfast_node_base::platform::{cluster::node_calls::Members, stored_texts::GidPhrase};
use handfast_participants::{Party, Pending, Prepared, Wait};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::Isolation;
use crate::{model::refusal, resources::Resource};

/// A prepare that takes longer than this may wait for a lock.
const SLOW: Duration = Duration::from_millis(20);
/// The least time between two queries for the lock waits of one resource.
const PAUSE: Duration = Duration::from_millis(40);
/// The time between two questions, as a multiple of the time that the answer took. Under load every
/// prepare is slow, and the questions must not add to the load.
const PAUSE_PER_ANSWER: u32 = 20;
/// The longest time between two questions. It is also used if a resource does not answer, or cannot
/// list its waits.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// Least time between two questions if only sessions are watched, and nobody waits.
const QUIET_PAUSE: Duration = Duration::from_millis(200);

/// If this many runs wait when a deadlock is found, all of them run again, with their branches
/// preparing one after the other. Otherwise each would cause the next deadlock, and only one is
/// found with each query.
const CROWD: usize = 6;

/// What is known of the waits at all resources.
pub(crate) struct Deadlocks {
    /// The nodes whose transactions can be in a cycle with this node's.
    other_nodes: Option<Members>,
    /// The resources that have slow prepares, or sessions.
    watched: Mutex<BTreeMap<String, WatchedResource>>,
    outbox: shares::Outbox,
    reports: Mutex<shares::Reports>,
}

/// A resource with slow prepares, or sessions.
#[derive(Default)]
struct WatchedResource {
    /// The number of slow prepares.
    slow: usize,
    /// The number of session branches that are not decided.
    sessions: usize,
    /// The waits that the resource has listed last, and those that it listed before.
    waits: [Vec<Wait>; 2],
}

/// Selects one of the two counters of a watched resource.
type CounterField = fn(&mut WatchedResource) -> &mut usize;

/// Counts a slow prepare or a session until it is dropped.
struct WatchGuard<'a> {
    count: CounterField,
    isolation: &'a Isolation,
    resource: &'a str,
}

impl Isolation {
    /// Awaits a prepare, and starts a search for deadlocks if it is slow.
    pub(crate) async fn watch(
        self: &Arc<Self>,
        resource: &Arc<Resource>,
        mut prepare: Pending<'_, Prepared>,
    ) -> Prepared {
        if let Ok(prepared) = tokio::time::timeout(SLOW, &mut prepare).await {
            return prepared;
        }
        let _slow = self.start_watching(resource, |watched| &mut watched.slow);
        prepare.await
    }

    /// Searches for deadlocks at the resource of a session branch, until this is dropped.
    pub(super) async fn watch_session(self: Arc<Self>, resource: Arc<Resource>) {
        tokio::time::sleep(SLOW).await;
        let _slow = self.start_watching(&resource, |watched| &mut watched.sessions);
        std::future::pending().await
    }

    /// Counts a reason to watch a resource, and starts the task that polls its waits if none runs.
    fn start_watching<'a>(
        self: &'a Arc<Self>,
        resource: &'a Arc<Resource>,
        count: CounterField,
    ) -> WatchGuard<'a> {
        let mut all = self.deadlocks.lock();
        if !all.contains_key(&resource.name) {
            self.role.tasks().spawn(poll_waits(Arc::clone(self), Arc::clone(resource)));
        }
        *count(all.entry(resource.name.clone()).or_default()) += 1;
        WatchGuard { count, isolation: self, resource: &resource.name }
    }

    /// Whether the branches of a new transaction prepare one after the other.
    pub(crate) fn goes_in_order(&self, branches: &[Branch]) -> bool {
        let mut at = branches.iter().filter_map(|branch| self.resources.get(&branch.resource));
        branches.len() > 1 && at.any(|resource| resource.prepares_sequentially())
    }

    /// Notes that a transaction collided with others and continues as another run.
    pub(crate) fn again(&self, (run, next): (RunId, RunId), voting: Option<&Voting>) {
        self.runs.table().again(run, next);
        self.admission.again(next);
        self.telemetry.metrics().again();
        let branches = voting.into_iter().flat_map(|voting| &voting.branches);
        let at = branches.filter_map(|voter| self.resources.get(&voter.resource));
        at.for_each(|resource| resource.collided());
    }

    /// The `waits_for` of a branch that waits for a lock, as far as its resource has told.
    pub(crate) fn lock_holder(&self, resource: &str, branch: &BranchId) -> Option<String> {
        let is_its = |wait: &&Wait| matches!(&wait.waiter, Party::Branch(it) if it == branch);
        let holder = self.deadlocks.lock().get(resource)?.waits[0].iter().find(is_its)?.clone();
        let holder = match holder.holder {
            Party::Branch(other) => {
                let is_ours = other.cluster == *self.runs.cluster();
                match self.runs.table().gid(other.run).filter(|_| is_ours) {
                    Some(gid) => return Some(GidPhrase::DatabaseLockHolder.write(&gid, "")),
                    None => format!("branch `{other}`"),
                }
            }
            Party::Session(number) => format!("session {number} of the database"),
        };
        Some(holder + ", whose lock it waits for")
    }

    /// Makes one transaction of each cycle give way.
    async fn break_cycles(self: &Arc<Self>) {
        let (waits, own) = {
            let watched = self.deadlocks.lock();
            let own = watched.values().flat_map(|watched| {
                let [last, before] = &watched.waits;
                // Few waits are between branches of one run, so `before` is searched for few.
                let own = last.iter().filter_map(|wait| Some((wait, of_one_run(wait)?)));
                own.filter(|(wait, _)| before.contains(wait)).map(|(_, own)| own)
            });
            let own: Vec<_> = own.collect();
            let waits = watched.iter().flat_map(|(resource, watched)| {
                watched.waits[0].iter().filter_map(|wait| Edge::new(resource, wait))
            });
            (waits.collect::<Vec<_>>(), own)
        };
        for (waiter, holder) in
            own.into_iter().filter(|(waiter, _)| waiter.cluster == *self.runs.cluster())
        {
            self.abort_self_deadlock(waiter.run, waiter.index, holder).await;
        }
        let now = Instant::now();
        let now_ms = self.role.time_of_day_ms();
        let began = |node: &Node| {
            let run = node.run_of(self.runs.cluster())?;
            let open = self.runs.table().since(run).map(|since| (!self.sessions.has(run), since));
            open.or_else(|| {
                let age_ms = now_ms.saturating_sub(self.leases.began_at_ms(run)?);
                Some((false, now.checked_sub(Duration::from_millis(age_ms)).unwrap_or(now)))
            })
        };
        let mut reported = self.deadlocks.other_nodes.is_some().then(|| waits.clone());
        // A run that is not open any more waits for nothing. One of another share is not open here.
        let is_gone =
            |node: &Node| node.run_of(self.runs.cluster()).is_some() && began(node).is_none();
        let waits = waits.into_iter().filter(|edge| !is_gone(&edge.from) && !is_gone(&edge.to));
        let waits: Vec<_> = waits.collect();
        if cycle(&waits).is_some() {
            let run_of = |edge: &Edge| edge.from.run_of(self.runs.cluster());
            let waiting = waits.iter().filter_map(|edge| Some((run_of(edge)?, edge.branch)));
            let mut waiting: BTreeMap<RunId, Index> = waiting.collect();
            let victims = victims(waits, began);
            if victims.is_empty() || waiting.len() < CROWD {
                waiting.clear();
            }
            if let Some(reported) = &mut reported {
                reported.retain(|edge| victims.iter().all(|(run, _)| run_of(edge) != Some(*run)));
            }
            self.give_way(victims, waiting).await;
        }
        reported.into_iter().for_each(|waits| self.report_waits(waits));
    }

    /// Aborts the current run of each victim, and of each other waiting run (`crowd`) that can then
    /// run again in order.
    async fn give_way(&self, mut victims: Vec<(RunId, Index)>, crowd: BTreeMap<RunId, Index>) {
        if !crowd.is_empty() {
            victims.extend(self.able_to_run_in_order(crowd).await);
        }
        for (run, branch) in victims {
            let why = "it waited for a lock in a deadlock that runs through several resources";
            self.vote_lost(run, branch, refusal("deadlock", why));
        }
    }

    /// Those of these runs whose branches prepare side by side, and that can run again in order.
    async fn able_to_run_in_order(&self, runs: BTreeMap<RunId, Index>) -> Vec<(RunId, Index)> {
        let named = runs.into_iter().filter_map(|run| Some((self.runs.table().gid(run.0)?, run)));
        let named: Vec<_> = named.collect();
        let unordered = self.runs.ask(move |partition| {
            let is_unordered = |gid: &str| {
                let voting = partition.machine(gid).and_then(|(_, live)| live.voting.as_ref());
                voting.is_some_and(|it| {
                    it.again.is_some() && it.is_at_once() && it.branches.len() > 1
                })
            };
            named.into_iter().filter(|(gid, _)| is_unordered(gid)).map(|(_, run)| run).collect()
        });
        unordered.await.unwrap_or_default()
    }

    /// Ends a run in which one branch waits for a lock of another. The lock is kept until both have
    /// voted, so waiting cannot help.
    async fn abort_self_deadlock(&self, run: RunId, waiter: Index, holder: Index) {
        let Some(gid) = self.runs.table().gid(run) else {
            let message = "one of its sessions waits for a lock of another".into();
            let why = Refusal { code: "own_deadlock".into(), message, cause: Cause::Request };
            return self.vote_lost(run, waiter, why);
        };
        let names = self.runs.ask(move |partition| {
            let voting = partition.machine(&gid)?.1.voting.as_ref()?;
            let name = |at: Index| Some(voting.branches.get(usize::from(at))?.name.clone());
            Some((name(waiter)?, name(holder)?))
        });
        let Ok(Some((name, other))) = names.await else { return };
        let message = format!(
            "branch `{name}` waits for a lock of branch `{other}` of the same transaction, which \
             keeps it until both have voted"
        );
        let why = Refusal { code: "own_deadlock".into(), message, cause: Cause::Request };
        self.vote_lost(run, waiter, why);
    }

    /// Ends a run by giving its machine the vote `Lost` for this branch.
    fn vote_lost(&self, run: RunId, branch: Index, why: Refusal) {
        let Some(gid) = self.runs.table().gid(run) else { return self.leases.give_way(run, why) };
        tracing::debug!(gid = &*gid, branch, code = why.code, "a branch gives way");
        // If it has voted meanwhile, this changes nothing.
        self.runs.send(&gid, Input::Voted { run, branch, vote: Vote::Lost(why), tried: None });
    }
}

/// Asks a resource for its waits as long as it has slow prepares, or sessions.
async fn poll_waits(isolation: Arc<Isolation>, resource: Arc<Resource>) {
    loop {
        let asked = Instant::now();
        let mut answer = resource.participant.waits().await;
        if let Ok(waits) = &mut answer {
            isolation.leases.name_branches(&resource.name, waits).await;
        }
        let mut pause = match answer {
            Ok(_) => (asked.elapsed() * PAUSE_PER_ANSWER).clamp(PAUSE, LONG_PAUSE),
            Err(_) => LONG_PAUSE,
        };
        // Branches that prepare one after the other no longer deadlock. But if they still wait for
        // each other, they would deadlock again, so the resource stays in that mode.
        let is_between_branches = |wait: &Wait| {
            matches!((&wait.waiter, &wait.holder), (Party::Branch(_), Party::Branch(_)))
        };
        if resource.prepares_sequentially() && answer.iter().flatten().any(is_between_branches) {
            resource.collided();
        }
        isolation.learn_hot_rows(&resource, answer.as_deref().unwrap_or_default());
        {
            let mut all = isolation.deadlocks.lock();
            let Some(watched) = all.get_mut(&resource.name) else { return };
            if watched.slow + watched.sessions == 0 {
                all.remove(&resource.name);
                break;
            }
            watched.waits.swap(0, 1);
            watched.waits[0] = answer.unwrap_or_default();
            if watched.slow == 0 && watched.waits[0].is_empty() {
                pause = pause.max(QUIET_PAUSE);
            }
        }
        isolation.break_cycles().await;
        tokio::time::sleep(pause).await;
    }
    if isolation.deadlocks.other_nodes.is_some() {
        // The owner must hear that the waits at this resource are over.
        isolation.break_cycles().await;
    }
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        if let Some(watched) = self.isolation.deadlocks.lock().get_mut(self.resource) {
            *(self.count)(watched) -= 1;
        }
    }
}

impl Deadlocks {
    pub(super) fn new(other_nodes: Option<Members>) -> Self {
        let (watched, outbox, reports) = Default::default();
        Self { other_nodes, watched, outbox, reports }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, WatchedResource>> {
        self.watched.lock()
    }
}

/// The branches, if one waits for another of the same run.
fn of_one_run(wait: &Wait) -> Option<(BranchId, Index)> {
    let (Party::Branch(waiter), Party::Branch(holder)) = (&wait.waiter, &wait.holder) else {
        return None;
    };
    let is_own = (&waiter.cluster, waiter.run) == (&holder.cluster, holder.run);
    (is_own && waiter.index != holder.index).then(|| (waiter.clone(), holder.index))
}

/// A node of the wait-for graph: a party that waits, or that others wait for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Node {
    /// A run, with its branches at all resources.
    Run(Cluster, RunId),
    /// Another session at a resource, not one of ours.
    Session(String, u64),
}

impl Node {
    /// The run, if it is one of this cluster.
    fn run_of(&self, ours: &Cluster) -> Option<RunId> {
        match self {
            Self::Run(cluster, run) if cluster == ours => Some(*run),
            _ => None,
        }
    }
}

/// An edge of the wait-for graph: `from` waits for a lock of `to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Edge {
    from: Node,
    /// The branch that waits; 0 for a session.
    branch: Index,
    to: Node,
}

impl Edge {
    /// `None` if a run waits for itself.
    fn new(resource: &str, wait: &Wait) -> Option<Self> {
        let node = |party: &Party| match party {
            Party::Branch(branch) => (Node::Run(branch.cluster.clone(), branch.run), branch.index),
            Party::Session(number) => (Node::Session(resource.into(), *number), 0),
        };
        let ((from, branch), (to, _)) = (node(&wait.waiter), node(&wait.holder));
        (from != to).then_some(Self { from, branch, to })
    }
}

/// For each cycle, the run that began last, with its branch that waits. `began` returns `None` for
/// nodes that cannot give way.
fn victims<T: Ord>(
    mut edges: Vec<Edge>,
    began: impl Fn(&Node) -> Option<T>,
) -> Vec<(RunId, Index)> {
    let mut victims = Vec::new();
    while let Some(cycle) = cycle(&edges) {
        let last = cycle.iter().filter_map(|edge| Some((began(&edge.from)?, &edge.from, edge)));
        let last = last.max_by(|one, other| (&one.0, one.1).cmp(&(&other.0, other.1)));
        let broken = last.map_or(cycle[0], |(.., edge)| edge).clone();
        if let (Node::Run(_, run), Some(_)) = (&broken.from, began(&broken.from)) {
            victims.push((*run, broken.branch));
        }
        edges.retain(|edge| edge.from != broken.from);
    }
    victims
}

/// Any cycle: its edges, in order.
fn cycle(edges: &[Edge]) -> Option<Vec<&Edge>> {
    let mut from: BTreeMap<&Node, Vec<&Edge>> = BTreeMap::new();
    for edge in edges {
        from.entry(&edge.from).or_default().push(edge);
    }
    let mut done: BTreeSet<&Node> = BTreeSet::new();
    for start in from.keys() {
        if done.contains(start) {
            continue;
        }
        // The path to the current node, and for each node on it the edges that were not followed
        // yet.
        let mut way: Vec<&Edge> = Vec::new();
        let mut open = vec![from[start].clone()];
        while let Some(next) = open.last_mut() {
            let Some(edge) = next.pop() else {
                open.pop();
                done.extend(way.pop().map(|edge| &edge.to));
                continue;
            };
            // This check comes first, because it holds for most edges if many wait for one node.
            if done.contains(&edge.to) {
                continue;
            }
            way.push(edge);
            if let Some(at) = way.iter().position(|before| before.from == edge.to) {
                return Some(way.split_off(at));
            }
            open.push(from.get(&edge.to).cloned().unwrap_or_default());
        }
        done.insert(start);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(number: u64) -> Node {
        let cluster = Cluster::new("c").expect("a name");
        Node::Run(cluster, RunId { epoch: 1, number })
    }

    fn edges(pairs: &[(u64, u64)]) -> Vec<Edge> {
        // Numbers from 100 on are sessions of others.
        let node = |number| match number {
            100.. => Node::Session("a".into(), number),
            _ => run(number),
        };
        let edge = |(from, to): &(u64, u64)| Edge {
            from: node(*from),
            branch: Index::try_from(*to % 100).expect("small"),
            to: node(*to),
        };
        pairs.iter().map(edge).collect()
    }

    /// Runs began in the order of their numbers.
    fn of(pairs: &[(u64, u64)]) -> Vec<(u64, Index)> {
        let began = |node: &Node| match node {
            Node::Run(_, run) => Some(run.number),
            Node::Session(..) => None,
        };
        let victims = victims(edges(pairs), began);
        victims.into_iter().map(|(run, branch)| (run.number, branch)).collect()
    }

    #[test]
    fn the_last_of_each_cycle_gives_way() {
        assert_eq!(of(&[]), []);
        assert_eq!(of(&[(1, 2), (2, 3), (4, 3), (1, 3), (5, 1)]), []);
        assert_eq!(of(&[(1, 2), (2, 1)]), [(2, 1)]);
        assert_eq!(of(&[(1, 2), (3, 1), (2, 3)]), [(3, 1)]);
        // A run that only waits for runs in the cycle is left alone.
        assert_eq!(of(&[(9, 1), (1, 2), (2, 1)]), [(2, 1)]);
        // Through a session of others, which cannot give way.
        assert_eq!(of(&[(1, 100), (100, 2), (2, 1)]), [(2, 1)]);
        assert_eq!(of(&[(100, 101), (101, 100)]), []);
        // Two separate cycles, and two that share a run.
        assert_eq!(of(&[(1, 2), (2, 1), (3, 4), (4, 3)]).len(), 2);
        assert_eq!(of(&[(1, 3), (3, 1), (2, 3), (3, 2)]), [(3, 2)]);
    }

    /// Each run waits for all before it. This would take minutes if every wait were followed from
    /// every other.
    #[test]
    fn many_who_wait_for_one_row_are_looked_through_once() {
        let began = |node: &Node| matches!(node, Node::Run(..)).then_some(0);
        let edge = |from, to| Edge { from: run(from), branch: 0, to: run(to) };
        let edges = (1..800).flat_map(|from| (0..from).map(move |to| edge(from, to)));
        assert_eq!(victims(edges.collect(), began), []);
    }
}
