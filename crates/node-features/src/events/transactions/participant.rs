//! Makes the event store a participant in two-phase commit, so that events commit atomically with
//! changes in databases. The coordinator calls it through the trait `Participant`.
//!
//! A branch is prepared in the store under its id, and the store keeps the branch's checks true
//! until it commits or rolls back. A conflicting branch waits, as for a lock of a database. After a
//! crash, recovery finds the prepared branches in the store's list of branches in doubt.

mod calls;
mod reader;
mod remote;

use std::{collections::BTreeMap, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster},
    vote::{Ack, Cause, Proof, Refusal, Reply, Vote},
    work::Work,
};
use handfast_events::{
    NodeStore,
    store::{self, Append, BranchState, Check, Command, Conflict, Expect, Found, Receipt},
};
use handfast_node_base::problem::events::{AppendParts, in_one_line};
use handfast_participants::{
    Asked, Branch, Capabilities, Finding, InDoubt, Level, Mark, Participant, Party, Pending,
    Prepared, Reader, ServiceCall, Unreachable, Wait, refusal,
};
use handfast_runtime::now_ms;
use handfast_wire::AppendedEvents;
use parking_lot::Mutex;
use tokio::{sync::broadcast, time::Instant};

pub use self::{
    calls::{AskEvents, ChangeEvents},
    remote::RemoteStore,
};
use super::{
    rows::{Selection, refused},
    work::{BranchWork, lock_streams},
};
use crate::events::{Events, upkeep::clock};

/// The name of the resource that every node has, and its kind.
pub const EVENTS: &str = "events";

/// Most time to wait for another branch that is prepared, as for a lock of a database.
const WAIT: Duration = Duration::from_secs(5);
/// Most time to wait for a commit that is on its way. It takes one sync.
const END_WAIT: Duration = Duration::from_secs(1);
/// The capacity of the channel that tells waiting branches which branches have ended.
const ENDS_MAX: usize = 1_024;

/// The event store of a node as a participant.
pub struct EventStore {
    events: Events,
    cluster: Cluster,
    /// Announces each branch that was told to commit or roll back.
    ended: broadcast::Sender<BranchId>,
    /// The branches that wait, each with the one that it waits for.
    waits: Mutex<BTreeMap<BranchId, BranchId>>,
}

/// A branch that waits, until this is dropped.
struct Waiting<'a> {
    store: &'a EventStore,
    branch: &'a BranchId,
}

fn parsed(work: &Work) -> Result<BranchWork, Refusal> {
    let Work::Events(text) = work else {
        let why = "this resource is the event store: it takes `events` and `read`";
        return Err(refusal("wrong_work", Cause::Request, why));
    };
    serde_json::from_str(text).map_err(|why| refusal("bad_events", Cause::Request, why.to_string()))
}

impl EventStore {
    /// Which kinds of branch the event store takes.
    pub const CAPABILITIES: Capabilities = {
        let mut can = Capabilities::NONE;
        can.takes_snapshots = true;
        can.shares_snapshots = true;
        can
    };

    /// Makes the event store a participant in the transactions of `cluster`.
    pub fn new(events: Events, cluster: Cluster) -> Self {
        Self { events, cluster, ended: broadcast::Sender::new(ENDS_MAX), waits: Mutex::default() }
    }

    async fn ask_to_prepare(&self, branch: BranchId, work: Work, within: Duration) -> Prepared {
        let until = Instant::now() + within;
        let (asked, read) = match self.admitted(&work).await {
            Ok(admitted) => admitted,
            Err(why) => return Prepared::no(why),
        };
        // The branch locks first, so what it then reads stays true, however busy the store is.
        let prepared = self.prepare_append(&branch, asked, within.min(WAIT)).await;
        let (Vote::Yes(_), Some(read)) = (&prepared.vote, read) else { return prepared };
        let left = until.saturating_duration_since(Instant::now());
        let why = match self.events.open_store().map(|store| store.last_position()) {
            Ok(last) => match self.events.rows(read, last, left).await {
                Ok(rows) => return Prepared { rows: vec![rows], ..prepared },
                Err(why) => why,
            },
            Err(closed) => refused(closed.into()),
        };
        match self.abort(branch, Proof::default()).await {
            Ack::Finished => Prepared::no(why),
            _ => Prepared::lost(why),
        }
    }

    /// What a branch prepares, with its locks, and what it reads then.
    async fn admitted(
        &self,
        work: &Work,
    ) -> Result<((Append, AppendParts), Option<Selection>), Refusal> {
        let work = parsed(work)?;
        let holds_streams = work.holds_streams;
        let (wanted, read) = work.split();
        let read = read.map(Selection::new).transpose().map_err(refused)?;
        let admitted = self.events.admitted(wanted).await;
        let (mut append, mut parts) = admitted.map_err(|problem| problem.refusal())?;
        if let Some(read) = &read {
            append.checks.push(read.lock());
            parts.add_lock("read");
        }
        if holds_streams {
            lock_streams(&mut append, &mut parts);
        }
        Ok(((append, parts), read))
    }

    /// Prepares an append. If only prepared branches are in its way, waits until they have ended,
    /// as databases wait for locks.
    async fn prepare_append(
        &self,
        branch: &BranchId,
        (mut append, parts): (Append, AppendParts),
        wait: Duration,
    ) -> Prepared {
        // If damage takes the record of the branch's end, only ids tell that it has committed.
        for (index, event) in append.events.iter_mut().enumerate() {
            event.id.get_or_insert_with(|| format!("{branch}/{index}"));
        }
        let until = Instant::now() + wait;
        loop {
            let mut ended = self.ended.subscribe();
            let command = Command::Prepare { branch: branch.to_string(), append: append.clone() };
            let conflicts = match self.events.carry_out(command).await {
                // After a loss of the log, run ids may come again. Then the store may have
                // committed another append under this name, and a yes would lose this one.
                Ok(receipt) if receipt.is_repeated => {
                    let why = "a branch of this id was prepared here before";
                    return Prepared::lost(refusal("branch_reused", Cause::Request, why));
                }
                Ok(_) => return Prepared { vote: Vote::Yes(Proof::default()), rows: Vec::new() },
                Err(store::Refusal::Conflict(conflicts)) => conflicts,
                Err(refused) => return not_prepared(&refused),
            };
            let Some(holder) = holder(&conflicts) else {
                return Prepared::no(conflict(&parts, &conflicts));
            };
            let _waiting = self.waits_for(branch, holder);
            if !self.unless_leaving(tokio::time::timeout_at(until, ended.recv())).await {
                let why = in_one_line(&parts.failed(&conflicts));
                return Prepared::no(refusal("lock_timeout", Cause::Passing, why));
            }
        }
    }

    /// Whether a wait for the end of a branch is over in time.
    async fn unless_leaving<T, E>(&self, wait: impl Future<Output = Result<T, E>>) -> bool {
        matches!(self.events.ownership().unless_leaving(wait).await, Some(Ok(_)))
    }

    fn waits_for<'a>(&'a self, branch: &'a BranchId, holder: &str) -> Option<Waiting<'a>> {
        self.waits.lock().insert(branch.clone(), BranchId::parse(holder)?);
        Some(Waiting { store: self, branch })
    }

    /// Ends a branch. `against` is the end that it must not have had.
    async fn end(&self, branch: BranchId, command: Command, against: BranchState) -> Ack {
        let ended = self.events.carry_out(command).await;
        // Sending fails if no branch waits, which does no harm.
        let _ = self.ended.send(branch);
        match ended {
            Ok(_) => Ack::Finished,
            Err(store::Refusal::Branch(state)) if state == against => {
                Ack::Heuristic(format!("in the event store, the branch is {state}"))
            }
            Err(store::Refusal::Branch(BranchState::Unknown)) => Ack::Heuristic(
                "the event store does not have the branch that it had prepared: its data are older"
                    .into(),
            ),
            Err(
                why @ (store::Refusal::Busy(_)
                | store::Refusal::Unwritten(_)
                | store::Refusal::Damaged(_)),
            ) => Ack::Unsent(why.to_string()),
            Err(why @ store::Refusal::Unknown(_)) => Ack::Unknown(why.to_string()),
            Err(why) => Ack::Broken(why.to_string()),
        }
    }

    /// Waits a moment for the end of a branch. Returns whether it is no longer prepared.
    async fn ends(&self, branch: &BranchId) -> Result<bool, Unreachable> {
        let until = Instant::now() + END_WAIT;
        let name = branch.to_string();
        loop {
            let mut ended = self.ended.subscribe();
            let prepared =
                |store: &dyn NodeStore| store.prepared().map_err(|error| error.to_string());
            if self.ask(prepared).await?.iter().all(|(branch, _)| *branch != name) {
                return Ok(true);
            }
            // After an error, it may have missed its own end.
            let own = async { while ended.recv().await.is_ok_and(|other| other != *branch) {} };
            if !self.unless_leaving(tokio::time::timeout_at(until, own)).await {
                return Ok(false);
            }
        }
    }

    /// Asks the store on a thread that may block.
    async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&dyn NodeStore) -> Result<T, String> + Send + 'static,
    ) -> Result<T, Unreachable> {
        let asked = self.events.with_store(question).await;
        asked.unwrap_or_else(|closed| Err(closed.to_string())).map_err(Unreachable)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.store.waits.lock().remove(self.branch);
    }
}

impl Participant for EventStore {
    fn kind(&self) -> &'static str {
        EVENTS
    }

    fn capabilities(&self) -> Capabilities {
        Self::CAPABILITIES
    }

    fn reader(&self, _: Duration) -> Pending<'_, Result<Box<dyn Reader>, Refusal>> {
        Box::pin(async {
            self.events.check_active().await.map_err(refused)?;
            Ok(Box::new(reader::SnapshotReader { events: self.events.clone(), last: 0 }) as _)
        })
    }

    fn prepare(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared> {
        Box::pin(self.ask_to_prepare(branch.id, work, within))
    }

    fn commit(&self, branch: BranchId, _: Proof) -> Pending<'_, Ack> {
        let commit = Command::Commit { branch: branch.to_string() };
        Box::pin(self.end(branch, commit, BranchState::RolledBack))
    }

    fn abort(&self, branch: BranchId, _: Proof) -> Pending<'_, Ack> {
        let roll_back = Command::Rollback { branch: branch.to_string() };
        Box::pin(self.end(branch, roll_back, BranchState::Committed))
    }

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        Box::pin(async move { self.events.deliver(&call.call).await })
    }

    fn output(&self, branch: BranchId) -> Asked<'_, Option<String>> {
        Box::pin(async move {
            // A question must not commit anything.
            if !self.ends(&branch).await? {
                return Ok(None);
            }
            // To commit a branch once more changes nothing, and returns what the first time did.
            let again = self.events.carry_out(Command::Commit { branch: branch.to_string() }).await;
            let receipt = again.map_err(|why| Unreachable(why.to_string()))?;
            self.ask(move |store| appended(store, &receipt)).await
        })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async {
            let prepared =
                |store: &dyn NodeStore| store.prepared().map_err(|error| error.to_string());
            let mut found = InDoubt::default();
            let now_ms = now_ms();
            for (branch, at_ms) in self.ask(prepared).await? {
                let age_ms = now_ms.saturating_sub(at_ms);
                found.add(&self.cluster, BranchId::parse(&branch), Some(age_ms));
            }
            Ok(found)
        })
    }

    fn marks(&self, branches: Vec<(BranchId, Proof)>) -> Asked<'_, Vec<Mark>> {
        // One by one: each may be a round trip to the store, and a hand-over waits for what blocks.
        Box::pin(async move {
            let mut marks = Vec::with_capacity(branches.len());
            for (branch, _) in branches {
                marks.push(self.ask(move |store| mark(store, &branch)).await?);
            }
            Ok(marks)
        })
    }

    fn waits(&self) -> Asked<'_, Vec<Wait>> {
        let wait = |(waiter, holder): (&BranchId, &BranchId)| Wait {
            waiter: Party::Branch(waiter.clone()),
            holder: Party::Branch(holder.clone()),
        };
        let waits = self.waits.lock().iter().map(wait).collect();
        Box::pin(async { Ok(waits) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async {
            let last = |store: &dyn NodeStore| match store.failure() {
                None => Ok((store.last_position(), clock::ahead_ms(store))),
                Some(error) => Err(error.to_string()),
            };
            let (level, message, cure) = match self.ask(last).await {
                Ok((_, ahead_ms)) if ahead_ms > clock::TOLERANCE_MS => {
                    let message = format!("its clock is {} s ahead", ahead_ms / 1_000);
                    (Level::Warning, message, clock::CURE)
                }
                Ok((last, _)) => (Level::Ok, format!("it works; its last position is {last}"), ""),
                Err(why) => (Level::Error, why.to_string(), "see the node's log"),
            };
            vec![Finding { level, code: "event_store", message, cure: cure.into() }]
        })
    }
}

/// Whether the store has the events of a branch. It keeps the end of every branch, and tells it to
/// whoever prepares that branch again. The check cannot pass, so nothing is written.
fn mark(store: &dyn NodeStore, branch: &BranchId) -> Result<Mark, String> {
    let never = Check::Stream { stream: EVENTS.into(), expect: Expect::Version(1 << 62) };
    let append = Append { checks: vec![never], ..Append::default() };
    match store.carry_out(Command::Prepare { branch: branch.to_string(), append }, now_ms()) {
        // It is still prepared, or had only checks.
        Ok(receipt) if receipt.versions.is_empty() => Ok(Mark::Unknown),
        Ok(_) => Ok(Mark::Present),
        Err(store::Refusal::Conflict(_) | store::Refusal::Branch(BranchState::RolledBack)) => {
            Ok(Mark::Missing)
        }
        Err(store::Refusal::Damaged(_)) => Ok(Mark::Unknown),
        Err(why) => Err(why.to_string()),
    }
}

/// The vote if the store has refused for another reason than its content.
fn not_prepared(refused: &store::Refusal) -> Prepared {
    let why = |code, cause| refusal(code, cause, refused.to_string());
    match refused {
        store::Refusal::Invalid(_) => Prepared::no(why("bad_events", Cause::Request)),
        store::Refusal::Branch(_) => Prepared::no(why("branch_reused", Cause::Request)),
        store::Refusal::Damaged(_) => Prepared::no(why("events_unreadable", Cause::Request)),
        store::Refusal::Busy(_) => Prepared::no(why("prepared_slots", Cause::Passing)),
        store::Refusal::Unwritten(_) => Prepared::no(why("unreachable", Cause::Passing)),
        store::Refusal::Unknown(_) | store::Refusal::Conflict(_) => {
            Prepared::lost(why("unreachable", Cause::Passing))
        }
    }
}

/// A prepared branch that is in the way, if nothing else is.
fn holder(conflicts: &[Conflict]) -> Option<&str> {
    let mut holders = conflicts.iter().map(|conflict| match &conflict.found {
        Found::Prepared(branch) => Some(branch.as_str()),
        _ => None,
    });
    let first = holders.next()??;
    holders.all(|holder| holder.is_some()).then_some(first)
}

fn conflict(parts: &AppendParts, conflicts: &[Conflict]) -> Refusal {
    let is_fenced = conflicts.iter().any(|conflict| matches!(conflict.found, Found::Token(_)));
    let code = if is_fenced { "fenced_off" } else { "events_conflict" };
    refusal(code, Cause::Business, in_one_line(&parts.failed(conflicts)))
}

/// The place of the events of a committed branch, as JSON. `None` if it had only checks.
fn appended(store: &dyn NodeStore, receipt: &Receipt) -> Result<Option<String>, String> {
    let count = receipt.versions.len();
    let Some(position) = (receipt.first + count as u64).checked_sub(1).filter(|_| count > 0) else {
        return Ok(None);
    };
    let mut appended = AppendedEvents { position, ..AppendedEvents::default() };
    let mut after = receipt.first - 1;
    while after < position {
        let all = handfast_events::query::Filter::default();
        let left = (position - after) as usize;
        let read = store.read(after, &all, left, &mut |event| {
            if event.position <= position {
                appended.versions.insert(event.stream.into(), event.version);
            }
            std::ops::ControlFlow::Continue(())
        });
        match read.map_err(|error| error.to_string())? {
            end if end <= after => break,
            end => after = end,
        }
    }
    serde_json::to_string(&appended).map(Some).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
